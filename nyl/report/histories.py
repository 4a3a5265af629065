"""Format an environment's history."""

from collections import Counter
from collections.abc import Sequence

from nyl.engine.admin.init import PastTransition
from nyl.report.tables import table

_SHORT = 12


def history_text(transitions: Sequence[PastTransition], unit: str | None = None) -> str:
    """Return one row per transition, with result counts or the result of `unit`."""
    if not transitions:
        return "no transitions\n"
    rows = [
        (
            transition.at.iso_seconds(),
            transition.operation,
            transition.author,
            (transition.source or "")[:_SHORT],
            transition.commit[:_SHORT],
            _results(transition, unit),
        )
        for transition in transitions
    ]
    return table(("WHEN", "OPERATION", "WHO", "SOURCE", "COMMIT", "RESULTS"), rows)


def _results(transition: PastTransition, unit: str | None) -> str:
    if attestation := transition.attestation:
        return f"{attestation.get('unit', 'environment')}/{attestation['name']}={attestation['result']}"
    results = transition.results.get(unit, "") if unit else _counts(transition)
    if transition.promotion is None:
        return results
    return f"promotion {transition.promotion}" + (f": {results}" if results else "")


def _counts(transition: PastTransition) -> str:
    return ", ".join(f"{number} {result}" for result, number in Counter(transition.results.values()).items())
