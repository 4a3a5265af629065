"""A team without required reviewers reads production's plan before it deploys."""

import re

import pytest

from tests.scenarios.action.operations import plan_only
from tests.support.actions.hosting import Hosting
from tests.support.actions.summaries import next_inputs, summary
from tests.support.servers.git_host import serve_git_host
from tests.support.worlds import pipeline
from tests.support.worlds.declarations import resource

PROMOTED = {"fromPromotion": {"path": pipeline.PATH}}


@pytest.fixture
def github(world):
    with serve_git_host(world) as host:
        yield Hosting(host)


@pytest.mark.long
def test_the_inputs_of_a_plan_only_run_deploy_its_commit_after_another_merge(world, github):
    first = pipeline.settled(world).git("rev-parse", "HEAD")
    world.nyl("init", "--github")
    planned = pipeline.release(world, "v2")
    assert plan_only(github, "nyl-promote", path=pipeline.PATH), github.log

    world.unit("check", labels={"in": "staging"}, plan=["true"], env={"secrets": {"TOKEN": "token"}})
    pipeline.release(world, "v3")
    assert github.dispatch("nyl-promote", **next_inputs(github)), github.log
    assert pipeline.promoted(world) == (1, planned, "app:v2")

    for revision, advice in (
        ("", "The plan is incomplete: staging/check"),
        (first, "start the workflow again with a `reason`"),
        ("a" * 40, "set `revision` to a commit that dev has deployed"),
    ):
        assert not plan_only(github, "nyl-promote", path=pipeline.PATH, revision=revision)
        assert advice in github.log + summary(github)


@pytest.mark.long
def test_a_hotfix_is_planned_and_then_deployed_without_a_promotion(world, github):
    world.environment().environment("staging", source=PROMOTED, protectedRefs=["main", "hotfix"])
    pipeline.declare_path(world, values={}).unit("app").nyl("init", "--github")
    world.initialise("dev", "staging").reconcile()
    pipeline.promote(world)
    world.git("checkout", "-b", "hotfix")
    hotfix = world.unit("app", script=f"touch {world.tmp}/fixed").commit(branch="hotfix")
    form = {"operation": "deploy", "environment": "staging", "reason": "It's `down` $(again)"}

    assert plan_only(github, "nyl-operate", **form, revision="hotfix"), github.log
    assert next_inputs(github) == form | {"revision": hotfix}
    assert re.search(f"```sh\nnyl plan -e staging .*--source {hotfix}\n", summary(github))
    assert not (world.tmp / "fixed").exists()

    world.unit("app", plan=["false"]).commit(branch="hotfix")
    assert github.dispatch("nyl-operate", **next_inputs(github)), github.log
    assert (world.tmp / "fixed").exists()
    assert "This is not a promotion" in summary(github)
    assert "The next merge" not in summary(github)

    assert not plan_only(github, "nyl-operate", **form, revision="hotfix")
    assert "NYL-PLAN-FAILED" in summary(github)
    assert next_inputs(github) == {}

    assert plan_only(github, "nyl-operate", operation="hold", environment="staging", unit="app", reason="Test")
    assert "This operation has no plan" in summary(github)


@pytest.mark.parametrize(("separate", "fork"), [("true", None), ("false", "other/shop")])
def test_a_pull_request_plans_the_last_of_three_stages(world, github, separate, fork):
    path = {"from": {"environment": "staging"}, "to": {"environment": "production"}, "planPullRequests": True}
    source = {"fromPromotion": {"path": "release"}}
    world.write("release.yaml", resource("gitops.nyl/v1", "PromotionPath", "release", path))
    pipeline.declare_path(world, values={}).write("nyl.toml", f"[github]\nseparate_plans = {separate}\n")
    world.environment(values={"size": "small"}).environment("staging", source=PROMOTED, values={"size": "small"})
    world.environment("production", source=source, values={"size": "large"})
    world.unit("db", plan=["test", "{{ values.size }}", "!=", "typo"]).nyl("init", "--github")
    world.initialise("dev", "production")

    world.environment("production", source=source, values={"size": "typo"})
    assert not github.propose(fork=fork)
    report = summary(github) if fork else github.api.comments[-1].body
    assert "Merging deploys and approves nothing in `production`" in report
    assert "`nyl plan -e production --base main`" in report
    assert ("Plan production" in github.started) == (separate == "true")
    assert "Plan staging" not in github.started
