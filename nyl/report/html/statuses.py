"""Classify and describe statuses for display."""

import re
from enum import StrEnum

from nyl.core.diagnostics import Diagnostic, Severity
from nyl.core.exits import Exit
from nyl.engine.model.results import AttestationStatus, EnvironmentReport, UnitReport, UnitState


class Tone(StrEnum):
    """The CSS class that gives a status its colour and symbol, most urgent first."""

    BAD = "bad"
    WARN = "warn"
    WAIT = "wait"
    OK = "ok"
    IDLE = "idle"


URGENCY = {tone: rank for rank, tone in enumerate(Tone)}
_STATUSES = {
    Tone.BAD: ("error", "uncertain", "failed", "fail"),
    Tone.WARN: ("drifted", "awaiting-approval", "held", "pending-teardown", "degraded", "unhealthy", "warning"),
    Tone.WAIT: ("running", "tearing-down", "ready", "blocked", "pending"),
    Tone.OK: ("current", "executed", "imported", "recovered", "clean", "pass", "healthy"),
}
_TONES = {status: tone for tone, statuses in _STATUSES.items() for status in statuses}
_RANKS = {status: rank for rank, status in enumerate(_TONES)}
_READY_NOTES: dict[str | None, str] = {"none": "never run", "outdated": "inputs changed", "current": "not evaluated"}
_EXIT_CODE = re.compile(r"exited with code (\d{1,3})\b")


def tone_of(status: str) -> Tone:
    """Return the tone of a unit state, run result, attestation result or health."""
    return _TONES.get(status.lower(), Tone.IDLE)


def rank_of(status: str) -> int:
    """Return a sort key that puts the most urgent status first."""
    return _RANKS.get(status.lower(), len(_RANKS))


def diagnostic_status(diagnostic: Diagnostic) -> str:
    """Return a diagnostic's severity, or `blocked` for an error that only means waiting."""
    waits = diagnostic.severity is Severity.ERROR and diagnostic.code.exit is Exit.WAITING
    return "blocked" if waits else diagnostic.severity.value


def environment_status(section: EnvironmentReport) -> str:
    """Return the most urgent state of an environment's units, or why it has none."""
    states = [status for status in map(diagnostic_status, section.diagnostics) if status != "warning"]
    return min([*states, *(unit.verdict.value for unit in section.units)], key=rank_of, default="empty")


def needs_attention(unit: UnitReport) -> bool:
    """Return whether a unit has remaining work, bad health or an attestation that has not passed."""
    return any(tone_of(status) not in (Tone.OK, Tone.IDLE) for status in (unit.verdict, unit.health or "")) or any(
        attestation.status is not AttestationStatus.PASS for attestation in unit.attestations
    )


def unit_note(unit: UnitReport) -> str:
    """Explain a unit's state without copying `detail`, which can quote tool output and values."""
    if unit.verdict is UnitState.READY:
        return _READY_NOTES.get(unit.receipt, "")
    if unit.verdict is UnitState.FAILED:
        exit_code = _EXIT_CODE.search(unit.detail)
        cause = f"exit code {exit_code[1]}" if exit_code and unit.category == "execution" else unit.category
        return ", ".join(filter(None, (cause, "retryable" if unit.retryable else "")))
    return ""
