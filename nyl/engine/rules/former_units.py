"""Remember the units whose records have left a state, because a hotfix or a rollback may still declare them."""

from collections.abc import Iterable, Mapping

from nyl.engine.rules.declarations import RecordedKinds
from nyl.state.model.documents import DesiredUnit, FormerUnit
from nyl.state.model.snapshot import StateSnapshot, former_names
from nyl.units.driver import RecoveryPolicy


def former_units(state: StateSnapshot) -> tuple[FormerUnit, ...]:
    """Return the units that were released or moved, oldest first."""
    return state.environment_record.former_units if state.environment_record else ()


def as_moved(document: DesiredUnit, removed_at: str, environment: str) -> FormerUnit:
    """Return the entry for a unit that moves to another environment."""
    return FormerUnit(document.unit, removed_at, former_names(document), moved_to=environment)


def as_released(state: StateSnapshot, units: Iterable[str], removed_at: str, kinds: RecordedKinds) -> list[FormerUnit]:
    """Return the entries for those released units that have succeeded and are not safe to run again."""
    succeeded = (name for name in sorted(units) if name in state.observed and state.observed[name].receipt)
    documents = (state.desired[name] for name in succeeded if name in state.desired)
    return [
        FormerUnit(each.unit, removed_at, former_names(each), None, state.desired_commit, state.observed_commit)
        for each in documents
        if kinds.recovery(each) is not RecoveryPolicy.CONVERGE
    ]


def without_recorded(entries: Iterable[FormerUnit], recorded: Mapping[str, DesiredUnit]) -> tuple[FormerUnit, ...]:
    """Omit the entries of units that are recorded again, or whose name another incarnation has taken."""
    uids = {document.unit.uid: name for name, document in recorded.items() if document.unit.uid}
    names = set(uids.values())
    return tuple(each for each in entries if each.unit.uid not in uids and each.unit.name not in names)
