"""Scheduling and checkpoints, with in-memory state and instant units."""

import threading
from collections.abc import Mapping
from datetime import timedelta

import pytest

from nyl.core.codes import Code
from nyl.core.diagnostics import NylError
from nyl.core.process.cancellation import CancellationToken
from nyl.core.structs import replace
from nyl.engine.model.events import UnitEnded, UnitStarted, WaveStarted
from nyl.engine.prepare.units.units import CheckedUnit
from nyl.report.markdown.listings import reported_reason
from nyl.state.model.documents import ConditionState, Data, DesiredUnit
from nyl.state.model.snapshot import Batch
from nyl.units.commands.driver import CommandDriver
from nyl.units.outcomes import AwaitingApproval, Outcome, Succeeded
from tests.engine.builders import (
    BREAKS,
    BREAKS_FOR_NOW,
    HOLD,
    KEY,
    NOW,
    VANISHES,
    Desk,
    Estate,
    details,
    output,
    results,
    unit,
)
from tests.support.faults.gates import wait_until

LOST = NylError(Code.LEASE_LOST, "The lease is gone.", "look who has it")
MANY = [f"u{number:02}" for number in range(60)]


def pair() -> Estate:
    return Estate(unit("db", outputs={"host": "string"}), unit("web", values={"host": output("host", "db")}))


def crowd(*names: str, idempotent: bool = False) -> Estate:
    return Estate(*(unit(name, idempotent=idempotent) for name in names))


def test_a_consumer_runs_in_a_later_wave_with_the_value_that_its_producer_just_gave() -> None:
    seen = {}

    def execute(unit: CheckedUnit, document: DesiredUnit) -> Outcome:
        seen[unit.name] = document.resolved_spec.get("values")
        return Succeeded({"host": "h-1"} if unit.name == "db" else {})

    estate = pair()
    assert results(estate.run(execute=execute)) == {"db": "executed", "web": "executed"}
    assert seen == {"db": None, "web": {"host": "h-1"}}


def test_nothing_starts_before_its_start_record_is_pushed() -> None:
    estate, desk = pair(), Desk()

    def execute(unit: CheckedUnit, document: DesiredUnit) -> Outcome:
        assert desk.batches[-1].starting[unit.name] == document
        return Succeeded(dict.fromkeys(unit.rendered.outputs, "x"))

    assert set(results(estate.run(execute=execute, desk=desk)).values()) == {"executed"}


def test_results_and_the_next_starts_share_a_push() -> None:
    estate = pair()
    estate.run(concurrency=1)
    pushes = [(sorted(batch.checkpoints), sorted(batch.starting)) for batch in estate.desk.batches]
    assert pushes == [([], ["db"]), (["db"], ["web"]), (["web"], [])]


@pytest.mark.parametrize("slots", [1, 2, 3])
def test_no_more_units_run_at_once_than_there_are_slots(slots: int) -> None:
    lock, running, most = threading.Lock(), [0], [0]

    def execute(unit: CheckedUnit, document: DesiredUnit) -> Outcome:
        with lock:
            running[0] += 1
            most[0] = max(most[0], running[0])
        threading.Event().wait(0.005)
        with lock:
            running[0] -= 1
        return Succeeded()

    crowd(*"abcdef").run(execute=execute, concurrency=slots)
    assert most[0] <= slots


def test_every_wave_moves_the_deadline_by_its_longest_timeout_and_grace() -> None:
    timeouts = {"a": 3, "b": 7, "c": 4}
    estate = Estate(*(replace(unit(name), timeout=timedelta(minutes=timeout)) for name, timeout in timeouts.items()))
    estate.run(grace=timedelta(minutes=5), concurrency=3)
    assert estate.desk.batches[0].deadline == NOW + timedelta(minutes=12)


def test_units_of_one_wave_start_by_name() -> None:
    estate = crowd("c", "a", "b")
    estate.run(concurrency=1)
    assert estate.ran == ["a", "b", "c"]


