"""Decide whether an environment's deployment is complete, from its stored state or a run's results.

Suppose that a promotion changes `db` and `app`, and that the reconcile deploys `db` while `app` awaits approval. The
run stores `app` as *undeployed* (`undeployed_units`), so the promotion is shown as incomplete (`deployment_problem`).

A unit can be behind in three ways:

* *Outdated*: it has no receipt for its present inputs.
* *Undeployed*: it has been outdated ever since the latest promotion.
* *Lagging*: it is not deployed at the environment's recorded commit, whether a promotion chose that commit or not.

`settle` marks the environment as settled once all its units are current. `is_failure` judges a unit in a command's
report. The functions after it judge past runs by their *summary*, the results in the transition commit's message. They
take one unit's `entry`, or all `results`. A *test* is an attestation.
"""

from collections.abc import Collection, Iterable, Mapping
from typing import Any

from nyl.core.clock import Instant
from nyl.core.exits import Exit
from nyl.core.structs import replace
from nyl.engine.model.results import AttestationStatus, DeploymentProblem, Result, UnitReport
from nyl.engine.rules.runs.ledger import Ledger
from nyl.state.model.attestations import receipts_digest
from nyl.state.model.documents import Condition, EnvironmentRecord, ObservedUnit, Settled, Work
from nyl.state.model.snapshot import StateSnapshot
lazy from nyl.engine.rules.promotions.attestation_status import (
    environment_attestation_reports,
    unit_attestation_reports,
)

Results = Mapping[str, Mapping[str, Any]]
"""The entries of a run's summary, by unit."""

_FAILURES = (Result.FAILED, Result.UNCERTAIN)
_WAITS = (Result.AWAITING_APPROVAL, Result.BLOCKED)
_DEPLOYED = (Result.CURRENT, Result.EXECUTED, Result.IMPORTED, Result.RECOVERED, Result.DRIFTED, Result.HELD)
"""A drifted unit was deployed before it drifted. Without HELD, a long hold would leave no version to roll back to."""


def undeployed_units(
    stored: EnvironmentRecord | None, sequence: int | None, outdated: Iterable[str], *, replaces_hotfix: bool
) -> tuple[str, ...] | None:
    """Return the units that have yet to run for the latest promotion, or None if no such list is recorded.

    `sequence` is the number of the promotion that this run applies, if any. `replaces_hotfix` is whether the run
    goes back to the promoted commit after another commit was deployed, such as a hotfix with --source.

    A new promotion, or the return from a hotfix, starts a new list. Otherwise the list only shrinks, so that a later
    change does not make a deployed promotion incomplete.
    """
    previous = stored.undeployed_units if stored else None
    if sequence is None:
        return previous
    is_new_promotion = stored is None or sequence != stored.applied_promotion_sequence
    if previous is None or is_new_promotion or replaces_hotfix:
        return tuple(sorted(outdated))
    return tuple(sorted(set(previous).intersection(outdated)))


def lagging_units(snapshot: StateSnapshot, record: EnvironmentRecord, results: Results) -> tuple[str, ...]:
    """Return the lagging units. `results` are those of the run that recorded the commit, if they are known."""
    # The state cannot show that a waiting unit lags, because its documents still describe the previous version.
    waiting = {unit for unit, entry in results.items() if entry.get("result") in _WAITS}
    return tuple(name for name in record.ownership if name in waiting or _is_lagging(snapshot, record, name))


def _is_lagging(snapshot: StateSnapshot, record: EnvironmentRecord, name: str) -> bool:
    desired = snapshot.desired.get(name)
    observed = snapshot.observed.get(name)
    if desired is None or observed is None or observed.receipt is None:
        return True
    has_held_change = desired.hold is not None and desired.hold.pending is not None
    if observed.receipt.execution_key != desired.execution_key or has_held_change:
        return True
    # A hotfix with --source does not update the list, so a listed unit may have run at the recorded commit after all.
    is_listed_as_undeployed = name in (record.undeployed_units or ())
    return is_listed_as_undeployed and desired.source_commit != record.source_commit


def deployment_problem(snapshot: StateSnapshot) -> DeploymentProblem | None:
    """Return FAILED or INCOMPLETE for the last promotion that a reconcile picked up, or None if it is neither."""
    record = snapshot.environment_record
    if record is None:
        return None
    # Earlier versions of nyl did not record the undeployed units, so any unit's failure counts.
    units = record.ownership if record.undeployed_units is None else record.undeployed_units
    has_failed_unit = any(snapshot.observed[unit].condition for unit in units if unit in snapshot.observed)
    if has_failed_unit or stored_failures(snapshot):  # failed attestations
        return DeploymentProblem.FAILED
    return DeploymentProblem.INCOMPLETE if record.undeployed_units else None


