"""Word the facts that every report for people shares: commits, times, authors and states."""

import re
from collections import Counter
from collections.abc import Iterable, Mapping

from nyl.core.clock import Instant
from nyl.core.text import counted
from nyl.engine.model.results import Facts, Result, UnitReport, UnitRunFacts, UnitState

SHORT_ID_LENGTH = 8
_TIME_UNITS = {"year": 365 * 86400, "month": 30 * 86400, "day": 86400, "hour": 3600, "minute": 60}
_READY_STATES: dict[str | None, str] = {"none": "not deployed", "outdated": "outdated", "current": "unchecked"}
_PENDING_STATES = ("outdated", "not deployed", "unchecked", "waiting")
_MAX_TAGS = 2


def commit_text(commit: str, facts: Facts | None) -> str:
    """Describe a commit as `git log --oneline` does, such as `8400718a (v1.2) Resize the disk`."""
    return " ".join(filter(None, (commit[:SHORT_ID_LENGTH], commit_title(commit, facts))))


def commit_title(commit: str, facts: Facts | None) -> str:
    """Return a commit's tags and subject, or '' if the clone does not have the commit."""
    summary = facts.commits.get(commit) if facts else None
    if summary is None:
        return ""
    return f"({', '.join(summary.tags[:_MAX_TAGS])}) {summary.subject}" if summary.tags else summary.subject


def time_text(at: Instant, facts: Facts | None) -> str:
    """Return a time such as `3 hours ago`, or the timestamp without `facts`."""
    if facts is None:
        return at.iso_seconds()
    seconds = int((facts.now - at).total_seconds())
    unit = next((unit for unit, size in _TIME_UNITS.items() if seconds >= size), None)
    return f"{counted(seconds // _TIME_UNITS[unit], unit)} ago" if unit else "just now"


def run_text(run: UnitRunFacts | None, facts: Facts | None) -> str:
    """Return when and by whom something ran, such as `3 hours ago by Alice`."""
    return " by ".join(filter(None, (time_text(run.at, facts), person(run.by)))) if run else ""


def person(identity: str) -> str:
    """Remove the email address from `Name <email>`."""
    return re.sub(r" <[^<>\s@]*@[^<>\s]*>", "", identity)


def result_word(result: str) -> str:
    """Word a unit's result for people, to whom "released" means shipped."""
    return "removed (resources kept)" if result == Result.RELEASED else str(result)


def state_word(unit: UnitReport) -> str:
    """Return a unit's verdict. Instead of `ready` and `blocked`, say why the unit is not current."""
    if unit.verdict is UnitState.READY:
        return _READY_STATES.get(unit.receipt, "outdated")
    return "waiting" if unit.wait is not None else unit.verdict.value


def pending_state(units: Iterable[UnitReport]) -> str:
    """Return the state of an environment whose units are current, ready or waiting."""
    units = list(units)
    words = set(map(state_word, units))
    if "not deployed" in words and any(unit.receipt != "none" for unit in units):
        return "outdated"
    return next((word for word in _PENDING_STATES if word in words), "current")


def counts_text(words: Iterable[str], notes: Mapping[str, str] | None = None) -> str:
    """Count equal words, such as `1 outdated, 2 current`, and append their `notes`. Units without work come last."""
    notes = notes or {}
    counts = sorted(Counter(words).items(), key=lambda entry: entry[0] in ("current", "unchanged"))
    return ", ".join(f"{number} {word}{notes.get(word, '')}" for word, number in counts)
