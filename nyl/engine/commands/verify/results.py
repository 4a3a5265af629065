"""Decide what `nyl verify` records in the state, given the drivers' results.

Suppose that the driver of `db` reports a resized database. A `ReceiptVerification` has that `outcome`. Its `report` is
the unit's row, whose `verdict` is `Finding.DRIFTED`. The command uses these functions:

1. `why_unverified` skips a unit that has no current receipt to compare with its resources.
2. If a unit was not verified, `unconfirmed_drift` and `with_recorded_health_checks` report its earlier findings.
   A *health check* is a test that the driver runs, such as a Terraform `check` block.
3. `discard_outdated_results` drops a result if its unit ran in the meantime, because drivers run without the lease.
4. `to_observations` builds the *observations*, which are the stored documents with a unit's drift and health.
   `changed_observations` and `changed_attestations` select the documents to write.
5. `verify_headline` and `verify_summary` build the commit's message.
"""

from collections import Counter
from collections.abc import Mapping, Sequence

from msgspec import Struct

from nyl.core.clock import Instant
from nyl.core.sentences import phrased
from nyl.core.structs import replace
from nyl.core.text import with_article
from nyl.engine.model.results import Finding, UnitReport
from nyl.engine.rules.executions.drift import CLEAN, DRIFTED, drift_of, observation_of
from nyl.engine.rules.promotions.attestations import driver_results, merge_results, upstream_runs
from nyl.engine.rules.resources.attempts import has_attempt
from nyl.state.model.attestations import AttestationResult, Attestations, Subject, declared_names, document_for
from nyl.state.model.documents import DesiredUnit, LifecycleState, Observation, ObservationType, ObservedUnit, Receipt
from nyl.state.model.snapshot import StateSnapshot
from nyl.units.outcomes import Failed, Verified, VerifyOutcome

_COUNTED_IN_HEADLINE = (Finding.DRIFTED, Finding.ERROR)
# `phrased` gives a string two wordings: the first argument is stored, and `for_people` is displayed.
NOT_DEPLOYED = phrased("it has no receipt", for_people="it is not deployed yet")
_DEPLOYED_LIFECYCLES = (LifecycleState.ACTIVE, LifecycleState.HELD)
INCONCLUSIVE_FINDINGS = (Finding.UNVERIFIED, Finding.ERROR)
_FAILED_CHECKS = "failedChecks"
"""The key of the failed health checks' names in stored data. Messages are not stored, because they may vary."""


class ReceiptVerification(Struct, frozen=True):
    """The result of verifying one receipt."""

    document: DesiredUnit
    receipt: Receipt
    outcome: VerifyOutcome
    """What the driver returned: `Verified`, with or without drift, or `Failed` if it could not finish."""
    at: Instant
    upstream: Mapping[str, str] = {}
    """The last run ID of the unit and of each dependency, by `environment/unit`, if the unit declares attestations."""
    is_withheld: bool = False
    """Whether the verification failed because CI withholds secrets from this job, such as a GitHub environment's."""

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
        """The attestations that no longer pass. A driver cannot revoke external ones, which come from `nyl attest`."""
        revoked = self.outcome.revoked if isinstance(self.outcome, Verified) else ()
        return tuple(name for name in declared_names(self.document.spec, external=False) if name in revoked)

    @property
    def report(self) -> UnitReport:
        """The unit's entry in the report."""
        outcome = self.outcome
        desired = self.document
        if isinstance(outcome, Failed):
            finding = Finding.UNVERIFIED if self.is_withheld else Finding.ERROR
            summary = outcome.message
            health = None
        else:
            finding = Finding.DRIFTED if outcome.drifted else Finding.CLEAN
            summary = outcome.detail
            health = outcome.health
        return UnitReport(
            self.unit,
            desired.unit.kind,
            finding,
            detail=summary,
            run=self.receipt.run,
            receipt="current",
            health=health,
            # A failure's `message` is its summary, and its `detail` is the tool's whole error output.
            tool_error=outcome.detail if isinstance(outcome, Failed) else "",
            failed_checks=outcome.failed_checks if isinstance(outcome, Verified) else {},
        )


