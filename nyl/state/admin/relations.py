"""Find state documents that contradict each other or their own fields, for `nyl state check`.

For example, two units must not share a uid, and an observed document needs a desired one with the same uid. A schema
cannot express these rules. `relation_problems` returns NYL-STATE-CORRUPT for each violation.
"""

from collections.abc import Iterator

from msgspec import Struct

from nyl.core.diagnostics import NylError
from nyl.state.model.attestations import ENVIRONMENT_SCOPE, Attestations
from nyl.state.model.documents import DesiredUnit, LifecycleState, Observation, ObservationType, ObservedUnit, Work
from nyl.state.model.promotions import PromotionRecord
from nyl.state.storage.codec import Origin, corrupt


class LocatedDocument(Struct, frozen=True):
    """A decoded document, with the names in its file path. `name` is an artifact, observation or PromotionPath."""

    unit: str
    name: str
    origin: Origin
    document: object


def relation_problems(entries: list[LocatedDocument]) -> Iterator[NylError]:
    """Yield inconsistencies between the documents of one state.

    A missing producer is not reported, because its consumers keep the values that they read until they run again.
    An outdated `settled` field and attestations of earlier receipts are not reported either, because nyl ignores them.
    """
    desired = {entry.unit: entry.document for entry in entries if isinstance(entry.document, DesiredUnit)}
    observed = {entry.unit: entry.document for entry in entries if isinstance(entry.document, ObservedUnit)}
    first_unit_by_uid: dict[str | None, str] = {}
    promotion_path_by_sequence: dict[int, str] = {}
    for entry in entries:
        match document := entry.document:
            case DesiredUnit():
                first_unit = first_unit_by_uid.setdefault(document.unit.uid, document.unit.name)
                yield from _uid_problems(entry.origin, document, first_unit)
                yield from _lifecycle_problems(entry.origin, document)
            case ObservedUnit():
                yield from _observed_problems(entry.origin, document, desired.get(entry.unit))
            case Observation():
                yield from _observation_problems(entry, document, observed.get(entry.unit))
            case Attestations() if entry.unit != ENVIRONMENT_SCOPE and entry.unit not in observed:
                yield corrupt(entry.origin, "the unit has no observed document")
            case PromotionRecord():
                first_promotion_path = promotion_path_by_sequence.setdefault(document.sequence, entry.name)
                yield from _promotion_problems(entry, document, first_promotion_path)


def _uid_problems(origin: Origin, desired: DesiredUnit, first_unit_with_uid: str) -> Iterator[NylError]:
    uid = desired.unit.uid
    if uid is not None and first_unit_with_uid != desired.unit.name:
        yield corrupt(origin, f"unit {first_unit_with_uid} has the same uid {uid}")
    if uid is not None and not desired.execution_key:
        yield corrupt(origin, "it has `unit.uid` but no `executionKey`")


def _lifecycle_problems(origin: Origin, desired: DesiredUnit) -> Iterator[NylError]:
    state = desired.lifecycle
    if (desired.hold is not None) != (state is LifecycleState.HELD):
        yield corrupt(origin, f"the unit is {state}, but `lifecycle.hold` must be set if and only if it is held")
    if desired.deletion is not None and state not in (LifecycleState.DELETING, LifecycleState.HELD):
        yield corrupt(origin, f"the unit is {state}, but `lifecycle.deletion` is set")
    if desired.deletion is None and state is LifecycleState.DELETING:
        yield corrupt(origin, "the unit is deleting, but `lifecycle.deletion` is missing")
    if desired.unit.uid is None and state in (LifecycleState.DELETING, LifecycleState.RETAINED):
        yield corrupt(origin, f"the unit is {state}, but `unit.uid` is missing")


def _observed_problems(origin: Origin, observed: ObservedUnit, desired: DesiredUnit | None) -> Iterator[NylError]:
    if desired is None:
        yield corrupt(origin, "the unit has no desired document")
        return
    if desired.unit.uid != observed.unit.uid:
        yield corrupt(origin, f"its uid is {observed.unit.uid}, but the desired document has {desired.unit.uid}")
    if observed.unit.uid is None and observed.receipt is not None:
        yield corrupt(origin, "it has a receipt but no `unit.uid`")
    if observed.unit.uid is None and observed.repair is not None:
        yield corrupt(origin, "it records a repair but has no `unit.uid`")
    has_teardown_condition = observed.condition is not None and observed.condition.work is Work.TEARDOWN
    if (has_teardown_condition or observed.teardown is not None) and desired.deletion is None:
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
    entry: LocatedDocument, record: PromotionRecord, first_promotion_path: str
) -> Iterator[NylError]:
    """Check a record. `first_promotion_path` is the first one whose record has the same sequence number."""
    if record.path != entry.name:
        yield corrupt(entry.origin, f"its path {record.path} does not match its file name")
    if first_promotion_path != entry.name:
        yield corrupt(entry.origin, f"the record of {first_promotion_path} has the same sequence")
