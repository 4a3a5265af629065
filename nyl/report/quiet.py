"""Remove the warnings that only repeat a unit's row in a report's table, and merge the warnings about removed units.

Suppose that a commit removes three units. The engine warns about each, and suggests a reconcile that allows its
teardown. `without_redundant_warnings` leaves one warning, with one command for all three:

    3 units of dev are no longer declared; their teardowns wait for --allow-teardown

A diagnostic has a message, and a `fix` that says what to do. Both are strings that remember their parts, which
`parts_of` yields and `map_parts` replaces. A part is plain text, a suggested `CommandLine`, or a `Phrase`. A phrase has
different wordings for JSON, people and workflows, and `reworded` returns the one for people.

This applies to terminals, comments and the status page. JSON and piped output keep every warning and its wording,
because scripts depend on them.
"""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from itertools import chain

from nyl.core.codes import Code
from nyl.core.diagnostics import Diagnostic, Severity
from nyl.core.exits import Exit
from nyl.core.sentences import CommandLine, Phrase, Sentence, map_parts, parts_of
from nyl.core.structs import replace
from nyl.core.text import enumerated
from nyl.engine.model.results import (
    ALLOW_TEARDOWN,
    LEFT_OWNERSHIP_SET,
    EnvironmentReport,
    LeavingReason,
    Report,
    Result,
    UnitReport,
)
from nyl.engine.model.stops import Cause
from nyl.report.findings import with_single_fixes
from nyl.report.reasons import reworded

_WHY_LEFT = {
    LeavingReason.REMOVED: "no longer declared",
    LeavingReason.DESELECTED: "no longer selected",
    LeavingReason.DISABLED: "disabled",
}
_MAX_LISTED_UNITS = 5


def without_redundant_warnings(report: Report) -> Report:
    """Return the report as people see it. Its exit code stays the same."""
    return replace(report, environments=tuple(map(_quieted_section, report.environments)))


def _quieted_section(section: EnvironmentReport) -> EnvironmentReport:
    units = {unit.unit: unit for unit in section.units}
    why_left = {entry.unit: _WHY_LEFT[entry.why] for entry in section.leaving}

    def repeats_rows(diagnostic: Diagnostic) -> bool:
        if diagnostic.severity is Severity.ERROR:
            return False
        if diagnostic.code is Code.PLAN_UNITS_LEAVING:  # a plan's list of all removed units
            all_have_rows = why_left.keys() <= units.keys()
            explains_exit_code = Exit.ERROR in section.exit_hints  # with --fail-on-leaving
            return all_have_rows and not explains_exit_code
        unit = units.get(diagnostic.unit or "")
        if unit is None:
            return False
        if diagnostic.code is Code.TEARDOWN_PENDING:
            # If the unit only waits until a removed consumer is torn down, the user decides about that consumer.
            return unit.cause is Cause.LEAVING_CONSUMER
        return diagnostic.code is Code.UNIT_RELEASED and unit.verdict is Result.RELEASED

    # `with_single_fixes` shortens a fix to `see CODE` if another diagnostic already explains what to do.
    kept = (each for each in with_single_fixes(section.diagnostics) if not repeats_rows(each))
    diagnostics = tuple(_with_merged_removals(kept, why_left, units))
    return replace(section, diagnostics=tuple(map(_with_fix_for_people, diagnostics)))


def _with_fix_for_people(diagnostic: Diagnostic) -> Diagnostic:
    def for_people(part: object) -> object:
        # Return a `Phrase` instead of a string, so that a GitHub report can still choose its wording for workflows.
        return replace(part, text=reworded(part)) if isinstance(part, Phrase) else part

    return replace(diagnostic, fix=map_parts(diagnostic.fix, for_people))