def why_unverified(desired: DesiredUnit, observed: ObservedUnit | None, *, can_verify: bool) -> str | None:
    """Return why a unit cannot be verified, or None. `can_verify` is whether its driver supports verification."""
    receipt = observed.receipt if observed else None
    if receipt is None or observed is None:
        return NOT_DEPLOYED
    if desired.lifecycle not in _DEPLOYED_LIFECYCLES:
        return f"it is {desired.lifecycle.value}"
    if observed.condition is not None:
        return f"it is {observed.condition.state.value}: {observed.condition.reason}"
    was_started_since_receipt = has_attempt(desired, observed)
    if receipt.execution_key != desired.execution_key or was_started_since_receipt:
        return phrased("its receipt is out of date", for_people="its latest changes are not deployed")
    return None if can_verify else f"it is {with_article(desired.unit.kind)} that does not support verification"


def unconfirmed_drift(units: Sequence[UnitReport], snapshot: StateSnapshot) -> dict[str, str]:
    """Return the description of the recorded drift, if any, for each unit that could not be verified this time."""
    names = (report.unit for report in units if _is_deployed_but_inconclusive(report, snapshot))
    return {name: drift for name in names if (drift := drift_of(snapshot.observed.get(name), snapshot))}


def with_recorded_health_checks(report: UnitReport, snapshot: StateSnapshot) -> UnitReport:
    """If a unit could not be verified, add the health checks that failed last time, since they may still fail."""
    if not _is_deployed_but_inconclusive(report, snapshot):
        return report
    observation = observation_of(ObservationType.DRIFT, snapshot.observed.get(report.unit), snapshot)
    names = observation.data.get(_FAILED_CHECKS, ()) if observation else ()
    return replace(report, failed_checks=dict.fromkeys(names, ()))


def discard_outdated_results(
    units: Sequence[UnitReport], verifications: Sequence[ReceiptVerification], snapshot: StateSnapshot
) -> tuple[tuple[UnitReport, ...], tuple[ReceiptVerification, ...]]:
    """Return the reports with each outdated unit marked as unverified, and the verifications that are still valid.

    A verification is outdated if the unit's receipt has changed. If it has attestations, a dependency's run also
    outdates the whole verification, because attestations test a unit together with its dependencies.
    """
    valid = tuple(each for each in verifications if _is_still_valid(each, snapshot))
    outdated = {each.unit for each in verifications} - {each.unit for each in valid}
    why_outdated = phrased(
        "its receipt or a dependency's changed while it was verified",
        for_people="it or a dependency changed during the check",
    )
    reports: list[UnitReport] = []
    for report in units:
        if report.unit in outdated:
            unverified = replace(report, verdict=Finding.UNVERIFIED, detail=why_outdated, health=None, failed_checks={})
            reports.append(unverified)
        else:
            reports.append(report)
    return tuple(reports), valid


def is_receipt_unchanged(
    verification: ReceiptVerification, desired: DesiredUnit | None, observed: ObservedUnit | None
) -> bool:
    """Return whether the verified receipt is still the unit's current receipt."""
    if desired is None or desired.unit.uid != verification.document.unit.uid:
        return False
    if observed is None or observed.receipt != verification.receipt:
        return False
    return why_unverified(desired, observed, can_verify=True) is None


def to_observations(verification: ReceiptVerification, run: str) -> dict[ObservationType, Observation]:
    """Convert a verification result to observations. A failed verification has none."""
    outcome = verification.outcome
    unit = verification.document.unit
    if not isinstance(outcome, Verified):
        return {}

    def observation(kind: ObservationType, status: str, detail: str, data: Mapping[str, object]) -> Observation:
        return Observation(unit, kind, status, run, verification.at, verification.receipt.execution_key, detail, data)

    status = DRIFTED if outcome.drifted else CLEAN
    drift_data = {_FAILED_CHECKS: sorted(outcome.failed_checks)} if outcome.failed_checks else {}
    found = {ObservationType.DRIFT: observation(ObservationType.DRIFT, status, outcome.detail, drift_data)}
    if outcome.health is not None:
        found[ObservationType.HEALTH] = observation(ObservationType.HEALTH, outcome.health, "", {})
    # If the unit declares no attestations, the driver's are stored as an observation, only for display. Declared
    # attestations have a separate document, which `changed_attestations` builds.
    if outcome.attestations and not declared_names(verification.document.spec):
        found[ObservationType.ATTESTATIONS] = observation(
            ObservationType.ATTESTATIONS, "reported", "", dict(outcome.attestations)
        )
    return found


