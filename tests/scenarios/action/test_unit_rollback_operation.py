"""A person rolls back one service with the input `unit` of the operation `rollback`."""

import re

import pytest

from tests.scenarios.action.operations import live, release, roll_back, start
from tests.support.actions.hosting import Hosting
from tests.support.actions.summaries import plan_summary, summary
from tests.support.servers.git_host import serve_git_host

pytestmark = pytest.mark.long


@pytest.fixture
def github(world):
    with serve_git_host(world) as host:
        yield Hosting(host)


def portal(world, version):
    return world.unit("portal", script=f"echo {version} > {world.tmp}/portal")


def versions(world):
    return live(world), (world.tmp / "portal").read_text().strip()


def ship(world, *options):
    world.commit()
    world.reconcile("-e", "production", *options)


def broken(world, *options, **spec):
    start(portal(release(world.environment("production"), "v1", **spec), "v1"), "production")
    world.reconcile("-e", "production", *options)
    ship(portal(release(world, "v2", **spec), "v2"), *options)


def test_another_teams_release_between_the_jobs_stays(world, github):
    broken(world)
    github.at_gate = lambda _: ship(portal(world, "v3"))

    assert (roll_back(github, unit="app"), versions(world)) == (True, ("v1", "v3")), github.log
    assert "This one holds `app`" in plan_summary(github)
    assert "`operation: resume`" in summary(github)


def test_a_fix_between_the_jobs_stays(world, github):
    broken(world)
    github.at_gate = lambda _: ship(release(world, "v3"))

    assert (roll_back(github, unit="app"), versions(world)) == (False, ("v3", "v2"))
    assert "NYL-SOURCE-SUPERSEDED" in summary(github)


def test_the_form_that_approves_a_waiting_unit_keeps_the_unit(world, github):
    broken(world, "--approve-all", approval="manual")
    assert (roll_back(github, unit="app"), versions(world)) == (False, ("v2", "v2"))

    approval = summary(github).partition("### Approve the changes")[2]
    form = dict(re.findall(r"`([\w-]+): (.*?)`", re.search(r"`operation: rollback`.*?`reason: <text>`", approval)[0]))

    assert (roll_back(github, **form), versions(world)) == (True, ("v1", "v2")), github.log


def test_a_resume_without_a_fix_prints_the_form_for_a_false_alarm(world, github):
    broken(world)
    assert roll_back(github, unit="app"), github.log
    form = {"operation": "resume", "environment": "production", "unit": "app", "reason": "False alarm"}

    assert not github.dispatch("nyl-operate", **form)
    assert "`operation: resume`, `environment: production`, `unit: app`, `id: end-rollback`" in github.log

    assert github.dispatch("nyl-operate", **form, id="end-rollback"), github.log
    assert (github.dispatch("nyl-reconcile"), versions(world)) == (True, ("v2", "v2")), github.log
