"""The reader of a remote state runs when the producer's outputs or resources may have changed."""

from datetime import timedelta

import pytest

import nyl
from nyl.core.structs import replace
from nyl.engine.rules.executions.decision import Decision, DecisionStatus
from nyl.engine.rules.executions.readers import is_recorded_state, with_state_changes
from nyl.engine.rules.keys.dependency_runs import outputs_run, rerun_reason, with_followed_runs
from nyl.engine.rules.resources.attempts import with_attempts
from nyl.project.units import UnitAddress
from nyl.state.model.documents import InputRecord, Repair
from nyl.units.outcomes import Succeeded
from tests.engine.builders import EARLIER, KEY, NOW, RUN, desired, failed, observed, receipt

VERSION = "lineage a, serial 2"
APPLIED = observed(receipt=receipt(), claims={"state": VERSION})
READY = Decision(DecisionStatus.READY)
UNCHANGED = {"version": VERSION, "decision": READY, "recorded": desired(), "observed": APPLIED}
TAGGED = Succeeded(same_outputs_as=VERSION, same_resources_as=VERSION)
SOON = NOW + timedelta(minutes=1)
LATER = receipt(run=RUN, finished_at=NOW + timedelta(hours=1), nyl_version=nyl.__version__)


def after(before, outcome, *producers):
    return with_state_changes(LATER, outcome, READY, desired(), replace(APPLIED, receipt=before), producers)


def test_outputs_are_kept_if_the_driver_compared_them_with_the_recorded_state():
    assert is_recorded_state(**UNCHANGED)


@pytest.mark.parametrize(
    "change",
    [
        {"version": ""},
        {"version": "", "observed": replace(APPLIED, claims={"state": ""})},
        {"version": "lineage a, serial 3"},
        {"version": "lineage b, serial 2"},
        {"observed": None},
        {"observed": replace(APPLIED, receipt=None)},
        {"observed": replace(APPLIED, condition=failed())},
        {"observed": replace(APPLIED, repair=Repair("alice", NOW, ("apply",)))},
        {"recorded": with_attempts(desired(), desired(), APPLIED)},
        {"decision": replace(READY, drifted=True)},
        {"decision": replace(READY, restores=True)},
    ],
)
def test_a_change_is_assumed_if_the_state_may_have_been_written_since_the_receipt(change):
    assert not is_recorded_state(**UNCHANGED | change)


@pytest.mark.parametrize(
    ("recorded", "minutes", "reason"),
    [
        ({"net": EARLIER}, 1, ""),
        ({"net": RUN}, 61, ""),
        ({"net": "older"}, -1, "net ran again"),
        ({}, 1, ""),
        ({}, -1, "net ran again"),
    ],
)
def test_a_reader_follows_the_run_that_last_changed_an_output(recorded, minutes, reason):
    producer = after(after(receipt(), TAGGED), TAGGED)
    reader = receipt(dependency_runs=recorded, started_at=NOW + timedelta(minutes=minutes))
    inputs = with_followed_runs(InputRecord(), KEY, reader, {UnitAddress("net"): producer})
    assert rerun_reason(inputs, reader) == reason


@pytest.mark.parametrize(
    ("outcome", "upstream", "run", "replaced_at"),
    [
        (TAGGED, [], EARLIER, NOW),
        (TAGGED, [None, NOW], EARLIER, NOW),
        (TAGGED, [NOW, SOON], RUN, SOON),
        (Succeeded(same_resources_as=VERSION), [NOW], RUN, NOW),
        (Succeeded(), [SOON], RUN, LATER.finished_at),
    ],
)
def test_a_replacement_is_passed_on_once_even_by_an_empty_apply(outcome, upstream, run, replaced_at):
    new = after(receipt(replaced_at=NOW), outcome, *(receipt(replaced_at=time) for time in upstream))
    assert (outputs_run(new), new.replaced_at) == (run, replaced_at)


def test_a_receipt_of_an_earlier_release_passes_on_only_a_recorded_replacement():
    assert outputs_run(after(receipt(), TAGGED, receipt())) == EARLIER
    assert outputs_run(after(receipt(), TAGGED, receipt(replaced_at=SOON))) == RUN


def test_the_retry_of_a_failed_apply_counts_as_a_replacement():
    new = with_state_changes(LATER, TAGGED, READY, desired(), replace(APPLIED, condition=failed()), ())
    assert (outputs_run(new), new.replaced_at) == (RUN, LATER.finished_at)


def test_a_removed_output_is_recorded_until_the_outputs_change_again():
    removed = after(receipt(), Succeeded(same_resources_as=VERSION, removes_output=True))
    assert after(removed, TAGGED).removed_output
    assert not after(removed, Succeeded(same_resources_as=VERSION)).removed_output


@pytest.mark.parametrize(("minutes", "is_passed_on"), [(0, True), (2, False)])
def test_a_removed_output_is_passed_on_by_the_next_execution_of_its_reader(minutes, is_passed_on):
    producer = receipt(removed_output=True, finished_at=SOON)
    reader = receipt(started_at=NOW + timedelta(minutes=minutes))
    assert after(reader, Succeeded(same_resources_as=VERSION), producer).removed_output == is_passed_on
    assert not after(reader, TAGGED, producer).removed_output