def changed_observations(
    found: Mapping[ObservationType, Observation], stored: Mapping[ObservationType, Observation]
) -> dict[ObservationType, Observation | None]:
    """Return the `found` observations that differ from the `stored` ones, ignoring run and time.

    A stored type that was not found maps to None, which deletes it.
    """
    if not found:  # The verification failed, so the stored observations remain.
        return {}
    changed = {
        kind: new
        for kind, new in found.items()
        if kind not in stored or _compared_fields(stored[kind]) != _compared_fields(new)
    }
    deleted = dict.fromkeys(stored.keys() - found.keys())
    return {**deleted, **changed}


def changed_attestations(
    verifications: Sequence[ReceiptVerification], snapshot: StateSnapshot
) -> dict[str, Attestations]:
    """Return the attestations of the units that reported a new result or revoked a pass."""
    documents = {each.unit: _new_attestations(each, snapshot) for each in verifications}
    return {unit: document for unit, document in documents.items() if document is not None}


def _new_attestations(verification: ReceiptVerification, snapshot: StateSnapshot) -> Attestations | None:
    """Return a unit's attestations with the verification's results, or None if they are unchanged."""
    receipt = verification.receipt
    verified_receipt = Subject(verification.document.unit.uid, receipt.execution_key, receipt.run)
    reported = driver_results(verification.attestations, verification.at)
    stored = document_for(snapshot.attestations.get(verification.unit), verified_receipt)
    if stored is None:  # No attestations are stored for this receipt.
        return merge_results(None, verified_receipt, reported)
    unrevoked = _without_passes(stored, verification.revoked)
    # `merge_results` returns None if all reported results are already recorded.
    updated = merge_results(unrevoked, verified_receipt, reported) or unrevoked
    return None if updated == stored else updated


def verify_headline(environment: str, units: Sequence[UnitReport]) -> str:
    """Format a headline such as `nyl: verify dev (1 drifted)`."""
    counts = Counter(report.verdict for report in units)
    totals = ", ".join(f"{counts[finding]} {finding}" for finding in _COUNTED_IN_HEADLINE if counts[finding])
    return f"nyl: verify {environment}" + (f" ({totals})" if totals else "")


def verify_summary(units: Sequence[UnitReport]) -> dict[str, object]:
    """Build the transition summary of the verified units."""
    by_name = sorted(units, key=lambda report: report.unit)
    attempted = [report for report in by_name if report.verdict is not Finding.UNVERIFIED]
    return {"units": {report.unit: _summary_entry(report) for report in attempted}}


def _is_still_valid(verification: ReceiptVerification, snapshot: StateSnapshot) -> bool:
    """Return whether the receipt is unchanged and, if attestations were reported, no dependency has run since."""
    unit = verification.unit
    if not is_receipt_unchanged(verification, snapshot.desired.get(unit), snapshot.observed.get(unit)):
        return False
    if not verification.attestations:
        return True
    latest_runs = upstream_runs(snapshot, unit)
    return all(verification.upstream.get(address) == run for address, run in latest_runs.items())


def _summary_entry(report: UnitReport) -> dict[str, object]:
    entry: dict[str, object] = {"finding": str(report.verdict)}
    if report.detail:
        entry["detail"] = str(report.detail)
    if report.failed_checks:
        entry[_FAILED_CHECKS] = sorted(report.failed_checks)
    if report.health:
        entry["health"] = report.health
    if report.attestations:
        entry["attestations"] = {each.name: each.status.value for each in report.attestations}
    return entry


def _without_passes(attestations: Attestations, names: Sequence[str]) -> Attestations:
    results = attestations.results.items()
    kept = {name: entry for name, entry in results if name not in names or entry.result is not AttestationResult.PASS}
    return replace(attestations, results=kept)


def _is_deployed_but_inconclusive(report: UnitReport, snapshot: StateSnapshot) -> bool:
    desired = snapshot.desired.get(report.unit)
    return report.verdict in INCONCLUSIVE_FINDINGS and desired is not None and desired.lifecycle in _DEPLOYED_LIFECYCLES


def _compared_fields(observation: Observation) -> tuple[object, ...]:
    return (
        observation.unit.uid,
        observation.execution_key,
        observation.status,
        observation.detail,
        dict(observation.data),
    )