def _with_merged_removals(
    diagnostics: Iterable[Diagnostic], why_left: Mapping[str, str], units: Mapping[str, UnitReport]
) -> Iterator[Diagnostic]:
    """Merge the warnings about removed units whose fix is a reconcile, at the position of the first one.

    Yield the other diagnostics without duplicates, and with their messages reworded for people.
    """
    # The warnings to merge form one group, under the key "removals". Any other diagnostic is its own key, so its group
    # has only its duplicates, and is yielded once.
    groups: dict[Diagnostic | str, list[Diagnostic]] = {}
    for diagnostic in diagnostics:
        is_removal = LEFT_OWNERSHIP_SET in parts_of(diagnostic.message) and any(_suggested_reconciles(diagnostic))
        has_row = diagnostic.unit in why_left and diagnostic.unit in units
        key = "removals" if is_removal and has_row else diagnostic
        groups.setdefault(key, []).append(diagnostic)
    for key, group in groups.items():
        first = group[0]
        if key == "removals" and len(group) > 1:
            yield _merged_warning(group, why_left)
        else:
            yield _with_message_for_people(first, why_left.get(first.unit or ""))


def _with_message_for_people(diagnostic: Diagnostic, reason: str | None) -> Diagnostic:
    """Replace "left the ownership set" in a message with "is" and the unit's `reason`, as in "is disabled"."""
    if diagnostic.code is Code.PLAN_UNITS_LEAVING:
        # This warning lists all removed units, so it has no single reason. Its phrases become plain text for people.
        fix = map_parts(diagnostic.fix, lambda part: reworded(part) if isinstance(part, Phrase) else part)
        return replace(diagnostic, message=reworded(diagnostic.message), fix=fix)
    reason_text = f"is {reason or 'no longer included'}"
    message = map_parts(diagnostic.message, lambda part: reason_text if part == LEFT_OWNERSHIP_SET else part)
    return replace(diagnostic, message=message)


def _merged_warning(group: Sequence[Diagnostic], why_left: Mapping[str, str]) -> Diagnostic:
    """Return one warning for several units. It takes the strictest fix, and extends its reconcile to all of them."""
    names = sorted(str(warning.unit) for warning in group)
    why = " or ".join(dict.fromkeys(why_left[name] for name in names))
    removal = f"{len(names)} units of {group[0].environment} are {why}"
    message = Sentence(removal, "; their teardowns wait for ", ALLOW_TEARDOWN)
    reconcile = _combined_reconcile(list(chain.from_iterable(map(_suggested_reconciles, group))))

    def for_several_units(part: object) -> object:
        if isinstance(part, Phrase) and part.for_several is not None:
            return part.for_several  # such as "them" for "it"
        return reconcile if _is_reconcile(part) else part

    strictest = max(group, key=_strictness)
    fix = map_parts(strictest.fix, for_several_units)
    return replace(strictest, unit=enumerated(names, _MAX_LISTED_UNITS), message=message, fix=fix)


def _combined_reconcile(lines: Sequence[CommandLine]) -> CommandLine:
    """Return one reconcile with the options of all `lines`. --allow-teardown replaces each --allow-teardown-of."""
    # An option is a pair of name and value, such as `("allow-teardown-of", "db")`.
    options = dict.fromkeys(option for line in lines for option in line.options)
    allows_all = any(line.has("allow-teardown") for line in lines)
    kept = tuple(option for option in options if not (allows_all and option[0] == "allow-teardown-of"))
    return replace(lines[0], options=kept, digests=tuple(digest for line in lines for digest in line.digests))


def _suggested_commands(diagnostic: Diagnostic) -> Iterator[CommandLine]:
    return (part for part in parts_of(diagnostic.fix) if isinstance(part, CommandLine))


def _suggested_reconciles(diagnostic: Diagnostic) -> Iterator[CommandLine]:
    return filter(_is_reconcile, _suggested_commands(diagnostic))


def _is_reconcile(part: object) -> bool:
    return isinstance(part, CommandLine) and part.name in ("reconcile", "rollback") and not part.has("dry-run")


def _strictness(diagnostic: Diagnostic) -> tuple[bool, bool]:
    """Rank a fix highest if it asks the user to read a plan first, and next if its command has --approve."""
    lines = list(_suggested_commands(diagnostic))
    return any(line.is_for_review for line in lines), any(line.has("approve") for line in lines)
