"""A hotfix or a rollback does not take a unit that was released or moved since for a new one."""

import re
from collections.abc import Mapping
from pathlib import Path
from typing import Any

import pytest

from tests.support.faults.crashes import die_in
from tests.support.process.processes import Invocation
from tests.support.worlds.declarations import from_unit
from tests.support.worlds.pipeline import promote, settled
from tests.support.worlds.world import World


def job(world: World, version: str = "v1", environment: str = "dev", **spec: Any) -> World:
    return world.unit("job", labels={"in": environment}, writes={"id": version}, **spec)


def app(world: World, script: str = "", **values: Any) -> World:
    return world.unit("app", labels={"in": "dev"}, script=script, values=values)


def release(world: World, **spec: Any) -> None:
    for name in ("dev", "shared"):
        world.environment(name, unitSelector={"matchLabels": {"in": name}}, protectedRefs=["main", "hotfix"])
    app(job(world, **spec), id=from_unit("job", "id")).initialise("dev", "shared").reconcile()
    world.git("branch", "hotfix")


def hotfix(world: World, script: str, version: str = "v1", exits: int = 0, **spec: Any) -> list[str]:
    world.git("switch", "-q", "hotfix")
    fix = app(job(world, version, **spec), script, id=from_unit("job", "id")).commit(branch="hotfix")
    world.git("switch", "-q", "main")
    assert skipped(world.plan("--source", fix)) == {}
    world.forget().reconcile("--source", fix, cwd=world.clone(fix, "--depth=1"), exits=exits)
    return world.ran()


def drop_hotfixes(world: World) -> Mapping[str, str]:
    commits = world.git("rev-list", "main..hotfix").split()
    return world.reconcile(*(f"--drop-hotfix={commit}" for commit in commits)).verdicts()


def remove_job(world: World) -> None:
    app(world.remove("units/job.yaml")).commit()
    world.reconcile()


@pytest.mark.long
def test_a_released_script_runs_again_only_if_it_is_changed_or_added_again(world: World) -> None:
    release(world)
    remove_job(world)
    assert hotfix(world, "true") == ["app"]
    assert drop_hotfixes(world)["job"] == "released"
    assert hotfix(world, "true", "v2") == ["job", "app"]
    drop_hotfixes(world)
    job(world, "v2").commit()
    world.forget().reconcile()
    assert world.ran() == ["job"]


def test_tearing_down_the_environment_forgets_its_released_scripts(world: World) -> None:
    release(world)
    remove_job(world)
    world.nyl("teardown", "-e", "dev", "--all")
    assert "formerUnits" not in world.stored("desired/environment.yaml", "desired")


@pytest.mark.long
def test_a_moved_unit_is_read_in_its_new_environment(world: World) -> None:
    release(world, forwardOnly=True)
    app(job(world, "v2", "shared", forwardOnly=True), id=from_unit("job", "id", "shared")).commit()
    world.nyl("state", "move", "-e", "shared", "--from-environment", "dev", "--unit", "job")
    world.reconcile("-e", "shared")
    assert hotfix(world, "true", forwardOnly=True) == ["app"]
    assert world.stored("desired/units/app.yaml", "desired")["resolvedSpec"]["values"] == {"id": "v2"}
    assert hotfix(world, "true", "v3", exits=2, forwardOnly=True) == []
    assert drop_hotfixes(world).keys() == {"app"}


def test_a_reader_in_a_third_environment_follows_the_move(world: World) -> None:
    world.environment("prod", unitSelector={"matchLabels": {"in": "prod"}})
    release(world.unit("reader", labels={"in": "prod"}, values={"id": from_unit("job", "id", "dev")}))
    before = world.initialise("prod").git("rev-parse", "HEAD")
    app(job(world.remove("units/reader.yaml"), environment="shared")).commit()
    world.nyl("state", "move", "-e", "shared", "--from-environment", "dev", "--unit", "job")
    assert world.reconcile("-e", "prod", "--source", before).verdicts("prod") == {"reader": "executed"}