@pytest.mark.parametrize(("outcome", "result"), [(BREAKS, "failed"), (VANISHES, "uncertain")])
def test_a_bad_end_stops_only_what_depends_on_it(outcome: Outcome, result: str) -> None:
    estate = Estate(unit("a"), unit("b"), unit("c", "a"), unit("d", "b"))
    ended = estate.run({"a": outcome})
    assert results(ended) == {"a": result, "b": "executed", "d": "executed", "c": "blocked"}


def test_a_failed_unit_keeps_its_previous_receipt_and_its_consumers_their_documents() -> None:
    estate = pair()
    estate.run()
    before = estate.state
    estate.declare(replace(estate.units["db"].rendered, spec={"command": ["./new.sh"]}), estate.units["web"].rendered)
    estate.run({"db": BREAKS})
    known = estate.state.observed["db"]
    assert known.receipt == before.observed["db"].receipt
    assert known.condition is not None
    assert known.condition.state is ConditionState.FAILED
    assert (estate.state.desired["web"], estate.state.observed["web"]) == (
        before.desired["web"],
        before.observed["web"],
    )


@pytest.mark.parametrize(
    ("outcome", "again"), [(BREAKS, "failed"), (BREAKS_FOR_NOW, "executed"), (VANISHES, "uncertain")]
)
def test_only_a_retryable_failure_runs_again_automatically(outcome: Outcome, again: str) -> None:
    estate = crowd("a")
    estate.run({"a": outcome})
    assert results(estate.run()) == {"a": again}


def test_a_failure_that_waits_for_an_operator_waits_even_when_source_changed() -> None:
    estate = crowd("a")
    estate.run({"a": BREAKS})
    estate.declare(unit("a", command=["./corrected.sh"]))
    assert results(estate.run()) == {"a": "failed"}
    assert estate.written.empty


def test_an_uncertain_unit_that_converges_is_recovered_by_running_again() -> None:
    estate = Estate(unit("a", idempotent=True))
    estate.run({"a": VANISHES})
    assert results(estate.run()) == {"a": "recovered"}
    assert estate.state.observed["a"].condition is None


def test_fail_fast_starts_nothing_further_and_reports_it() -> None:
    estate = Estate(unit("a"), unit("b"), unit("c", "b"))
    ended = estate.run({"a": BREAKS}, concurrency=1, fail_fast=True)
    assert results(ended) == {"a": "failed", "b": "blocked", "c": "blocked"}
    assert details(ended)["b"] == "--fail-fast stopped the run after a"
    assert "a" in estate.state.observed


def test_fail_fast_starts_none_of_many_short_units_after_the_failure() -> None:
    estate = crowd(*MANY, idempotent=True)
    estate.run({"u20": BREAKS}, concurrency=1, fail_fast=True)
    assert estate.ran == estate.desk.started == MANY[:21]


def test_fail_fast_withdraws_a_start_that_was_being_pushed_when_a_unit_failed() -> None:
    estate, pushing = crowd("a", "b", "c"), threading.Event()

    def execute(unit: CheckedUnit, document: DesiredUnit) -> Outcome:
        return BREAKS if unit.name == "b" and pushing.wait(20) else Succeeded()

    def push(batch: Batch) -> None:
        if "c" in batch.starting:
            pushing.set()
            wait_until(lambda: any(isinstance(event, UnitEnded) and event.unit == "b" for event in estate.events))

    ended = estate.run(execute=execute, desk=Desk(on_push=push), concurrency=2, fail_fast=True)
    assert results(ended) == {"a": "executed", "b": "failed", "c": "blocked"}
    assert estate.desk.batches[-1].withdrawn == {"c"}
    assert estate.written.desired.keys() == {"a", "b"}


@pytest.mark.parametrize("outcome", [BREAKS, BREAKS_FOR_NOW, VANISHES])
def test_any_bad_end_counts_for_fail_fast(outcome: Outcome) -> None:
    ended = crowd("a", "b").run({"a": outcome}, concurrency=1, fail_fast=True)
    assert ended.outcome.stopped_by == "a"


