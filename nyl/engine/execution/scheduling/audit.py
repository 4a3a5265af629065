"""Summarize a run's approvals, forced units and drift repairs for the audit record in its transition commit.

After `nyl reconcile --approve db`, for example, `approvals` has an entry for `db` that says who approved it.
`approved` names the reviewers of the whole job, even if no unit needed an approval.
"""

from collections.abc import Mapping

from nyl.engine.execution.scheduling.agenda import Ended
from nyl.engine.execution.scheduling.records import RunFacts
from nyl.engine.rules.executions.decision import Decision
from nyl.engine.rules.plans.approvers import approved_entry
from nyl.state.model.documents import Data
from nyl.units.outcomes import Removed, Succeeded


def audit_details(facts: RunFacts, ended: Mapping[str, Ended], inherited: Mapping[str, Data]) -> dict[str, object]:
    """Return a commit summary's non-empty `approved`, `driftRepaired`, `reapplied` and `approvals` entries.

    `ended` has this run's results, and `inherited` the approvals imported from dead runs. Both are keyed by unit.
    """
    reapplied = [name for name, result in sorted(ended.items()) if result.started.decision.forced]
    from_this_run = {name: record for name, result in ended.items() if (record := used_approval(facts, result))}
    approvals = dict(sorted({**inherited, **from_this_run}.items()))
    details: dict[str, object] = dict(approved_entry(facts.approver))
    if repaired := drift_repaired(ended):
        details["driftRepaired"] = list(repaired)
    if reapplied:
        details["reapplied"] = {"units": reapplied, **facts.reapply}  # `reapply` has the keys `by` and `reason`
    if approvals:
        details["approvals"] = approvals
    return details


def drift_repaired(ended: Mapping[str, Ended]) -> tuple[str, ...]:
    """Return the sorted units that were executed to repair drift, excluding those forced by --reapply."""
    repaired = []
    for name, result in ended.items():
        decision = result.started.decision
        is_drift_repair = decision.drifted and not decision.forced
        if is_drift_repair and isinstance(result.outcome, Succeeded):
            repaired.append(name)
    return tuple(sorted(repaired))


def approvals_of(facts: RunFacts, decisions: Mapping[str, Decision]) -> dict[str, Data]:
    """Return `approval_of` for each approved unit."""
    records = {name: approval_of(facts, decision) for name, decision in decisions.items()}
    return {name: record for name, record in records.items() if record is not None}


def approval_of(facts: RunFacts, decision: Decision) -> Data | None:
    """Return the record of the approval with which an execution or teardown starts, if it has one."""
    if decision.approval is None or facts.approver is None:
        return None
    return facts.approver.record(decision.approval.digest)


def used_approval(facts: RunFacts, ended: Ended) -> Data | None:
    """Like `approval_of`, for finished work. Also record if only the plan's outline was approved."""
    record = approval_of(facts, ended.started.decision)
    by_outline = isinstance(ended.outcome, Succeeded | Removed) and ended.outcome.by_outline
    if record is not None and by_outline:
        return {**record, "outline": True}
    return record
