"""Warn about a unit that appears to have been renamed, and give all resulting warnings the same fix.

Suppose that a commit renames `db` to `database` without `movedFrom`. To nyl, `db` is leaving and `database` is new.

1. `rename_warnings` reports NYL-UNIT-MOVED, which advises adding `movedFrom`.
2. Other warnings say that the teardown of `db` is pending, and that `db` owns a resource which `database` claims. Their
   fixes would compete with that advice, so `with_rename_fixes` replaces them.

The `ledger` is the stored state with the run's changes on top. The run has already compared the leaving units with the
others, and `ledger.look_alikes` maps `db` to `database`. `moved_warning` builds NYL-UNIT-MOVED from such an entry.
"""

from collections.abc import Iterable, Iterator, Sequence

from nyl.core.codes import Code
from nyl.core.diagnostics import Diagnostic
from nyl.core.sentences import Clauses
from nyl.core.structs import replace
from nyl.engine.model.results import Leaving
from nyl.engine.removal.twins import moved_warning
from nyl.engine.rules.claims import recorded_owner
from nyl.engine.rules.ledger import Ledger


def rename_warnings(ledger: Ledger, leaving: Iterable[Leaving]) -> Iterator[Diagnostic]:
    """Explain how to rename or move each leaving unit that resembles another one."""
    return (moved_warning(ledger, entry.unit) for entry in leaving if entry.unit in ledger.look_alikes)


def with_rename_fixes(
    ledger: Ledger, leaving: Sequence[Leaving], diagnostics: Iterable[Diagnostic]
) -> tuple[Diagnostic, ...]:
    """Give the same fix to all warnings that one probable rename causes."""
    warnings = list(diagnostics)
    rename_fixes = list[str]()
    old_names = [entry.unit for entry in leaving if entry.unit in ledger.look_alikes]
    for old in old_names:
        rename_warning = moved_warning(ledger, old)
        if _is_too_late_to_rename(ledger, warnings, old):
            warnings = [warning for warning in warnings if warning != rename_warning]
        else:
            warnings = _with_rename_fix(ledger, warnings, old, rename_warning)
            rename_fixes.append(rename_warning.fix)
    # The warning that lists all leaving units gets these fixes only if they cover each of them.
    every_unit_has_a_fix = len(rename_fixes) == len(leaving)
    if rename_fixes and every_unit_has_a_fix:
        summaries = [warning for warning in warnings if warning.code is Code.PLAN_UNITS_LEAVING]
        return tuple(_with_fix(warnings, summaries, Clauses(*rename_fixes)))
    return tuple(warnings)


def _with_rename_fix(ledger: Ledger, diagnostics: list[Diagnostic], old: str, warning: Diagnostic) -> list[Diagnostic]:
    """Copy the fix of one NYL-UNIT-MOVED `warning` to the diagnostics that the same rename causes."""
    # After a move to another environment, the warning is about the old unit, so `new` equals `old`.
    new = str(warning.unit)
    # Once the new unit has run, both warnings advise `nyl state forget`. The pending teardown keeps its own fix, which
    # also says what to do if the two units are unrelated.
    if _has_run(ledger, new):
        return diagnostics
    return _with_fix(diagnostics, _caused_by_rename(ledger, diagnostics, old, new), warning.fix)


def _has_run(ledger: Ledger, unit: str) -> bool:
    return ledger.provenance_of(unit) is not None  # it has a receipt


def _with_fix(diagnostics: Iterable[Diagnostic], chosen: Sequence[Diagnostic], fix: str) -> list[Diagnostic]:
    return [replace(each, fix=fix) if each in chosen else each for each in diagnostics]


def _is_too_late_to_rename(ledger: Ledger, diagnostics: Sequence[Diagnostic], old: str) -> bool:
    """Return whether NYL-UNIT-MOVED is redundant, because it is too late to add `movedFrom`.

    The new unit has then run with the same resources, and the warning about the pending teardown lists the choices.
    """
    new = ledger.look_alikes[old]
    is_in_this_environment = new.environment is None
    has_run_here = is_in_this_environment and _has_run(ledger, new.unit.name)
    is_pending = any(each.unit == old and each.code is Code.TEARDOWN_PENDING for each in diagnostics)
    return new.shares_resources and has_run_here and is_pending


def _caused_by_rename(ledger: Ledger, diagnostics: Sequence[Diagnostic], old: str, new: str) -> list[Diagnostic]:
    """Return the diagnostics about the old unit's pending teardown, or a claim that the two units dispute."""
    old_address = f"{ledger.snapshot.environment}/{old}"
    units_and_codes = {(old, Code.TEARDOWN_PENDING), (old, Code.RESOURCE_CLAIMED)}
    # `related` names the unit that causes a problem, and `recorded_owner` the unit whose claim made `new` fail.
    if any(each.unit == new and each.related == old_address for each in diagnostics):
        units_and_codes |= {(new, Code.RESOURCE_CLAIMED), (new, Code.PLAN_FAILED)}
    if recorded_owner(ledger.observed_of(new)) == old_address:
        units_and_codes.add((new, Code.UNIT_FAILED))
    return [each for each in diagnostics if (each.unit, each.code) in units_and_codes]
