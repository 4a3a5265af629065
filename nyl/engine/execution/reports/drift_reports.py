"""Warn about the manual changes that a run keeps or reverts.

Suppose that a person has enlarged `pool` in production, and `nyl verify` has recorded that. A release of `web` keeps
the change, and a release of `pool` reverts it. The plan and the run warn in both cases.
"""

from collections.abc import Iterable, Iterator, Mapping

from nyl.core.diagnostics import Diagnostic
from nyl.engine.execution.scheduling.agenda import RunOutcome
from nyl.engine.model.results import Action, UnitReport
from nyl.engine.model.stops import NeededOptions
from nyl.engine.prepare.environments.environment import PreparedEnvironment
from nyl.engine.prepare.units.units import needs_approval_to_rerun
from nyl.engine.resolution.resolutions import Resolution
from nyl.engine.rules.executions.decision import DecisionStatus
from nyl.engine.rules.executions.drift import drift_of, kept_drift_warning, planned_revert_warning, reverted_warning
from nyl.engine.rules.runs.ledger import Ledger
from nyl.state.model.snapshot import StateSnapshot
from nyl.units.outcomes import Succeeded


def kept_drift_warnings(
    prepared: PreparedEnvironment, resolutions: Mapping[str, Resolution], ledger: Ledger, rows: Iterable[UnitReport]
) -> Iterator[Diagnostic]:
    """Warn about each unit in `rows` that counts as current despite its drift."""
    for row in rows:
        resolution = resolutions.get(row.unit)
        drift = drift_of(ledger.observed_of(row.unit), ledger.snapshot)
        if drift is None or resolution is None or resolution.status is not DecisionStatus.CURRENT:
            continue
        unit = prepared.units[row.unit]
        repair = NeededOptions(
            approval=needs_approval_to_rerun(unit), reapply=True, has_plan=unit.has_plan, inputs_digest=resolution.key
        )
        yield kept_drift_warning(prepared.name, row.unit, drift, repair)


def planned_revert_warnings(
    resolutions: Mapping[str, Resolution], ledger: Ledger, rows: Iterable[UnitReport]
) -> Iterator[Diagnostic]:
    """Warn about each drifted unit that a plan may execute, unless a person has asked for that with --reapply."""
    for row in rows:
        drift = drift_of(ledger.observed_of(row.unit), ledger.snapshot)
        if drift is None or row.unit not in resolutions or not _may_execute(row):
            continue
        decision = resolutions[row.unit].decision
        if not (decision.forced or decision.awaits_drift_repair):
            yield planned_revert_warning(ledger.snapshot.environment, row.unit, drift)


def reverted_warnings(outcome: RunOutcome, before: StateSnapshot) -> Iterator[Diagnostic]:
    """Warn about each drifted unit that a run has executed for another reason. A repair's row says that itself."""
    for name, ended in outcome.ended.items():
        drift = drift_of(before.observed.get(name), before)
        decision = ended.started.decision
        if drift is not None and isinstance(ended.outcome, Succeeded) and not decision.drifted:
            yield reverted_warning(before.environment, name, drift)


def _may_execute(row: UnitReport) -> bool:
    if row.may_run:
        return row.forecast is None or not row.forecast.unchanged
    return row.verdict in (Action.EXECUTE, Action.AWAIT_APPROVAL)
