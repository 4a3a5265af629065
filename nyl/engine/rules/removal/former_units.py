"""Remember the *former units*: those whose records have left an environment's state.

Suppose that `migrate` has run once, and a commit then removes it. It has no teardown, so nyl releases it. A hotfix or a
rollback may later deploy an older commit that still declares `migrate`, which would then look new and run again. The
state therefore keeps a `FormerUnit` entry, from which nyl can recognize the unit. A unit that moves to another
environment gets an entry too.

`removed_at` is the source commit at which the unit left.
"""

from collections.abc import Iterable, Iterator, Mapping

from nyl.core.codes import Code
from nyl.core.diagnostics import Diagnostic, Severity
from nyl.engine.model.results import Action, UnitReport
from nyl.engine.model.traits import traits_of
from nyl.engine.rules.removal.declarations import RecordedDrivers
from nyl.state.model.documents import DesiredUnit, FormerUnit
from nyl.state.model.former_names import former_names
from nyl.state.model.snapshot import StateSnapshot
from nyl.units.driver import RecoveryPolicy


def former_units(state: StateSnapshot) -> tuple[FormerUnit, ...]:
    """Return the units that were released or moved, oldest first."""
    return state.environment_record.former_units if state.environment_record else ()


def as_moved(document: DesiredUnit, removed_at: str, environment: str) -> FormerUnit:
    """Return the entry for a unit that moves to another environment."""
    return FormerUnit(document.unit, removed_at, former_names(document), moved_to=environment)


def as_released(
    state: StateSnapshot, units: Iterable[str], removed_at: str, drivers: RecordedDrivers
) -> list[FormerUnit]:
    """Return the entries for those released `units` that have succeeded and are not safe to run again.

    Each entry names the commits of `state`, which still have the unit's records.
    """
    entries = []
    for document in _succeeded(state, units):
        is_safe_to_repeat = drivers.recovery(document) is RecoveryPolicy.CONVERGE
        if not is_safe_to_repeat:
            names = former_names(document)
            entries.append(
                FormerUnit(document.unit, removed_at, names, None, state.desired_commit, state.observed_commit)
            )
    return entries


def rerun_warnings(state: StateSnapshot, planned: Iterable[UnitReport]) -> Iterator[Diagnostic]:
    """Warn about each script that a rollback's plan releases, and that is not safe to run again."""
    released = (row.unit for row in planned if row.verdict is Action.RELEASE)
    for document in _succeeded(state, released):
        if not traits_of(document.unit).runs_scripts or document.resolved_spec.get("idempotent"):
            continue
        name = document.unit.name
        message = f"the rollback drops unit {name} from the state, so the next release that declares it runs it again"
        # Advise Retain for this script, because nyl reads it from the checkout. `forwardOnly` must be deployed first.
        fix = (
            f"if {name} must run only once, merge `deletionPolicy: Retain` for it and pull before you roll back; "
            "give new one-off scripts `forwardOnly: true`, so that a rollback keeps them"
        )
        yield Diagnostic(Code.UNIT_RELEASED, message, fix, Severity.WARNING, state.environment, name)


def without_recorded(entries: Iterable[FormerUnit], recorded: Mapping[str, DesiredUnit]) -> tuple[FormerUnit, ...]:
    """Omit the entries of units that are deployed again, or whose name another deployed unit has taken."""
    # A uid identifies a unit from its creation until its teardown, even across renames.
    name_by_uid = {document.unit.uid: name for name, document in recorded.items() if document.unit.uid}
    names = set(name_by_uid.values())
    return tuple(each for each in entries if each.unit.uid not in name_by_uid and each.unit.name not in names)


def _succeeded(state: StateSnapshot, units: Iterable[str]) -> list[DesiredUnit]:
    """Return the desired documents of those `units` that have a receipt, sorted by name."""
    names = (name for name in sorted(units) if name in state.observed and state.observed[name].receipt)
    return [state.desired[name] for name in names if name in state.desired]
