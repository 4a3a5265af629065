"""The operation `rollback` restores an earlier secret only with the unit's digest."""

import re

import pytest

from tests.scenarios.action.operations import roll_back, start
from tests.support.actions.hosting import Hosting
from tests.support.actions.summaries import follow, plan_summary, summary
from tests.support.servers.git_host import serve_git_host
from tests.support.worlds.own_secrets import DISK, FILE, NEW, OLD, add_secret, live, module, rotate, script

pytestmark = pytest.mark.long


@pytest.fixture
def github(world):
    with serve_git_host(world) as host:
        yield Hosting(host)


@pytest.mark.parametrize("has_deletion", [False, True])
def test_a_reviewer_does_not_approve_an_earlier_secret_but_the_printed_form_does(world, github, has_deletion):
    def declare(version, extra=""):
        return module(world, version, extra, "production") if has_deletion else script(world, version)

    github.reviewed = ("production",)
    start(add_secret(declare("v1")).environment("production"), "production")
    world.reconcile("-e", "production")
    rotate(declare("v2", DISK)).commit()
    world.reconcile("-e", "production")

    assert (roll_back(github), live(world, "production")) == (False, ("v2", NEW))
    assert f"an earlier value of password in `{FILE}`" in plan_summary(github)
    caution = summary(github).partition("This approval restores earlier secrets.")[2].partition("To apply them")[0]
    assert (FILE in caution, "also delete" in caution) == (True, has_deletion)
    assert not re.search(f"{OLD}|{NEW}", plan_summary(github) + summary(github) + github.log)

    assert follow(github, summary(github), "To apply them"), summary(github)
    assert live(world, "production") == ("v1", OLD)


def test_a_module_behind_a_producer_gets_its_digest_from_the_next_plan(world, github):
    def declare(version):
        world.unit("build", writes={"image": version})
        return module(world, version, environment="production", dependsOn=["build"])

    start(add_secret(declare("v1")).environment("production"), "production")
    world.reconcile("-e", "production")
    rotate(declare("v2")).commit()
    world.reconcile("-e", "production")

    assert not roll_back(github)
    assert not follow(github, summary(github), "To plan the units")
    assert follow(github, summary(github), "To apply them"), summary(github)
    assert live(world, "production") == ("v1", OLD)
