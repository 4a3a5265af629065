"""Withhold a producer's receipt from a consumer until the required attestations pass."""

from nyl.core.codes import Code
from nyl.core.diagnostics import Diagnostic, Severity
from nyl.engine.model.results import AttestationReport, AttestationStatus
from nyl.engine.prepare.preflight import CheckedUnit
from nyl.engine.resolve.producers import ProducerReceipt, Unavailable
from nyl.engine.rules.attestations import attestation_reports, driver_retest_commands
from nyl.project.units import UnitAddress


def require_attestations(
    environment: str, consumer: CheckedUnit, address: UnitAddress, producer: ProducerReceipt | Unavailable
) -> ProducerReceipt | Unavailable:
    """Return `producer`, or why the consumer may not read its receipt yet."""
    requirements = [requirement for requirement in consumer.requirements if requirement.producer == address]
    if not requirements or isinstance(producer, Unavailable):
        return producer
    names = {name for requirement in requirements for name in requirement.names}
    if any(requirement.all_declared for requirement in requirements):
        names.update(producer.declared)
    if not names:
        return Unavailable(f"{address} declares no attestations")
    external = {name for requirement in requirements for name in requirement.external}
    reports = attestation_reports(sorted(names), producer.attestations, external)
    unmet = [report for report in reports if report.status is not AttestationStatus.PASS]
    if not unmet:
        return producer
    warnings = tuple(
        Diagnostic(
            Code.ATTESTATION_FAILING if report.status is AttestationStatus.FAIL else Code.ATTESTATION_PENDING,
            f"unit {consumer.name} is blocked: {_describe(report, address)}",
            f"{_remedy(report, address, environment)}, then run `nyl reconcile -e {environment}`",
            Severity.WARNING,
            environment,
            consumer.name,
            consumer.rendered.location,
        )
        for report in unmet
    )
    return Unavailable("; ".join(_describe(report, address) for report in unmet), warnings)


def _describe(report: AttestationReport, producer: UnitAddress) -> str:
    status = "failed" if report.status is AttestationStatus.FAIL else "is pending"
    return f"attestation {report.name} of {producer} {status}"


def _remedy(report: AttestationReport, producer: UnitAddress, environment: str) -> str:
    option = f"-e {producer.environment or environment}"
    repair = f"fix {producer} and " if report.status is AttestationStatus.FAIL else ""
    if report.external:
        command = f"nyl attest {option} --unit {producer.unit} --name {report.name} --result pass"
        return f"{repair}record a pass with `{command}`"
    return f"{repair}record a pass with {driver_retest_commands(producer.environment or environment, producer.unit)}"
