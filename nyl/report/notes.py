"""Write the notes that follow a unit's status or result (its `verdict`) in its row of a report.

The notes are a rename, the reason that the unit runs or waits, a warning about removed outputs, and a nyl version:

    renamed from `web`; `app/main.py` changed; deployed with nyl 1.2.0

The second note comes from these fields of the unit's report:

* `reason`: why the unit runs, such as a changed file.
* `detail`: more about its verdict, such as an error.
* `stop`: why it does not run, such as a hold or a missing approval.
* `wait`: its producers, if it waits only for them.

Every renderer calls `row_notes`. The result is plain text with names in backticks, and still needs escaping.
"""

import re
from collections.abc import Sequence
from enum import Enum, auto

from nyl.core.diagnostics import Diagnostic
from nyl.core.sentences import Clauses, Sentence, clauses_of, parts_of
from nyl.core.structs import replace
from nyl.core.text import enumerated
from nyl.engine.model.results import Finding, Result, UnitReport, UnitState
from nyl.engine.model.stops import NEW_DIGEST, Cause
from nyl.report.findings import is_denied, pointer_to
from nyl.report.reasons import changes_text, detail_text, reason_text, removal_text, reworded

_EXIT_CODE = re.compile(r"exited with code (\d{1,3})\b")
_DEFAULT_REASONS: dict[str, str] = {
    Result.FAILED: "its driver reported no reason",
    Result.UNCERTAIN: "the outcome of its last execution is unknown",
    Result.BLOCKED: "it waits for another unit",
    Result.AWAITING_APPROVAL: "it needs an approval",
    Result.DRIFTED: "its resources differ from the last deployment",
    Result.HELD: "it is skipped until the hold is lifted",
    Result.PENDING_TEARDOWN: "its teardown has not started",
    Result.TEARING_DOWN: "its teardown has not finished",
    UnitState.READY: "the next reconcile runs it",
    UnitState.RUNNING: "a run is in progress",
    Finding.ERROR: "its drift check did not finish",
}
"""The Markdown note for each verdict that fails a CI job, if the unit has no reason of its own.

The keys are compared as strings, so `Result.FAILED` also matches `UnitState.FAILED`.
"""


class Medium(Enum):
    """Where a row is shown."""

    PIPE = auto()
    TERMINAL = auto()
    MARKDOWN = auto()
    STATUS_PAGE = auto()


def row_notes(
    unit: UnitReport, medium: Medium, diagnostics: Sequence[Diagnostic] = (), *, with_reason: bool = True
) -> str:
    """Return a unit's notes with semicolons between them, or ''.

    The notes avoid repeating a detail that is in the `diagnostics`. Turn off `with_reason` if the progress output has
    already shown the reason.
    """
    match medium:
        case Medium.STATUS_PAGE:
            return _public_note(unit)
        case Medium.MARKDOWN:
            reasons = _markdown_reasons(unit)
        case Medium.TERMINAL:
            reasons = [_terminal_reason(unit, diagnostics, with_reason=with_reason)]
        case Medium.PIPE:
            reasons = [_piped_reason(unit, diagnostics, with_reason=with_reason)]
    notes = [_rename_note(unit, medium), *reasons, removal_text(unit), _version_note(unit, medium)]
    return "; ".join(filter(None, notes))


def _rename_note(unit: UnitReport, medium: Medium) -> str:
    if not unit.moved_from:
        return ""
    return f"renamed from `{unit.moved_from}`" if medium is Medium.TERMINAL else f"moved from {unit.moved_from}"


def _version_note(unit: UnitReport, medium: Medium) -> str:
    """Name the nyl version that deployed the unit. `nyl_version` is set only if it is not the running one."""
    is_status_command = isinstance(unit.verdict, UnitState)
    if not unit.nyl_version or (medium is not Medium.MARKDOWN and not is_status_command):
        return ""
    label = "receipt written by" if medium is Medium.PIPE else "deployed with"
    return f"{label} nyl {unit.nyl_version}"


