"""Units start as soon as they are unblocked, and share a push with the result that unblocks them."""

from collections.abc import Mapping
from datetime import timedelta
from threading import Event
from typing import Any
from unittest.mock import patch

import pytest

from nyl.core.codes import Code
from nyl.core.diagnostics import NylError
from nyl.core.process.cancellation import CancellationToken
from nyl.core.structs import replace
from nyl.engine.prepare.units.units import CheckedUnit
from nyl.engine.rules.removal.teardown import TeardownPermissions
from nyl.engine.rules.runs.ledger import Ledger
from nyl.state.model.documents import DesiredUnit, InputRecord
from nyl.state.model.snapshot import Batch
from nyl.units.outcomes import Outcome, Succeeded
from tests.engine.builders import HOLD, NOW, VANISHES, Desk, Estate, results, unit

ALLOWED = TeardownPermissions(allow_teardown=True)
TEARDOWN = {"command": ["./down.sh"]}
LOST = NylError(Code.LEASE_LOST, "The lease is gone.", "run again")
PATIENCE = 30


def chain(length: int, **spec: Any) -> Estate:
    needs = {f"u{number}": [f"u{number - 1}"] if number else [] for number in range(length)}
    return Estate(*(unit(name, *producers, dependsOn=producers, **spec) for name, producers in needs.items()))


def signalling(name: str, pushed: Event) -> Desk:
    """Return a desk that sets `pushed` with the unit's result."""
    return Desk(on_push=lambda batch: pushed.set() if name in batch.checkpoints else None)


def test_a_chain_takes_one_push_per_unit_and_one_more_in_both_directions() -> None:
    estate = chain(10, teardown=TEARDOWN)
    estate.run()
    assert len(estate.desk.batches) == 11
    estate.declare().run(permissions=ALLOWED)
    assert estate.ran == [f"-u{number}" for number in reversed(range(10))]
    assert len(estate.desk.batches) == 11


@pytest.mark.slow
def test_the_work_of_scheduling_grows_linearly() -> None:
    def lookups(length: int) -> int:
        estate = chain(length, teardown=TEARDOWN)
        with patch.object(Ledger, "is_held", autospec=True, return_value=False) as is_held:
            estate.run()
            estate.declare().run(permissions=ALLOWED)
        return is_held.call_count

    assert lookups(100) <= 11 * lookups(10)


def test_a_slow_unit_delays_only_its_consumers_and_keeps_its_deadline() -> None:
    pushed = Event()

    def execute(checked: CheckedUnit, document: DesiredUnit) -> Outcome:
        return Succeeded() if checked.name != "slow" or pushed.wait(PATIENCE) else VANISHES

    slow = replace(unit("slow"), timeout=timedelta(minutes=90))
    last = replace(unit("last", "slow", "next"), timeout=timedelta(minutes=1))
    estate = Estate(slow, unit("quick"), unit("next", "quick"), last)
    assert set(results(estate.run(execute=execute, desk=signalling("next", pushed))).values()) == {"executed"}
    deadlines = [NOW + timedelta(minutes=minutes) for minutes in (95, 95, 95, 6, 35)]
    assert [batch.deadline for batch in estate.desk.batches] == deadlines


def test_a_fingerprint_follows_its_producers_push_and_delays_no_other_result() -> None:
    evaluating, pushed = Event(), Event()

    def inputs(checked: CheckedUnit, spec: Mapping[str, Any]) -> InputRecord:
        if checked.name == "web":
            assert "db" in estate.desk.batches[-1].checkpoints
            evaluating.set()
            assert pushed.wait(PATIENCE)
        return InputRecord()

    def execute(checked: CheckedUnit, document: DesiredUnit) -> Outcome:
        return Succeeded() if checked.name != "other" or evaluating.wait(PATIENCE) else VANISHES

    estate = Estate(unit("db"), unit("other"), unit("web", "db", fingerprint=["./print.sh"]), inputs=inputs)
    assert set(results(estate.run(execute=execute, desk=signalling("other", pushed))).values()) == {"executed"}


@pytest.mark.parametrize("spec", [{}, {"fingerprint": ["./print.sh"]}])
def test_an_internal_error_in_resolution_loses_no_result(spec: dict[str, Any]) -> None:
    def inputs(checked: CheckedUnit, spec: Mapping[str, Any]) -> InputRecord:
        if checked.name == "web":
            raise RuntimeError("bug")
        return InputRecord()

    estate = Estate(unit("db"), unit("other"), unit("web", "db", **spec), inputs=inputs)
    with pytest.raises(RuntimeError, match="bug"):
        estate.run()
    assert {name for batch in estate.desk.batches for name in batch.checkpoints} == set(estate.ran)


def test_a_failed_shared_push_keeps_the_result_and_starts_nothing() -> None:
    estate = chain(2)
    ended = estate.run(desk=Desk(error={1: LOST}))
    assert estate.ran == list(ended.outcome.unrecorded) == ["u0"]


def test_a_cancellation_during_the_shared_push_withdraws_the_start() -> None:
    estate, token = chain(2), CancellationToken()
    estate.run(cancellation=token, desk=Desk(on_push=lambda batch: token.cancel() if batch.checkpoints else None))
    assert (estate.ran, estate.desk.batches[-1].withdrawn) == (["u0"], {"u1"})


@pytest.mark.parametrize("spec", [{}, {"teardown": TEARDOWN}])
def test_a_hold_that_arrives_with_a_teardown_result_keeps_the_producer(spec: dict[str, Any]) -> None:
    estate = Estate(unit("db", **spec), unit("web", "db", dependsOn=["db"], teardown=TEARDOWN))
    estate.run()
    estate.declare().run(permissions=ALLOWED, desk=Desk(holds={1: {"db": HOLD}}))
    assert (estate.ran, list(estate.state.observed)) == (["-web"], ["db"])


def test_manual_units_are_never_recorded_beyond_the_slots() -> None:
    recorded: set[str] = set()

    def check(batch: Batch) -> None:
        recorded.difference_update(batch.checkpoints, batch.withdrawn)
        for name in batch.starting:
            recorded.add(name)
            assert int(name[1:]) % 5 or len(recorded) <= 2

    estate = Estate(*(unit(f"u{number:03}", idempotent=bool(number % 5)) for number in range(100)))
    estate.run(desk=Desk(on_push=check), concurrency=2)
    assert sorted(estate.ran) == sorted(estate.units)
