"""A pass becomes pending when a dependency of its unit executes again."""

import json
from typing import Any

import pytest

from tests.support.faults import crashes
from tests.support.worlds.declarations import from_unit
from tests.support.worlds.pipeline import PATH, declare_path, promote
from tests.support.worlds.world import World
from tests.units.building import eventually

pytestmark = pytest.mark.long

DEV = {"in": "dev"}
REAPPLY = ("--reapply", "--reason", "restart")


def declare_smoke(world: World, result: str = "pass", labels: dict[str, str] = DEV, **spec: Any) -> World:
    script = f"""echo '{{"smoke": "{result}"}}' > "$NYL_ATTESTATIONS\""""
    attestations = [{"name": "smoke"}, *spec.pop("attestations", ())]
    return world.unit("smoke", labels=labels, script=script, verify=script, attestations=attestations, **spec)


def declare_deploy(world: World, version: str) -> World:
    """Declare `deploy`, whose output is the same for every version."""
    return world.unit("deploy", labels=DEV, arguments=[version], writes={"url": "u"}, idempotent=True)


def service(world: World) -> World:
    world.environment("dev", unitSelector={"matchLabels": DEV})
    return declare_deploy(world, "v1").unit("dns", labels=DEV, values={"url": from_unit("deploy", "url")})


def results(world: World, environment: str = "dev") -> dict[str, str]:
    unit = json.loads(world.report("get", "unit", "smoke", "-e", environment).stdout)
    return {name: entry["result"] for name, entry in unit["attestations"].items()}


def test_a_release_is_not_promoted_with_the_pass_of_the_previous_one(world: World) -> None:
    declare_path(declare_smoke(service(world), dependsOn=["dns"]), values={}, evidence="attested")
    world.environment(
        "staging", unitSelector={"matchLabels": {"in": "staging"}}, source={"fromPromotion": {"path": PATH}}
    )
    world.initialise("dev", "staging").reconcile()
    promote(world)
    head = declare_deploy(world, "v2").commit()
    assert world.reconcile().verdicts() == {"deploy": "executed", "dns": "current", "smoke": "current"}

    refusal = world.nyl("promote", PATH, exits=2)
    assert "smoke/smoke is pending because deploy ran after its pass" in refusal.stderr
    assert "`rerun: true`" in refusal.stderr
    assert "smoke: pending" in world.nyl("status", "-e", "dev").stdout
    world.nyl("verify", "-e", "dev")
    assert world.reconcile().environment()["written"] == []
    assert promote(world).json["details"]["record"]["sourceCommit"] == head


def test_a_consumer_waits_in_the_run_that_outdates_the_pass(world: World) -> None:
    declare_smoke(service(world))
    gated: dict[str, Any] = {"labels": DEV, "dependsOn": [{"unit": "smoke", "evidence": "attested"}]}
    world.unit("announce", arguments=["v1"], **gated).initialise().reconcile()
    declare_smoke(declare_deploy(world, "v2"), dependsOn=["deploy"]).unit(
        "announce", arguments=["v2"], **gated
    ).commit()
    run = world.reconcile(exits=2)
    assert run.verdicts()["announce"] == "blocked"
    assert "`rerun: true`" in run.stdout

    declare_smoke(world, dependsOn=[{"unit": "deploy", "rerun": True}]).commit()
    world.reconcile()
    declare_deploy(world, "v3").commit()
    world.reconcile()
    assert results(world) == {"smoke": "pass"}


def test_a_fail_remains_and_an_external_pass_can_be_recorded_again(world: World) -> None:
    declare_smoke(service(world), "fail", dependsOn=["deploy"], attestations=[{"name": "qa", "from": "external"}])
    world.initialise().reconcile(exits=3)
    attest = ("attest", "-e", "dev", "--unit", "smoke", "--name", "qa", "--result", "pass")
    world.nyl(*attest)
    world.reconcile("--unit", "deploy", *REAPPLY)
    assert results(world) == {"smoke": "fail", "qa": "pending"}
    world.nyl(*attest)
    world.reconcile(exits=3)
    assert results(world) == {"smoke": "fail", "qa": "pass"}


def test_a_pass_survives_a_rename_a_new_dependency_and_unrelated_executions(world: World) -> None:
    declare_smoke(service(world), dependsOn=["dns"]).initialise().reconcile()
    declaration = (world.project / "units/dns.yaml").read_text()
    world.write(
        "units/dns.yaml", declaration.replace("name: dns", "name: zone").replace("spec:", "spec:\n  movedFrom: dns")
    )
    declare_smoke(world, dependsOn=["zone", "deploy"]).unit("other", labels=DEV).commit()
    world.forget().reconcile()
    assert (world.ran(), results(world)) == (["other"], {"smoke": "pass"})


def test_an_indirect_dependency_in_another_environment_outdates_a_pass(world: World) -> None:
    service(world).environment("edge", unitSelector={"matchLabels": {"in": "edge"}})
    qa = {"name": "qa", "from": "external"}
    declare_smoke(world, labels={"in": "edge"}, dependsOn=[{"environment": "dev", "unit": "dns"}], attestations=[qa])
    world.initialise("dev", "edge").reconcile("-e", "dev", "-e", "edge")
    world.nyl("attest", "-e", "edge", "--unit", "smoke", "--name", "qa", "--result", "pass")
    assert world.reconcile("-e", "edge").environment("edge")["written"] == []

    world.reconcile("--unit", "deploy", *REAPPLY)
    world.reconcile("-e", "edge")
    assert results(world, "edge") == {"smoke": "pending", "qa": "pending"}
    world.nyl("verify", "-e", "edge")
    world.reconcile("-e", "edge")
    assert results(world, "edge") == {"smoke": "pass", "qa": "pending"}


def test_a_pass_is_discarded_if_a_dependency_runs_during_the_verification(world: World) -> None:
    waiting, go = service(world).tmp / "waiting", world.tmp / "go"
    report = """echo '{"smoke": "pass"}' > $NYL_ATTESTATIONS"""
    step = f"touch {waiting}; until test -e {go}; do sleep 0.05; done; {report}"
    world.unit("smoke", labels=DEV, dependsOn=["deploy"], verify=step, attestations=[{"name": "smoke"}])
    world.initialise().reconcile()
    verification = world.start("verify", "-e", "dev")
    try:
        eventually(waiting.exists)
        world.reconcile("--unit", "deploy", *REAPPLY)
    finally:
        go.touch()
        verification.communicate()
    assert results(world) == {"smoke": "pending"}


@pytest.mark.parametrize(("rerun", "result"), [(False, "pending"), (True, "pass")])
def test_an_imported_execution_outdates_only_an_earlier_pass(world: World, rerun: bool, result: str) -> None:
    declare_smoke(service(world), dependsOn=[{"unit": "deploy", "rerun": rerun}]).initialise().reconcile()
    world.unit("last", labels=DEV, dependsOn=["smoke", "dns"], script=crashes.waits(world), idempotent=True)
    declare_deploy(world, "v2").commit()
    crashes.die_at(world.forget(), "deploy", *(["smoke"] if rerun else []), "last")
    world.reconcile()
    assert results(world) == {"smoke": result}
