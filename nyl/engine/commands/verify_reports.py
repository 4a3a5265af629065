"""Turn the results of `nyl verify` into state changes and messages. See docs/operations/drift.md.

For example, the driver of `db` reports a resized database. `verify.py` stores that result in a `ReceiptVerification`
(the parameters `look`, `looks` and `checks`). Three things are derived from it:

* The unit's `row` in the report, whose `verdict` is a `Finding`: here `drifted`, otherwise `clean`, `unverified`
  or `error`.
* *Observations*, the documents that store the unit's drift and health in the state. `to_observations` builds them, and
  `changed_observations` selects those to write.
* A warning from `verify_drift_warning`, which explains how the unit will be repaired.

A driver can also report `failed_checks`, the unit's *health checks*, such as Terraform's `check` blocks. These cause
only warnings, whereas a verification that could not finish has the verdict `error`.
"""

from collections.abc import Iterator

from msgspec import Struct

from nyl.core.codes import Code
from nyl.core.diagnostics import Diagnostic, Severity
from nyl.core.sentences import REASON, Phrase, Sentence, command
from nyl.core.structs import replace
from nyl.engine.commands.verify_results import _WITHOUT_RESULT
from nyl.engine.model.results import EnvironmentReport, Finding, UnitReport
from nyl.engine.model.stops import Cause, GrantedOptions, Stop
from nyl.engine.rules.drift import DRIFTED
from nyl.engine.rules.next_steps import execution_step
from nyl.engine.rules.pause_messages import pause_warning, resume_step
from nyl.project.resources import DriftRepair, Environment
from nyl.project.units import ApprovalPolicy
from nyl.state.model.documents import (
    DesiredUnit,
    LifecycleState,
    Pause,
)

_KEEP_CHANGE = "to keep the change, add it to the code"


class DriftedUnit(Struct, frozen=True):
    """A drifted unit and the settings that control its repair."""

    environment: str
    document: DesiredUnit
    detail: str
    safe: bool
    """Whether running it again is safe."""
    repair: DriftRepair
    """The environment's `driftRepair` setting: whether a reconcile repairs drift automatically."""
    policy: ApprovalPolicy | None = None
    """The effective approval policy."""
    repaired: bool = False
    """Whether a person repaired the unit with `nyl exec`. It then runs once approved, whatever `repair` is."""
    has_plan: bool = False
    """Whether its driver reports a change digest, with which a person can approve the plan."""

    @property
    def needs_approval(self) -> bool:
        """Whether it runs again only with an approval."""
        return not self.safe or self.policy is not None


def failed_check_warnings(environment: str, row: UnitReport) -> Iterator[Diagnostic]:
    """Build NYL-VERIFY-CHECK for each message of a unit's failed health checks."""
    default_ending = " in an earlier verification, and could not run again" if row.verdict in _WITHOUT_RESULT else ""
    fix = Sentence("fix the cause or correct the check, then run ", command("verify", environment), " again")
    for name, texts in sorted(row.failed_checks.items()):
        endings = [f": {' '.join(text.split())}" for text in texts]
        if not endings:  # for example, `with_recorded_health_checks` has only the names
            endings = [default_ending]
        for ending in endings:
            message = f"`{name}` of unit {row.unit} failed{ending}"
            yield Diagnostic(Code.VERIFY_CHECK, message, fix, Severity.WARNING, environment, row.unit)


def unconfirmed_drift_warning(environment: str, row: UnitReport, drift: str) -> Diagnostic:
    """Build NYL-VERIFY-DRIFT for drift that an earlier verification recorded."""
    detail = "" if drift == DRIFTED else f" ({drift})"  # drift without a description is just "drifted"
    cause = "the check failed" if row.verdict is Finding.ERROR else row.detail
    return Diagnostic(
        Code.VERIFY_DRIFT,
        Sentence(f"unit {row.unit} still has recorded drift{detail}; it was not checked again because ", cause),
        Sentence("run ", command("status", environment), " to see how to repair the unit"),
        Severity.WARNING,
        environment,
        row.unit,
    )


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


def with_pause(section: EnvironmentReport, environment: Environment, pause: Pause) -> EnvironmentReport:
    """Add the warning that the environment is paused."""
    name = section.environment
    fix = resume_step(environment)
    if pause.current_commit is not None:  # all units were deployed from the restored commit, or a later hotfix
        redeploy = command("reconcile", name, source=pause.current_commit[:12], no_destroy=True)
        fix = Sentence("to deploy the same commit again, run ", redeploy, "; to end the pause, ", fix)
    return replace(section, diagnostics=(*section.diagnostics, pause_warning(name, pause, fix)), pause=pause)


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
    # The options that a reconcile needs in order to repair the unit. `execution_step` turns them into a command.
    required_options = GrantedOptions(
        approval=drifted.needs_approval,
        reapply=drifted.repair is DriftRepair.MANUAL and not drifted.repaired,
        has_plan=drifted.has_plan,
        inputs=drifted.document.execution_key,
    )
    repair_step = execution_step(environment, unit, Stop(Cause.DRIFTED, lifted_by=required_options))
    verify = Phrase(Sentence(command("verify", environment)), in_workflow="the drift check")
    or_discard = Sentence("; to discard the change, revert it manually and run ", verify, " again, or ", repair_step)
    # With manual repair, no reconcile overwrites the change unasked, so it needs no hold. A hold would also stop the
    # environments that CI deploys after this one.
    if drifted.repair is DriftRepair.MANUAL:
        return Sentence(_KEEP_CHANGE, or_discard)
    hold = command("hold", environment, unit=unit, reason=REASON)
    finish = "; after that merge, resume the unit, check its plan and deploy it"
    return Sentence(_KEEP_CHANGE, ", and until that is merged, hold the unit: run ", hold, finish, or_discard)