def settle(
    record: EnvironmentRecord, observed: Mapping[str, ObservedUnit], previous: Settled | None, now: Instant
) -> Settled | None:
    """Return the `settled` field of an environment whose units are all current, or None if one has no valid receipt.

    The soak time counts from `Settled.since`, which is kept as long as the receipts stay the same.
    """
    receipts = receipts_digest(observed, record.ownership)
    if receipts is None:
        return None
    if previous is not None and previous.receipts == receipts:
        return replace(previous, source_commit=record.source_commit)
    return Settled(record.source_commit, receipts, now)


def needs_write(stored: EnvironmentRecord | None, record: EnvironmentRecord, *, settles: bool, writes: bool) -> bool:
    """Return whether a reconcile that changes no desired unit must still write the environment's record.

    It must if the new `record` differs from the `stored` one in a field that promotions read.

    * `settles`: The run is allowed to mark the environment as settled. A run with --local, for example, is not.
    * `writes`: The run has other changes, so it writes a state commit anyway.
    """
    if stored is None:
        return settles or record.applied_promotion_sequence is not None
    if settles and record.source_commit != stored.source_commit:
        return True
    if record.settled != stored.settled:
        is_settled = record.settled is not None
        # If the environment is no longer settled, that is recorded only along with other changes.
        if is_settled or writes:
            return True
    # These fields record the last promotion that a run applied, and the units that have yet to run for it.
    if record.applied_promotion_sequence != stored.applied_promotion_sequence:
        return True
    return (record.undeployed_units or ()) != (stored.undeployed_units or ())


def stored_failures(snapshot: StateSnapshot) -> tuple[str, ...]:
    """Return the failed attestations of an environment and its ownership set. A unit's have the form `unit/name`."""
    record = snapshot.environment_record
    reports = {report.name: report for report in environment_attestation_reports(snapshot)}
    for unit in record.ownership if record else snapshot.desired:
        reports |= {f"{unit}/{report.name}": report for report in unit_attestation_reports(snapshot, unit)}
    return tuple(name for name, report in reports.items() if report.status is AttestationStatus.FAIL)


def is_failed_deployment(units: Iterable[UnitReport], declared: Collection[str], exit: Exit) -> bool:
    """Return whether a declared unit has failed. The failed teardown of a removed unit does not count.

    A failed test counts only if the command also exits with a failure.
    """
    for unit in units:
        if unit.unit not in declared:
            continue
        fails_test = any(report.status is AttestationStatus.FAIL for report in unit.attestations)
        if is_failure(unit) or (fails_test and exit is Exit.FAILED):
            return True
    return False


def failed_executions(ledger: Ledger, units: Iterable[str]) -> dict[str, Condition]:
    """Return the conditions of the units whose last execution failed or is uncertain. Held units do not count."""
    conditions = {}
    for name in sorted(units):
        observed = ledger.observed_of(name)
        if observed is None or observed.condition is None:
            continue
        if observed.condition.work is Work.EXECUTION and not ledger.is_held(name):
            conditions[name] = observed.condition
    return conditions


def units_with_unfinished_attempts(ledger: Ledger, units: Iterable[str]) -> set[str]:
    """Return the units whose last started execution did not succeed, even if `nyl recover` has cleared its condition.

    Held units do not count.
    """
    return {name for name in units if ledger.has_attempt(name) and not ledger.is_held(name)}


def is_failure(unit: UnitReport) -> bool:
    """Return whether a unit's result or state is `failed` or `uncertain`."""
    return unit.verdict in _FAILURES


def has_failed(entry: Mapping[str, Any]) -> bool:
    """Like `is_failure`, for a unit's entry in a run's summary."""
    return entry.get("result") in _FAILURES


def has_started(entry: Mapping[str, Any]) -> bool:
    """Return whether a unit's entry in a run's summary is the result of an execution."""
    return entry.get("result") in (*_FAILURES, Result.EXECUTED, Result.IMPORTED, Result.RECOVERED)


def was_held(entry: Mapping[str, Any]) -> bool:
    """Return whether a run skipped a unit because of a hold, according to its summary."""
    return entry.get("result") == Result.HELD


def is_deployed(entry: Mapping[str, Any]) -> bool:
    """Return whether a unit's entry in a run's summary counts as deployed and has no failed test."""
    return entry.get("result") in _DEPLOYED and not has_failed_test(entry)


def has_failed_test(entry: Mapping[str, Any]) -> bool:
    """Return whether a unit's entry in a run's summary lists an attestation. Only failed ones are listed."""
    return bool(entry.get("attestations"))


def has_failure(results: Results) -> bool:
    """Return whether any unit or test failed in a run."""
    return any(has_failed(entry) or has_failed_test(entry) for entry in results.values())


def waiting_units(results: Results) -> set[str]:
    """Return the units that await approval and, unless something in the run failed, the blocked units."""
    waits = (Result.AWAITING_APPROVAL,) if has_failure(results) else _WAITS
    return {unit for unit, entry in results.items() if entry.get("result") in waits}
