"""After a cancelled or killed command, nyl says what is true, and each printed command leads on."""

import re
from functools import partial

import pytest

from tests.support.faults import crashes
from tests.support.faults.interruptions import cancel_at, suspend_at
from tests.support.manual import run_script
from tests.support.printed_commands import printed
from tests.support.worlds.freezes import deployed, live, promoted, release
from tests.support.worlds.world import World

__all__ = ["deployed", "promoted"]

long = pytest.mark.long
FIRST_STEP = "after push of conclusion #1"
UNIT_ROLLBACK = ("rollback", "-e", "dev", "--unit", "app", "--yes")
PROMOTED_ROLLBACK = ("rollback", "-e", "prod", "--yes")


@pytest.fixture
def broken(deployed: World) -> World:
    """`dev` has deployed v1, and then v2."""
    release(deployed.unit("other", idempotent=True), "v2").commit()
    deployed.reconcile()
    return deployed.forget()


@pytest.fixture
def broken_promotion(promoted: World) -> World:
    """`prod` has received v1, and then v2."""
    promoted.nyl("promote", "release")
    promoted.reconcile("-e", "prod")
    return promoted.forget()


def cancel_after_first_step(world: World, line: tuple[str, ...], recorded: str) -> str:
    cancelled = cancel_at(world, FIRST_STEP, *line)
    assert (cancelled.code, world.ran()) == (4, []), cancelled.stderr
    assert f"its {recorded} is recorded" in cancelled.stderr
    assert "changed nothing" not in cancelled.stderr
    return cancelled.stderr.partition("The rollback is unfinished")[2]


def recover_on_terminal(world: World) -> str:
    return " ".join(run_script("nyl recover -e dev", world.project, world.environ).split())


def test_a_cancelled_unit_rollback_can_be_withdrawn(broken: World) -> None:
    advice = cancel_after_first_step(broken, UNIT_ROLLBACK, "hold")
    broken.nyl(*printed(advice, "resume"))
    assert (broken.reconcile().codes, broken.ran()) == (set(), [])


@long
def test_a_cancelled_unit_rollback_can_be_finished(broken: World) -> None:
    advice = cancel_after_first_step(broken, UNIT_ROLLBACK, "hold")
    finished = broken.nyl(*printed(advice, "rollback"))
    assert live(broken) == "v1"
    assert "The rollback is unfinished" not in finished.stderr


@long
def test_a_cancelled_rollback_of_a_promotion_can_be_finished(broken_promotion: World) -> None:
    advice = cancel_after_first_step(broken_promotion, PROMOTED_ROLLBACK, "promotion")
    broken_promotion.nyl(*printed(advice, "rollback"))
    assert live(broken_promotion, "prod") == "v1"


@long
def test_a_cancelled_rollback_of_a_promotion_can_be_withdrawn(broken_promotion: World) -> None:
    world = broken_promotion
    world.nyl(*printed(cancel_after_first_step(world, PROMOTED_ROLLBACK, "promotion"), "promote"))
    world.reconcile("-e", "prod")
    assert (world.ran(), live(world, "prod")) == ([], "v2")

    release(world, "v3").commit()
    world.reconcile()
    world.nyl("promote", "release")
    world.reconcile("-e", "prod")
    world.nyl(*PROMOTED_ROLLBACK)
    assert live(world, "prod") == "v2"


@long
def test_a_withdrawn_rollback_can_be_started_again(broken_promotion: World) -> None:
    world = broken_promotion
    world.nyl(*printed(cancel_after_first_step(world, PROMOTED_ROLLBACK, "promotion"), "promote"))
    world.nyl(*printed(world.nyl(*PROMOTED_ROLLBACK, exits=2).stderr, "rollback"))
    assert live(world, "prod") == "v1"


@long
def test_a_rollback_that_is_cancelled_before_its_first_step_leaves_nothing(broken: World) -> None:
    state = broken.state_refs()
    cancelled = cancel_at(broken, "after push of lease #1", *UNIT_ROLLBACK)
    assert (cancelled.code, broken.state_refs()) == (4, state)
    assert "is recorded" not in cancelled.stderr


