"""Find the stopped units whose deployed version appears to be the broken one.

A hold lets a rollback continue without a unit that would delete a resource. It also keeps that unit's deployed
version, so reports do not offer it for a suspect.
"""

from collections.abc import Callable, Collection, Iterable, Mapping
from functools import partial

from nyl.core.structs import replace
from nyl.engine.model.references import reachable
from nyl.engine.model.results import AttestationStatus, Result, UnitReport
from nyl.engine.prepare.environment import PreparedEnvironment
from nyl.engine.rules.ledger import Ledger


def is_suspect(
    unit: str,
    needs: Mapping[str, Collection[str]],
    failing: Collection[str],
    stopped: Collection[str],
    has_change: Callable[[str], bool],
) -> bool:
    """Return whether a unit has failed, has the only change, or has the only one that explains a failure."""
    others = (name for name in needs if name != unit)
    has_other_work = any(name in failing or name in stopped or has_change(name) for name in others)
    if unit in failing or not has_other_work:
        return True
    for failed in failing:
        # Search the dependencies of the failed unit, but leave out those that it reaches only through `unit`.
        possible_causes = reachable(failed, lambda name: () if name == unit else needs[name])
        if unit not in possible_causes:
            continue
        other_causes = possible_causes - {unit}
        if not any(map(has_change, other_causes)):
            return True
    return False


def with_suspects(rows: Iterable[UnitReport], prepared: PreparedEnvironment, ledger: Ledger) -> tuple[UnitReport, ...]:
    """Mark the suspects among the units whose plans await approval."""
    reports = {row.unit: row for row in rows}
    declared = [reports[name] for name in prepared.units]
    stops = {row.unit: row.stop for row in declared if row.stop and _has_stopped_plan(row)}
    if not stops:
        return tuple(reports.values())
    needs = {name: unit.needs for name, unit in prepared.units.items()}
    failing = {row.unit for row in declared if _has_failed(row, ledger)}
    for name, stop in stops.items():
        has_change = partial(_has_change, prepared, ledger, reports, name)
        if is_suspect(name, needs, failing, stopped=stops, has_change=has_change):
            reports[name] = replace(reports[name], stop=replace(stop, is_suspect=True))
    return tuple(reports.values())


def _has_own_change(prepared: PreparedEnvironment, ledger: Ledger, name: str) -> bool:
    """Return whether a unit that has not started may have work regardless of its producers."""
    unit = prepared.units[name]
    recorded = ledger.desired_of(name)
    # Promoted values and fingerprints are not evaluated until the unit can start.
    if recorded is None or unit.promotions or prepared.has_fingerprint(name):
        return True
    return recorded.spec != unit.rendered.spec or recorded.inputs.files != prepared.inputs[name].record.files


def _has_stopped_plan(row: UnitReport) -> bool:
    return row.verdict is Result.AWAITING_APPROVAL and row.change_digest is not None


def _has_failed(row: UnitReport, ledger: Ledger) -> bool:
    has_failed_test = any(each.status is AttestationStatus.FAIL for each in row.attestations)
    return has_failed_test or ledger.has_attempt(row.unit)


def _has_change(
    prepared: PreparedEnvironment, ledger: Ledger, reports: Mapping[str, UnitReport], held: str, name: str
) -> bool:
    """Return whether the unit `name` has a change that the run deploys even if the unit `held` gets a hold."""
    row = reports[name]
    if _has_stopped_plan(row):
        return False
    is_waiting = row.verdict in (Result.BLOCKED, Result.AWAITING_APPROVAL)
    if is_waiting:
        return _has_own_change(prepared, ledger, name)
    # An earlier run of the same rollback may have deployed the change.
    return _finished_at(ledger, name) > _finished_at(ledger, held)


def _finished_at(ledger: Ledger, unit: str) -> int:
    observed = ledger.observed_of(unit)
    return observed.receipt.finished_at.ns if observed and observed.receipt else 0