def test_only_selected_units_run_and_a_blocked_one_stays_blocked() -> None:
    estate = Estate(unit("a"), unit("b", "a"), unit("c"))
    ended = estate.run(only=frozenset({"b", "c"}))
    assert estate.ran == ["c"]
    assert {row.unit: str(row.verdict) for row in ended.shown} == {"b": "blocked", "c": "executed"}


def test_a_hold_that_arrives_with_the_start_keeps_the_unit_from_starting() -> None:
    estate = crowd("a", "b")
    ended = estate.run(desk=Desk(holds={0: {"a": HOLD}}))
    assert estate.ran == ["b"]
    assert results(ended)["a"] == "held"


def test_consumers_of_a_unit_that_a_hold_reached_do_not_run_either() -> None:
    estate = pair()
    ended = estate.run(desk=Desk(holds={0: {"db": HOLD}}))
    assert (estate.ran, results(ended)) == ([], {"db": "held", "web": "blocked"})


def test_a_hold_reaches_the_very_next_of_many_short_units() -> None:
    estate, desk = crowd(*MANY, idempotent=True), Desk()

    def execute(unit: CheckedUnit, document: DesiredUnit) -> Outcome:
        if unit.name == "u20":
            desk.arrived["u21"] = HOLD
        return Succeeded()

    ended = estate.run(execute=execute, desk=desk, concurrency=1)
    assert results(ended)["u21"] == "held"
    assert estate.ran == [name for name in MANY if name != "u21"]


def test_past_its_deadline_a_run_starts_nothing_more_and_records_what_ended() -> None:
    estate, desk = crowd("a", "b"), Desk()

    def execute(unit: CheckedUnit, document: DesiredUnit) -> Outcome:
        desk.deadline = NOW + timedelta(seconds=-1)
        return Succeeded()

    ended = estate.run(execute=execute, desk=desk, concurrency=1)
    assert (estate.ran, results(ended)) == (["a"], {"a": "executed", "b": "blocked"})
    assert details(ended)["b"] == "the run's lease expired before the unit started"
    assert estate.written.observed.keys() == {"a"}


def test_a_lost_lease_stops_the_run_and_names_what_is_not_recorded() -> None:
    estate = crowd("a", "b")
    ended = estate.run(desk=Desk(error={1: LOST}), concurrency=1)
    assert estate.ran == ["a"]
    assert ended.outcome.interruption is LOST
    assert list(ended.outcome.unrecorded) == ["a"]


def test_a_run_that_cannot_record_a_start_runs_nothing() -> None:
    estate = crowd("a")
    ended = estate.run(desk=Desk(error={0: LOST}))
    assert (estate.ran, details(ended)) == ([], {"a": "the run could not record the unit's start"})


def test_after_a_cancel_nothing_starts_and_what_ended_is_checkpointed() -> None:
    token = CancellationToken()

    def execute(unit: CheckedUnit, document: DesiredUnit) -> Outcome:
        token.cancel()
        return Succeeded()

    estate = crowd("a", "b")
    ended = estate.run(execute=execute, cancellation=token, concurrency=1)
    assert (estate.ran, ended.outcome.cancelled) == (["a"], True)
    assert "a" in estate.desk.batches[-1].checkpoints
    assert details(ended)["b"] == "the run was cancelled before it started"


def test_after_a_cancel_finished_results_are_pushed_without_waiting_for_the_last_tool() -> None:
    token, desk, began, pushed = CancellationToken(), Desk(), threading.Event(), threading.Event()

    def execute(unit: CheckedUnit, document: DesiredUnit) -> Outcome:
        if unit.name == "a":
            began.wait(5)
            token.cancel()
            return Succeeded()
        began.set()
        return Succeeded() if pushed.wait(5) else VANISHES

    def push(batch: Batch) -> Mapping[str, Data]:
        if "a" in batch.checkpoints:
            pushed.set()
        return checkpoint(batch)

    checkpoint, desk.checkpoint = desk.checkpoint, push  # type: ignore[method-assign]
    ended = crowd("a", "slow").run(execute=execute, cancellation=token, desk=desk)
    assert results(ended) == {"a": "executed", "slow": "executed"}


