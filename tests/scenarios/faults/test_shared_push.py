"""Kills, holds and lease breaks around the push that records a result and starts its consumer."""

import signal
from datetime import timedelta
from pathlib import Path

import pytest
import yaml

from nyl.core.clock import Instant
from tests.support.faults.effects import FLEET, EffectsWorld
from tests.support.faults.effects_check import uncertain_units
from tests.support.faults.gates import gated, until
from tests.support.process.forks import Faults
from tests.support.process.warm import warm_forks
from tests.support.worlds.world import World

BREAK = ("lease", "break", "-e", "dev", "--reason", "gone")
RECOVER = ("recover", "-e", "dev", "--reason", "gone")


@pytest.mark.parametrize(
    ("when", "number", "uncertain"),
    [("before", signal.SIGKILL, ["database"]), ("after", signal.SIGKILL, ["migrate"]), ("before", signal.SIGTERM, [])],
)
def test_a_signal_at_the_shared_push_never_starts_the_consumer(
    tmp_path: Path, when: str, number: int, uncertain: list[str]
) -> None:
    world = EffectsWorld.build(tmp_path / "case", warm_forks(), FLEET[:2])
    world.call("reconcile", "-e", "dev", faults=Faults(f"{when} push of checkpoints #2", signal=number))
    world.call(*BREAK)
    world.nyl(*RECOVER, exits=(0, 4))
    assert list(uncertain_units(world.origin)) == uncertain
    assert [path.name for path in (world.tmp / "world").iterdir()] == ["dev.database"]


@pytest.mark.parametrize("command", [("hold", "-e", "dev", "--unit", "web"), BREAK])
def test_a_hold_or_break_before_the_shared_push_keeps_the_result_and_stops_the_consumer(
    world: World, command: tuple[str, ...]
) -> None:
    gate = gated(world.environment(), "db", timeout="2m")
    run = world.unit("web", dependsOn=["db"]).initialise().start("reconcile", "-e", "dev")
    until(lambda: world.ran() == ["db"])
    lease = yaml.load(world.git("show", "refs/nyl/dev/lease:lease.yaml", cwd=world.origin), yaml.BaseLoader)
    world.nyl(*command)
    gate.unlink()
    run.wait()
    assert Instant.parse(lease["deadline"]) < Instant.parse(lease["takenAt"]) + timedelta(minutes=30)
    world.nyl(*RECOVER)
    assert world.ran() == ["db"]
    assert world.stored("observed/units/db.yaml")["receipt"]
    assert not uncertain_units(world.origin)


def test_a_kill_among_many_manual_units_leaves_at_most_one_uncertain_per_slot(world: World) -> None:
    world.environment()
    for number in range(30):
        world.unit(f"u{number:02}", script="kill -9 $PPID" if number == 6 else "")
    world.initialise().nyl("reconcile", "-e", "dev", "--concurrency", "2", exits=None)
    world.nyl(*BREAK)
    world.nyl(*RECOVER, exits=(0, 4))
    uncertain = uncertain_units(world.origin)
    assert "u06" in uncertain
    assert len(uncertain) <= 2
    world.nyl(*RECOVER, "--retry", *(f"--unit={name}" for name in uncertain))
    assert not uncertain_units(world.origin)