def _public_note(unit: UnitReport) -> str:
    """Return a note such as "for db" (after "waiting"), "main.tf changed" or "exit code 1, retryable".

    The status page may be public, so its notes must not quote tool output or values.
    """
    if unit.wait is not None:
        return f"for {enumerated(unit.wait.producers, 2)}"
    if unit.verdict is UnitState.READY:
        return changes_text(unit.changed, with_values=False).replace("`", "")
    if unit.verdict is not UnitState.FAILED:
        return ""
    notes = [unit.category]  # the kind of failure, such as `backend`
    exit_code = _EXIT_CODE.search(unit.detail)
    if exit_code and unit.category == "execution":
        notes = [f"exit code {exit_code[1]}"]
    if unit.retryable:
        notes.append("retryable")
    return ", ".join(filter(None, notes))


def _piped_reason(unit: UnitReport, diagnostics: Sequence[Diagnostic], *, with_reason: bool) -> str:
    if with_reason:
        return reason_text(unit)  # the reason, followed by the detail
    if not unit.detail:
        return ""
    # If the detail is a diagnostic's whole message, `pointer_to` replaces it with "see NYL-...".
    return pointer_to(unit.detail, diagnostics) or detail_text(unit)


def _terminal_reason(unit: UnitReport, diagnostics: Sequence[Diagnostic], *, with_reason: bool) -> str:
    """Return the reason and the detail, but omit a detail that the unit's diagnostic already contains."""
    if unit.wait is None and unit.detail and _is_detail_in_diagnostic(unit, diagnostics):
        return reworded(unit.reason, unit.changed) if with_reason else ""
    return reason_text(unit) if with_reason else detail_text(unit)


def _is_detail_in_diagnostic(unit: UnitReport, diagnostics: Sequence[Diagnostic]) -> bool:
    for diagnostic in diagnostics:
        if diagnostic.unit != unit.unit:
            continue
        message = diagnostic.message
        parts = message.parts if isinstance(message, Sentence) else (message,)
        if unit.detail in parts:
            return True
    return False


def _markdown_reasons(unit: UnitReport) -> list[str]:
    """Explain a row completely, because a long pull request comment collapses or omits the diagnostics."""
    notes = []
    if unit.stop is not None:
        notes.append(unit.stop.hold_reason)
    # For a blocked unit that may run after its producers, count the inputs that differ from its last deployment.
    if unit.may_run and unit.explanation is not None and unit.wait is None:
        changed = len(unit.explanation.fields) + len(unit.explanation.files)
        if changed:
            notes.append(f"{changed} of its own inputs changed")
    if unit.change_digest:
        # The comment shows the change digest after the unit's plan, so the row does not repeat it.
        unit = replace(unit, reason=_without_digest(unit.reason), detail=_without_digest(unit.detail))
    notes.append(reason_text(_without_values(unit)) or _stop_or_default_reason(unit))
    if unit.category and not is_denied(unit):
        notes.append(f"{unit.category} failure")
    return notes


def _without_digest(text: str) -> str:
    """Drop the clause "the new digest is ..." from a list of clauses."""
    return Clauses(*(clause for clause in clauses_of(text) if NEW_DIGEST not in parts_of(clause)))


def _without_values(unit: UnitReport) -> UnitReport:
    """Drop the old and new values of changed fields, which may be sensitive, and keep the fields' names.

    The unit's detailed section of the comment shows the values, except those that its plan conceals.
    """
    if unit.changed is None:
        return unit
    values = tuple(replace(value, old=None, new=None) for value in unit.changed.values)
    return replace(unit, changed=replace(unit.changed, values=values))


def _stop_or_default_reason(unit: UnitReport) -> str:
    """Explain a row that has neither a reason nor a detail. `_markdown_reasons` adds a hold's reason itself."""
    if unit.stop and unit.stop.text and unit.stop.cause is not Cause.HELD:
        return reworded(unit.stop.text)
    return _DEFAULT_REASONS.get(unit.verdict, "")
