"""Word the warnings and errors of `nyl verify`. See docs/operations/drift.md.

For a drifted unit, `verify_drift_warning` reports what the next reconcile will do (`_next_action`), and how to keep or
discard the change (`_drift_fix`). A failed *health check*, such as a Terraform `check` block, is also a warning.
A `Sentence` joins its arguments into a string. A `Phrase` among them has another wording for GitHub workflows.
"""

from collections.abc import Iterator

from msgspec import Struct

from nyl.core.codes import Code
from nyl.core.diagnostics import Diagnostic, Severity
from nyl.core.sentences import REASON, Phrase, Sentence, command
from nyl.core.structs import replace
from nyl.engine.commands.verify.results import INCONCLUSIVE_FINDINGS
from nyl.engine.model.results import EnvironmentReport, Finding, UnitReport
from nyl.engine.model.stops import Cause, NeededOptions, Stop
from nyl.engine.rules.advice.next_steps import execution_step
from nyl.engine.rules.executions.drift import DRIFTED, KEEP_CHANGE, WHY_UNREPAIRED
from nyl.engine.rules.rollbacks.pause_messages import pause_warning, resume_step
from nyl.project.resources import DriftRepair, Environment
from nyl.project.units import ApprovalPolicy
from nyl.state.model.documents import DesiredUnit, LifecycleState, Pause
lazy from nyl.units.remedies import remedy


class DriftedUnit(Struct, frozen=True):
    """A drifted unit and the settings that control its repair."""

    environment: str
    document: DesiredUnit
    detail: str
    safe: bool
    """Whether the unit is safe to run again, like an idempotent Command."""
    repair: DriftRepair
    """The environment's `driftRepair` setting: whether a reconcile repairs drift automatically."""
    policy: ApprovalPolicy | None = None
    """The `approval` setting that applies to the unit, or None if it has none."""
    repaired: bool = False
    """Whether a person has changed the unit with `nyl exec`. The unit may still have drift."""
    has_plan: bool = False
    """Whether the unit's driver reports a change digest, with which a person can approve the plan."""

    @property
    def needs_approval(self) -> bool:
        """Whether the unit runs again only with an approval."""
        return not self.safe or self.policy is not None


def verify_drift_warning(drifted: DriftedUnit) -> Diagnostic:
    """Warn that a unit has drifted, as in "unit db drifted; automatic repair is disabled (driftRepair: manual)"."""
    unit = drifted.document.unit.name
    detail = f": {drifted.detail}" if drifted.detail else ""
    return Diagnostic(
        Code.VERIFY_DRIFT,
        Sentence(f"unit {unit} drifted{detail}; ", _next_action(drifted)),
        _drift_fix(drifted),
        Severity.WARNING,
        drifted.environment,
        unit,
    )


def failed_check_warnings(environment: str, report: UnitReport) -> Iterator[Diagnostic]:
    """Warn about each failed health check, as in "`check.api` of unit web failed: the API returned 503"."""
    # If the unit could not be verified, `failed_checks` comes from nyl's state, which stores names but no messages.
    could_not_verify = report.verdict in INCONCLUSIVE_FINDINGS
    default_explanation = " in an earlier verification, and could not run again" if could_not_verify else ""
    fix = Sentence("fix the cause or correct the check, then run ", command("verify", environment), " again")
    for name, check_messages in sorted(report.failed_checks.items()):
        explanations = [f": {' '.join(check_message.split())}" for check_message in check_messages]
        for explanation in explanations or [default_explanation]:
            message = f"`{name}` of unit {report.unit} failed{explanation}"
            yield Diagnostic(Code.VERIFY_CHECK, message, fix, Severity.WARNING, environment, report.unit)


def unconfirmed_drift_warning(environment: str, report: UnitReport, drift: str) -> Diagnostic:
    """Warn that a unit which could not be verified had drift earlier. `drift` is the recorded description."""
    detail = "" if drift == DRIFTED else f" ({drift})"  # `DRIFTED` means that there is no description.
    cause = "the check failed" if report.verdict is Finding.ERROR else report.detail
    return Diagnostic(
        Code.VERIFY_DRIFT,
        Sentence(f"unit {report.unit} still has recorded drift{detail}; it was not checked again because ", cause),
        Sentence("run ", command("status", environment), " to see how to repair the unit"),
        Severity.WARNING,
        environment,
        report.unit,
    )