def test_an_executor_that_raises_leaves_its_unit_uncertain() -> None:
    def execute(unit: CheckedUnit, document: DesiredUnit) -> Outcome:
        raise RuntimeError("the slot caught fire")

    ended = crowd("a").run(execute=execute)
    assert results(ended) == {"a": "uncertain"}
    assert "the slot caught fire" in details(ended)["a"]


@pytest.mark.parametrize(
    ("behavior_version", "command", "reason"),
    [
        (2, "./a.sh", "driver behavior version changed from 1 to 2"),
        (1, "./new.sh", "execution inputs changed"),
    ],
)
def test_progress_and_the_report_show_why_a_unit_runs(behavior_version: int, command: str, reason: str) -> None:
    estate = crowd("a")
    estate.run()
    estate.driver = CommandDriver()
    estate.driver.behavior_version = behavior_version
    ended = estate.declare(unit("a", command=[command])).run()
    assert [row.reason for row in ended.verdicts] == [reason]
    assert [event.reason for event in estate.events if isinstance(event, UnitStarted)] == ["no receipt", reason]


def test_every_dispatched_unit_has_a_start_and_an_end_and_only_the_first_wave_is_announced() -> None:
    estate = pair()
    estate.run({"web": BREAKS})
    starts = [event.unit for event in estate.events if isinstance(event, UnitStarted)]
    ends = [(event.unit, str(event.result), event.reason) for event in estate.events if isinstance(event, UnitEnded)]
    waves = [(event.starting, event.done, event.total) for event in estate.events if isinstance(event, WaveStarted)]
    assert starts == ["db", "web"]
    assert ends == [("db", "executed", ""), ("web", "failed", BREAKS.message)]
    assert waves == [(1, 0, 2)]


def test_a_change_that_is_not_what_was_approved_leaves_its_unit_as_if_it_had_not_started() -> None:
    estate = Estate(*(checked.rendered for checked in pair().units.values()), unit("other"))
    ended = estate.run({"db": AwaitingApproval(KEY)})
    assert results(ended) == {"db": "awaiting-approval", "other": "executed", "web": "blocked"}
    assert f"the new digest is {KEY}" in details(ended)["db"]
    assert details(ended)["web"] == "db waits for an approval"
    assert {row.unit: row.change_digest for row in ended.shown}["db"] == KEY
    assert [batch.withdrawn for batch in estate.desk.batches if batch.withdrawn] == [{"db"}]
    assert (set(estate.state.desired), set(estate.state.observed)) == ({"other"}, {"other"})


def test_the_known_state_of_such_a_unit_is_kept() -> None:
    estate = Estate(unit("db"))
    estate.run()
    before = estate.state
    estate.declare(unit("db", values={"size": 2})).run({"db": AwaitingApproval(KEY)})
    assert estate.ran == ["db"]
    assert estate.written.empty
    assert (estate.state.desired, estate.state.observed) == (before.desired, before.observed)


def test_fail_fast_starts_nothing_after_a_change_that_was_not_approved() -> None:
    estate = crowd("a", "b")
    ended = estate.run({"a": AwaitingApproval(KEY)}, concurrency=1, fail_fast=True)
    assert results(ended) == {"a": "awaiting-approval", "b": "blocked"}
    assert details(ended)["b"] == "--fail-fast stopped the run after a"


def test_a_stopped_unit_keeps_its_digest_in_a_clause_that_a_comment_can_omit() -> None:
    [row] = Estate(unit("db")).run({"db": AwaitingApproval(KEY)}).shown
    assert row.detail.endswith(f"the planned change differs from the approved one; the new digest is {KEY}")
    assert reported_reason(row).endswith("the planned change differs from the approved one")
