"""Which units' work a pull request causes, and which its base branch already has."""

from pathlib import Path

import pytest

from nyl.core.clock import SystemClock
from nyl.engine.model.requests import PlanRequest, Selection
from nyl.engine.model.results import Action
from nyl.engine.planning.base_work import with_base_work
from nyl.engine.planning.planner import plan
from nyl.engine.prepare.repository.workspace import Workspace
from tests.support.worlds.copies import copied
from tests.support.worlds.declarations import from_unit
from tests.support.worlds.sops import encrypt, set_secret
from tests.support.worlds.world import World

HOST = {"host": from_unit("network", "host")}


def _deployed(world: World) -> World:
    world.environment().write("VERSION", "1").unit("network", writes={"host": "a"})
    world.unit("db", values=HOST, fingerprint=["cat", "VERSION"], writes={"url": "b"})
    world.unit("app", values={"url": from_unit("db", "url")}).unit("old", teardown=["true"])
    world.initialise().reconcile()
    return world


@pytest.fixture
def world(tmp_path: Path) -> World:
    return copied(tmp_path, _deployed)


def origins(world: World, base: str) -> dict[str, str]:
    """Commit the working tree as a pull request, and return the origin of each unit's work."""
    world.write("README.md", "New").commit()
    workspace = Workspace.open(world.root, world.environ, SystemClock(), lambda event: None)
    report = plan(workspace, PlanRequest(Selection(("dev",)), preview=True))
    [section] = with_base_work(workspace, report, base).environments
    return {
        row.unit: "base" if row.on_base else "unknown" if row.is_uncompared else "own"
        for row in section.units
        if row.verdict is not Action.NONE
    }


@pytest.mark.parametrize(("version", "origin"), [("2", "base"), ("3", "own")])
def test_a_fingerprint_is_compared_for_a_unit_and_its_consumers(world: World, version: str, origin: str) -> None:
    base = world.write("VERSION", "2").commit()
    assert origins(world.write("VERSION", version), base) == {"db": origin, "app": origin}


@pytest.mark.linux
@pytest.mark.slow
@pytest.mark.parametrize(("text", "origin"), [("2", "base"), ("3", "own")])
def test_a_file_that_a_script_read_is_compared(world: World, text: str, origin: str) -> None:
    world.write("page", "1").unit("publish", script="cat page", idempotent=True).commit()
    world.reconcile()
    base = world.write("page", "2").commit()
    assert origins(world.write("page", text), base) == {"publish": origin}


def test_an_edit_that_runs_no_unit_leaves_its_work_pending(world: World) -> None:
    base = world.unit("old", teardown=["true"], script=": v2").commit()
    assert origins(world.unit("old", teardown=["true"], script=": v2", deletionPolicy="Retain"), base) == {
        "old": "base"
    }


def test_a_fingerprint_that_fails_on_the_base_is_unknown_with_its_consumers(world: World) -> None:
    base = world.remove("VERSION").remove("units/old.yaml").commit()
    assert origins(world.write("VERSION", "2"), base) == {"db": "unknown", "app": "unknown", "old": "base"}


def test_the_units_of_an_invalid_base_are_unknown(world: World) -> None:
    base = world.remove("units/old.yaml").unit("typo", dependsOn=["unknown"]).commit()
    assert origins(world.remove("units/typo.yaml"), base) == {"old": "unknown"}


def test_the_pull_request_that_adds_the_project_causes_its_work(world: World) -> None:
    config = (world.root / "nyl.toml").read_text()
    base = world.remove("units/old.yaml").remove("nyl.toml").commit()
    assert origins(world.write("nyl.toml", config), base) == {"old": "own"}


@pytest.mark.parametrize(("version", "origin"), [("1", "own"), ("2", "base")])
def test_a_producer_does_not_cause_the_work_that_its_consumer_already_has(
    world: World, version: str, origin: str
) -> None:
    base = world.write("VERSION", version).commit()
    found = origins(world.unit("network", writes={"host": "a"}, script="true"), base)
    assert (found["network"], found["db"]) == ("own", origin)


