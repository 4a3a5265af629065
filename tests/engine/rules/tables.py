"""Named rows for table tests, and the documents that several tables share."""

from collections.abc import Mapping
from typing import Any

import pytest

from nyl.core.structs import replace
from nyl.engine.model.stops import Cause
from nyl.engine.rules.plans.permissions import LossGuard
from nyl.engine.rules.plans.volumes import VolumeGuard
from nyl.state.model.documents import (
    Deletion,
    DeletionIntent,
    DeletionReason,
    DesiredUnit,
    LifecycleState,
    Repair,
    TeardownProgress,
    TeardownRequested,
)
from tests.engine.builders import NOW, desired, failed

NO_DESTROY_GUARD = LossGuard(Cause.NO_DESTROY, VolumeGuard.NONE, is_from_option=True)
CONFIRMATION_GUARD = LossGuard(Cause.UNCONFIRMED, VolumeGuard.ALL)

REQUEST = TeardownRequested("alice", NOW, "decommission")
OMISSION = Deletion(DeletionReason.OMISSION, DeletionIntent.TEARDOWN)
STARTED = replace(OMISSION, teardown=TeardownProgress.IN_PROGRESS)
REQUESTED = replace(OMISSION, requested=REQUEST)
REPAIR = Repair("alice", NOW, ("state", "rm", "x"))
UNSTARTED = replace(failed(retryable=True), unstarted=True)
"""The condition of an execution that failed before its first effect."""


def table(columns: str, rows: Mapping[str, Any]) -> pytest.MarkDecorator:
    """Run a test once per row. Each key is the row's test id."""
    return pytest.mark.parametrize(columns, rows.values(), ids=list(rows))


def deleting(deletion: Deletion = OMISSION, name: str = "db", **fields: Any) -> DesiredUnit:
    """Return a leaving unit's document. `fields` replace those of its deletion."""
    return desired(name, lifecycle=LifecycleState.DELETING, deletion=replace(deletion, **fields))


def with_spec(document: DesiredUnit, **fields: Any) -> DesiredUnit:
    """Add fields to both the declared and the resolved spec."""
    return replace(document, spec={**document.spec, **fields}, resolved_spec={**document.resolved_spec, **fields})


def with_identity(document: DesiredUnit, **fields: Any) -> DesiredUnit:
    """Replace fields of a document's identity, such as `uid` or `kind`."""
    return replace(document, unit=replace(document.unit, **fields))
