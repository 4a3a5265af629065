"""A `plan` or `verify` step that compares files does not show a secret's previous value."""

import pytest

from nyl.core.canonical import digest_bytes, keyed_digest
from nyl.units.commands.driver import CommandDriver
from tests.units.building import Bench, unit

OLD, NEW = "FAKE-smtp-one", "FAKE-smtp-two"
DIFFS = ["diff -u deployed wanted", "diff deployed wanted", "diff -u wanted deployed"]


@pytest.fixture
def bench(tmp_path):
    bench = Bench(tmp_path, NEW)
    (bench.checkout / "deployed").write_text(f"SMTP_HOST=old.example\nSMTP_PASSWORD={OLD}\n")
    (bench.checkout / "wanted").write_text(f"SMTP_HOST=new.example\nSMTP_PASSWORD={NEW}\n")
    return bench


def run(bench, step, script):
    """Return a step's outcome, which like the log must not have a password."""
    outcome = getattr(bench, step)(CommandDriver(), unit({"command": ["true"], step: script}))
    assert "FAKE" not in f"{outcome} {bench.text}"
    return outcome


@pytest.mark.parametrize("diff", DIFFS)
def test_a_plan_shows_the_old_host_but_not_the_old_password(bench, diff):
    text = run(bench, "plan", f"{diff} || true").text
    assert "SMTP_HOST=old.example" in text
    assert text.count("SMTP_PASSWORD=***") == 2


@pytest.mark.parametrize("script", ["diff deployed wanted", "diff deployed wanted >&2"])
def test_a_failed_plan_masks_the_old_password(bench, script):
    assert "< SMTP_PASSWORD=***" in run(bench, "plan", script).detail


@pytest.mark.parametrize("diff", DIFFS)
def test_a_drift_check_masks_the_deployed_password(bench, diff):
    assert run(bench, "verify", f"{diff} || exit 2").detail.endswith("SMTP_PASSWORD=***")
    assert "SMTP_HOST=old.example" in bench.text


def test_a_moved_password_is_masked_although_the_diff_adds_it_first(bench):
    (bench.checkout / "wanted").write_text(f"A=1\nB=2\nSMTP_PASSWORD={NEW}\n")
    (bench.checkout / "deployed").write_text(f"SMTP_PASSWORD={OLD}\nA=1\nB=2\n")
    assert run(bench, "verify", "diff wanted deployed || exit 2").drifted


def test_a_long_password_is_masked_before_the_summary_is_shortened(bench):
    (bench.checkout / "deployed").write_text(f"SMTP_PASSWORD={OLD}{'x' * 400}\n")
    assert run(bench, "verify", "diff wanted deployed || exit 2").detail == "> SMTP_PASSWORD=***"


def test_the_digest_still_covers_the_old_password(bench):
    planned = run(bench, "plan", f"echo -PASSWORD={OLD}; echo +PASSWORD={NEW}")
    assert planned.digest == keyed_digest(digest_bytes(f"-PASSWORD={OLD}\n+PASSWORD=***\n".encode()), "")


def test_the_output_before_a_diff_is_not_delayed(bench):
    bench.context.sink = lambda line: (bench.checkout / line).touch()
    assert not run(bench, "verify", "echo '+ traced'; echo shown; until test -e shown; do sleep 0.05; done").drifted
