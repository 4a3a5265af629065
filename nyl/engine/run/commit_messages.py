"""Build the three parts of a transition commit's message. See docs/reference/state-format.md.

headline   nyl: reconcile dev (1 executed)
summary    {"units": {"db": {"result": "executed", "executionKey": ...}}, "recovered": [], "imported": []}
trailers   the operation, the run's ID, the source commit and others, one per line
"""

from collections import Counter
from collections.abc import Collection, Mapping, Sequence
from typing import Any

from msgspec import Struct

import nyl
from nyl.core.clock import Instant
from nyl.engine.model.results import AttestationStatus, Result, UnitReport
from nyl.state.model import commit_message
from nyl.state.model.coordination import Break

_RESULTS_WITH_REASON = (
    Result.FAILED,
    Result.UNCERTAIN,
    Result.BLOCKED,
    Result.HELD,
    Result.PENDING_TEARDOWN,
    Result.TEARING_DOWN,
)


class RunDescription(Struct, frozen=True):
    """The values of the trailers in a run's transition commit."""

    operation: str
    environment: str
    run: str
    source_commit: str
    runner: str
    evaluated_at: Instant


def headline(operation: str, environment: str, units: Sequence[UnitReport]) -> str:
    """Format a headline such as `nyl: reconcile dev (1 executed)`. Current units are not counted."""
    counts = Counter(report.verdict for report in units)
    totals = [f"{counts[result]} {result}" for result in Result if result is not Result.CURRENT and counts[result]]
    return format_headline(operation, environment, ", ".join(totals))


def summary(
    units: Sequence[UnitReport], recovered: Sequence[str], imported: Sequence[str], details: Mapping[str, Any]
) -> dict[str, object]:
    """Build the body of a run's commit message. `recovered` and `imported` are unit names."""
    by_name = sorted(units, key=lambda report: report.unit)
    return {
        "units": {report.unit: unit_entry(report) for report in by_name},
        "recovered": list(recovered),
        "imported": list(imported),
        **details,
    }


def unit_entry(unit: UnitReport) -> dict[str, object]:
    """Build one unit's summary entry."""
    entry: dict[str, object] = {"result": str(unit.verdict)}
    if unit.verdict in (Result.EXECUTED, Result.RECOVERED, Result.IMPORTED):
        entry["executionKey"] = unit.execution_key
    if unit.verdict is Result.IMPORTED:
        entry["run"] = unit.run
    if unit.verdict is Result.FAILED:
        entry |= {"category": unit.category, "retryable": unit.retryable}
    if unit.verdict in _RESULTS_WITH_REASON and unit.detail:
        entry["reason"] = str(unit.detail)
    failed = [report.name for report in unit.attestations if report.status is AttestationStatus.FAIL]
    if failed:
        entry["attestations"] = dict.fromkeys(failed, "fail")
    return entry


def trailers(run: RunDescription) -> dict[str, str]:
    """Return a run's commit trailers, in order.

    After the source commit, the store inserts the Nyl-Read-* trailers: the state commits that the run started from.
    """
    return {
        commit_message.OPERATION: run.operation,
        commit_message.RUN_ID: run.run,
        commit_message.ENVIRONMENT: run.environment,
        commit_message.SOURCE_COMMIT: run.source_commit,
        commit_message.RUNNER: run.runner,
        commit_message.EVALUATED_AT: run.evaluated_at.iso_seconds(),
        commit_message.VERSION: nyl.__version__,
    }


def format_headline(operation: str, environment: str, counts: str) -> str:
    """Format a headline with `counts`, such as "1 held", in parentheses."""
    if not counts:
        return f"nyl: {operation} {environment}"
    return f"nyl: {operation} {environment} ({counts})"


def describe_breaks(breaks: Collection[Break]) -> dict[str, object]:
    """Build a summary's `leaseBroken` field: the last break, with previous ones under `earlier`."""
    if not breaks:
        return {}
    *earlier, last = (_describe_break(lease_break) for lease_break in breaks)
    return {"leaseBroken": {**last, "earlier": earlier} if earlier else last}


def _describe_break(lease_break: Break) -> dict[str, object]:
    return {"at": lease_break.at.iso(), "by": lease_break.by, "reason": lease_break.reason}
