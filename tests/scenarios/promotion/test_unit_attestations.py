"""Attestations that units report, and the consumers that require them."""

import json
from pathlib import Path
from typing import Any

import pytest

from tests.driver_package.installed import installed_at
from tests.support.faults import crashes
from tests.support.worlds.declarations import resource
from tests.support.worlds.publications import PublicationWorld
from tests.support.worlds.world import World

SMOKE, LOAD, REVIEW = {"name": "smoke"}, {"name": "load"}, {"name": "review", "from": "external"}
ATTESTED = [{"unit": "web", "evidence": "attested"}]
STORED = "observed/units/web/attestations.yaml"


def declare_web(world: World, *attestations: dict[str, str], **spec: Any) -> World:
    """Declare `web`, whose command and verify step report the results of `set_results`."""
    script = f'test -z "${{NYL_ATTESTATIONS-}}" || cp "{world.tmp}/results.json" "$NYL_ATTESTATIONS"'
    fields: dict[str, Any] = {"attestations": list(attestations)} if attestations else {}
    return world.environment().unit("web", script=script, verify=script, writes={"url": "u"}, **fields, **spec)


def set_results(world: World, **results: str) -> World:
    (world.tmp / "results.json").write_text(json.dumps(results))
    return world


def shown(document: Any) -> dict[str, str]:
    return {name: entry["result"] for name, entry in document["attestations"].items()}


def recorded(world: World, unit: str = "web") -> dict[str, str]:
    return shown(json.loads(world.report("get", "unit", unit, "-e", "dev").stdout))


def test_a_pass_frees_consumers_in_the_same_run_unless_they_need_an_external_result(world: World) -> None:
    url = {"fromUnit": {"unit": "web", "output": "url", "attestations": ["smoke"]}}
    declare_web(world, SMOKE, REVIEW).unit("dns", values={"url": url}, fingerprint=["true"])
    set_results(world.unit("announce", dependsOn=ATTESTED), smoke="pass", review="pass").initialise()
    plan = world.plan()
    assert (plan.unit("dns").get("mayRun"), plan.unit("announce").get("mayRun")) == (True, None)

    run = world.reconcile(exits=2)
    assert run.verdicts() == {"web": "executed", "dns": "executed", "announce": "blocked"}
    assert run.unit("announce")["detail"] == "attestation review of web is pending"
    assert set(run.codes) == {"NYL-ATTESTATION-PENDING", "NYL-ATTESTATION-IGNORED"}
    assert "nyl attest -e dev --unit web --name review" in world.plan(exits=2).stdout
    assert world.stored(STORED)["subject"]["run"] == run.environment()["run"]
    world.nyl("attest", "-e", "dev", "--unit", "web", "--name", "review", "--result", "pass")
    assert world.reconcile().verdicts()["announce"] == "executed"


@pytest.mark.parametrize(("results", "code"), [({"smoke": "fail"}, 3), ({"smoke": "pass"}, 0), ({}, 0)], ids=str)
def test_only_a_failed_test_fails_the_run_with_default_settings(world: World, results, code) -> None:
    set_results(declare_web(world, SMOKE).write("nyl.toml", ""), **results).initialise()
    assert world.reconcile(exits=code).verdicts() == {"web": "executed"}


def test_a_fail_blocks_consumers_until_verify_records_a_pass(world: World) -> None:
    declare_web(world, SMOKE, LOAD).unit("dns", dependsOn=ATTESTED, fingerprint=["true"])
    run = set_results(world, smoke="fail", load="pass").initialise().reconcile(exits=3)
    assert run.verdicts() == {"web": "executed", "dns": "blocked"}
    assert "NYL-ATTESTATION-FAILING" in run.codes
    assert "NYL-ATTESTATION-FAILED" in world.report("verify", "-e", "dev", exits=3).codes
    assert world.report("verify", "-e", "dev", exits=3).environment()["written"] == []

    verified = set_results(world, smoke="pass").report("verify", "-e", "dev")
    assert shown(verified.unit("web")) == {"smoke": "pass", "load": "pass"}
    assert world.reconcile().verdicts() == {"web": "current", "dns": "executed"}


def test_declaring_executes_nothing_and_a_new_execution_resets_the_results(world: World) -> None:
    set_results(declare_web(world, idempotent=True), smoke="pass").initialise().reconcile()
    declare_web(world, SMOKE, idempotent=True).commit()
    assert world.reconcile().verdicts() == {"web": "current"}
    world.nyl("verify", "-e", "dev")
    assert recorded(world) == {"smoke": "pass"}
    set_results(world).reconcile("--unit", "web", "--reapply", "--reason", "restart")
    assert recorded(world) == {"smoke": "pending"}


