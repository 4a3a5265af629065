"""A forward-only unit keeps its receipt in a rollback."""

from typing import Any

import pytest

from tests.support.worlds.declarations import command, from_unit
from tests.support.worlds.world import World

pytestmark = pytest.mark.long

KEPT = "NYL-UNIT-FORWARD-ONLY"


def about_units(report):
    return [each for each in report.diagnostics if each.get("unit")]


def commit(world: World, version: str, script: str = "", **migrate: Any) -> str:
    world.environment("dev").unit("build", writes={"image": version})
    world.unit("migrate", writes={"schema": version}, script=script, dependsOn=["build"], **migrate)
    world.unit("app", writes={"version": version}, values={"schema": from_unit("migrate", "schema")})
    return world.commit(version)


def deploy(world: World, *arguments: str, **options: Any) -> list[str]:
    world.forget().reconcile(*arguments, **options)
    return world.ran()


def test_a_rollback_to_before_the_field_skips_the_unit(world: World) -> None:
    first, second = commit(world, "v1"), commit(world, "v2")
    world.initialise().reconcile()
    commit(world, "v2", forwardOnly=True)
    assert deploy(world) == []
    assert deploy(world, "--source", second) == []
    comment = world.tmp / "plan.md"
    plan = world.plan("--source", first, "--report", f"markdown:{comment}")
    assert (plan.verdicts()["migrate"], KEPT in plan.codes) == ("none", True)
    assert "stays at commit" in comment.read_text()
    assert deploy(world, "--source", first, cwd=world.clone("shallow", "--depth=1")) == ["build", "app"]
    assert world.stored("desired/units/app.yaml", "desired")["resolvedSpec"]["values"] == {"schema": "v2"}
    world.git("checkout", "-q", first)
    assert KEPT in world.report("status", "-e", "dev").codes
    world.git("checkout", "-q", "main")
    assert deploy(world, "--end-rollback") == ["build", "app"]
    assert deploy(world, "--source", first) == ["build", "app"]
    assert deploy(world, "--source", first, "--unit", "migrate", "--reapply", "--reason", "restored") == ["migrate"]


@pytest.mark.parametrize("tears_down", [False, True])
def test_the_receipt_survives_a_commit_without_the_unit(world: World, tears_down: bool) -> None:
    empty = world.environment("dev").unit("build").commit()
    first = commit(world, "v1")
    dropped = world.tmp / "dropped"
    commit(world, "v2", forwardOnly=True, **({"teardown": ["touch", str(dropped)]} if tears_down else {}))
    world.initialise().reconcile()
    world.reconcile("--source", empty, "--allow-teardown")
    assert not dropped.exists()
    assert "migrate" not in deploy(world, "--source", first)
    assert "migrate" not in deploy(world, "--end-rollback")


def test_a_hotfix_skips_the_unit_unless_it_changes_it(world: World) -> None:
    first = commit(world, "v1")
    commit(world, "v2", forwardOnly=True)
    world.environment(protectedRefs=["main", "hotfix"]).initialise().reconcile()
    world.reconcile("--source", first)

    def hotfix(unit: str) -> list[str]:
        world.git("switch", "-qC", "hotfix", first)
        world.write(f"scripts/{unit}.sh", (world.project / f"scripts/{unit}.sh").read_text() + "true\n")
        fix = world.commit(push=False)
        world.git("push", "-qf", "origin", "hotfix")
        world.git("switch", "-q", "main")
        return deploy(world, "--source", fix, cwd=world.clone(unit, "--depth=1"))

    assert hotfix("app") == ["app"]
    assert "migrate" in hotfix("migrate")


def migration(world: World, name: str, script: str, **spec: Any) -> World:
    spec |= {"forwardOnly": True, "idempotent": True, "values": {"image": from_unit("build", "image")}}
    return world.write("units/migrate.yaml", command(name, ["sh", "-c", script], **spec))


@pytest.mark.parametrize(
    ("name", "script", "exits", "result"),
    [("schema", "echo v2", 0, "current"), ("migrate", "exit 1", 3, "current"), ("schema", "echo v1", 0, "executed")],
    ids=["renamed and changed", "failed", "only renamed"],
)
def test_a_hotfix_of_a_producer_is_compared_with_the_newest_attempt_under_its_name(
    world: World, name: str, script: str, exits: int, result: str
) -> None:
    world.environment(allowUnprotectedSource=True).unit("build", writes={"image": "v1"})
    migration(world, "migrate", "echo v1").initialise().reconcile()
    migration(world, name, script, **({} if name == "migrate" else {"movedFrom": "migrate"})).commit()
    world.reconcile(exits=exits)
    world.git("switch", "-qc", "hotfix", "HEAD^")
    fix = world.unit("build", writes={"image": "fixed"}).commit(branch="hotfix")
    assert world.reconcile("--source", fix).environment()["units"]["migrate"]["result"] == result


@pytest.mark.parametrize("is_squashed", [False, True])
def test_a_migration_in_an_image_runs_only_if_the_source_has_the_recorded_changes(
    world: World, is_squashed: bool
) -> None:
    world.environment(allowUnprotectedSource=True).write("src/main", "v1")
    world.unit("build", files=["src/*"], writes={"image": "$(cat src/*)"})
    world.unit("migrate", forwardOnly=True, values={"image": from_unit("build", "image")})
    base = world.initialise().git("rev-parse", "HEAD")
    world.write("src/migration", "v2").commit(branch="feature")
    world.reconcile()
    world.git("reset", "-q", "--soft" if is_squashed else "--hard", base)
    world.write("src/main", "fixed").commit()
    assert deploy(world) == (["build", "migrate"] if is_squashed else ["build"])


