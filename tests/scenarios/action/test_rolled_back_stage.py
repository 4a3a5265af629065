"""Staging is rolled back while the job of production waits for its reviewer."""

import re

import pytest

from tests.scenarios.action.operations import deploy, live, release, start
from tests.support.actions.hosting import Hosting
from tests.support.actions.summaries import STEP, summary
from tests.support.servers.git_host import serve_git_host

pytestmark = pytest.mark.long


@pytest.fixture
def github(world):
    """The reviewer has approved the job of the broken v2."""
    with serve_git_host(world) as host:
        github = Hosting(host, reviewed=("production",))
        world.environment("staging").environment("production", protectedRefs=["main", "hotfix"])
        release(world, "v1", idempotent=True)
        start(world, "staging", "production")
        world.reconcile("-e", "staging", "-e", "production")
        release(world, "v2", idempotent=True).commit(push=False)
        github.at_gate = lambda name: name == "production" and world.nyl("rollback", "-e", "staging", "--yes")
        assert (github.merge(), live(world)) == (False, "v1"), github.log
        github.at_gate = lambda _: None
        yield github


def printed_forms(text):
    steps = STEP.findall(text.replace("<text>", "Urgent"))
    return {workflow: dict(re.findall(r"`(\w+): ([^`]+)`", inputs)) for workflow, _, inputs in steps}


def test_the_form_that_ends_the_rollback_takes_the_fix_to_production(world, github):
    form = printed_forms(summary(github))["nyl-approve"]
    release(world, "v3", idempotent=True)
    assert github.propose(), github.log
    assert "Its deployment to production stops until that rollback ends" in github.api.comments[-1].body
    assert (github.merge(), live(world)) == (False, "v1"), github.log
    assert (github.dispatch("nyl-approve", **form), live(world)) == (True, "v3"), github.log


def test_no_other_form_passes_the_rollback(world, github):
    assert not github.dispatch("nyl-approve", environment="production")
    assert not github.dispatch("nyl-reconcile", skip="staging")
    assert live(world) == "v1"


def test_a_hotfix_passes_the_rollback_and_does_not_end_it(world, github):
    world.git("checkout", "-b", "hotfix", "HEAD^")
    release(world, "fixed", idempotent=True).commit(branch="hotfix")
    world.git("checkout", "main")
    assert (deploy(github, "hotfix"), live(world)) == (True, "fixed"), github.log

    assert (github.dispatch("nyl-reconcile", skip="staging"), live(world)) == (False, "fixed")
    assert "NYL-STAGE-ROLLED-BACK" in summary(github)
