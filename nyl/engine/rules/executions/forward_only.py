"""Skip a unit with `forwardOnly: true`, such as a migration, in a rollback.

Suppose that a branch has the commits A, B, C and D, and `migrate` ran at B. `forward_only_commit` returns B, the commit
that the unit must not go behind. If the environment returns to A, the caller finds that A is older, and `decide_kept`
keeps the unit's receipt. If the history of B is gone, the unit is blocked with `lost_history_reason`.
"""

from collections.abc import Mapping
from typing import Any

from nyl.core.codes import Code
from nyl.core.diagnostics import Diagnostic, Severity
from nyl.core.sentences import REASON, Clauses, Phrase, Sentence, command, phrased
from nyl.engine.model.stops import DRIFT, NeededOptions
from nyl.engine.rules.executions.decision import (
    Decision,
    DecisionStatus,
    drifted_decision,
    is_uncertain,
    uncertain_decision,
)
from nyl.engine.rules.keys.execution_key import defines_field
from nyl.project.units import is_forward_only
from nyl.state.model.documents import DesiredUnit, ObservedUnit
from nyl.units.driver import Driver
lazy from nyl.core.manual import IF_REWRITTEN


def forward_only_commit(
    spec: Mapping[str, Any], recorded: DesiredUnit | None, observed: ObservedUnit | None, driver: Driver | None = None
) -> str | None:
    """Return the source commit of a forward-only unit's receipt, or None for any other unit."""
    receipt = observed.receipt if observed else None
    if recorded is None or receipt is None:
        return None
    # If `migrate` ran at B and then failed at D, `source_commit` is D, and `previous_commit` is B. Return B, so that a
    # rollback to C, which is newer than B, runs the unit. Only a forward-only unit stores `previous_commit`.
    if recorded.previous_commit and receipt.execution_key != recorded.execution_key:
        return recorded.previous_commit
    # The recorded declaration counts too, because a rollback may go to a commit from before the field was added.
    if not is_forward_only(spec) and not is_forward_only(recorded.spec):
        return None
    # A driver may have defined `forwardOnly` before nyl did. The field then keeps the driver's meaning.
    if defines_field(driver, "forwardOnly"):
        return None
    return recorded.source_commit


def decide_kept(decision: Decision, commit: str, observed: ObservedUnit | None, drift: str | None) -> Decision:
    """Decide for a forward-only unit that a rollback leaves at `commit`. `drift` describes its drift, if any.

    `decision` is the one for an ordinary unit. After a failure at D and a rollback to A, `migrate` still counts as
    current, so that its consumers can read its receipt. The failure stays recorded for its next execution.
    """
    # An uncertain unit's effects are unknown, so it cannot count as current. If it already waits for `nyl recover`, or
    # its driver is about to inspect those effects, that decision stands.
    if decision.status is DecisionStatus.UNCERTAIN or decision.inspecting:
        return decision
    reason = kept_reason(commit)
    if observed is not None and observed.condition is not None:
        # An ordinary uncertain unit may retry automatically. This one must not run the older commit, so it waits too.
        if is_uncertain(observed):
            return uncertain_decision(observed.condition.reason)
        reason = Clauses(reason, f"a later execution failed: {observed.condition.reason}")
    if drift is not None:
        options_needed_to_run = NeededOptions(reapply=True)
        return drifted_decision(Clauses(DRIFT, reason), options_needed_to_run)
    return Decision(DecisionStatus.CURRENT, reason)


def kept_reason(commit: str) -> str:
    """Explain why a forward-only unit does not run."""
    short = commit[:12]
    return phrased(f"forward-only; keeps its receipt from {short}", for_people=f"forward-only; stays at commit {short}")


def lost_history_reason(commit: str) -> str:
    """Explain why a forward-only unit can be neither skipped nor run."""
    deployed = Phrase("its receipt's commit", for_people="its deployed commit")
    return Sentence("it is forward-only, and the history of ", deployed, f" {commit[:12]} was not found")


def lost_history_warning(environment: str, unit: str, commit: str, source: str) -> Diagnostic:
    """Build the warning for a forward-only unit whose receipt's commit is gone, as after a force push."""
    run = command("reconcile", environment)
    fix = Sentence(
        f"push a branch that contains commit {commit[:12]}; or, to run the version of commit {source[:12]} although "
        "it may be older, run ",
        run.with_options(unit=unit, reapply=True, reason=REASON),
        ", then ",
        run,
        "; or, to skip it and deploy the other units, run ",
        command("hold", environment, unit=unit, reason=REASON),
        " and reconcile again",
        IF_REWRITTEN,
    )
    message = Sentence(f"unit {unit} is blocked: ", lost_history_reason(commit))
    return Diagnostic(Code.SOURCE_MISSING, message, fix, Severity.WARNING, environment, unit)
