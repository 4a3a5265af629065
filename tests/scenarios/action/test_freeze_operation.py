"""A person freezes an environment with `nyl-operate`, and follows the printed forms during the freeze."""

import re

import pytest

from tests.scenarios.action.operations import first_release, live, promote, release, roll_back, ship, start
from tests.support.actions.hosting import Hosting
from tests.support.actions.summaries import summary
from tests.support.faults.interruptions import suspend_at
from tests.support.servers.git_host import serve_git_host
from tests.support.worlds import pipeline

pytestmark = pytest.mark.long


@pytest.fixture
def github(world):
    with serve_git_host(world) as host:
        yield Hosting(host)


def freeze(github, environment, **form):
    assert github.dispatch("nyl-operate", operation="freeze", environment=environment, reason="Audit", **form)


def follow(github, text, opening):
    """Start the first workflow after `opening`, and return whether it passed."""
    form = re.search(r"\[`([\w-]+)`\]\(\S+\) workflow with (.*?`reason: <text>`)", text.partition(opening)[2])
    return github.dispatch(form[1], **dict(re.findall(r"`([\w-]+): (.*?)`", form[2].replace("<text>", "Urgent"))))


def test_an_approved_merge_fails_but_a_deployment_and_a_rollback_pass(world, github):
    github.reviewed = ("production",)
    first_release(world)
    ship(world, "v2")
    freeze(github, "production", until="3d")
    release(world, "v3")
    assert github.propose()
    assert "production is frozen until" in github.api.comments[-1].body
    assert (github.merge(), live(world)) == (False, "v2")

    stopped = summary(github)
    assert (follow(github, stopped, "for an urgent change"), live(world)) == (True, "v3"), github.log
    assert (roll_back(github), live(world)) == (True, "v2"), github.log
    assert follow(github, stopped, "or end it with"), github.log
    assert "NYL-ENVIRONMENT-FROZEN" not in world.report("status", "-e", "production", exits=None).codes


def test_the_printed_deployment_passes_the_freeze_of_a_later_stage(world, github):
    start(release(world.environment("staging").environment("production"), "v1"), "staging", "production")
    world.reconcile("-e", "staging", "-e", "production")
    freeze(github, "production")
    release(world, "v2").commit(push=False)
    assert (github.merge(), live(world)) == (False, "v1")

    assert (follow(github, summary(github), "for an urgent change"), live(world)) == (True, "v2"), github.log


def test_a_promotion_passes_with_its_checkbox_and_a_rollback_without(world, github):
    pipeline.settled(world).nyl("init", "--github")
    good = promote(world, "v2")
    urgent = pipeline.release(world, "v3")
    freeze(github, "staging")
    assert not github.dispatch("nyl-promote", path=pipeline.PATH)

    assert follow(github, summary(github), "for an urgent change"), github.log
    assert pipeline.promoted(world) == (2, urgent, "app:v3")
    assert roll_back(github, "staging"), github.log
    assert pipeline.promoted(world) == (3, good, "app:v2")


def test_a_freeze_does_not_wait_for_a_running_deployment(world, github):
    first_release(world)
    release(world, "v2").commit()
    line = ("reconcile", "-e", "production")
    running = suspend_at(world, "before push of results #1", *line, meanwhile=lambda: freeze(github, "production"))
    assert running.code == 0, running.stderr
    assert re.search("::warning.*started before the freeze, and may finish", github.log), github.log

    release(world, "v3").commit(push=False)
    assert (github.merge(), live(world)) == (False, "v2")
