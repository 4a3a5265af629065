"""Prepare diagnostics, and the results of policies and checks, for the reports that people read.

The engine writes each diagnostic so that it is complete, and several often repeat each other. For example, ten units
may warn about one missing variable. `worded_diagnostics` merges such warnings, replaces repeated text with a reference
such as `see NYL-UNIT-MOVED`, and rewords each unit's reason, for example to "`main.tf` changed".

The functions from `has_policy_result` on describe policies and checks, as in "Policy `cost` denied the plan". A unit
with a `forecast` has only a provisional plan, which their text calls "the preview".
"""

from collections.abc import Iterable, Iterator, Sequence

from nyl.core.codes import Code
from nyl.core.diagnostics import Diagnostic, Severity, merged
from nyl.core.sentences import Clauses, Sentence
from nyl.core.structs import replace
from nyl.core.text import counted
from nyl.engine.model.results import AttestationStatus, Report, UnitReport
from nyl.report.reasons import reworded
lazy from nyl.engine.model.policies import PolicyResult

# A run without policies does not import their module, so this one compares strings such as "fail" instead of enums.

_POLICY_RESULTS = {"pass": "passed", "fail": "failed", "waived": "failed and was waived", "skipped": "was skipped"}
_ENFORCEMENTS = {"deny": "denied the plan", "approval": "failed and needs a waiver", "warn": "failed (warning only)"}
_MERGED_CODES = (Code.VARIABLE_WITHHELD, Code.SOURCE_INPUT, Code.SOURCE_MISSING, Code.INPUT_UNTRACKED)
"""The warnings about a variable or file that units do not receive or track. They usually apply to many units."""


def worded_diagnostics(report: Report, diagnostics: Iterable[Diagnostic]) -> Iterator[Diagnostic]:
    """Yield the diagnostics as a terminal or log shows them. `report` provides each unit's changed files and values."""
    diagnostics = with_single_fixes(merged_warnings(diagnostics))
    units = {(section.environment, unit.unit): unit for section in report.environments for unit in section.units}
    for diagnostic in diagnostics:
        unit = units.get((diagnostic.environment or "", diagnostic.unit or ""))
        message = diagnostic.message
        if unit is not None and isinstance(message, Sentence):
            # A `Sentence` is a string that keeps the parts from which it was joined, so each can be replaced.
            parts = []
            for part in message.parts:
                see_other_diagnostic = pointer_to(str(part), diagnostics)
                parts.append(see_other_diagnostic or reworded(part, unit.changed))
            message = message.separator.join(parts)
        elif diagnostic.unit:
            message = reworded(message)
        yield replace(diagnostic, message=message)


def with_worded_messages(report: Report) -> Report:
    """Reword the diagnostics in a JSON report, which the GitHub Action turns into annotations.

    Unlike `worded_diagnostics`, this merges no warnings, and omits the changed values, which may be sensitive.
    """

    def worded(diagnostic: Diagnostic) -> Diagnostic:
        return replace(diagnostic, message=reworded(diagnostic.message)) if diagnostic.unit else diagnostic

    sections = (replace(each, diagnostics=tuple(map(worded, each.diagnostics))) for each in report.environments)
    return replace(report, environments=tuple(sections))


def with_single_fixes(diagnostics: Sequence[Diagnostic]) -> list[Diagnostic]:
    """Replace a fix with `see CODE` if the diagnostic with that code already explains what to do.

    For example, a unit that was renamed without `movedFrom` causes several diagnostics with the same fix. Only
    NYL-UNIT-MOVED keeps it.
    """
    rename_fixes: dict[str | None, list[str]] = {}
    for each in diagnostics:
        if each.code is Code.UNIT_MOVED:
            rename_fixes.setdefault(each.environment, []).append(each.fix)
    shared_by_preview = {(each.environment, each.unit) for each in diagnostics if each.code is Code.PREVIEW_SHARED}

    def explained_by(diagnostic: Diagnostic) -> Code | None:
        # NYL-UNIT-RELEASED advises deleting the resources that a removed unit leaves behind. If a preview only shared
        # them, their owner will tear them down, so refer to NYL-PREVIEW-SHARED instead.
        if diagnostic.code is Code.UNIT_RELEASED and (diagnostic.environment, diagnostic.unit) in shared_by_preview:
            return Code.PREVIEW_SHARED
        fixes = rename_fixes.get(diagnostic.environment)
        if not fixes or diagnostic.code is Code.UNIT_MOVED:
            return None
        all_fixes_joined = Clauses(*fixes)  # the string "FIX; FIX"
        return Code.UNIT_MOVED if diagnostic.fix in (*fixes, all_fixes_joined) else None

    return [replace(each, fix=f"see {code.value}") if (code := explained_by(each)) else each for each in diagnostics]