@pytest.mark.long
def test_a_unit_moves_from_a_promoted_environment_to_its_source_before_the_promotion(world: World) -> None:
    promote(settled(job(world, environment="staging", claims=["db"])))
    world.reconcile("-e", "staging")
    job(world, claims=["db"]).commit()
    world.forget().nyl("state", "move", "-e", "dev", "--from-environment", "staging", "--unit", "job")
    world.reconcile("-e", "staging")
    assert world.reconcile().verdicts()["job"] == "current"
    promote(world)
    assert "job" not in world.reconcile("-e", "staging").verdicts("staging")
    assert world.ran() == []


def skipped(run: Invocation) -> dict[str, str]:
    return {each["unit"]: each["severity"] for each in run.diagnostics if each["code"] == "NYL-UNIT-SKIPPED"}


def replace_job(world: World, **spec: Any) -> str:
    """Replace the deployed `job` with `newer`, and return the previous commit."""
    before = world.git("rev-parse", "HEAD")
    app(world.remove("units/job.yaml")).unit("newer", labels={"in": "dev"}, **spec).commit()
    world.reconcile()
    return before


@pytest.mark.long
def test_a_rollback_names_a_replaced_script_and_the_command_that_runs_it(world: World) -> None:
    release(world)
    before = replace_job(world)
    assert skipped(world.plan("--source", before)) == {"job": "warning"}
    comment = world.tmp / "comment.md"
    run = world.forget().nyl("reconcile", "-e", "dev", "--source", before, "--report", f"markdown:{comment}", exits=2)
    assert world.ran() == ["app"]
    assert "the rollback skips unit job" in run.stderr
    assert "the rollback skips unit job" in comment.read_text()
    (fix,) = re.findall(r"`nyl (reconcile [^`]*--reapply[^`]*)`", run.stderr)
    world.forget().nyl(*fix.split())
    assert world.ran() == ["job"]
    assert skipped(world.reconcile("--source", before)) == {}


def test_a_rollback_that_removes_no_newer_unit_only_warns(world: World) -> None:
    release(world)
    before = replace_job(world, forwardOnly=True)
    assert skipped(world.reconcile("--source", before)) == {"job": "warning"}


def test_a_rollback_of_one_unit_also_names_the_skipped_script(world: World) -> None:
    release(world)
    before = replace_job(world)
    assert skipped(world.reconcile("--source", before, "--unit", "app", exits=2)) == {"job": "error"}


def test_a_rollback_names_a_restored_script_that_still_waits_for_its_producer(world: World) -> None:
    release(world.unit("db", labels={"in": "dev"}, script='test ! -e "$HOME/outage"'), dependsOn=["db"])
    before = replace_job(world.unit("db", labels={"in": "dev"}))
    Path(world.environ["HOME"], "outage").touch()
    assert skipped(world.reconcile("--source", before, exits=3)) == {"job": "error"}


@pytest.mark.long
def test_a_rollback_runs_a_removed_script_whose_inputs_differ(world: World) -> None:
    release(world)
    before = world.git("rev-parse", "HEAD")
    job(world, "v2").commit()
    world.reconcile()
    replace_job(world)
    assert skipped(world.plan("--source", before)) == {}
    assert skipped(world.forget().reconcile("--source", before)) == {}
    assert world.ran() == ["job", "app"]


@pytest.mark.long
@pytest.mark.parametrize("is_imported", [False, True])
def test_a_rollback_names_a_script_whose_replacement_was_interrupted(world: World, is_imported: bool) -> None:
    release(world.unit("other", labels={"in": "dev"}))
    before = world.git("rev-parse", "HEAD")
    world.remove("units/job.yaml").unit("newer", labels={"in": "dev"})
    world.unit("app", labels={"in": "dev"}, dependsOn=["newer"]).commit()
    die_in(world, "after work on newer", "reconcile", "-e", "dev")
    if is_imported:
        world.nyl("recover", "-e", "dev")
    assert skipped(world.reconcile("--source", before, exits=2)) == {"job": "error"}
