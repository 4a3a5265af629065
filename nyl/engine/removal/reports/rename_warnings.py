"""Warn about a unit that appears to have been renamed, and give all resulting warnings the same fix.

Suppose that a commit renames `db` to `database` without `movedFrom`. To nyl, `db` is leaving and `database` is new.

1. `rename_warnings` reports NYL-UNIT-MOVED, which advises adding `movedFrom`.
2. Other warnings say that the teardown of `db` is pending, and that `db` owns a resource which `database` claims. Their
   fixes would compete with that advice, so `with_rename_fixes` replaces them.

The run has already noticed the resemblance: `deletions.removals.similar_units` maps `db` (`old`) to a `SimilarUnit`
(`match`) for `database` (`new`). If the two also appear to have the same resources, `match.shares_resources` is set,
and `database` is the *twin* of `db`. The *ledger* is the run's working copy of nyl's state.
"""

from collections.abc import Iterable, Iterator, Sequence

from nyl.core.codes import Code
from nyl.core.diagnostics import Diagnostic, Severity
from nyl.core.sentences import Clauses, Sentence, command
from nyl.core.structs import replace
from nyl.engine.model.results import Leaving
from nyl.engine.model.traits import traits_of
from nyl.engine.removal.evidence.similar_units import SimilarUnit
from nyl.engine.removal.teardowns.deletions import DeletionResults
from nyl.engine.rules.resources.claims import recorded_owner
from nyl.engine.rules.runs.ledger import Ledger
from nyl.project.units import RenderedUnit
from nyl.state.model.documents import DesiredUnit
lazy from nyl.engine.rules.resources.claim_advice import move_steps
lazy from nyl.engine.rules.resources.twins import have_claims


def rename_warnings(deletions: DeletionResults, leaving: Iterable[Leaving]) -> Iterator[Diagnostic]:
    """Explain how to rename or move each leaving unit that resembles another one."""
    similar_units = deletions.removals.similar_units
    old_names = (entry.unit for entry in leaving if entry.unit in similar_units)
    return (moved_warning(deletions.ledger, old, similar_units[old]) for old in old_names)


def with_rename_fixes(
    deletions: DeletionResults, leaving: Sequence[Leaving], diagnostics: Iterable[Diagnostic]
) -> tuple[Diagnostic, ...]:
    """Give the same fix to all warnings that one probable rename causes."""
    ledger = deletions.ledger
    similar_units = deletions.removals.similar_units
    warnings = list(diagnostics)
    rename_fixes = list[str]()
    old_names = [entry.unit for entry in leaving if entry.unit in similar_units]
    for old in old_names:
        rename_warning = moved_warning(ledger, old, similar_units[old])
        if _is_too_late_to_rename(ledger, warnings, old, similar_units[old]):
            warnings = [warning for warning in warnings if warning != rename_warning]
        else:
            warnings = _with_fix_of_one_rename(ledger, warnings, old, rename_warning)
            rename_fixes.append(rename_warning.fix)
    # The warning that lists all leaving units gets these fixes only if they cover each of them.
    every_unit_has_a_fix = len(rename_fixes) == len(leaving)
    if leaving and every_unit_has_a_fix:
        summaries = [warning for warning in warnings if warning.code is Code.PLAN_UNITS_LEAVING]
        return tuple(_replace_fixes(warnings, summaries, Clauses(*rename_fixes)))
    return tuple(warnings)


def moved_warning(ledger: Ledger, old: str, match: SimilarUnit) -> Diagnostic:
    """Build NYL-UNIT-MOVED for a leaving unit that resembles another one."""
    leaving = ledger.desired_of(old) or ledger.snapshot.desired.get(old)
    warning = _moved_warning_without_claims_hint(ledger, old, match)
    if leaving is None:
        return warning
    return replace(warning, fix=with_claims_hint(warning.fix, leaving, match))


