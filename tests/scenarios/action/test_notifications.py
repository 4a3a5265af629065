"""The example's notification workflow, under act and with a webhook on the loopback interface."""

import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest
import yaml

from tests.support.actions.expressions import Contexts
from tests.support.actions.notifications import PAGE, completed_run, notify, recipe
from tests.support.manual import code_block
from tests.support.servers.webhook import Webhook, serve_webhook
from tests.support.tools import tool

pytestmark = pytest.mark.tools

FAILED = completed_run("failure", "Raise the cache size\n\nIt was full.")


@pytest.fixture
def webhook() -> Iterator[Webhook]:
    with serve_webhook() as server:
        yield server


def test_a_failed_run_sends_the_message_that_the_manual_shows(tmp_path: Path, webhook: Webhook) -> None:
    notify(tmp_path, FAILED, webhook.url)
    assert webhook.messages == [{"text": code_block(PAGE, "nyl reconcile in").strip(), "mrkdwn": False}]


def test_an_expired_review_sends_no_message(tmp_path: Path, webhook: Webhook) -> None:
    notify(tmp_path, completed_run("failure", "Raise the cache size", days=30), webhook.url)
    assert webhook.messages == []


@pytest.mark.parametrize(
    ("trigger", "conclusion", "is_sent"),
    [
        ("push", "success", False),
        ("push", "cancelled", True),
        ("push", "timed_out", True),
        ("push", "startup_failure", True),
        ("schedule", "failure", True),
        ("workflow_dispatch", "failure", True),
        ("workflow_dispatch", "skipped", False),
        ("pull_request", "failure", False),
        ("pull_request_review", "failure", False),
    ],
)
def test_any_unsuccessful_run_is_reported_unless_a_fork_can_start_it(
    trigger: str, conclusion: str, is_sent: bool
) -> None:
    contexts = Contexts({"github": {"event": completed_run(conclusion, "Change", trigger=trigger).payload}})
    assert contexts.holds(yaml.safe_load(recipe())["jobs"]["notify"]["if"]) == is_sent


def test_the_subject_and_the_runs_name_stay_text(tmp_path: Path, webhook: Webhook) -> None:
    marker = tmp_path / "executed"
    for_shell = f"'$(touch {marker})' `touch {marker}`"
    for_json = r'", "x": "\n \(1) é'
    code = " ".join(["::error::sentinel ##[error]sentinel ${{ 1 }}", for_shell, for_json])
    subject = f"{code} <!channel> <https://example.com|text> &lt;"

    log = notify(tmp_path, completed_run("failure", subject, name="nyl hold dev db: <!here>"), webhook.url)

    [message] = webhook.messages
    assert message["text"].splitlines()[:2] == [
        "nyl hold dev db: &lt;!here&gt; in acme/shop: failure",
        f"Commit: {code} &lt;!channel&gt; &lt;https://example.com|text&gt; &amp;lt;",
    ]
    assert not marker.exists()
    assert "sentinel" not in log


def test_a_missing_secret_fails_the_job(tmp_path: Path) -> None:
    assert "::error::Set the repository secret NOTIFY_WEBHOOK_URL.\n" in notify(tmp_path, FAILED, "", exits=1)


@pytest.mark.parametrize(("status", "error"), [(500, "returned error: 500"), (302, "redirects")])
def test_a_rejected_request_fails_the_job_without_a_retry(
    tmp_path: Path, webhook: Webhook, status: int, error: str
) -> None:
    webhook.status = status
    assert error in notify(tmp_path, FAILED, webhook.url, exits=1)
    assert len(webhook.messages) == 1


def test_the_workflow_passes_actionlint_and_zizmor(tmp_path: Path) -> None:
    file = tmp_path / "notify.yml"
    file.write_text(recipe())
    subprocess.run([tool("actionlint"), file], check=True)
    subprocess.run([Path(sys.executable).with_name("zizmor"), "--offline", "--quiet", file], check=True)
