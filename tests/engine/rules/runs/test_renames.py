"""A rename connects one leaving unit to one new unit of the same kind. Without one, the leaving unit is deleted."""

import pytest

from nyl.core.diagnostics import NylError
from nyl.core.structs import replace
from nyl.engine.rules.runs.renames import find_renames
from nyl.state.model.documents import EnvironmentRecord, LifecycleState
from tests.engine.builders import (
    EARLIER,
    S,
    checkpoint,
    codes,
    desired,
    failed,
    observed,
    receipt,
    run_ref,
    snapshot,
    uncertain,
    unit,
)
from tests.engine.rules.tables import REQUESTED, STARTED, deleting, table, with_identity, with_spec

OLD, NEW = desired("old"), desired("new")
MOVED, PLAIN = unit("new", movedFrom="old"), unit("new")
RENAMED = {"old": "new"}
FORMERLY_NEW = replace(OLD, former_names=("new",))


def state(*documents, result=None, deployed=None):
    """Return a state of units without results, apart from `result`."""
    record = deployed and EnvironmentRecord("dev", S, deployed, {})
    return snapshot(*((each, None) for each in documents), (None, result), environment_record=record)


def died(document, result=None):
    """Return a state with a dead run that started `document` and recorded `result`."""
    name = document.unit.name
    ended = {"left": {name: checkpoint(result)}} if result else {"executing": [name]}
    return replace(state(OLD), runs={EARLIER: run_ref(started={name: document}, **ended)})


def renames(units, stored, history=None):
    return find_renames({each.name: each for each in units}, stored, stored.runs, history)


@table(
    "units, stored, expected",
    {
        "movedFrom": ([MOVED], state(OLD), RENAMED),
        "no movedFrom": ([PLAIN], state(OLD), {}),
        "already recorded": ([MOVED], state(NEW, desired("other")), {}),
        "the old name is still declared": ([MOVED, unit("old")], state(OLD), {}),
        "from a pending teardown": ([MOVED], state(deleting(name="old")), RENAMED),
        "from a tombstone": ([MOVED], state(replace(OLD, lifecycle=LifecycleState.RETAINED)), RENAMED),
        "from a hold without an incarnation": ([MOVED], state(with_identity(OLD, uid=None, kind="Unknown")), RENAMED),
        "the new unit has only failed": ([MOVED], state(OLD, NEW, result=observed("new", None, failed())), RENAMED),
        "the new unit's failure was cleared": ([MOVED], state(OLD, NEW, result=observed("new")), RENAMED),
        "the new unit was only held": ([MOVED], state(OLD, with_identity(NEW, uid=None)), RENAMED),
        "the new unit failed in a dead run": ([MOVED], died(NEW, observed("new", None, failed())), RENAMED),
        "only one listed name has an incarnation": (
            [unit("new", movedFrom=["old", "held"])],
            state(OLD, with_identity(desired("held"), uid=None)),
            RENAMED,
        ),
        "two independent renames": (
            [MOVED, unit("b", movedFrom="a")],
            state(OLD, desired("a")),
            RENAMED | {"a": "b"},
        ),
        "reverted": ([PLAIN], state(FORMERLY_NEW), RENAMED),
        "reverted with another kind": ([PLAIN], state(with_identity(FORMERLY_NEW, kind="OpenTofu")), {}),
        "reverted without an incarnation": ([PLAIN], state(with_identity(FORMERLY_NEW, uid=None)), {}),
        "the former name was reused": ([PLAIN], state(FORMERLY_NEW, deployed=("new", "old")), {}),
        "the former name is still in movedFrom": (
            [PLAIN],
            state(with_spec(OLD, movedFrom="new"), deployed=("new", "old")),
            RENAMED,
        ),
        "both have the same former name": (
            [unit("new", movedFrom="first")],
            state(replace(OLD, former_names=("first",)), deployed=("new", "old")),
            RENAMED,
        ),
    },
)
def test_a_renamed_unit_keeps_its_record(units, stored, expected):
    assert renames(units, stored) == expected


@table(
    "units, stored",
    {
        "two units list the old name": ([MOVED, unit("copy", movedFrom="old")], state(OLD)),
        "both listed names are recorded": ([unit("new", movedFrom=["old", "older"])], state(OLD, desired("older"))),
        "another kind": ([MOVED], state(with_identity(OLD, kind="OpenTofu"))),
        "its teardown was requested": ([MOVED], state(deleting(REQUESTED, "old"))),
        "its teardown has started": ([MOVED], state(deleting(STARTED, "old"))),
        "the new unit succeeded": ([MOVED], state(OLD, NEW, result=observed("new", receipt()))),
        "the new unit is uncertain": ([MOVED], state(OLD, NEW, result=observed("new", None, uncertain()))),
        "the new unit succeeded in a dead run": ([MOVED], died(NEW, observed("new", receipt()))),
        "a dead run was executing the new unit": ([MOVED], died(NEW)),
    },
)
def test_a_rename_that_would_lose_a_record_is_rejected(units, stored):
    with pytest.raises(NylError) as raised:
        renames(units, stored)
    assert set(codes(raised.value)) == {"NYL-MOVE-INVALID"}


@table(
    "document, names, expected",
    {
        "a skipped rename": (OLD, {"old", "new"}, RENAMED),
        "never renamed": (OLD, {"old"}, {}),
        "no history": (OLD, None, {}),
        "the state's former names come first": (FORMERLY_NEW, {"old"}, RENAMED),
        "a tombstone": (replace(OLD, lifecycle=LifecycleState.RETAINED), {"old", "new"}, {}),
    },
)
def test_the_source_history_reveals_a_skipped_rename(document, names, expected):
    assert renames([PLAIN], state(document), lambda _: names) == expected


def test_a_dead_runs_rename_is_completed_without_moved_from():
    stored = died(with_identity(OLD, name="new"))
    assert find_renames({"new": PLAIN}, stored, {EARLIER: run_ref(started={"old": OLD}, executing=["old"])}) == RENAMED
