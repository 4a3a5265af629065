"""The reviewer of a merge, a promotion or the operation `deploy` sees the commits before the gate, and is recorded."""

import re

import pytest

from tests.support.actions.hosting import Hosting
from tests.support.servers.git_host import serve_git_host
from tests.support.worlds.declarations import resource


@pytest.fixture
def github(world):
    with serve_git_host(world) as host:
        yield Hosting(host, reviewed=("production",))


def before_gate(github):
    """Return the summaries of the last run, except that of its last job."""
    assert github.gates == ["production"], github.log
    return "".join(step.summary for job in github.jobs[-len(github.started) : -1] for step in job.steps)


@pytest.mark.long
def test_a_merge_lists_its_commit_and_a_rollback_removes_it(world, github):
    world.environment("production").unit("app").nyl("init", "--github")
    world.initialise("production").reconcile("-e", "production")
    old = world.git("rev-parse", "HEAD")
    new = world.unit("app", script="true").commit("Thank @mona (#1)", push=False)

    assert github.merge(), github.log
    assert f"/compare/{old}...{new}>)\n\n```diff\n+ {new[:8]} Thank @mona (#1)\n```" in before_gate(github)
    github.dispatch("nyl-operate", operation="deploy", environment="production", revision=old, reason="Outage")
    assert f"/compare/{old}...{new}>)\n\n```diff\n- {new[:8]} Thank @mona (#1)\n```" in before_gate(github)


@pytest.mark.long
def test_a_deletion_stays_above_the_pull_requests_of_a_promotion(world, github):
    path = {"from": {"environment": "dev"}, "to": {"environment": "production"}}
    world.environment("dev").environment("production", source={"fromPromotion": {"path": "release"}})
    world.write("path.yaml", resource("gitops.nyl/v1", "PromotionPath", "release", path))
    world.unit("app").unit("db", teardown=["true"]).nyl("init", "--github")
    world.initialise("dev", "production").reconcile()
    world.nyl("promote", "release")
    world.reconcile("-e", "production")
    world.remove("units/db.yaml").unit("app", script="true")
    for number in range(1, 31):
        world.commit(f"Change the shop (#{number})", push=number == 30)
    world.reconcile("--allow-teardown")

    github.dispatch("nyl-promote", path="release")

    summary = before_gate(github)
    assert summary.count("Adds 30 commits") == 2
    visible = re.sub("(?s)<details>.*?</details>", "", summary)
    assert visible.index("[!CAUTION]") < visible.index("`db`") < visible.index("Adds 30 commits")


@pytest.mark.long
def test_the_history_names_the_reviewer_of_a_merge_a_hold_and_its_end(world, github):
    world.environment("production").unit("app").nyl("init", "--github")
    world.initialise("production").reconcile("-e", "production")
    world.unit("app", script="true").commit(push=False)

    assert github.merge(), github.log
    for operation in ("hold", "resume"):
        form = {"operation": operation, "environment": "production", "unit": "app", "reason": f"Why {operation}"}
        assert github.dispatch("nyl-operate", **form), github.log

    transitions = world.report("history", "-e", "production", "--limit", "3").json["details"]["transitions"]
    assert [each.get("reason") for each in transitions] == ["Why resume", "Why hold", None]
    assert [each["approvers"][0]["identity"] for each in transitions] == ["verified"] * 3
