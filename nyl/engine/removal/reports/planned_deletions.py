"""Build the rows of `nyl plan` for removed units.

Suppose that a commit removes `db`. The plan makes the same *decision* as a run would, which says whether `db` is torn
down, retained or released, or why it waits. `deletions.record` has that decision, and it becomes this row:

    action   TEARDOWN                   what a reconcile with --allow-teardown would do
    reason   "removed from the source"  why `db` has left
    detail   "needs --allow-teardown"
    stop     TEARDOWN_NOT_ALLOWED       why a reconcile without options would not do it

A tombstone needs no decision, nor does a unit that was removed while it was not deployed. Their rows come from
`planned_without_decision`.

A `Phrase` has separate wordings for JSON, people and workflows. `Sentence` and `Clauses` turn phrases into a string.
"""

from collections.abc import Mapping

from nyl.core.sentences import Clauses, Phrase, Sentence, clauses_of
from nyl.core.structs import replace
from nyl.engine.model.results import Action, Leaving, LeavingEffect, UnitReport
from nyl.engine.model.stops import Cause, Stop
from nyl.engine.model.teardown_blockers import are_local
from nyl.engine.removal.reports.teardown_reports import NEVER_RAN, decided_row, undecided_row
from nyl.engine.removal.teardowns.deletions import DeletionResults
from nyl.engine.rules.executions.exec_repairs import effective_policy, repair_of
from nyl.engine.rules.plans.approvals import approve_option
from nyl.engine.rules.removal import teardown
from nyl.engine.rules.removal.lifecycle import is_in_progress, is_requested_or_started
from nyl.engine.rules.removal.teardown import READY_OR_UNAPPROVED, TeardownDecision, TeardownStatus
from nyl.project.templating.units import approval_policy
from nyl.state.model.documents import DesiredUnit, LifecycleState, ObservedUnit

# A row's action follows from the effect of the unit's deletion policy, unless its decision's status overrides that.
_ACTIONS_BY_EFFECT = {
    LeavingEffect.TEARDOWN: Action.TEARDOWN,
    LeavingEffect.RETAIN: Action.RETAIN,
    LeavingEffect.RELEASE: Action.RELEASE,
}
_ACTIONS_BY_STATUS = {
    TeardownStatus.FAILED: Action.BLOCKED,
    TeardownStatus.UNCERTAIN: Action.BLOCKED,
    TeardownStatus.HELD: Action.HELD,
    # A retained `db` stays in the state, so that `nyl teardown --all` keeps its producer `net` too.
    TeardownStatus.PROTECTS_PRODUCERS: Action.RETAIN,
}


_OPTIONS_CAN_START = (
    *READY_OR_UNAPPROVED,  # It lacks at most an approval.
    TeardownStatus.HAS_OBSTACLES,  # It would leave resources behind.
    TeardownStatus.HAS_DEPENDENTS,  # A consumer stays.
)
"""The statuses of a teardown that the right options would start."""


def planned_deletions(deletions: DeletionResults, leaving: Mapping[str, Leaving]) -> dict[str, UnitReport]:
    """Return the rows of the units with a teardown decision, in teardown order. `leaving` says why each has left."""
    rows = {name: _planned_deletion(deletions, name, leaving.get(name)) for name in deletions.decided()}
    # `db` waits until its consumer `app` is deleted. If the same run deletes `app`, that wait is not a stop.
    for name in teardown.queued_deletions(deletions.record.decisions) & rows.keys():
        if rows[name].cause is Cause.LEAVING_CONSUMER:
            rows[name] = replace(rows[name], stop=None)
    return rows


def planned_without_decision(deletions: DeletionResults) -> dict[str, UnitReport]:
    """Return the rows of tombstones, and of the removed units that are not deployed, even held ones."""
    rows = {}
    for name in deletions.removed_while_undeployed():
        detail = "it is not deployed, so only its state file is deleted"
        rows[name] = UnitReport(name, deletions.kind_of(name), Action.RELEASE, detail=detail)
    for name, document in deletions.tombstones_and_holds():
        # If a hotfix lacks `db` only because it branched off before `db` was added, the run keeps its resources.
        if name in deletions.spared:
            action, reason = Action.RETAIN, "the source commit lacks it"
        elif document.lifecycle is LifecycleState.HELD:
            action, reason = Action.HELD, ""
        else:
            action, reason = Action.NONE, "retained"
        row = undecided_row(deletions, name, action, is_held=action is Action.HELD)
        rows[name] = replace(row, reason=reason)
    return rows


