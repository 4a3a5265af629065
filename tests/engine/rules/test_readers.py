"""The reader of a remote state runs when the producer's outputs may have changed."""

from datetime import timedelta

import pytest

import nyl
from nyl.core.structs import replace
from nyl.engine.rules.attempts import start_record
from nyl.engine.rules.decision import Decision, DecisionStatus
from nyl.engine.rules.execution_key import rerun_reason, with_followed_runs
from nyl.engine.rules.readers import keeps_outputs, with_outputs_of
from nyl.project.units import UnitAddress
from nyl.state.model.documents import InputRecord, Repair
from tests.engine.builders import EARLIER, KEY, NOW, RUN, desired, failed, observed, receipt

VERSION = "lineage a, serial 2"
APPLIED = observed(receipt=receipt(), claims={"state": VERSION})
READY = Decision(DecisionStatus.READY)
UNCHANGED = {"same_outputs_as": VERSION, "decision": READY, "recorded": desired(), "observed": APPLIED}


def test_outputs_are_kept_if_the_driver_compared_them_with_the_recorded_state():
    assert keeps_outputs(**UNCHANGED)


@pytest.mark.parametrize(
    "change",
    [
        {"same_outputs_as": ""},
        {"same_outputs_as": "", "observed": replace(APPLIED, claims={"state": ""})},
        {"same_outputs_as": "lineage a, serial 3"},
        {"same_outputs_as": "lineage b, serial 2"},
        {"observed": None},
        {"observed": replace(APPLIED, receipt=None)},
        {"observed": replace(APPLIED, condition=failed())},
        {"observed": replace(APPLIED, repair=Repair("alice", NOW, ("apply",)))},
        {"recorded": start_record(desired(), desired(), APPLIED)},
        {"decision": replace(READY, drifted=True)},
        {"decision": replace(READY, restores=True)},
    ],
)
def test_a_change_is_assumed_if_the_state_may_have_been_written_since_the_receipt(change):
    assert not keeps_outputs(**UNCHANGED | change)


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
    later = observed(receipt=receipt(run=RUN, finished_at=NOW + timedelta(hours=1), nyl_version=nyl.__version__))
    producer = with_outputs_of(later, with_outputs_of(later, APPLIED)).receipt
    reader = receipt(dependency_runs=recorded, started_at=NOW + timedelta(minutes=minutes))
    inputs = with_followed_runs(InputRecord(), KEY, reader, {UnitAddress("net"): producer})
    assert rerun_reason(inputs, reader) == reason
