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
    assert world.plan("--base", "main", "--local").verdicts()["db"] == verdict