@long
def test_a_rollback_that_loses_the_lease_after_its_hold_says_so(broken: World) -> None:
    other = ("hold", "-e", "dev", "--unit", "other", "--reason", "Incident")
    kill_other = partial(crashes.die_in, broken, "after push of lease", *other, breaks=False)
    stopped = suspend_at(broken, FIRST_STEP, *UNIT_ROLLBACK, meanwhile=kill_other).stderr
    assert "its hold is recorded" in stopped
    assert "--wait-lease" not in stopped

    broken.nyl(*printed(stopped, "lease break"))
    broken.nyl(*printed(stopped.partition("to finish the rollback")[2], "rollback"))
    assert live(broken) == "v1"


@long
@pytest.mark.parametrize("units", [(), ("--unit", "app")], ids=["environment", "unit"])
def test_a_rollback_leads_past_a_killed_run(broken: World, units: tuple[str, ...]) -> None:
    broken.unit("other", script=crashes.waits(broken), idempotent=True).commit()
    running = crashes.start_until(broken, ["other"])
    run = crashes.live_run(broken)
    crashes.kill(running)
    crashes.open_gate(broken)
    rollback = ("rollback", "-e", "dev", *units, "--yes")

    refused = broken.nyl(*rollback, exits=2).stderr
    assert re.search(rf"run {run} \(reconcile\) by \S+ is in progress.* until \d{{4}}-", refused)
    assert "--wait-lease" not in refused
    broken.nyl(*printed(refused, "lease break"))

    refused = broken.nyl(*rollback, exits=2).stderr
    broken.nyl(*printed(refused, "recover"))
    broken.nyl(*printed(refused, "rollback"))
    assert live(broken) == ("v1" if units else "v2")


@pytest.fixture
def chain(world: World) -> World:
    """`app` depends on `db`, which depends on `net`. Each teardown logs its unit."""
    for name, needs in (("net", []), ("db", ["net"]), ("app", ["db"])):
        world.unit(name, dependsOn=needs, teardown={"command": ["sh", "-c", f"echo {name} >> {world.log}"]})
    world.environment().initialise().reconcile()
    return world.forget()


@long
def test_recover_continues_a_teardown_of_all_that_was_cancelled_between_two_units(chain: World) -> None:
    cancelled = cancel_at(chain, "after work on app #1", "teardown", "-e", "dev", "--all", "--yes")
    assert (printed(cancelled.stderr, "recover"), chain.ran()) == (["recover", "-e", "dev"], ["app"])

    advice = recover_on_terminal(chain)
    assert "nyl reconcile" not in advice
    chain.nyl(*printed(advice, "teardown"), "--yes")
    assert chain.ran() == ["app", "db", "net"]


@long
def test_recover_advises_repeating_a_teardown_of_some_units(chain: World) -> None:
    line = ("teardown", "-e", "dev", "--unit", "app", "--unit", "db", "--yes")
    cancelled = cancel_at(chain, "after work on app #1", *line)
    assert recover_on_terminal(chain).endswith("repeat the interrupted command for the remaining units.")
    chain.nyl(*printed(cancelled.stderr, "teardown"), "--yes")
    assert chain.ran() == ["app", "db"]


@long
def test_a_teardown_that_is_cancelled_after_its_last_unit_only_needs_an_import(chain: World) -> None:
    cancelled = cancel_at(chain, "after work on app #1", "teardown", "-e", "dev", "--unit", "app", "--yes")
    assert "`nyl teardown" not in cancelled.stderr
    chain.nyl(*printed(cancelled.stderr, "recover"))
    assert "app" in chain.message()


@long
def test_recover_advises_a_reconcile_after_a_cancelled_reconcile(chain: World) -> None:
    chain.unit("cache").unit("web", dependsOn=["cache"]).commit()
    cancel_at(chain, "after work on cache #1", "reconcile", "-e", "dev")
    chain.nyl(*printed(recover_on_terminal(chain), "reconcile"))
    assert chain.ran() == ["cache", "web"]
