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

from collections import Counter
from collections.abc import Iterator, Mapping, Sequence

from msgspec import Struct

from nyl.core.clock import Instant
from nyl.core.codes import Code
from nyl.core.diagnostics import Diagnostic, Severity
from nyl.core.sentences import REASON, Phrase, Sentence, command, phrased
from nyl.core.structs import replace
from nyl.core.text import with_article
from nyl.engine.model.results import EnvironmentReport, Finding, UnitReport
from nyl.engine.model.stops import Cause, GrantedOptions, Stop
from nyl.engine.rules.attempts import has_attempt
from nyl.engine.rules.attestations import driver_results, merge_results, upstream_runs
from nyl.engine.rules.drift import CLEAN, DRIFTED, drift_of, observation_of
from nyl.engine.rules.next_steps import execution_step
from nyl.engine.rules.pause_messages import pause_warning, resume_step
from nyl.project.resources import DriftRepair, Environment
from nyl.project.units import ApprovalPolicy
from nyl.state.model.attestations import AttestationResult, Attestations, Subject, declared_names, document_for
from nyl.state.model.documents import (
    DesiredUnit,
    LifecycleState,
    Observation,
    ObservationType,
    ObservedUnit,
    Pause,
    Receipt,
)
from nyl.state.model.snapshot import StateSnapshot
from nyl.units.outcomes import Failed, Verified, VerifyOutcome

_COUNTED_IN_HEADLINE = (Finding.DRIFTED, Finding.ERROR)
NOT_DEPLOYED = phrased("it has no receipt", for_people="it is not deployed yet")
_DEPLOYED = (LifecycleState.ACTIVE, LifecycleState.HELD)
_WITHOUT_RESULT = (Finding.UNVERIFIED, Finding.ERROR)
_KEEP_CHANGE = "to keep the change, add it to the code"
_FAILED_CHECKS = "failedChecks"
"""The key of the failed health checks' names in stored data. Messages are not stored, because they may vary."""


class ReceiptVerification(Struct, frozen=True):
    """The result of verifying one receipt."""

    document: DesiredUnit
    receipt: Receipt
    outcome: VerifyOutcome
    at: Instant
    upstream: Mapping[str, str] = {}
    """The ID of the last run of this unit and of each dependency during the verification, by `environment/unit`.

    It is empty unless the unit declares attestations.
    """
    is_withheld: bool = False
    """Whether the verification failed for lack of credentials that CI withholds from this job."""

    @property
    def unit(self) -> str:
        """The unit's name."""
        return self.document.unit.name

    @property
    def attestations(self) -> Mapping[str, str]:
        """The results that the driver reported for declared attestations."""
        reported = self.outcome.attestations if isinstance(self.outcome, Verified) else {}
        return {name: reported[name] for name in declared_names(self.document.spec) if name in reported}

    @property
    def revoked(self) -> tuple[str, ...]:
        """The attestations that no longer pass, according to the driver. Those from `nyl attest` are excluded."""
        revoked = self.outcome.revoked if isinstance(self.outcome, Verified) else ()
        return tuple(name for name in declared_names(self.document.spec, external=False) if name in revoked)

    @property
    def report(self) -> UnitReport:
        """The unit's row in the report."""
        outcome = self.outcome
        document = self.document
        if isinstance(outcome, Failed):
            finding = Finding.UNVERIFIED if self.is_withheld else Finding.ERROR
            detail = outcome.message
            health = None
        else:
            finding = Finding.DRIFTED if outcome.drifted else Finding.CLEAN
            detail = outcome.detail
            health = outcome.health
        return UnitReport(
            self.unit,
            document.unit.kind,
            finding,
            detail=detail,
            run=self.receipt.run,
            receipt="current",
            health=health,
            tool_error=outcome.detail if isinstance(outcome, Failed) else "",
            failed_checks=outcome.failed_checks if isinstance(outcome, Verified) else {},
        )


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


