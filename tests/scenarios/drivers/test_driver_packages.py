"""Packages that provide kinds: imported when a project has their units, and reported when they are missing."""

from pathlib import Path

import pytest

from tests.support.worlds.copies import copied
from tests.support.worlds.declarations import from_unit
from tests.support.worlds.gadgets import DRIVER, GROUP, gadget, install
from tests.support.worlds.world import World


@pytest.fixture
def plain(tmp_path: Path) -> World:
    """A project with one Command."""
    return copied(tmp_path, _plain)


def _plain(world: World) -> World:
    return world.environment().unit("web").initialise()


@pytest.fixture
def bereft(tmp_path: Path) -> World:
    """A project that reconciled a Gadget, after the package went."""
    world = copied(tmp_path, _bereft)
    world.environ.pop("PYTHONPATH", None)
    return world


def _bereft(world: World) -> World:
    install(gadget(world.environment().unit("web"))).initialise().reconcile()
    return world


def test_a_package_is_imported_only_for_a_project_with_its_units(plain: World) -> None:
    witness = plain.tmp / "imported"
    install(plain)

    for command in ("validate", "plan -e dev", "status -e dev", "reconcile -e dev"):
        plain.nyl(*command.split(), exits=None)
    assert not witness.exists()
    gadget(plain).commit()
    plain.nyl("validate")
    assert witness.read_text() == "once "


NOISE = """
import subprocess
import sys
def noise(where):
    print(where, "printed")
    os.write(1, f"{where} written\\n".encode())
    subprocess.run(["echo", where, "echoed"])
noise("import")
"""


def test_a_drivers_direct_output_stays_out_of_reports(plain: World) -> None:
    text = DRIVER.replace("\n\nclass Gadget", f"{NOISE}\n\nclass Gadget").replace(
        "        kept = context.cache", '        noise("execute")\n        kept = context.cache'
    )
    install(gadget(plain), text).commit()
    for command, locations in (
        ("get kinds -o json", ["import"]),
        ("schema Gadget", ["import"]),
        ("reconcile -e dev -o json", ["import", "execute"]),
    ):
        ended = plain.nyl(*command.split())
        assert ended.json, "stdout is JSON alone"
        assert {f"{location} {how}" for location in locations for how in ("printed", "written", "echoed")} <= set(
            ended.stderr.splitlines()
        )


def test_executions_share_a_cache_and_get_what_the_last_one_left(plain: World) -> None:
    install(gadget(plain)).commit()
    first = plain.reconcile().unit("gadget")["outputs"]
    second = plain.reconcile("--unit", "gadget", "--reapply", "--reason", "look").unit("gadget")["outputs"]

    assert (first["size"], first["last"]) == (0, {})
    assert (second["size"], second["last"]) == (len("gadget"), first)
    assert second["uid"] == first["uid"] == plain.stored("desired/units/gadget.yaml", "desired")["unit"]["uid"]


def test_kinds_of_packages_are_listed_and_have_a_schema(plain: World) -> None:
    install(plain)

    assert ["acme.example/v1", "Gadget", "3", "acme-gadget", "1.0"] in [
        line.split() for line in plain.nyl("get", "kinds").stdout.splitlines()
    ]
    schema = plain.nyl("schema", "Gadget").json
    assert schema["properties"]["apiVersion"]["const"] == GROUP
    assert {"colour", "values", "outputs", "timeout"} <= schema["properties"]["spec"]["properties"].keys()
    gadget(plain, colour="blue").commit()
    assert "NYL-RESOURCE-INVALID" in plain.report("validate", exits=1).codes


@pytest.mark.parametrize("command", ["plan", "status", "reconcile"])
def test_a_unit_does_not_leave_because_its_driver_does(bereft: World, command: str) -> None:
    before = bereft.state_refs()

    rejected = bereft.report(command, "-e", "dev", exits=1)

    (problem,) = rejected.diagnostics
    assert problem["code"] == "NYL-KIND-UNKNOWN"
    assert problem["message"] == (
        "units/gadget.yaml:1: unit gadget of dev is declared, but no driver is installed for kind Gadget of "
        "acme.example/v1."
    )
    assert bereft.state_refs() == before