def test_removing_the_unit_in_a_newer_commit_tears_it_down(world: World) -> None:
    dropped = world.tmp / "dropped"
    world.environment("dev").unit("build").unit("migrate", forwardOnly=True, teardown=["touch", str(dropped)])
    world.initialise().reconcile()
    (world.project / "units/migrate.yaml").unlink()
    world.commit()
    world.reconcile("--allow-teardown")
    assert dropped.exists()


def test_a_failed_attempt_does_not_move_the_receipts_commit(world: World) -> None:
    first = commit(world, "v1")
    commit(world, "v2", forwardOnly=True)
    world.initialise().reconcile()
    third = commit(world, "v3", forwardOnly=True)
    commit(world, "v4", "exit 1", forwardOnly=True)
    world.reconcile(exits=3)
    world.nyl("recover", "-e", "dev", "--unit", "migrate", "--retry", "--reason", "checked")
    assert deploy(world, "--source", first) == ["build", "app"]
    assert deploy(world, "--source", third) == ["build", "migrate", "app"]


def test_a_rollback_passes_a_failed_migration_which_still_needs_recovery(world: World) -> None:
    first = commit(world, "v1", forwardOnly=True)
    world.initialise().reconcile()
    same_migration = world.unit("app", script="true", dependsOn=["migrate"]).commit()
    world.reconcile()
    unapplied = commit(world, "v2", forwardOnly=True)
    commit(world, "v3", "exit 1", forwardOnly=True)
    world.reconcile(exits=3)

    (failed,) = about_units(world.reconcile("--source", unapplied, exits=3))
    assert f"`nyl reconcile -e dev --source {unapplied}`" in failed["fix"]
    assert deploy(world, "--source", same_migration) == ["build"]
    (kept,) = about_units(world.forget().reconcile("--source", first))
    assert (world.ran(), kept["code"], "--retry" in kept["fix"]) == (["app"], KEPT, True)
    commit(world, "v4", forwardOnly=True)
    assert deploy(world, "--end-rollback", exits=3) == ["build"]


@pytest.mark.parametrize("has_failed_release", [False, True])
def test_a_failure_in_a_rollback_links_to_steps_that_finish_it(world, has_failed_release):
    first = commit(world, "v1", "exit 1", idempotent=True)
    commit(world, "v2", idempotent=True)
    world.initialise().reconcile()
    if has_failed_release:
        commit(world, "v3", "exit 1", idempotent=True)
        world.reconcile(exits=3)
    (fix,) = (each["fix"] for each in about_units(world.reconcile("--source", first, exits=3)))
    assert "docs/operations/rollback.md#a-migration-fails" in fix
    assert "nyl hold" not in fix
    world.nyl("hold", "-e", "dev", "--unit", "migrate", "--reason", "rollback")
    assert deploy(world, "--source", first, exits=2) == ["app"]


def test_a_failed_reapply_in_a_rollback_suggests_keeping_the_receipt(world: World) -> None:
    first = commit(world, "v1", "exit 1")
    commit(world, "v2", forwardOnly=True)
    world.initialise().reconcile()
    (kept,) = about_units(world.reconcile("--source", first))
    assert kept["fix"].startswith("no action is needed")
    forced = world.reconcile("--source", first, "--unit", "migrate", "--reapply", "--reason", "test", exits=3)
    (fix,) = (each["fix"] for each in about_units(forced))
    assert "forwardOnly: true" not in fix
    world.nyl(*fix.split("`")[1].split()[1:])
    assert deploy(world, "--source", first) == []
    assert "migrate" not in deploy(world, "--end-rollback")


def test_an_output_that_points_into_the_checkout_is_reported(world: World) -> None:
    writes = {"relative": "dist/app.tar", "absolute": "$PWD/dist", "committed": "scripts/build.sh", "word": "scripts"}
    world.environment("dev").unit("build", writes=writes, script="mkdir dist && touch dist/app.tar")
    messages = [each["message"] for each in world.initialise().reconcile().diagnostics]
    assert sorted(message.split("'")[1] for message in messages) == ["absolute", "relative"]


def test_a_rollback_skips_the_unit_although_an_output_that_it_read_is_gone(world: World) -> None:
    world.environment("dev").unit("schema", writes={"old": "1"}, forwardOnly=True)
    world.unit("migrate", forwardOnly=True, values={"schema": from_unit("schema", "old")})
    first = world.unit("app", dependsOn=["migrate"]).commit()
    world.unit("schema", writes={"new": "2"}, forwardOnly=True).unit("app", script="true", dependsOn=["migrate"])
    world.unit("migrate", forwardOnly=True, values={"schema": from_unit("schema", "new")}).initialise().reconcile()
    assert deploy(world, "--source", first) == ["app"]


def test_the_fix_for_a_lost_commit_runs_the_version_that_it_names(world: World) -> None:
    first = commit(world, "v1", forwardOnly=True)
    commit(world, "v2", forwardOnly=True)
    world.initialise().reconcile()
    world.git("reset", "-q", "--hard", first)
    world.git("push", "-qf", "origin", "main")
    world.git("gc", "-q", "--prune=now", cwd=world.origin)
    commit(world, "v3", forwardOnly=True)
    clone = world.clone("fresh")
    (fix,) = (each["fix"] for each in about_units(world.reconcile("--source", first, cwd=clone, exits=2)))
    assert f"version of commit {first[:12]}" in fix
    assert f"--source {first}" in fix
    assert fix in [each["fix"] for each in world.plan("--source", first, cwd=clone).diagnostics]
    world.forget()
    for line in fix.split("`")[1:4:2]:
        world.nyl(*line.replace("<text>", "checked").split()[1:], cwd=clone)
    assert world.ran() == ["migrate", "app"]
    assert world.stored("desired/units/app.yaml", "desired")["resolvedSpec"]["values"] == {"schema": "v1"}