def _moved_warning_without_claims_hint(ledger: Ledger, old: str, match: SimilarUnit) -> Diagnostic:
    environment = ledger.snapshot.environment
    new = match.unit
    if match.environment is None:  # a rename within this environment
        has_run = _has_run(ledger, new.name)
        return similar_unit_warning(environment, old, new, has_run=has_run, dropped=old in ledger.dropped)
    fix = Sentence(f"drop {old} and keep the resources with ", command("state forget", environment, unit=old))
    if new.name == old:
        steps = move_steps(old, environment, match.environment)
        fix = Sentence(f"if it has not run in {match.environment} yet, ", steps, "; otherwise ", fix)
    message = f"unit {old} is leaving {environment} and resembles unit {match.address} ({new.location})"
    return Diagnostic(Code.UNIT_MOVED, message, fix, Severity.WARNING, environment, old, new.location)


def similar_unit_warning(environment: str, old: str, new: RenderedUnit, *, has_run: bool, dropped: bool) -> Diagnostic:
    """Build NYL-UNIT-MOVED for a rename within one environment.

    `movedFrom` is too late once the new unit `has_run`. `dropped` says that this run deletes the old unit's records.
    """
    fix = f"if this is a rename, add `movedFrom: {old}` to the spec of {new.name} to keep its state"
    if has_run and dropped:
        fix = f"a rename needs `movedFrom: {old}` before {new.name} first runs; check the resources of {new.name}"
    elif has_run:
        fix = Sentence(
            f"a rename needs `movedFrom: {old}` before {new.name} first runs; since it has run, drop {old} and "
            "keep the resources with ",
            command("state forget", environment, unit=old),
        )
    message = f"unit {old} is leaving {environment} and resembles unit {new.name} ({new.location})"
    return Diagnostic(Code.UNIT_MOVED, message, fix, Severity.WARNING, environment, new.name, new.location)


def with_claims_hint(fix: str, leaving: DesiredUnit, twin: SimilarUnit | None) -> str:
    """Extend a fix with the advice to declare claims, if nyl had to guess that two scripts share resources."""
    if not traits_of(leaving.unit).declares_claims:
        return fix
    if twin is not None and not is_guess(leaving, twin):
        return fix
    return Sentence(fix, "; to avoid this guess in the future, list each Command's resources in `spec.claims`")


def is_guess(leaving: DesiredUnit, twin: SimilarUnit) -> bool:
    """Return whether a similar unit was matched by the text of its spec, and not by a shared claim."""
    return not traits_of(leaving.unit).declares_claims or not have_claims(leaving.spec, twin.unit.spec)


def _with_fix_of_one_rename(
    ledger: Ledger, diagnostics: list[Diagnostic], old: str, warning: Diagnostic
) -> list[Diagnostic]:
    """Copy the fix of one NYL-UNIT-MOVED `warning` to the diagnostics that the same rename causes."""
    # The warning is normally about the new unit. After a move to another environment, it is about `old` instead.
    new = str(warning.unit)
    # Once the new unit has run, `warning` only advises `nyl state forget`. The pending teardown's own fix advises that
    # too, and also says what to do if the two units are unrelated, so keep it.
    if _has_run(ledger, new):
        return diagnostics
    return _replace_fixes(diagnostics, _caused_by_rename(ledger, diagnostics, old, new), warning.fix)


def _has_run(ledger: Ledger, unit: str) -> bool:
    return ledger.provenance_of(unit) is not None  # it has a receipt


def _replace_fixes(diagnostics: Iterable[Diagnostic], chosen: Sequence[Diagnostic], fix: str) -> list[Diagnostic]:
    return [replace(each, fix=fix) if each in chosen else each for each in diagnostics]


def _is_too_late_to_rename(ledger: Ledger, diagnostics: Sequence[Diagnostic], old: str, match: SimilarUnit) -> bool:
    """Return whether NYL-UNIT-MOVED is redundant, because it is too late to add `movedFrom`.

    The new unit has then run with the same resources, and the warning about the pending teardown lists the choices.
    """
    is_in_this_environment = match.environment is None
    has_run_here = is_in_this_environment and _has_run(ledger, match.unit.name)
    is_pending = any(each.unit == old and each.code is Code.TEARDOWN_PENDING for each in diagnostics)
    return match.shares_resources and has_run_here and is_pending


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
