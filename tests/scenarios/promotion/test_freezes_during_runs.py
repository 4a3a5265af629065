"""A freeze counts from the moment of its command, and the command that has the lease keeps both it and its results."""

from functools import partial

import pytest

from tests.support.faults import crashes
from tests.support.faults.interruptions import suspend_at
from tests.support.printed_commands import printed
from tests.support.worlds.freezes import FROZEN, URGENT, deployed, freeze, live, promoted, release
from tests.support.worlds.world import World

__all__ = ["deployed", "promoted"]

long = pytest.mark.long
HELD = "NYL-LEASE-HELD"
RESULTS = "before push of results #1"
CONCLUSION = "before push of conclusion #1"
RECONCILE = ("reconcile", "-e", "dev")


def is_frozen(world: World, environment: str = "dev") -> bool:
    return FROZEN in world.report("status", "-e", environment, exits=None).codes


def start_slow_release(world: World, *arguments: str):
    """Start a reconcile whose unit `slow` waits at the gate. `app` follows it, and deploys v2."""
    release(world.unit("slow", script=crashes.waits(world), idempotent=True), "v2", dependsOn=["slow"]).commit()
    return crashes.start_until(world.forget(), ["slow"], *arguments)


def finish(world: World, process) -> None:
    crashes.open_gate(world)
    output = process.communicate()
    assert process.returncode == 0, output


def test_the_running_deployment_finishes_and_the_queued_one_stops(deployed: World) -> None:
    running = start_slow_release(deployed)
    release(deployed, "v3").commit()
    queued = deployed.start(*RECONCILE, "--wait-lease=5m", cwd=deployed.clone("queued"))

    assert "started before the freeze, and may finish" in freeze(deployed).stdout
    assert is_frozen(deployed)
    finish(deployed, running)

    assert FROZEN in queued.communicate()[1]
    assert (queued.returncode, live(deployed)) == (2, "v2")
    assert deployed.stored("observed/units/slow.yaml")["receipt"]
    deployed.nyl("state", "check", "-e", "dev")


@long
def test_the_printed_hold_stops_a_unit_of_the_running_deployment(deployed: World) -> None:
    running = start_slow_release(deployed)
    warning = deployed.nyl("freeze", "-e", "dev", "--reason", "Incident", "--wait-lease=30m").stderr
    deployed.nyl(*printed(warning.replace("<unit>", "app"), "hold"))
    crashes.open_gate(deployed)
    running.communicate()
    assert (running.returncode, live(deployed), is_frozen(deployed)) == (2, "v1", True)


@long
def test_an_urgent_deployment_keeps_the_freeze_that_replaces_the_one_it_passed(deployed: World) -> None:
    freeze(deployed, "--until=1h")
    running = start_slow_release(deployed, "-e", "dev", *URGENT)
    deployed.nyl("freeze", "-e", "dev", "--reason", "Incident")
    finish(deployed, running)
    stored = deployed.stored("desired/environment.yaml", "desired")["freeze"]
    assert (stored["reason"], "until" in stored, live(deployed)) == ("Incident", False, "v2")


@long
@pytest.mark.parametrize(
    "steps", ["freeze kill break", "kill freeze break", "kill break freeze"], ids=lambda steps: steps.replace(" ", "-")
)
def test_a_killed_run_is_imported_and_the_freeze_stays(deployed: World, steps: str) -> None:
    running = start_slow_release(deployed)
    actions = {
        "freeze": partial(freeze, deployed),
        "kill": partial(crashes.kill, running),
        "break": partial(deployed.nyl, "lease", "break", "-e", "dev", "--reason", "The runner is gone"),
    }
    for step in steps.split():
        actions[step]()
    crashes.open_gate(deployed)

    assert FROZEN in deployed.reconcile(exits=2).codes
    assert deployed.report("recover", "-e", "dev").json["details"]["recovered"] == ["slow"]
    assert (live(deployed), is_frozen(deployed)) == ("v1", True)
    deployed.nyl("state", "check", "-e", "dev")


@long
@pytest.mark.parametrize("ref", ["desired", "observed"])
def test_a_freeze_does_not_hide_a_manual_edit_from_the_run(deployed: World, ref: str) -> None:
    def freeze_and_edit() -> None:
        freeze(deployed)
        deployed.edit_state(f"{ref}/units/other.yaml", r"\Z", "# Edited\n")

    release(deployed, "v2").commit()
    assert "NYL-STATE-CONTENDED" in suspend_at(deployed, RESULTS, *RECONCILE, meanwhile=freeze_and_edit).stderr
    assert deployed.report("recover", "-e", "dev").json["details"]["imported"] == ["app"]
    assert is_frozen(deployed)


@long
@pytest.mark.parametrize(
    ("line", "point", "subject"),
    [
        ("teardown -e dev --unit cache --yes", RESULTS, "teardown"),
        ("rollback -e dev --yes", RESULTS, "reconcile"),
        ("hold -e dev --unit app --reason Incident", CONCLUSION, "hold"),
        ("verify -e dev", CONCLUSION, "verify"),
    ],
)
def test_another_command_keeps_its_result_and_the_freeze(deployed: World, line: str, point: str, subject: str) -> None:
    deployed.unit("cache", teardown={"command": ["true"]}, verify=["true"]).commit()
    deployed.reconcile()
    release(deployed, "v2").commit()
    deployed.reconcile()

    command = suspend_at(deployed, point, *line.split(), meanwhile=partial(freeze, deployed))

    assert command.code == 0, command.stderr
    assert deployed.message("observed" if subject == "verify" else "desired").startswith(f"nyl: {subject} dev")
    assert is_frozen(deployed)
    deployed.nyl("state", "check", "-e", "dev")


