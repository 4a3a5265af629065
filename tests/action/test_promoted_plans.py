"""A team without required reviewers reads production's plan before it deploys."""

import re

import pytest

from tests.support.actions.hosting import Hosting
from tests.support.servers.git_host import serve_git_host
from tests.support.worlds import pipeline


@pytest.fixture
def github(world):
    pipeline.declare_path(pipeline.settled(world), planPullRequests=True)
    world.nyl("init", "--github")
    with serve_git_host(world) as host:
        yield Hosting(host)


def plan_only(github):
    return github.dispatch("nyl-promote", path=pipeline.PATH, **{"plan-only": "true"})


def test_the_inputs_of_a_plan_only_run_deploy_its_commit_after_another_merge(world, github):
    planned = pipeline.release(world, "v2")
    state = world.state_refs()
    assert plan_only(github), github.log
    assert (github.gates, world.state_refs()) == ([], state)
    summary = "".join(step.summary for step in github.jobs[-1].steps)

    pipeline.release(world, "v3")
    assert github.dispatch("nyl-promote", **dict(re.findall(r"(?m)^    (\S+): (.+)", summary))), github.log
    assert pipeline.promoted(world) == (1, planned, "app:v2")

    world.unit("check", labels={"in": "staging"}, plan=["false"])
    assert not github.propose()
    assert "`nyl plan -e staging --base main`" in github.api.comments[-1].body


def test_a_plan_only_run_fails_if_a_unit_lacks_its_credentials(world, github):
    world.unit("check", labels={"in": "staging"}, plan=["true"], env={"secrets": {"TOKEN": "token"}})
    pipeline.release(world, "v2")
    assert not plan_only(github)
    assert "The plan is incomplete: staging/check" in github.log
