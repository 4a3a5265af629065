"""In a reconcile of several environments, a run that would write nothing takes no lease."""

from collections.abc import Callable
from pathlib import Path

import pytest

from tests.support.faults import crashes
from tests.support.process.git_processes import GitRecorder
from tests.support.worlds.copies import copied
from tests.support.worlds.world import World

pytestmark = pytest.mark.long

BOTH = ("-e", "base", "-e", "dev")
DEV = {"env": "dev"}


@pytest.fixture
def both(tmp_path: Path) -> World:
    """`base` runs before `dev`, and both are up to date."""
    return copied(tmp_path, _both)


def _both(world: World) -> World:
    for name in ("base", "dev"):
        world.environment(name, unitSelector={"matchLabels": {"env": name}})
    world.unit("network", labels={"env": "base"}).unit("app", labels=DEV).unit("old", labels=DEV, teardown="true")
    world.one_stage().initialise("base", "dev").reconcile(*BOTH)
    return world.forget()


def _held(world: World) -> None:
    world.nyl("hold", "-e", "dev", "--unit", "app", "--reason", "incident")


def _pending_teardown(world: World) -> None:
    world.remove("units/old.yaml").commit()
    world.reconcile(exits=2)


def _awaiting_approval(world: World) -> None:
    world.unit("app", labels=DEV, script="true", approval="manual").commit()


@pytest.mark.parametrize("prepare", [_held, _pending_teardown, _awaiting_approval])
def test_the_report_equals_that_of_a_run_with_the_lease(both: World, prepare: Callable[[World], None]) -> None:
    prepare(both)
    leased = both.reconcile(exits=2).json["environments"]["dev"]
    recorder = GitRecorder.install(both.tmp / "recorder")
    idle = both.reconcile(*BOTH, exits=2, environ=recorder.environ(both.environ["PATH"])).json["environments"]["dev"]
    assert idle | {"run": ""} == leased | {"run": ""}
    assert recorder.subcommands().count("push") == 2  # the lease of base


def test_a_change_that_runs_no_unit_is_recorded(both: World) -> None:
    before = both.state("desired")
    both.unit("old", labels=DEV, teardown="true", deletionPolicy="Retain").commit()
    both.reconcile(*BOTH)
    assert (both.ran(), both.state("desired") != before) == ([], True)


def test_a_foreign_lease_is_reported_and_then_taken_over(both: World) -> None:
    both.unit("new", labels=DEV, script=crashes.waits(both)).commit()
    crashes.die_at(both, "new", breaks=False)
    both.remove("units/new.yaml").commit()
    assert "NYL-LEASE-HELD" in both.reconcile(*BOTH, exits=2).codes
    both.nyl("lease", "break", "-e", "dev", "--reason", "killed")
    assert both.reconcile(*BOTH, exits=None).json["environments"]["dev"]["recovered"] == ["new"]


def test_a_state_that_changes_while_an_earlier_environment_runs_is_read_again(both: World) -> None:
    both.unit("network", labels={"env": "base"}, script=crashes.waits(both)).commit()
    process = crashes.start_until(both, ["network"], *BOTH)
    _held(both)
    crashes.open_gate(both)
    assert "held" in process.communicate(timeout=20)[0]


def test_a_run_with_work_evaluates_its_fingerprints_once(both: World) -> None:
    log = both.tmp / "fingerprints"
    both.unit("app", labels=DEV, fingerprint=f"echo x >> {log}").commit()
    both.reconcile(*BOTH)
    assert (both.ran(), log.read_text()) == (["app"], "x\n")


def test_states_in_alternating_repositories_take_one_lease_per_repository(world: World) -> None:
    world.git("init", "-q", "--bare", world.tmp / "state.git")
    elsewhere = {"state": {"repository": {"repoURL": f"file://{world.tmp}/state.git"}}}
    for name in "abcd":
        world.environment(name, {"all": "yes"}, **(elsewhere if name in "bd" else {}))
    world.unit("app").commit()
    for name in "abcd":
        world.nyl("state", "init", "-e", name)
    world.reconcile("-l", "all=yes")
    assert world.nyl("reconcile", "-l", "all=yes").stderr.count("taking the lease") == 2
