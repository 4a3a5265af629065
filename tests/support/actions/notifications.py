"""Run the example's notification workflow under act."""

from datetime import UTC, datetime, timedelta
from pathlib import Path

from tests.support.actions.act import run_act
from tests.support.actions.events import REPOSITORY, Event
from tests.support.manual import ROOT
from tests.support.tools import tool

PAGE = "docs/integrations/github-setups.md"


def recipe() -> str:
    return (ROOT / "examples/github/notify.yml").read_text("utf-8")


def completed_run(
    conclusion: str, message: str, *, name: str = "nyl reconcile", trigger: str = "push", days: int = 0
) -> Event:
    """Return the event that follows a run. `message` is the commit's, and `trigger` started the run `days` ago."""
    run = {
        "name": name,
        "event": trigger,
        "conclusion": conclusion,
        "run_started_at": f"{datetime.now(UTC) - timedelta(days=days):%Y-%m-%dT%H:%M:%SZ}",
        "head_commit": {"message": message},
        "html_url": f"https://github.com/{REPOSITORY}/actions/runs/4711",
        "repository": {"full_name": REPOSITORY},
    }
    return Event("workflow_run", "0" * 40, payload={"action": "completed", "workflow_run": run})


def notify(tmp: Path, event: Event, url: str, *, exits: int = 0) -> str:
    """Run the workflow with `url` as its secret, and return the log. act ignores the list of `workflows`."""
    for program in ("jq", "curl"):
        tool(program, "run `scripts/tools --system`")
    file = tmp / "notify.yml"
    file.write_text(recipe())
    return run_act(tmp, file, event, f"--secret=NOTIFY_WEBHOOK_URL={url}", cwd=tmp, exits=exits)
