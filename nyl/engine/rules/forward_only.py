"""Skip a unit with `forwardOnly: true`, such as a migration, in a rollback.

Suppose that `migrate` ran at commit B, and the environment returns to A. `forward_only_commit` returns B, the commit
that the unit must not go behind. The caller compares it with A, and `decide_kept` then keeps the unit's receipt. If
the history of B is gone, the unit is blocked with `lost_history_reason`.
"""

from collections.abc import Mapping
from typing import Any

from nyl.core.codes import Code
from nyl.core.diagnostics import Diagnostic, Severity
from nyl.core.manual import IF_REWRITTEN
from nyl.core.sentences import REASON, Clauses, Phrase, Sentence, command, phrased
from nyl.engine.model.stops import DRIFT, GrantedOptions
from nyl.engine.rules.decision import Decision, DecisionStatus, drifted_decision, is_uncertain, uncertain_decision
from nyl.engine.rules.execution_key import defines_field
from nyl.project.units import is_forward_only
from nyl.state.model.documents import DesiredUnit, ObservedUnit
from nyl.units.driver import Driver


def forward_only_commit(
    spec: Mapping[str, Any], recorded: DesiredUnit | None, observed: ObservedUnit | None, driver: Driver | None = None
) -> str | None:
    """Return the source commit of a forward-only unit's receipt, or None for any other unit."""
    receipt = observed.receipt if observed else None
    if recorded is None or receipt is None:
        return None
    # After a failed execution, `source_commit` is the commit that failed, and a rollback to a commit that is still
    # newer than the receipt's must run the unit. `previous_commit` then has the receipt's commit. Only forward-only
    # units store it, so the checks below are not needed.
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

    The unit counts as current even after a failed execution, whose effects are known, unlike an uncertain one's.
    Consumers can therefore read its receipt. The failure stays recorded for its next execution.
    """
    if decision.inspecting or decision.status is DecisionStatus.UNCERTAIN:
        return decision
    reason = kept_reason(commit)
    if observed is not None and observed.condition is not None:
        if is_uncertain(observed):
            return uncertain_decision(observed.condition.reason)
        reason = Clauses(reason, f"a later execution failed: {observed.condition.reason}")
    if drift is not None:
        return drifted_decision(Clauses(DRIFT, reason), GrantedOptions(reapply=True))
    return Decision(DecisionStatus.CURRENT, reason)


def kept_reason(commit: str) -> str:
    """Explain why a forward-only unit does not run."""
    return phrased(
        f"forward-only; keeps its receipt from {commit[:12]}", f"forward-only; stays at commit {commit[:12]}"
    )


def lost_history_reason(commit: str) -> str:
    """Explain why a forward-only unit can be neither skipped nor run."""
    deployed = Phrase("its receipt's commit", "its deployed commit")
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