def why_unverified(document: DesiredUnit, observed: ObservedUnit | None, *, can_verify: bool) -> str | None:
    """Return why a unit cannot be verified, or None. `can_verify` is whether its driver supports verification."""
    receipt = observed.receipt if observed else None
    if receipt is None or observed is None:
        return NOT_DEPLOYED
    if document.lifecycle not in _DEPLOYED:
        return f"it is {document.lifecycle.value}"
    if observed.condition is not None:
        return f"it is {observed.condition.state.value}: {observed.condition.reason}"
    # `has_attempt` means that the unit has been started again since its receipt.
    if receipt.execution_key != document.execution_key or has_attempt(document, observed):
        return phrased("its receipt is out of date", for_people="its latest changes are not deployed")
    return None if can_verify else f"it is {with_article(document.unit.kind)} that does not support verification"


def to_observations(look: ReceiptVerification, run: str) -> dict[ObservationType, Observation]:
    """Convert a verification result to observations. A failed verification has none."""
    outcome = look.outcome
    unit = look.document.unit
    if not isinstance(outcome, Verified):
        return {}

    def observation(kind: ObservationType, status: str, detail: str, data: Mapping[str, object]) -> Observation:
        return Observation(unit, kind, status, run, look.at, look.receipt.execution_key, detail, data)

    status = DRIFTED if outcome.drifted else CLEAN
    drift_data = {_FAILED_CHECKS: sorted(outcome.failed_checks)} if outcome.failed_checks else {}
    found = {ObservationType.DRIFT: observation(ObservationType.DRIFT, status, outcome.detail, drift_data)}
    if outcome.health is not None:
        found[ObservationType.HEALTH] = observation(ObservationType.HEALTH, outcome.health, "", {})
    # If the unit declares no attestations, the driver's are stored as an observation, only for display. Declared
    # attestations have a separate document, which `changed_attestations` builds.
    if outcome.attestations and not declared_names(look.document.spec):
        found[ObservationType.ATTESTATIONS] = observation(
            ObservationType.ATTESTATIONS, "reported", "", dict(outcome.attestations)
        )
    return found


def changed_observations(
    found: Mapping[ObservationType, Observation], known: Mapping[ObservationType, Observation]
) -> dict[ObservationType, Observation | None]:
    """Return the `found` observations that differ from the `known` ones, ignoring run and time.

    A known type that was not found maps to None, which deletes it.
    """
    if not found:  # the verification failed, so the stored observations remain
        return {}
    changed = {kind: new for kind, new in found.items() if kind not in known or _content(known[kind]) != _content(new)}
    deleted = dict.fromkeys(known.keys() - found.keys())
    return {**deleted, **changed}


def changed_attestations(checks: Sequence[ReceiptVerification], snapshot: StateSnapshot) -> dict[str, Attestations]:
    """Return the attestations of the units that reported a new result or revoked a pass."""
    changed = {}
    for verification in checks:
        verified_receipt = Subject(
            verification.document.unit.uid, verification.receipt.execution_key, verification.receipt.run
        )
        reported = driver_results(verification.attestations, verification.at)
        # This is None unless the stored attestations describe the verified receipt.
        stored = document_for(snapshot.attestations.get(verification.unit), verified_receipt)
        after_revocations = _without_passes(stored, verification.revoked) if stored else None
        with_new_results = merge_results(after_revocations, verified_receipt, reported)  # None if no result is new
        updated = with_new_results or after_revocations
        if updated is not None and updated != stored:
            changed[verification.unit] = updated
    return changed


def is_receipt_unchanged(look: ReceiptVerification, desired: DesiredUnit | None, observed: ObservedUnit | None) -> bool:
    """Return whether the verified receipt is still the unit's current receipt."""
    if desired is None or desired.unit.uid != look.document.unit.uid:
        return False
    if observed is None or observed.receipt != look.receipt:
        return False
    return why_unverified(desired, observed, can_verify=True) is None