def _planned_deletion(deletions: DeletionResults, name: str, leaving: Leaving | None) -> UnitReport:
    decision = deletions.record.decisions[name]
    document = deletions.record.documents[name]
    effect = deletions.record.effects[name]
    action = _ACTIONS_BY_STATUS.get(decision.status, _ACTIONS_BY_EFFECT[effect])
    if decision.cause is Cause.INTERRUPTED:
        action = Action.BLOCKED
    row = decided_row(deletions, name, action, _planned_detail(deletions, name))
    row = replace(row, reason=_deletion_reason(document, leaving))
    # If the row waits for a started teardown, as for Argo CD, keep that stop, because no option would end it.
    if row.cause is Cause.TEARDOWN_WAIT:
        return row
    needed_options = decision.needed_options
    needs_allow_teardown = needed_options is not None and needed_options.teardown
    if needs_allow_teardown:
        return replace(row, stop=Stop(Cause.TEARDOWN_NOT_ALLOWED, lifted_by=needed_options))
    return row


def _planned_detail(deletions: DeletionResults, name: str) -> str:
    """Explain a plan's row: the options that the deletion needs, or else the reason for its decision."""
    decision = deletions.record.decisions[name]
    document = deletions.record.documents[name]
    detail = _required_options(decision, document, deletions.ledger.observed_of(name)) or deletions.decision_reason(
        name
    )
    if decision.status in (TeardownStatus.FAILED, TeardownStatus.UNCERTAIN):
        detail = f"{decision.status.value}, waits for an operator: {detail}"
    if deletions.never_ran(name):
        detail = NEVER_RAN
    # Restoring the declaration of `db` does not cancel a started or requested teardown, so name the command that does.
    if deletions.is_torn_down_although_declared(name):
        how_to_keep = teardown.how_to_keep(document)
        if how_to_keep not in clauses_of(detail):
            return Clauses(detail, how_to_keep)
    return detail


def _required_options(decision: TeardownDecision, document: DesiredUnit, observed: ObservedUnit | None) -> str:
    """Describe the options that a teardown needs in order to start, as in "needs --allow-teardown", or return ''."""
    if decision.status not in _OPTIONS_CAN_START:
        return ""
    # No option overrides a newer commit that may still need the unit.
    if decision.cause is Cause.NEWER_COMMIT:
        return ""
    allow_teardown = [] if is_requested_or_started(document) else ["--allow-teardown"]
    overrides = _overriding_options(decision, document)
    approve = _approve_options(document, observed)
    options = " and ".join([*allow_teardown, *overrides, *approve])
    if not options:
        return ""
    # In a workflow, one approval replaces both --allow-teardown and --approve.
    approval = ["an approval"] if allow_teardown or approve else []
    in_workflow = " and ".join([*approval, *overrides])
    return Sentence("needs ", Phrase(options, in_workflow=in_workflow), _because_clauses(decision, document))


def _overriding_options(decision: TeardownDecision, document: DesiredUnit) -> list[str]:
    options: list[str] = []
    if _is_used_only_in_own_environment(decision):
        options.append("--allow-dependents")
    why_incomplete = document.readiness  # the driver's reasons that a teardown would leave resources behind
    if why_incomplete and not is_in_progress(document):
        options.append("--allow-incomplete")
    return options


def _approve_options(document: DesiredUnit, observed: ObservedUnit | None) -> list[str]:
    policy = effective_policy(approval_policy(document.resolved_spec), observed)
    # A started teardown needs no new approval, unless a person has since run a repair with `nyl exec`.
    keeps_its_approval = is_in_progress(document) and repair_of(observed) is None
    if not policy or keeps_its_approval:
        return []
    return [approve_option(document.unit.name, policy)]


def _because_clauses(decision: TeardownDecision, document: DesiredUnit) -> str:
    """Return the clauses that follow the options. If `app` uses the unit, `decision.reason` is "used by app"."""
    is_used = decision.status is TeardownStatus.HAS_DEPENDENTS
    is_used_only_here = _is_used_only_in_own_environment(decision)
    text = ""
    if is_used_only_here:
        text += f", because it is {decision.reason}"
    if why_incomplete := document.readiness:
        text += f", because {'; '.join(why_incomplete)}"
    if is_used and not is_used_only_here:  # The plan does not suggest overriding a consumer in another environment.
        text += f"; starts once it is no longer {decision.reason}"
    return text


def _is_used_only_in_own_environment(decision: TeardownDecision) -> bool:
    return decision.status is TeardownStatus.HAS_DEPENDENTS and are_local(decision.dependents)


def _deletion_reason(document: DesiredUnit, leaving: Leaving | None) -> str:
    if leaving is not None:
        return Clauses(leaving.why.phrase)
    if document.deletion is None:
        return ""
    reason = document.deletion.reason
    in_words = teardown.teardown_trigger(reason).for_people  # such as "its teardown was requested"
    return Clauses(Phrase(f"deleted ({reason})", for_people=in_words))
