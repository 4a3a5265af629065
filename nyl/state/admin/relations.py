"""Find inconsistent state documents."""

from collections.abc import Iterator

from msgspec import Struct

from nyl.core.diagnostics import NylError
from nyl.state.model.attestations import ENVIRONMENT_SCOPE, Attestations
from nyl.state.model.documents import (
    DesiredUnit,
    LifecycleState,
    Observation,
    ObservationType,
    ObservedUnit,
    Work,
)
from nyl.state.model.promotions import PromotionRecord
from nyl.state.storage.codec import (
    Origin,
    corrupt,
)


class LocatedDocument(Struct, frozen=True):
    """A decoded document with the unit name and the artifact or observation name from its path."""

    unit: str
    name: str
    origin: Origin
    document: object


def relation_problems(placed: list[LocatedDocument]) -> Iterator[NylError]:
    """Yield inconsistencies between the documents in `placed`, such as a uid that two units share.

    A missing producer is not reported, because its consumers keep the values that they read until they run again.
    Nor are an environment's outdated `settled` field and attestations of earlier receipts, because nyl ignores both.
    """
    desired = {entry.unit: entry.document for entry in placed if isinstance(entry.document, DesiredUnit)}
    observed = {entry.unit: entry.document for entry in placed if isinstance(entry.document, ObservedUnit)}
    uids: dict[str, str] = {}
    sequences: dict[int, str] = {}
    for entry in placed:
        if isinstance(entry.document, DesiredUnit):
            yield from _desired_problems(entry.origin, entry.document, uids)
            yield from _lifecycle_problems(entry.origin, entry.document)
        if isinstance(entry.document, ObservedUnit):
            yield from _observed_problems(entry.origin, entry.document, desired.get(entry.unit))
        if isinstance(entry.document, Observation):
            yield from _observation_problems(entry, entry.document, observed.get(entry.unit))
        is_unit_attestation = isinstance(entry.document, Attestations) and entry.unit != ENVIRONMENT_SCOPE
        if is_unit_attestation and entry.unit not in observed:
            yield corrupt(entry.origin, "the unit has no observed document")
        if isinstance(entry.document, PromotionRecord):
            yield from _promotion_problems(entry, entry.document, sequences)


def _desired_problems(origin: Origin, document: DesiredUnit, uids: dict[str, str]) -> Iterator[NylError]:
    """Check the uid and add it to `uids`, which maps the uids seen so far to their units."""
    name = document.unit.name
    uid = document.unit.uid
    if uid is not None and uids.setdefault(uid, name) != name:
        yield corrupt(origin, f"unit {uids[uid]} has the same uid {uid}")
    if uid is not None and not document.execution_key:
        yield corrupt(origin, "it has `unit.uid` but no `executionKey`")


def _lifecycle_problems(origin: Origin, document: DesiredUnit) -> Iterator[NylError]:
    state = document.lifecycle
    if (document.hold is not None) != (state is LifecycleState.HELD):
        yield corrupt(origin, f"the unit is {state}, but `lifecycle.hold` must be set if and only if it is held")
    if document.deletion is not None and state not in (LifecycleState.DELETING, LifecycleState.HELD):
        yield corrupt(origin, f"the unit is {state}, but `lifecycle.deletion` is set")
    if document.deletion is None and state is LifecycleState.DELETING:
        yield corrupt(origin, "the unit is deleting, but `lifecycle.deletion` is missing")
    if document.unit.uid is None and state in (LifecycleState.DELETING, LifecycleState.RETAINED):
        yield corrupt(origin, f"the unit is {state}, but `unit.uid` is missing")


def _observed_problems(origin: Origin, document: ObservedUnit, desired: DesiredUnit | None) -> Iterator[NylError]:
    if desired is None:
        yield corrupt(origin, "the unit has no desired document")
        return
    if desired.unit.uid != document.unit.uid:
        yield corrupt(origin, f"its uid is {document.unit.uid}, but the desired document has {desired.unit.uid}")
    if document.unit.uid is None and document.receipt is not None:
        yield corrupt(origin, "it has a receipt but no `unit.uid`")
    if document.unit.uid is None and document.repair is not None:
        yield corrupt(origin, "it records a repair but has no `unit.uid`")
    has_teardown_condition = document.condition is not None and document.condition.work is Work.TEARDOWN
    if (has_teardown_condition or document.teardown is not None) and desired.deletion is None:
        yield corrupt(origin, "it records a teardown, but the unit is not being deleted")


def _observation_problems(
    entry: LocatedDocument, observation: Observation, observed: ObservedUnit | None
) -> Iterator[NylError]:
    receipt = observed.receipt if observed else None
    if observation.type.value != entry.name:
        yield corrupt(entry.origin, f"its type {observation.type} does not match its file name")
    if observed is None or receipt is None:
        yield corrupt(entry.origin, "the unit has no receipt")
    elif observed.unit.uid != observation.unit.uid:
        yield corrupt(entry.origin, f"it describes the uid {observation.unit.uid}, not {observed.unit.uid}")
    elif observation.type is ObservationType.DRIFT and observation.execution_key != receipt.execution_key:
        yield corrupt(entry.origin, "its `executionKey` does not match the unit's receipt")


def _promotion_problems(
    entry: LocatedDocument, record: PromotionRecord, sequences: dict[int, str]
) -> Iterator[NylError]:
    """Check a record and add it to `sequences`, which maps the sequences seen so far to their paths."""
    if record.path != entry.name:
        yield corrupt(entry.origin, f"its path {record.path} does not match its file name")
    if sequences.setdefault(record.sequence, entry.name) != entry.name:
        yield corrupt(entry.origin, f"the record of {sequences[record.sequence]} has the same sequence")
