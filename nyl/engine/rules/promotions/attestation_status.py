"""Report whether each stored attestation has passed, has failed or is pending.

If `smoke` declares `qa`, and `web` has run since it passed, `unit_attestation_reports` returns `qa` as pending,
"because web ran after its pass". `environment_attestation_reports` does the same for an environment's attestations.

A `document` stores results. They count only for its *subject*: the unit's receipt, or all receipts of the environment.
A unit's driver reports its results, except for the *external* ones, which `nyl attest` records.

`declared_attestation_reports` reads the names from a spec, and `document_reports` their results from a document.
"""

from collections.abc import Collection, Iterable, Mapping

from nyl.core.structs import replace
from nyl.engine.model.results import AttestationReport, AttestationStatus
from nyl.engine.model.traits import DriverTraits, traits_of
from nyl.engine.rules.executions.drift import observation_of
from nyl.project import resources
from nyl.state.model import attestations
from nyl.state.model.attestations import ENVIRONMENT_SCOPE, Attestation, AttestationResult, Attestations, Subject
from nyl.state.model.documents import Data, EnvironmentRecord, ObservationType, ObservedUnit
from nyl.state.model.snapshot import StateSnapshot


def unit_attestation_reports(snapshot: StateSnapshot, unit: str) -> tuple[AttestationReport, ...]:
    """Return the status of a stored unit's declared attestations, or else of those that its driver reported."""
    desired, observed = snapshot.desired.get(unit), snapshot.observed.get(unit)
    if desired is None or "attestations" not in desired.spec:
        return undeclared_reports(observed, snapshot)
    document = attestations.document_for(snapshot.attestations.get(unit), attestations.receipt_subject(observed))
    declared = declared_attestation_reports(desired.spec, document, traits_of(desired.unit))
    return declared or undeclared_reports(observed, snapshot)


def environment_attestation_reports(
    snapshot: StateSnapshot, names: tuple[str, ...] | None = None
) -> tuple[AttestationReport, ...]:
    """Return the status of an environment's own attestations. `names` defaults to those that it declares."""
    if names is None:
        names = environment_attestation_names(snapshot.environment_record)
    record = snapshot.environment_record
    subject = None
    if names and record and (receipts := attestations.receipts_digest(snapshot.observed, record.ownership)):
        subject = Subject(receipts=receipts)
    results = attestations.results_for(snapshot.attestations.get(ENVIRONMENT_SCOPE), subject)
    return attestation_reports(names, results, external=names)


def declared_attestation_reports(
    spec: Data, document: Attestations | None, traits: DriverTraits
) -> tuple[AttestationReport, ...]:
    """Return the status of the attestations that a unit's spec declares, given the document for its receipt."""
    names = attestations.declared_names(spec)
    reports = document_reports(names, document, attestations.declared_names(spec, external=True)) if names else ()
    return tuple(replace(report, verifiable=may_verify(traits, spec)) for report in reports)


def may_verify(traits: DriverTraits, spec: Data) -> bool:
    """Return whether `nyl verify` may test a unit. A script needs a `verify` step; other kinds' drivers decide."""
    return not traits.runs_scripts or "verify" in spec


def document_reports(
    names: Iterable[str], document: Attestations | None, external: Collection[str] = ()
) -> tuple[AttestationReport, ...]:
    """Like `attestation_reports`, but for a stored document. An outdated pass names the dependency that ran later."""
    results, outdated = (document.results, document.outdated) if document else ({}, {})
    reports: list[AttestationReport] = []
    for report in attestation_reports(names, results, external):
        if report.status is AttestationStatus.PENDING and report.name in outdated:
            dependency = outdated[report.name]
            report = replace(report, reason=f"{dependency} ran after its pass", outdated_by=dependency)
        reports.append(report)
    return tuple(reports)


def attestation_reports(
    names: Iterable[str], results: Mapping[str, Attestation], external: Collection[str]
) -> tuple[AttestationReport, ...]:
    """Return each name's result, or pending if it has none. The caller must have removed any outdated passes."""
    return tuple(_report(name, results.get(name), external=name in external) for name in names)


def undeclared_reports(latest: ObservedUnit | None, snapshot: StateSnapshot) -> tuple[AttestationReport, ...]:
    """Return the results that a driver reported for a unit that declares none. They are for display only."""
    observation = observation_of(ObservationType.ATTESTATIONS, latest, snapshot)
    if observation is None:
        return ()
    return tuple(
        AttestationReport(name, AttestationStatus(result), observation.at, "driver", "undeclared, so not evidence")
        for name, result in observation.data.items()
        if result in tuple(AttestationResult)
    )


def environment_attestation_names(record: EnvironmentRecord | None) -> tuple[str, ...]:
    """Return the names of the attestations that the stored Environment declares."""
    return resources.environment_attestations(record.document) if record else ()


def attestations_data(reports: Iterable[AttestationReport]) -> dict[str, dict[str, str]]:
    """Return attestations by name in their stored form, with `result: pending` for those without a result."""
    data = {}
    for report in reports:
        at = report.at.iso() if report.at else ""
        fields = {
            "result": report.status.value,
            "at": at,
            "source": report.source,
            "reason": report.reason,
            "url": report.url,
        }
        data[report.name] = {key: value for key, value in fields.items() if value}
    return data


def _report(name: str, recorded: Attestation | None, *, external: bool) -> AttestationReport:
    if recorded is None:
        return AttestationReport(name, AttestationStatus.PENDING, external=external)
    status = AttestationStatus(recorded.result)
    return AttestationReport(name, status, recorded.at, recorded.source, recorded.reason, recorded.url, external)
