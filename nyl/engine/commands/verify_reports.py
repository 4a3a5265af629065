"""Word the warnings and errors of `nyl verify`. See docs/operations/drift.md.

For a drifted unit, `verify_drift_warning` says what the next reconcile will do, and how to keep or discard the change.
A failed *health check*, such as a Terraform `check` block, is only a warning. A driver that could not finish causes
an error. A `Phrase` has one wording for terminals, and another for GitHub workflows.
"""

from collections.abc import Iterator

from msgspec import Struct

from nyl.core.codes import Code
from nyl.core.diagnostics import Diagnostic, Severity
from nyl.core.sentences import REASON, Phrase, Sentence, command
from nyl.core.structs import replace
from nyl.engine.commands.verify_results import INCONCLUSIVE_FINDINGS
from nyl.engine.model.results import EnvironmentReport, Finding, UnitReport
from nyl.engine.model.stops import Cause, NeededOptions, Stop
from nyl.engine.rules.drift import DRIFTED
from nyl.engine.rules.next_steps import execution_step
from nyl.engine.rules.pause_messages import pause_warning, resume_step
from nyl.project.resources import DriftRepair, Environment
from nyl.project.units import ApprovalPolicy
from nyl.state.model.documents import DesiredUnit, LifecycleState, Pause

_KEEP_CHANGE = "to keep the change, add it to the code"


class DriftedUnit(Struct, frozen=True):
    """A drifted unit and the settings that control its repair."""

    environment: str
    document: DesiredUnit
    detail: str
    safe: bool
    """Whether its execution is safe to repeat, as that of an idempotent Command is."""
    repair: DriftRepair
    """The environment's `driftRepair` setting: whether a reconcile repairs drift automatically."""
    policy: ApprovalPolicy | None = None
    """The `approval` setting that applies to the unit, or None if it has none."""
    repaired: bool = False
    """Whether a person tried to repair it with `nyl exec`. It then runs once approved, whatever `driftRepair` is."""
    has_plan: bool = False
    """Whether its driver reports a change digest, with which a person can approve the plan."""

    @property
    def needs_approval(self) -> bool:
        """Whether it runs again only with an approval."""
        return not self.safe or self.policy is not None


def verify_drift_warning(drifted: DriftedUnit) -> Diagnostic:
    """Build NYL-VERIFY-DRIFT, including the next reconcile's action."""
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
    """Build NYL-VERIFY-CHECK for each message of a unit's failed health checks."""
    # If the unit could not be verified, its checks come from the state, which has their names but no messages.
    is_inconclusive = report.verdict in INCONCLUSIVE_FINDINGS
    ending_without_text = " in an earlier verification, and could not run again" if is_inconclusive else ""
    fix = Sentence("fix the cause or correct the check, then run ", command("verify", environment), " again")
    for name, texts in sorted(report.failed_checks.items()):
        endings = [f": {' '.join(text.split())}" for text in texts]
        for ending in endings or [ending_without_text]:
            message = f"`{name}` of unit {report.unit} failed{ending}"
            yield Diagnostic(Code.VERIFY_CHECK, message, fix, Severity.WARNING, environment, report.unit)


def unconfirmed_drift_warning(environment: str, report: UnitReport, drift: str) -> Diagnostic:
    """Build NYL-VERIFY-DRIFT for drift that an earlier verification recorded."""
    detail = "" if drift == DRIFTED else f" ({drift})"  # drift without a description is just "drifted"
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
    if pause.current_commit is not None:  # all units were deployed from the restored commit, or a later hotfix
        redeploy = command("reconcile", name, source=pause.current_commit[:12], no_destroy=True)
        fix = Sentence("to deploy the same commit again, run ", redeploy, "; to end the pause, ", fix)
    return replace(
        environment_report, diagnostics=(*environment_report.diagnostics, pause_warning(name, pause, fix)), pause=pause
    )


def verify_failed(environment: str, unit: str, why: str) -> Diagnostic:
    """Build NYL-VERIFY-FAILED."""
    from nyl.units.remedies import remedy

    return Diagnostic(
        Code.VERIFY_FAILED,
        f"unit {unit} could not be verified: {why}",
        Sentence(remedy(why), ", then run ", command("verify", environment), " again; the unit's state is unchanged"),
        Severity.ERROR,
        environment,
        unit,
    )


def verify_withheld(environment: str, unit: str, why: str) -> Diagnostic:
    """Build NYL-VERIFY-WITHHELD."""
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
    if drifted.repair is DriftRepair.MANUAL:
        return "automatic repair is disabled (driftRepair: manual)"
    if drifted.policy is not None:
        return "the next nyl reconcile waits for an approval (approval: manual)"
    if not drifted.safe:
        return "it is not safe to run again, so the next nyl reconcile waits for an approval"
    on_terminal = "the next nyl reconcile executes it again, even for an unrelated commit"
    in_workflow = f"the next merge or promotion that deploys {drifted.environment} repairs it, even an unrelated one"
    return Sentence(Phrase(on_terminal, in_workflow=in_workflow))


def _drift_fix(drifted: DriftedUnit) -> str:
    """Explain how to keep a manual change, and how to discard it."""
    environment = drifted.environment
    unit = drifted.document.unit.name
    if drifted.document.lifecycle is LifecycleState.HELD:
        resume = command("resume", environment, unit=unit)
        return Sentence(_KEEP_CHANGE, " first; run ", resume, " to allow the repair")
    # The options, such as --approve, that a person must grant before a reconcile repairs the unit.
    options_to_grant = NeededOptions(
        approval=drifted.needs_approval,
        reapply=drifted.repair is DriftRepair.MANUAL and not drifted.repaired,
        has_plan=drifted.has_plan,
        inputs_digest=drifted.document.execution_key,
    )
    repair_step = execution_step(environment, unit, Stop(Cause.DRIFTED, lifted_by=options_to_grant))
    verify = Phrase(Sentence(command("verify", environment)), in_workflow="the drift check")
    or_discard = Sentence("; to discard the change, revert it manually and run ", verify, " again, or ", repair_step)
    # With manual repair, no reconcile overwrites the change unasked, so it needs no hold. A hold would also stop the
    # environments that CI deploys after this one.
    if drifted.repair is DriftRepair.MANUAL:
        return Sentence(_KEEP_CHANGE, or_discard)
    hold = command("hold", environment, unit=unit, reason=REASON)
    finish = "; after that merge, resume the unit, check its plan and deploy it"
    return Sentence(_KEEP_CHANGE, ", and until that is merged, hold the unit: run ", hold, finish, or_discard)