def discard_outdated_results(
    units: Sequence[UnitReport], looks: Sequence[ReceiptVerification], snapshot: StateSnapshot
) -> tuple[tuple[UnitReport, ...], tuple[ReceiptVerification, ...]]:
    """Discard results whose receipts changed during verification, and mark those units as unverified.

    Attestations also describe the unit's dependencies, so they are discarded if one of those has executed.
    """
    valid = tuple(each for each in looks if _is_still_valid(each, snapshot))
    outdated = {each.unit for each in looks} - {each.unit for each in valid}
    why_outdated = phrased(
        "its receipt or a dependency's changed while it was verified",
        for_people="it or a dependency changed during the check",
    )
    rows: list[UnitReport] = []
    for row in units:
        if row.unit in outdated:
            rows.append(replace(row, verdict=Finding.UNVERIFIED, detail=why_outdated, health=None, failed_checks={}))
        else:
            rows.append(row)
    return tuple(rows), valid


def unconfirmed_drift(units: Sequence[UnitReport], snapshot: StateSnapshot) -> dict[str, str]:
    """Return the earlier drift's description for each unit that could not be verified, as after a failed repair."""
    names = (row.unit for row in units if _is_deployed_without_result(row, snapshot))
    return {name: drift for name in names if (drift := drift_of(snapshot.observed.get(name), snapshot))}


def with_recorded_health_checks(row: UnitReport, snapshot: StateSnapshot) -> UnitReport:
    """If a unit could not be verified, add the health checks that failed last time, since they may still fail."""
    if not _is_deployed_without_result(row, snapshot):
        return row
    observation = observation_of(ObservationType.DRIFT, snapshot.observed.get(row.unit), snapshot)
    names = observation.data.get(_FAILED_CHECKS, ()) if observation else ()
    return replace(row, failed_checks=dict.fromkeys(names, ()))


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


def verify_headline(environment: str, units: Sequence[UnitReport]) -> str:
    """Format a headline such as `nyl: verify dev (1 drifted)`."""
    counts = Counter(row.verdict for row in units)
    totals = ", ".join(f"{counts[finding]} {finding}" for finding in _COUNTED_IN_HEADLINE if counts[finding])
    return f"nyl: verify {environment}" + (f" ({totals})" if totals else "")


def verify_summary(units: Sequence[UnitReport]) -> dict[str, object]:
    """Build the transition summary of the verified units."""
    by_name = sorted(units, key=lambda row: row.unit)
    checked = [row for row in by_name if row.verdict is not Finding.UNVERIFIED]
    return {"units": {row.unit: _summary_entry(row) for row in checked}}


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


def _is_still_valid(verification: ReceiptVerification, snapshot: StateSnapshot) -> bool:
    """Return whether the receipt is unchanged and, if attestations were reported, no dependency has run since."""
    if not is_receipt_unchanged(
        verification, snapshot.desired.get(verification.unit), snapshot.observed.get(verification.unit)
    ):
        return False
    if not verification.attestations:
        return True
    latest_runs = upstream_runs(snapshot, verification.unit)
    return all(verification.upstream.get(address) == run for address, run in latest_runs.items())


def _summary_entry(row: UnitReport) -> dict[str, object]:
    entry: dict[str, object] = {"finding": str(row.verdict)}
    if row.detail:
        entry["detail"] = str(row.detail)
    if row.failed_checks:
        entry[_FAILED_CHECKS] = sorted(row.failed_checks)
    if row.health:
        entry["health"] = row.health
    if row.attestations:
        entry["attestations"] = {each.name: each.status.value for each in row.attestations}
    return entry


def _without_passes(document: Attestations, names: Sequence[str]) -> Attestations:
    results = document.results.items()
    kept = {name: entry for name, entry in results if name not in names or entry.result is not AttestationResult.PASS}
    return replace(document, results=kept)


def _is_deployed_without_result(row: UnitReport, snapshot: StateSnapshot) -> bool:
    document = snapshot.desired.get(row.unit)
    return row.verdict in _WITHOUT_RESULT and document is not None and document.lifecycle in _DEPLOYED


def _content(observation: Observation) -> tuple[object, ...]:
    return (
        observation.unit.uid,
        observation.execution_key,
        observation.status,
        observation.detail,
        dict(observation.data),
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
