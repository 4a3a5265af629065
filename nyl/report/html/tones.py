"""Give each status on the HTML page its colour and urgency. For example, `failed` is `Tone.BAD`.

A status is a word for a unit's state, a diagnostic's severity, a health check or an attestation's result.
"""

from enum import StrEnum

from nyl.core.diagnostics import Diagnostic, Severity
from nyl.core.exits import Exit


class Tone(StrEnum):
    """The CSS class that gives a status its colour and symbol. The list "Needs attention" uses this order."""

    BAD = "bad"
    WARN = "warn"
    WAIT = "wait"
    OK = "ok"
    IDLE = "idle"


FAILING = "failing"
"""The status of a deployed unit or environment with a failed attestation."""
_STATUSES = {
    Tone.BAD: ("error", "uncertain", "failed", FAILING, "fail"),
    Tone.WARN: (
        "not initialized",
        "drifted",
        "awaiting-approval",
        "held",
        "pending-teardown",
        "incomplete",
        "degraded",
        "unhealthy",
        "warning",
    ),
    Tone.WAIT: ("running", "tearing-down", "blocked", "outdated", "not deployed", "unchecked", "ready", "pending"),
    Tone.IDLE: ("waiting",),  # neutral, because the unit only waits for something else, but not yet OK
    Tone.OK: ("current", "executed", "imported", "recovered", "clean", "pass", "healthy"),
}
"""The statuses of each tone. They are listed from most to least urgent, and `rank_of` sorts in this order."""
_TONES = {status: tone for tone, statuses in _STATUSES.items() for status in statuses}
_RANKS = {status: rank for rank, status in enumerate(_TONES)}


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
