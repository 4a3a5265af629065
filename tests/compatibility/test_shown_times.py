"""0.12.0, whose plan comments do not say since when they show a loss, and the current code read each other's."""

import json
from pathlib import Path

import pytest

from nyl.report.markdown.shown_changes import read_shown
from tests.compatibility.snapshot import released_code
from tests.support.actions import events
from tests.support.servers.github_bodies import REPOSITORY, Pull
from tests.support.servers.github_server import TOKEN, serve_github
from tests.support.worlds.world import World

pytestmark = [pytest.mark.slow, pytest.mark.long]


def run_step(project: World, event: events.Event, variables: dict[str, str], **inputs: str) -> str:
    """Run a step of the Action, and return its log."""
    payload = project.tmp / "event.json"
    payload.write_text(json.dumps(event.payload))
    environ = {"GITHUB_ACTIONS": "true", "GITHUB_REPOSITORY": REPOSITORY, "GITHUB_EVENT_PATH": str(payload)}
    environ |= {
        "GITHUB_EVENT_NAME": event.name,
        "GITHUB_SHA": event.sha,
        "GITHUB_REF": event.ref,
        "GITHUB_TOKEN": TOKEN,
    }
    environ |= {"GITHUB_RUN_ID": str(event.run_id), "NYL_ACTION_ENVIRONMENT": "dev"}
    environ |= {f"NYL_ACTION_{name.upper()}": value for name, value in inputs.items()}
    return project.nyl("action", "run", environ=environ | variables).stdout


@pytest.mark.parametrize("is_planned_by_release", [True, False])
def test_a_merge_by_hand_approves_the_other_versions_comment(tmp_path: Path, is_planned_by_release: bool) -> None:
    project = World(tmp_path).environment().unit("app").unit("db", teardown=["true"]).initialise()
    project.reconcile()
    base = project.git("rev-parse", "HEAD")
    head = project.remove("units/db.yaml").commit(push=False)
    (tmp_path / "released").mkdir()
    released = released_code("0.12.0", tmp_path / "released")
    planner, deployer = (released, {}) if is_planned_by_release else ({}, released)

    with serve_github() as github:
        api = {"GITHUB_API_URL": github.address}
        github.pulls = [pull := Pull(head_sha=head, merge_sha=head)]
        run_step(project, events.pull_request(head, head=head, base=base), api | planner, command="plan")
        has_times = bool(read_shown(github.comments[0].body).environments["dev"].since)
        assert has_times != is_planned_by_release

        project.git("push", "origin", "HEAD:main")
        pull.state = "closed"
        plan = tmp_path / "plan.json"
        project.plan("--report", f"json:{plan}")
        inputs = {"command": "reconcile", "plan_file": str(plan), "require_review": "true", "allow_teardown": "true"}
        log = run_step(project, events.push(head), api | deployer, **inputs)

    assert "The plan comment of #7 showed destructive changes to db" in log
    project.nyl("status", "-e", "dev")