def displayed_severity(diagnostic: Diagnostic) -> Severity:
    """Return the severity to print, which is "error" for a unit that failed or that a policy denied.

    In the report, these diagnostics are warnings, because the unit's result already sets the exit code.
    """
    return Severity.ERROR if diagnostic.code in (Code.UNIT_FAILED, Code.POLICY_DENIED) else diagnostic.severity


def merged_warnings(diagnostics: Iterable[Diagnostic]) -> list[Diagnostic]:
    """Merge the warnings that several units have about the same variable or file into one that lists the units."""
    groups: dict[Diagnostic, list[Diagnostic]] = {}
    for each in dict.fromkeys(diagnostics):
        groups.setdefault(merge_key(each), []).append(each)
    return [merged(group) for group in groups.values()]


def merge_key(diagnostic: Diagnostic) -> Diagnostic:
    """Return a value that is equal for the diagnostics that `merged_warnings` merges."""
    is_mergeable = diagnostic.code in _MERGED_CODES and diagnostic.severity is Severity.WARNING and diagnostic.unit
    return replace(diagnostic, environment=None, unit=None) if is_mergeable else diagnostic


def pointer_to(text: str, diagnostics: Iterable[Diagnostic]) -> str:
    """Return `see CODE` if the text is the whole message of a diagnostic, and otherwise ''."""
    text = text.rstrip(".")
    return next((f"see {other.code.value}" for other in diagnostics if other.message.rstrip(".") == text), "")


def undeclared_environments(report: Report) -> list[str]:
    """Return the environments that have recorded units but no declaration."""
    return [str(each.environment) for each in report.diagnostics if is_removed_environment(each)]


def is_removed_environment(diagnostic: Diagnostic) -> bool:
    """Return whether a diagnostic warns about an environment with recorded units but no declaration."""
    return diagnostic.code is Code.ENVIRONMENT_UNKNOWN and diagnostic.severity is Severity.WARNING


def has_policy_result(unit: UnitReport, result: str, *enforcements: str) -> bool:
    """Return whether a policy had a result such as "fail", and one of the enforcements, such as "deny" or "warn".

    Results for a provisional plan do not count.
    """
    is_provisional = unit.forecast is not None
    matches = (policy.result == result and policy.enforcement in enforcements for policy in unit.policies)
    return not is_provisional and any(matches)


def is_denied(unit: UnitReport) -> bool:
    """Return whether a policy denied the unit's plan."""
    return has_policy_result(unit, "fail", "deny")


def policy_sentences(unit: UnitReport) -> Iterator[tuple[str, PolicyResult]]:
    """Yield each policy's result with a sentence such as "Policy `cost` passed"."""
    names = [policy.name for policy in unit.policies]
    is_provisional = unit.forecast is not None
    for policy in unit.policies:
        origin = f" from {policy.origin}" if names.count(policy.name) > 1 else ""
        outcome = _POLICY_RESULTS[policy.result]
        if policy.result == "fail":
            outcome = "failed on the preview" if is_provisional else _ENFORCEMENTS[policy.enforcement]
        yield f"Policy `{policy.name}`{origin} {outcome}", policy


def failed_checks_clause(report: Report) -> str:
    """Return the end of a headline, such as `; 2 checks failed`, or '' if no check or attestation failed."""
    units = [unit for section in report.environments for unit in section.units]
    counts = {
        "check": sum(len(unit.failed_checks) for unit in units),
        "attestation": sum(each.status is AttestationStatus.FAIL for unit in units for each in unit.attestations),
    }
    return "".join(f"; {counted(count, noun)} failed" for noun, count in counts.items() if count)


def policy_changes_text(report: Report) -> str:
    """Name the policies that a pull request adds, changes and removes, or return ''."""
    if (changes := report.policy_changes) is None:
        return ""
    names = {"adds": changes.added, "changes": changes.changed, "removes": changes.removed}
    clauses = [f"{verb} {', '.join(f'`{name}`' for name in each)}" for verb, each in names.items() if each]
    note = " The base branch's policies apply until it is merged." if changes.changed or changes.removed else ""
    return f"Policies: this pull request {'; '.join(clauses)}.{note}"
