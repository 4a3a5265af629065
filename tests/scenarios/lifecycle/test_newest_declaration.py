"""A leaving unit's newest declaration decides its deletion policy, even if no run recorded it."""

from pathlib import Path
from typing import Any

import pytest

from tests.support.worlds.world import World

pytestmark = pytest.mark.long

RETAIN = {"deletionPolicy": "Retain"}
FILE = "units/db.yaml"


def db(world: World, name: str = "db", environment: str = "dev", **spec: Any) -> World:
    return world.unit(name, labels={"env": environment}, teardown={"command": ["true"]}, **spec)


def deploy(world: World, **spec: Any) -> World:
    db(world.environment(unitSelector={"matchLabels": {"env": "dev"}}), **spec).initialise().reconcile()
    return world


def outcome(world: World, *arguments: str, **options: Any) -> str:
    """Reconciles with --allow-teardown, and checks that the plan announced the result."""
    planned = world.plan(*arguments, **options).verdicts()["db"]
    result = world.reconcile("--allow-teardown", *arguments, **options).verdicts()["db"]
    assert (planned, result) in (("retain", "retained"), ("teardown", "removed"))
    return result


@pytest.mark.parametrize("leaves", [{"enabled": False}, {"environment": "prod"}])
def test_the_commit_in_which_a_unit_leaves_can_retain_it(world: World, leaves: dict[str, Any]) -> None:
    db(deploy(world), **leaves, **RETAIN).commit()
    assert outcome(world) == "retained"
    assert world.report("teardown", "-e", "dev", "--all").verdicts() == {"db": "released"}


@pytest.mark.parametrize(("before", "after", "result"), [({}, RETAIN, "retained"), (RETAIN, {}, "removed")])
def test_a_skipped_commit_decides_in_a_shallow_clone(
    world: World, before: dict[str, Any], after: dict[str, Any], result: str
) -> None:
    db(deploy(world, **before), **after).write("broken.yaml", "apiVersion: gitops.nyl/v1\nkind: [").commit()
    world.remove(FILE).remove("broken.yaml").commit()
    world.commit()
    assert outcome(world, cwd=world.clone("ci", "--depth=1")) == result


def test_a_pending_teardown_can_be_retained(world: World) -> None:
    deploy(world).remove(FILE).commit()
    assert world.reconcile(exits=2).verdicts() == {"db": "pending-teardown"}
    db(world, enabled=False, **RETAIN).commit()
    assert outcome(world) == "retained"


def test_kind_defaults_and_skipped_renames_count(world: World) -> None:
    settings = (deploy(world).root / "nyl.toml").read_text()
    db(world.remove(FILE), "data", movedFrom="db").commit()
    db(world, "data").write("nyl.toml", settings + '\n[units.Command]\ndeletionPolicy = "Retain"\n').commit()
    world.remove("units/data.yaml").write("nyl.toml", settings).commit()
    assert outcome(world) == "retained"


def test_a_side_branch_adds_retain(world: World) -> None:
    deploy(world).git("switch", "-qc", "side")
    db(world, **RETAIN).commit(push=False)
    world.remove(FILE).commit(push=False)
    world.git("switch", "-q", "main")
    world.commit()
    world.git("merge", "-q", "--no-edit", "side")
    world.commit()
    assert outcome(world) == "retained"


def test_a_rollback_does_not_remove_retain(world: World) -> None:
    old = db(deploy(world), enabled=False).commit()
    db(world, **RETAIN).commit()
    world.reconcile()
    assert outcome(world, "--source", old) == "retained"


def test_an_invalid_newest_declaration_stops_the_teardown(world: World) -> None:
    db(deploy(world), deletionPolcy="Retain").commit()
    world.remove(FILE).commit()
    assert "NYL-DECLARATION-UNREADABLE" in world.reconcile("--allow-teardown", exits=1).stdout
    db(world, enabled=False).commit()
    assert outcome(world) == "removed"


@pytest.mark.parametrize(("before", "after", "push"), [({}, RETAIN, True), (RETAIN, {}, False)])
def test_decommissioning_reads_the_newest_merged_declaration(
    world: World, before: dict[str, Any], after: dict[str, Any], push: bool
) -> None:
    db(deploy(world, **before), **after).commit(push=push)
    assert world.plan("--teardown", "--all", "-e", "dev").verdicts() == {"db": "release"}
    assert world.report("teardown", "-e", "dev", "--all").verdicts() == {"db": "released"}


def test_a_teardown_stops_without_the_history(world: World) -> None:
    deploy(world)
    clone = world.clone("ci", "--depth=1")
    world.plan(cwd=clone)
    world.commit()
    world.remove(FILE).commit()
    world.git("fetch", "-q", "--depth=1", cwd=clone)
    world.git("reset", "-q", "--hard", "origin/main", cwd=clone)
    assert "git fetch --unshallow" in world.plan("--local", exits=1, cwd=clone).stdout
    world.git("fetch", "-q", "--unshallow", cwd=clone)
    assert world.plan("--local", cwd=clone).verdicts() == {"db": "teardown"}


def test_a_kind_change_keeps_the_policy_of_the_old_kind(world: World) -> None:
    db(deploy(world), **RETAIN).commit()
    spec = "spec: {source: {path: scripts}, enabled: false}\n"
    world.write(
        FILE, f"apiVersion: units.gitops.nyl/v1\nkind: OpenTofu\nmetadata: {{name: db, labels: {{env: dev}}}}\n{spec}"
    ).commit()
    assert outcome(world) == "retained"


def test_retain_in_the_checkout_protects_a_unit_from_a_rollback(tmp_path: Path) -> None:
    world = World(tmp_path).environment().unit("web").initialise()
    older = world.git("rev-parse", "HEAD")
    world.unit("db", teardown=["true"]).commit()
    world.reconcile()
    world.unit("db", teardown=["true"], deletionPolicy="Retain").commit()
    assert world.reconcile("--source", older, "--allow-teardown").verdicts()["db"] == "retained"


def test_merging_an_older_branch_keeps_a_deselected_unit_retained(world: World) -> None:
    deploy(world).git("checkout", "-qb", "older")
    world.write("README.md", "Text").commit(branch="older")
    world.git("checkout", "-q", "main")
    db(world, environment="prod", **RETAIN).commit()
    world.git("merge", "-q", "--no-edit", "older")
    world.commit()
    assert outcome(world) == "retained"


def test_teardown_of_all_units_honours_retain_at_the_tip(world: World) -> None:
    db(deploy(world), **RETAIN).commit()
    world.git("checkout", "-q", "HEAD~")
    assert world.report("teardown", "-e", "dev", "--all").verdicts()["db"] == "released"


def test_a_teardown_in_a_shallow_clone_reads_the_retain_of_a_branch_that_matches_a_glob(world: World) -> None:
    db(world.environment(protectedRefs=["main", "release/*"])).initialise()
    world.commit(branch="release/1")
    world.reconcile()
    clone = world.clone("ci", "--depth=1", "--branch=release/1")
    world.git("checkout", "-q", "--detach", cwd=clone)
    db(world, **RETAIN).commit(branch="release/1")
    teardown = world.report("teardown", "-e", "dev", "--all", "--reason", "closed", cwd=clone)
    assert teardown.verdicts() == {"db": "released"}
