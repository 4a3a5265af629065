"""Find the *suspects*: the units whose plans await approval, and whose deployed version appears to be the broken one.

Suppose that a rollback stops at `app`, because its plan would delete a disk. The report normally suggests a hold for
`app`, so that the rollback can continue with the other units. But a hold keeps the deployed version of `app`. If `app`
is a suspect, that would prolong the outage, so the report suggests no hold.

`with_suspects` collects the facts from a run's results, and `is_suspect` decides.
"""

from collections.abc import Callable, Collection, Iterable, Mapping
from functools import partial

from nyl.core.structs import replace
from nyl.engine.model.results import AttestationStatus, Result, UnitReport
from nyl.engine.model.unit_graph import reachable
from nyl.engine.prepare.environments.environment import PreparedEnvironment
from nyl.engine.rules.runs.ledger import Ledger


def is_suspect(
    unit: str,
    needs: Mapping[str, Collection[str]],
    failing: Collection[str],
    stopped: Collection[str],
    has_change: Callable[[str], bool],
) -> bool:
    """Return whether a unit's deployed version appears to be the broken one. That is so in three cases:

    1. The unit itself is `failing`.
    2. No other unit is failing, has a `stopped` plan that awaits approval, or has a change.
    3. A unit that depends on it is failing, such as a smoke test, and no other unit's change explains that failure.

    `needs` maps each unit to its producers. `has_change` returns whether a unit has a deployed or pending change.
    """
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
    """Return a report's rows with the suspects marked. A row's `stop` says why its unit does not proceed."""
    reports = {row.unit: row for row in rows}
    declared = [reports[name] for name in prepared.units]
    stops = {row.unit: row.stop for row in declared if row.stop and _has_stopped_plan(row)}
    if not stops:
        return tuple(reports.values())
    needs = {name: unit.needs for name, unit in prepared.units.items()}
    failing = {row.unit for row in declared if _has_failed(row, ledger)}
    for name, stop in stops.items():
        has_change = partial(_has_change, prepared, ledger, reports, name)
        if name in prepared.restoring or is_suspect(name, needs, failing, stopped=stops, has_change=has_change):
            reports[name] = replace(reports[name], stop=replace(stop, is_suspect=True))
    return tuple(reports.values())


def _has_own_change(prepared: PreparedEnvironment, ledger: Ledger, name: str) -> bool:
    """Return whether a unit that has not started may have work even if its producers' outputs stay the same."""
    unit = prepared.units[name]
    recorded = ledger.desired_of(name)
    # Promoted values and fingerprints are not evaluated until the unit can start, so assume that they changed.
    if recorded is None or unit.promotions or prepared.has_fingerprint(name):
        return True
    return recorded.spec != unit.rendered.spec or recorded.inputs.files != prepared.inputs[name].record.files


def _has_stopped_plan(row: UnitReport) -> bool:
    return row.verdict is Result.AWAITING_APPROVAL and row.change_digest is not None


def _has_failed(row: UnitReport, ledger: Ledger) -> bool:
    has_failed_test = any(each.status is AttestationStatus.FAIL for each in row.attestations)
    # An attempt is an execution that started after the unit's last success, and has not succeeded.
    return has_failed_test or ledger.has_attempt(row.unit)


def _has_change(
    prepared: PreparedEnvironment, ledger: Ledger, reports: Mapping[str, UnitReport], candidate: str, name: str
) -> bool:
    """Return whether the unit `name` has a change that is deployed, or will be even if `candidate` is held.

    `candidate` is the unit that may be a suspect.
    """
    row = reports[name]
    if _has_stopped_plan(row):
        return False
    is_waiting = row.verdict in (Result.BLOCKED, Result.AWAITING_APPROVAL)
    if is_waiting:
        return _has_own_change(prepared, ledger, name)
    # A unit that succeeded later than `candidate` counts as changed, whether this run or an earlier run of the same
    # rollback deployed it.
    return _finished_at(ledger, name) > _finished_at(ledger, candidate)


def _finished_at(ledger: Ledger, unit: str) -> int:
    """Return the time of a unit's last success in nanoseconds, or 0 if it has none."""
    observed = ledger.observed_of(unit)
    return observed.receipt.finished_at.ns if observed and observed.receipt else 0