def test_status_and_verify_show_results_in_every_format(world: World) -> None:
    declare_web(world, SMOKE, REVIEW).environment(attestations=["qa"])
    set_results(world, smoke="fail").initialise().reconcile(exits=3)
    data, markdown = world.tmp / "report.json", world.tmp / "report.md"
    for command in ("status", "verify"):
        run = world.nyl(command, "-e", "dev", f"--report=json:{data}", f"--report=markdown:{markdown}", exits=3)
        assert "smoke: fail, review: pending" in run.stdout
        assert "qa: pending" in run.stdout
        assert "NYL-ATTESTATION-FAILED" in run.stderr
        assert "`nyl verify -e dev`" in run.stderr
        assert shown(json.loads(data.read_text())["environments"]["dev"]) == {"qa": "pending"}
        assert "| `dev/web` | `smoke` | **fail** |" in markdown.read_text()
    assert "qa: pending; units: 1 fail, 1 pending" in world.nyl("status", exits=3).stdout


def test_consumers_in_other_environments_wait_for_a_pass(world: World) -> None:
    declare_web(world, SMOKE, labels={"in": "dev"})
    world.unit("dns", labels={"in": "edge"}, dependsOn=[ATTESTED[0] | {"environment": "dev"}])
    for name in ("dev", "edge"):
        world.environment(name, unitSelector={"matchLabels": {"in": name}})
    set_results(world).initialise("dev", "edge")
    assert "NYL-ATTESTATION-PENDING" in world.reconcile("-e", "dev", "-e", "edge", exits=2).codes
    set_results(world, smoke="pass").nyl("verify", "-e", "dev")
    world.reconcile("-e", "edge")
    assert world.ran() == ["web", "dns"]


def test_a_release_input_is_published_only_after_a_pass(tmp_path: Path) -> None:
    world = PublicationWorld(tmp_path).image(attestations=[REVIEW])
    world.reads({"unit": "image", "output": "reference", "evidence": "attested"}).initialise()
    assert world.reconcile(exits=2).verdicts() == {"image": "executed", "kubernetes": "blocked"}
    world.nyl("attest", "-e", "dev", "--unit", "image", "--name", "review", "--result", "pass")
    assert world.reconcile().verdicts()["kubernetes"] == "executed"
    world.publication(attestations=[REVIEW]).commit()
    assert world.reconcile().verdicts()["kubernetes"] == "current"
    assert recorded(world, "kubernetes") == {"review": "pending"}


def test_results_follow_a_renamed_unit(world: World) -> None:
    set_results(declare_web(world, SMOKE), smoke="pass").initialise().reconcile()
    declare_web(world, SMOKE, movedFrom="web")
    declaration = (world.project / "units/web.yaml").read_text()
    world.write("units/web.yaml", declaration.replace("name: web", "name: site")).commit()
    assert world.reconcile().verdicts() == {"site": "current"}
    assert recorded(world, "site") == {"smoke": "pass"}


@pytest.mark.parametrize("recovery", ["reconcile", "recover", "accept"])
def test_the_results_of_a_killed_run_arrive_with_its_receipt(world: World, recovery: str) -> None:
    declare_web(world, SMOKE).unit("dns", dependsOn=ATTESTED, script=crashes.waits(world), idempotent=True)
    run = crashes.die_at(set_results(world, smoke="pass").initialise(), "web", "dns")
    if recovery == "accept":
        declare_web(world, SMOKE, values={"changed": True}).commit()
        world.reconcile(exits=4)
        assert recorded(world) == {"smoke": "pending"}
        world.nyl("recover", "-e", "dev", "--unit", "web", "--accept", run, "--reason", "checked")
    else:
        world.nyl(recovery, "-e", "dev")
    assert (recorded(world), world.stored(STORED)["subject"]["run"]) == ({"smoke": "pass"}, run)
    assert "web" not in world.ran()


def test_an_unknown_name_is_rejected_with_a_suggestion(world: World) -> None:
    declare_web(world, SMOKE).unit("dns", dependsOn=[{"unit": "web", "attestations": ["smoek"]}]).commit()
    (error,) = world.report("validate", exits=1).json["diagnostics"]
    assert (error["code"], "smoke?" in error["fix"]) == ("NYL-ATTESTATION-UNDECLARED", True)


def test_observations_are_shown_until_the_driver_stops_reporting_them(world: World) -> None:
    (world.tmp / "site").mkdir()
    world.environ["PYTHONPATH"] = str(installed_at(world.tmp / "site"))
    status = world.tmp / "status"
    world.environment().write(
        "units/web.yaml", resource("test.nyl.example/v1", "Waiter", "web", {"status": str(status)})
    )
    world.initialise().reconcile()
    status.write_text("failing")
    for command in (["verify"], ["status"], ["get", "unit", "web"]):
        shown = world.nyl(*command, "-e", "dev").stdout
        assert all(word in shown for word in ("degraded", "smoke", "fail"))
    status.write_text("")
    assert "smoke" not in world.nyl("verify", "-e", "dev").stdout
    assert "health.yaml" not in world.git("ls-tree", "-r", world.state(), cwd=world.origin)
