"""A leaving unit is kept unless the source's history asks for its teardown."""

from typing import Any

import pytest

from tests.support.worlds.world import World

RETAIN = {"deletionPolicy": "Retain"}
FILE = "units/db.yaml"


def db(world: World, **spec: Any) -> World:
    return world.unit("db", teardown=["true"], **spec)


def start(world: World, **spec: Any) -> str:
    return world.environment(**spec).unit("web").initialise().git("rev-parse", "HEAD")


def test_the_recorded_retain_outlasts_an_older_declaration(world: World) -> None:
    start(world)
    old = db(world, enabled=False).commit()
    db(world, **RETAIN).commit()
    world.reconcile()
    world.git("checkout", "-q", old)
    assert world.plan("--source", old).verdicts()["db"] == "retain"


@pytest.mark.parametrize(("is_merged_first", "verdict"), [(False, "teardown"), (True, "retain")])
def test_a_branch_is_planned_as_its_squash_merge(world: World, is_merged_first: bool, verdict: str) -> None:
    start(db(world))
    world.reconcile()
    world.git("switch", "-qc", "branch")
    db(world, **RETAIN).commit(branch="main" if is_merged_first else "branch")
    world.remove(FILE).commit(branch="branch")
    clone = world.clone("ci", "--depth=1", "--branch=branch")
    assert world.plan("--base", "main", cwd=clone).verdicts()["db"] == verdict


def rewrite(world: World, onto: str) -> None:
    world.git("reset", "-q", "--hard", onto)
    world.write("README", "unrelated").commit(push=False)
    world.git("push", "-qf", "origin", "main")


@pytest.mark.parametrize("is_pruned", [False, True])
def test_a_force_push_does_not_tear_down_the_unit_that_it_drops(world: World, is_pruned: bool) -> None:
    base = start(world)
    db(world).commit()
    world.reconcile()
    rewrite(world, base)
    if is_pruned:
        world.git("gc", "-q", "--prune=now", cwd=world.origin)
    clone = world.clone("ci", "--depth=1")
    for run in (world.plan(cwd=clone), world.reconcile("--allow-teardown", cwd=clone)):
        (kept,) = (each for each in run.diagnostics if each["code"] == "NYL-TEARDOWN-SKIPPED")
        assert "`nyl teardown -e dev --unit db`" in kept["fix"]
        assert run.verdicts()["db"] in ("retain", "retained")
    assert world.report("teardown", "-e", "dev", "--unit", "db").verdicts() == {"db": "removed"}


def test_a_removal_before_the_merge_base_does_not_count(world: World) -> None:
    start(db(world))
    world.reconcile()
    removal = world.remove(FILE).commit()
    world.reconcile(exits=2)
    db(world).commit()
    world.reconcile()
    rewrite(world, removal)
    assert world.reconcile("--allow-teardown").verdicts()["db"] == "retained"


def test_a_rollback_asks_for_a_teardown_but_a_hotfix_does_not(world: World) -> None:
    base = start(db(world, enabled=False), protectedRefs=["main", "hotfix"])
    db(world).commit()
    world.reconcile()
    assert world.reconcile("--source", base, exits=2).verdicts()["db"] == "pending-teardown"
    world.git("switch", "-qc", "hotfix", base)
    world.unit("web", script="true").commit(branch="hotfix")
    world.git("switch", "-q", "main")
    assert world.reconcile("--source", "hotfix", "--allow-teardown").verdicts()["db"] == "retained"
    assert world.reconcile().verdicts()["db"] == "current"
    assert world.reconcile("--source", base, "--allow-teardown").verdicts()["db"] == "removed"


@pytest.mark.parametrize("is_added_on_the_branch", [False, True])
def test_a_removal_on_the_diverged_side_tears_the_unit_down(world: World, is_added_on_the_branch: bool) -> None:
    base = start(world if is_added_on_the_branch else db(world), allowUnprotectedSource=True)
    db(world, script="true").commit(branch="feature")
    world.reconcile()
    world.git("reset", "-q", "--soft", base)
    world.commit("Squash")
    world.remove(FILE).commit()
    clone = world.clone("ci", "--depth=1")
    assert world.reconcile("--allow-teardown", cwd=clone).verdicts()["db"] == "removed"