def test_units_of_other_kinds_continue_without_a_driver(bereft: World) -> None:
    assert bereft.nyl("validate").stdout.startswith("valid")
    assert bereft.reconcile("--unit", "web").verdicts()["web"] == "current"


def test_a_reference_to_a_unit_without_a_driver_is_reported(bereft: World) -> None:
    bereft.unit("web", values={"size": from_unit("gadget", "size")}).commit()

    (problem,) = bereft.report("validate", exits=1).diagnostics

    assert problem["message"] == (
        "units/web.yaml:1: unit web depends on the unit declared at units/gadget.yaml:1, "
        "but no driver is installed for kind "
        "Gadget of acme.example/v1."
    )


def test_the_record_of_a_unit_without_a_driver_can_be_read(bereft: World) -> None:
    assert "gadget" in bereft.nyl("get", "units", "-e", "dev").stdout
    assert "2 executed" in bereft.nyl("history", "-e", "dev").stdout
    bereft.nyl("state", "check", "-e", "dev")
    bereft.nyl("hold", "-e", "dev", "--unit", "gadget", "--reason", "look")
    verified = bereft.report("verify", "-e", "dev", exits=1)
    assert verified.codes == {"NYL-KIND-UNKNOWN"}


def test_a_teardown_without_a_driver_is_rejected_with_the_way_out(bereft: World) -> None:
    rejected = bereft.report("teardown", "-e", "dev", "--unit", "gadget", exits=1)
    (problem,) = rejected.diagnostics
    assert problem["code"] == "NYL-KIND-UNKNOWN"
    assert "state forget -e dev --unit gadget" in problem["fix"]

    bereft.remove("units/gadget.yaml").commit()
    bereft.reconcile(exits=1)
    bereft.nyl("state", "forget", "-e", "dev", "--unit", "gadget")
    assert bereft.reconcile().verdicts() == {"web": "current"}


@pytest.mark.parametrize(
    ("text", "reason"),
    [
        ("raise RuntimeError('half done')", "cannot be loaded: RuntimeError: half done"),
        (
            DRIVER.replace("def teardown_recovery", "def recovery_of_teardown"),
            "has capability teardown, but no method teardown_recovery",
        ),
    ],
)
def test_a_package_that_is_broken_is_reported(plain: World, text: str, reason: str) -> None:
    install(gadget(plain, deletionPolicy="Retain"), text)

    (problem,) = plain.report("validate", exits=1).diagnostics

    assert problem["code"] == "NYL-DRIVER-INVALID"
    assert "acme-gadget 1.0" in problem["message"]
    assert reason in problem["message"]


def test_two_packages_with_one_kind_are_both_named(plain: World) -> None:
    install(install(gadget(plain)), name="other-gadget")

    (problem,) = plain.report("validate", exits=1).diagnostics

    assert problem["code"] == "NYL-DRIVER-INVALID"
    assert {"acme-gadget", "other-gadget"} <= set(problem["message"].replace("'", " ").split())


def test_a_kind_keeps_its_own_attestations_field_in_the_key(plain: World) -> None:
    install(plain, DRIVER.replace('"colour":', '"attestations": {"type": "array"}, "colour":'))
    for value in (["sbom"], ["provenance"]):
        gadget(plain, attestations=value).commit()
        assert "executed" in plain.nyl("reconcile", "-e", "dev", "--unit", "gadget").stdout


def test_a_kind_with_its_own_forward_only_field_runs_when_it_changes_and_in_a_rollback(plain: World) -> None:
    install(plain, DRIVER.replace('"colour":', '"forwardOnly": {"type": "boolean"}, "colour":'))
    commits = [gadget(plain, forwardOnly=value).commit() for value in (False, True)]
    for commit in (*commits, commits[0]):
        assert "executed" in plain.nyl("reconcile", "-e", "dev", "--unit", "gadget", "--source", commit).stdout
