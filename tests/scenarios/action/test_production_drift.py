"""The generated workflows keep a manual change in production, and continue to deploy."""

import pytest

from tests.support.actions.hosting import Hosting
from tests.support.servers.git_host import serve_git_host
from tests.support.worlds.drift import declare, edit_pool, live, promotion_path

pytestmark = pytest.mark.long

REVERTS = "deploying it reverts the manual change"


@pytest.fixture
def github(world):
    with serve_git_host(world) as host:
        yield Hosting(host)


def start(world, *environments):
    declare(declare(world, "web", "v1"), "pool", "small").nyl("init", "--github")
    return world.initialise(*environments)


def merge(github):
    assert github.propose(), github.log
    assert github.merge(), github.log


def operate(github, operation, environment="prod", **form):
    passed = github.dispatch("nyl-operate", operation=operation, environment=environment, reason="Test", **form)
    assert passed, github.log


def test_a_month_of_releases_has_no_needless_stop(world, github):
    world.write("nyl.toml", '[github]\nstages = ["staging", "prod", "prod-us"]\n')
    promotion_path(world.environment("staging").environment("prod").environment("prod-us"), "staging", "prod-cn")
    start(world, "staging", "prod", "prod-us", "prod-cn").reconcile("-e", "staging", "-e", "prod", "-e", "prod-us")
    world.nyl("promote", "prod-cn")
    world.reconcile("-e", "prod-cn")
    edit_pool(edit_pool(world), "prod-cn")

    operate(github, "freeze")
    world.write("README.md", "During the freeze\n")
    merge(github)
    assert "prod" not in github.gates
    operate(github, "unfreeze")
    earlier = len(github.api.comments)
    world.write("README.md", "After the freeze\n")
    merge(github)
    assert "prod" not in github.gates
    assert not any("drifted" in comment.body for comment in github.api.comments[earlier:])

    declare(world, "web", "bug")
    merge(github)
    for environment in ("prod-us", "prod"):
        operate(github, "rollback", environment)
    assert live(world, "web") == "v1"
    world.git("revert", "--no-commit", "HEAD")
    merge(github)

    declare(world, "web", "v2")
    merge(github)
    assert github.dispatch("nyl-promote", path="prod-cn"), github.log
    assert [live(world, "web", name) for name in ("prod", "prod-us", "prod-cn")] == ["v2"] * 3
    assert [live(world, "pool", name) for name in ("prod", "prod-cn")] == ["manual"] * 2

    operate(github, "reapply", unit="pool")
    assert live(world, "pool") == "small"


@pytest.mark.parametrize(("settings", "size"), [({}, "medium"), ({"driftRepair": "converge"}, "small")])
def test_the_comment_warns_if_the_merge_reverts_the_edit(world, github, settings, size):
    start(world.environment("prod", **settings), "prod").reconcile("-e", "prod")
    declare(edit_pool(world), "pool", size).write("README.md", "Changed\n")
    assert github.propose(), github.log
    [comment] = github.api.comments
    assert REVERTS in comment.body
    assert (github.merge(), live(world, "pool")) == (True, size), github.log


def test_a_promotion_passes_while_a_manual_repair_waits(world, github):
    start(promotion_path(world.environment("staging"), "staging", "prod", driftRepair="manual"), "staging", "prod")
    world.reconcile("-e", "staging")
    world.nyl("promote", "prod")
    world.reconcile("-e", "prod")
    declare(edit_pool(world), "web", "v2").commit()
    world.reconcile("-e", "staging")
    assert github.dispatch("nyl-promote", path="prod"), github.log
    assert (live(world, "web"), live(world, "pool")) == ("v2", "manual")