@long
def test_a_promotion_that_is_not_yet_recorded_stops(promoted: World) -> None:
    def freeze_prod() -> None:
        assert freeze(promoted, environment="prod").codes == set()

    stopped = suspend_at(promoted, CONCLUSION, "promote", "release", meanwhile=freeze_prod)
    promoted.reconcile("-e", "prod")
    assert (stopped.code, live(promoted, "prod")) == (2, "v1")

    urgent = suspend_at(promoted, CONCLUSION, *printed(stopped.stderr, "promote"), meanwhile=freeze_prod)
    promoted.reconcile("-e", "prod")
    assert (urgent.code, live(promoted, "prod"), is_frozen(promoted, "prod")) == (0, "v2", True)


@long
def test_unfreeze_keeps_a_freeze_that_began_during_it(deployed: World) -> None:
    freeze(deployed)
    again = partial(deployed.nyl, "freeze", "-e", "dev", "--reason", "Incident")
    refused = suspend_at(deployed, CONCLUSION, "unfreeze", "-e", "dev", meanwhile=again)
    assert (refused.code, is_frozen(deployed)) == (2, True)

    deployed.nyl(*printed(refused.stderr, "unfreeze"))
    assert not is_frozen(deployed)


@long
def test_a_freeze_keeps_the_results_of_a_run_that_writes_first(deployed: World) -> None:
    running = start_slow_release(deployed)
    line = ("freeze", "-e", "dev", "--reason", "Incident")
    point = "before push of transition without the lease #1"
    assert suspend_at(deployed, point, *line, meanwhile=partial(finish, deployed, running)).code == 0

    record = deployed.stored("desired/environment.yaml", "desired")
    assert (record["sourceCommit"], record["freeze"]["reason"]) == (deployed.git("rev-parse", "HEAD"), "Incident")


@long
@pytest.mark.parametrize("observed", ["state", "results"], ids=["one-ref", "two-refs"])
def test_a_freeze_on_shared_branches_stops_only_its_environment(world: World, observed: str) -> None:
    for name in ("dev", "prod"):
        world.environment(name, state={"desiredRef": "state", "observedRef": observed, "path": name})
    release(world, "v1").initialise("dev", "prod").reconcile("-e", "dev", "-e", "prod")
    release(world, "v2").commit()

    def freeze_while_prod_deploys() -> None:
        line = ("freeze", "-e", "dev", "--reason", "Incident")
        point = "before push of transition without the lease #1"
        assert suspend_at(world, point, *line, meanwhile=partial(world.reconcile, "-e", "prod")).code == 0

    assert suspend_at(world, RESULTS, *RECONCILE, meanwhile=freeze_while_prod_deploys).code == 0

    release(world, "v3").commit()
    world.reconcile("-e", "prod")
    assert (world.reconcile(exits=2).codes, live(world), live(world, "prod")) == ({FROZEN}, "v2", "v3")
    world.nyl("state", "check", "-e", "dev")
    world.nyl("state", "check", "-e", "prod")


@long
def test_a_freeze_waits_for_the_first_deployment(world: World) -> None:
    running = start_slow_release(world.environment().unit("slow").initialise())
    assert world.report("freeze", "-e", "dev", "--reason", "Incident", exits=2).codes == {HELD}

    waiting = world.start("freeze", "-e", "dev", "--reason", "Incident", "--wait-lease=5m")
    finish(world, running)
    finish(world, waiting)
    assert is_frozen(world)


@long
def test_a_freeze_is_not_left_behind_by_a_moving_state(deployed: World) -> None:
    def try_to_freeze() -> None:
        refused = deployed.report("freeze", "-e", "dev", "--reason", "Incident", cwd=outdated, exits=2)
        assert refused.codes == {HELD}

    outdated = deployed.clone("outdated")
    deployed.environment(state={"desiredRef": "state", "observedRef": "state"}).commit()
    line = ("state", "move", "-e", "dev", "--from", str(deployed.origin))
    moved = suspend_at(deployed, CONCLUSION, *line, meanwhile=try_to_freeze)
    assert moved.code == 0, moved.stderr


@long
@pytest.mark.parametrize("clone", ["--no-single-branch", "--depth=1"], ids=["full", "shallow"])
def test_a_freeze_on_a_single_state_branch_does_not_hide_a_cancelled_release(world: World, clone: str) -> None:
    release(world.environment(state={"desiredRef": "state", "observedRef": "state"}), "v0").initialise().reconcile()
    release(world, "v1").commit()
    world.reconcile()
    release(world, "v2").unit("slow", script=crashes.waits(world), idempotent=True, dependsOn=["app"]).commit()
    running = crashes.start_until(world.forget(), ["app", "slow"])
    freeze(world)
    running.terminate()
    running.communicate()
    crashes.open_gate(world)

    runner = world.clone("runner", clone)
    refused = world.nyl("rollback", "-e", "dev", "--yes", cwd=runner, exits=2)
    world.nyl(*printed(refused.stderr, "recover"), cwd=runner)
    world.nyl(*printed(refused.stderr, "rollback"), "--allow-teardown", cwd=runner, exits=(0, 2))
    assert (live(world), is_frozen(world)) == ("v1", True)
