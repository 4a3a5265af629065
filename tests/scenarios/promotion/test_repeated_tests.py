"""A reconcile repeats outdated tests, and reports failed ones."""

import pytest

from tests.support.worlds.declarations import from_unit
from tests.support.worlds.pipeline import PATH, declare_path, promote
from tests.support.worlds.world import World

pytestmark = pytest.mark.long

DEV = {"in": "dev"}
ADVISORY = "[orchestration]\nfail_on_failed_attestation = false\n"


def declare_database(world: World, setting: str) -> World:
    """Declare `db`, whose output never changes. The test of the service fails with the setting `broken`."""
    script = f"echo {setting} > {world.tmp}/setting"
    return world.unit("db", labels=DEV, script=script, writes={"host": "h"}, idempotent=True)


def service(world: World, setting: str = "small", **smoke) -> World:
    declare_database(world.environment("dev", unitSelector={"matchLabels": DEV}), setting)
    world.unit("app", labels=DEV, values={"host": from_unit("db", "host")}, idempotent=True)
    script = f"""
        grep -q broken {world.tmp}/setting && result=fail || result=pass
        echo "{{\\"works\\": \\"$result\\"}}" > "$NYL_ATTESTATIONS"
    """
    spec = {"dependsOn": [{"unit": "app", "rerun": True}], "idempotent": True} | smoke
    return world.unit("smoke", labels=DEV, script=script, attestations=[{"name": "works"}], **spec)


def follow_fix(world: World, run, code: str, **options):
    (fix,) = (each["fix"] for each in run.json["diagnostics"] if each["code"] == code)
    line = next(part for part in fix.split("`") if part.startswith("nyl "))
    return world.report(*line.split()[1:], **options)


def test_a_change_to_an_indirect_dependency_repeats_the_test_and_can_be_promoted(world: World) -> None:
    declare_path(service(world), values={}, evidence="attested")
    world.environment("staging", unitSelector={"matchLabels": {"in": "x"}}, source={"fromPromotion": {"path": PATH}})
    world.initialise("dev", "staging").reconcile()
    head = declare_database(world.forget(), "large").commit()
    plan = world.plan("--preview", "--report", f"markdown:{world.tmp}/plan.md")
    assert plan.environment()["units"]["smoke"]["preview"]["unchanged"] is False
    assert "repeats its test after" in (world.tmp / "plan.md").read_text()

    (world.tmp / "plan.json").write_text(plan.stdout)
    assert world.reconcile("--plan", world.tmp / "plan.json").codes == set()
    assert world.ran() == ["db", "smoke"]
    assert promote(world).json["details"]["record"]["sourceCommit"] == head
    assert world.reconcile().environment()["written"] == []


def test_a_test_that_a_run_excludes_waits_for_the_next_one(world: World) -> None:
    service(world).initialise().reconcile()
    (world.tmp / "plan.json").write_text(world.plan().stdout)
    world.forget().reconcile("--unit", "db", "--reapply", "--reason", "restart")
    assert world.reconcile("--plan", world.tmp / "plan.json").codes == {"NYL-ATTESTATION-PENDING"}
    assert world.plan("--unit", "app").verdicts() == {"app": "none"}
    assert world.plan().verdicts()["smoke"] == "execute"
    assert world.ran() == ["db"]

    follow_fix(world, world.report("status", "-e", "dev"), "NYL-ATTESTATION-PENDING")
    assert world.ran() == ["db", "smoke"]


@pytest.mark.parametrize("smoke", [{"idempotent": False}, {"approval": "manual"}, {"dependsOn": ["app"]}], ids=str)
def test_any_other_outdated_pass_gets_a_warning_with_a_fix(world: World, smoke) -> None:
    service(world, **smoke).initialise().reconcile(exits=(0, 2))
    world.reconcile("--approve-all")
    declare_database(world.forget(), "large").commit()
    run = world.reconcile()
    assert world.ran() == ["db"]
    assert run.codes == world.plan(exits=0).codes == {"NYL-ATTESTATION-PENDING"}
    assert follow_fix(world, run, "NYL-ATTESTATION-PENDING").codes == set()
    assert world.ran() == ["db", "smoke"]


@pytest.mark.parametrize("environment", ["dev", "edge"])
def test_a_unit_that_waits_for_a_test_names_the_command_that_repeats_it(world: World, environment) -> None:
    service(world, idempotent=False).environment("edge", unitSelector={"matchLabels": {"in": "edge"}})
    world.unit(
        "gate", labels={"in": environment}, dependsOn=[{"unit": "smoke", "environment": "dev", "evidence": "attested"}]
    )
    world.initialise("dev", "edge").reconcile("-e", "dev")
    declare_database(world, "large").commit()
    run = world.reconcile("-e", "dev", "-e", "edge", exits=2)
    (fix,) = (each["fix"] for each in run.diagnostics if each["unit"] == "gate")
    assert fix.startswith(
        "record a pass with `nyl reconcile -e dev --unit smoke --reapply --reason TEXT --approve smoke`"
    )


def test_a_failed_test_fails_every_run_until_a_distant_fix_passes(world: World) -> None:
    service(world, "broken").initialise()
    assert world.reconcile(exits=3).environment()["units"]["smoke"]["attestations"]["works"]["result"] == "fail"
    assert world.forget().reconcile(exits=3).codes == {"NYL-ATTESTATION-FAILED"}
    assert world.report("status", "-e", "dev", exits=3).codes == {"NYL-ATTESTATION-FAILED"}
    assert world.plan(exits=0).environment()["unmetAttestations"]
    assert world.ran() == []

    declare_database(world, "small").commit()
    assert world.report("status", "-e", "dev", exits=2).codes == {"NYL-ATTESTATION-FAILED"}
    assert world.reconcile().codes == set()
    assert "unmetAttestations" not in world.plan(exits=0).environment()


def test_a_failed_test_only_warns_if_the_setting_is_false_and_its_fix_repeats_it(world: World) -> None:
    run = service(world, "broken", idempotent=False).write("nyl.toml", ADVISORY).initialise().reconcile()
    plan = world.plan(exits=0)
    assert run.codes == plan.codes == world.reconcile().codes == {"NYL-ATTESTATION-FAILED"}
    assert "unmetAttestations" not in plan.environment()

    (world.tmp / "setting").write_text("recovered")
    assert follow_fix(world, run, "NYL-ATTESTATION-FAILED").codes == set()


def test_the_failed_test_of_a_held_unit_only_warns(world: World) -> None:
    service(world, "broken").initialise().reconcile(exits=3)
    world.nyl("hold", "-e", "dev", "--unit", "smoke", "--reason", "flaky")
    assert "NYL-ATTESTATION-FAILED" in world.reconcile(exits=2).codes


def test_the_failed_test_of_a_unit_that_a_rollback_skips_only_warns(world: World) -> None:
    older = service(world, forwardOnly=True).initialise().git("rev-parse", "HEAD")
    world.reconcile()
    service(world, "broken", forwardOnly=True, arguments=["v2"]).commit()
    world.reconcile(exits=3)
    assert "NYL-ATTESTATION-FAILED" in world.reconcile("--source", older).codes
