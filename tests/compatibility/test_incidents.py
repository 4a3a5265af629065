"""0.14.0 and the current code share a state during an incident, as when only some runners have been upgraded."""

from pathlib import Path

import pytest

from tests.compatibility.record_paused import declare_app
from tests.compatibility.snapshot import released_code
from tests.support.environment import nyl_executable
from tests.support.faults.gates import Gate, wait_until
from tests.support.process.processes import start_nyl
from tests.support.worlds.world import World

pytestmark = [pytest.mark.slow, pytest.mark.long]


@pytest.fixture(scope="module")
def released(tmp_path_factory: pytest.TempPathFactory) -> dict[str, str]:
    return released_code("0.14.0", tmp_path_factory.mktemp("released"))


def test_its_pause_stops_a_later_stage_until_the_fix(tmp_path: Path, released: dict[str, str]) -> None:
    world = declare_app(World(tmp_path).environment("staging").environment("prod"), "v1").initialise("staging", "prod")
    world.reconcile("-e", "staging", "-e", "prod", environ=released)
    declare_app(world, "bug").commit()
    world.reconcile("-e", "staging", environ=released)
    world.nyl("rollback", "-e", "staging", "--yes", environ=released)

    assert world.forget().reconcile("-e", "prod", exits=2).codes == {"NYL-STAGE-ROLLED-BACK"}
    assert world.ran() == []

    declare_app(world, "fix").commit()
    world.reconcile("-e", "staging", "--end-rollback", environ=released)
    world.forget().reconcile("-e", "prod")
    assert world.ran() == ["app", "fix"]


def test_its_run_loses_no_result_if_a_freeze_begins(tmp_path: Path, released: dict[str, str]) -> None:
    world = World(tmp_path).environment().unit("db").initialise()
    world.reconcile(environ=released)
    gate = Gate(world).close()
    world.forget().unit("migrate", script=gate.script, writes={"schema": "2"}).commit()
    line = ("reconcile", "-e", "dev")
    running = start_nyl(nyl_executable(), line, cwd=world.project, environ=world.environ | released)
    try:
        wait_until(lambda: world.ran() == ["migrate"])
        world.nyl("freeze", "-e", "dev", "--reason", "Incident")
    finally:
        gate.open()
        _, errors = running.communicate()
    assert (running.returncode, "NYL-STATE-CONTENDED" in errors) == (1, True), errors

    assert world.reconcile().verdicts() == {"db": "current", "migrate": "imported"}

    assert world.ran() == ["migrate"]
    assert world.nyl("get", "output", "-e", "dev", "migrate/schema").stdout.strip() == "2"
    assert world.stored("desired/environment.yaml", "desired")["freeze"]["reason"] == "Incident"
    world.nyl("state", "check", "-e", "dev")