def test_a_producer_that_reruns_a_pending_consumer_changes_it(world: World) -> None:
    base = world.unit("old", dependsOn=[{"unit": "network", "rerun": True}]).commit()
    assert origins(world.unit("network", writes={"host": "a"}, script="true"), base)["old"] == "own"


def test_a_new_pin_causes_only_the_differences_from_the_old_one(world: World) -> None:
    old_pin = world.write("VERSION", "2").remove("units/old.yaml").commit()
    new_pin = world.unit("new").commit()
    base = world.environment(source={"revision": "main", "commit": old_pin}).commit()
    found = origins(world.environment(source={"revision": "main", "commit": new_pin}), base)
    assert found == {"db": "base", "app": "base", "old": "base", "new": "own"}


@pytest.mark.tools
@pytest.mark.parametrize(
    ("rotated_on_base", "redeploys_on_base", "origin"),
    [(False, True, "own"), (True, True, "base"), (True, False, "own")],
)
def test_a_rotation_is_the_work_of_the_pull_request_that_makes_it_run(
    tmp_path: Path, rotated_on_base: bool, redeploys_on_base: bool, origin: str
) -> None:
    settings = '[secrets]\nprovider = "sops"\nfile = "secrets.yaml"\n'
    manual = f"{settings}redeploy = false\n"
    world = World(tmp_path).environment().write("nyl.toml", settings if redeploys_on_base else manual)
    encrypt(world, "secrets.yaml", "token: old-token\n")
    world.unit("db", env={"secrets": {"TOKEN": "token"}}, idempotent=True).unit("app", dependsOn=["db"])
    base = world.initialise().commit()
    world.reconcile()
    set_secret(world, "secrets.yaml", "token", "new-token")
    if rotated_on_base:
        base = world.commit()
    assert origins(world.write("nyl.toml", settings), base) == {"db": origin, "app": origin}


def warnings_on_base(world: World, base: str) -> dict[str, bool]:
    """Commit the working tree as a pull request, and return whether the base has each of its plan's warnings."""
    world.write("README.md", "New").commit()
    workspace = Workspace.open(world.root, world.environ, SystemClock(), lambda event: None)
    report = with_base_work(workspace, plan(workspace, PlanRequest(Selection(("dev",)))), base)
    return {each.code.value: each.on_base for each in report.all_diagnostics}


def _with_helper(world: World) -> World:
    world.environment().write("helper.sh", "true\n").unit("job", arguments=["helper.sh"], teardown=["sh", "helper.sh"])
    world.initialise().reconcile()
    return world


@pytest.mark.parametrize("is_merged", [True, False])
def test_a_warning_about_the_state_belongs_to_the_commit_that_causes_it(tmp_path: Path, is_merged: bool) -> None:
    world = copied(tmp_path, _with_helper)
    world.write("helper.sh", ": edited\n")
    base = world.commit() if is_merged else world.git("rev-parse", "HEAD")
    assert warnings_on_base(world, base) == {"NYL-INPUT-UNTRACKED": is_merged}


def test_status_has_the_same_warnings_as_a_plan(tmp_path: Path) -> None:
    world = copied(tmp_path, _with_helper)
    world.write("helper.sh", ": edited\n").commit()
    assert world.report("status").codes == {"NYL-INPUT-UNTRACKED"}


@pytest.mark.slow
def test_an_attestation_that_a_deployment_left_pending_is_on_the_base(tmp_path: Path) -> None:
    world = World(tmp_path).environment().unit("db")
    passes = """echo '{"up": "pass"}' > "$NYL_ATTESTATIONS\""""
    world.unit("smoke", script=passes, dependsOn=["db"], attestations=[{"name": "up"}], idempotent=False)
    world.initialise().reconcile()
    base = world.unit("db", script=": v2").commit()
    world.reconcile()
    assert warnings_on_base(world, base) == {"NYL-ATTESTATION-PENDING": True}


def test_work_cannot_be_compared_if_the_pull_request_moves_the_state(world: World) -> None:
    base = world.write("VERSION", "2").commit()
    assert origins(world, base) == {"db": "base", "app": "base"}
    world.environment(state={"desiredRef": "moved-desired", "observedRef": "moved-observed"}).write("NEWS", "Moved")
    assert set(origins(world, base).values()) == {"unknown"}
