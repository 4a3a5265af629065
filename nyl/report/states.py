"""Format an environment's settled states."""

from collections import Counter
from collections.abc import Sequence

from nyl.engine.commands.status.get import ListedAttestation, ListedState
from nyl.engine.model.results import AttestationStatus, Facts, UnitRunFacts
from nyl.report.facts import SHORT_ID_LENGTH, commit_text, run_text, time_text
from nyl.report.tables import table

_SHORT = 12
_SHOWN = 6
_WORST_FIRST = (AttestationStatus.FAIL, AttestationStatus.PENDING, AttestationStatus.PASS)
_AGE_UNITS = {"d": 86400, "h": 3600, "m": 60}


def states_text(states: Sequence[ListedState], facts: Facts | None = None) -> str:
    """Return one row per version. `facts` are for a terminal."""
    if not states:
        noun = "states" if facts is None else "versions"
        return (
            f"no {noun} (a complete reconcile records one if the environment has attestations or is a path's source)\n"
        )
    if facts is not None:
        return _described(states, facts)
    rows = [
        (
            state.desired_commit[:_SHORT] + (" (current)" if state.current else ""),
            state.source_commit[:_SHORT],
            _age(state.age_seconds),
            state.ended_at.iso_seconds() if state.ended_at else "",
            _attestations(state.attestations),
        )
        for state in states
    ]
    return table(("STATE", "SOURCE", "AGE", "ENDED", "ATTESTATIONS"), rows)


def _described(states: Sequence[ListedState], facts: Facts) -> str:
    authors = {commit: summary.author for commit, summary in facts.commits.items()}
    rows = [
        (
            state.desired_commit[:SHORT_ID_LENGTH],
            run_text(UnitRunFacts(state.run, state.since, authors.get(state.desired_commit, "")), facts),
            "current" if state.current else time_text(state.ended_at, facts) if state.ended_at else "",
            _attestations(state.attestations),
        )
        for state in states
    ]
    end = None if any(row[-1] for row in rows) else -1
    notes = [f"commit {commit_text(state.source_commit, facts)}" for state in states]
    return table(("VERSION", "DEPLOYED", "ENDED", "ATTESTATIONS")[:end], [row[:end] for row in rows], notes)


def _age(seconds: int) -> str:
    return next((f"{seconds // size}{unit}" for unit, size in _AGE_UNITS.items() if seconds >= 2 * size), f"{seconds}s")


def _attestations(attestations: Sequence[ListedAttestation]) -> str:
    ordered = sorted(attestations, key=lambda entry: _WORST_FIRST.index(entry.result))
    shown = (f"{entry.scope}/{entry.name}={entry.result}" for entry in ordered[:_SHOWN])
    omitted = Counter(entry.result for entry in ordered[_SHOWN:])
    return ", ".join((*shown, *(f"+{number} {result}" for result, number in omitted.items())))