def with_pause(environment_report: EnvironmentReport, environment: Environment, pause: Pause) -> EnvironmentReport:
    """Add the warning that the environment is paused."""
    name = environment_report.environment
    fix = resume_step(environment)
    if pause.current_commit is not None:  # All units were deployed from this commit, and not only some of them.
        redeploy = command("reconcile", name, source=pause.current_commit[:12], no_destroy=True)
        fix = Sentence("to deploy the same commit again, run ", redeploy, "; to end the pause, ", fix)
    return replace(
        environment_report, diagnostics=(*environment_report.diagnostics, pause_warning(name, pause, fix)), pause=pause
    )


def verify_failed(environment: str, unit: str, why: str) -> Diagnostic:
    """Return the error for a unit whose driver could not finish the verification."""
    return Diagnostic(
        Code.VERIFY_FAILED,
        f"unit {unit} could not be verified: {why}",
        Sentence(remedy(why), ", then run ", command("verify", environment), " again; the unit's state is unchanged"),
        Severity.ERROR,
        environment,
        unit,
    )


def verify_withheld(environment: str, unit: str, why: str) -> Diagnostic:
    """Warn that a unit needs a secret of its GitHub environment, while the drift job runs outside that environment."""
    return Diagnostic(
        Code.VERIFY_WITHHELD,
        f"unit {unit} was not verified, because this job does not receive the GitHub environment's secrets: {why}",
        "store a read-only credential as a repository secret of the same name; deployments keep the environment's",
        Severity.WARNING,
        environment,
        unit,
    )


def _next_action(drifted: DriftedUnit) -> str:
    if drifted.document.lifecycle is LifecycleState.HELD:
        return "it is held and will not be repaired until the hold is lifted"
    if drifted.repaired:
        return "it was repaired with nyl exec, so the next nyl reconcile waits for an approval of the change"
    if drifted.repair is not DriftRepair.CONVERGE:
        return WHY_UNREPAIRED[drifted.repair]
    if drifted.policy is not None:
        return "the next nyl reconcile waits for an approval (approval: manual)"
    if not drifted.safe:
        return "it is not safe to run again, so the next nyl reconcile waits for an approval"
    on_terminal = "the next nyl reconcile executes it again, even for an unrelated commit"
    in_workflow = f"the next merge or promotion that deploys {drifted.environment} repairs it, even an unrelated one"
    return Sentence(Phrase(on_terminal, in_workflow=in_workflow))


def _drift_fix(drifted: DriftedUnit) -> str:
    """Return advice of the form "to keep the change, ...; to discard the change, revert it manually ..., or ..."."""
    environment = drifted.environment
    unit = drifted.document.unit.name
    if drifted.document.lifecycle is LifecycleState.HELD:
        resume = command("resume", environment, unit=unit)
        return Sentence(KEEP_CHANGE, " first; run ", resume, " to allow the repair")
    # After `nyl exec`, an approval is enough to run the unit, so even `driftRepair: manual` needs no --reapply.
    reconcile_options = NeededOptions(
        approval=drifted.needs_approval,
        reapply=drifted.repair is not DriftRepair.CONVERGE and not drifted.repaired,
        has_plan=drifted.has_plan,
        inputs_digest=drifted.document.execution_key,
    )
    how_to_reconcile = execution_step(environment, unit, Stop(Cause.DRIFTED, lifted_by=reconcile_options))
    verify = Phrase(Sentence(command("verify", environment)), in_workflow="the drift check")
    discard = Sentence("; to discard the change, revert it manually and run ", verify, " again, or ", how_to_reconcile)
    # If no reconcile repairs the drift automatically, do not advise a hold. A hold would stop the environments that CI
    # deploys after this one.
    if drifted.repair is not DriftRepair.CONVERGE:
        return Sentence(KEEP_CHANGE, discard)
    hold = command("hold", environment, unit=unit, reason=REASON)  # `REASON` is the placeholder "<text>".
    then_resume = "; after that merge, resume the unit, check its plan and deploy it"
    return Sentence(KEEP_CHANGE, ", and until that is merged, hold the unit: run ", hold, then_resume, discard)
