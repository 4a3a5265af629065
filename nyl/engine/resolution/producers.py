"""Decide whether a consumer may read its producer's receipt, or explain why it must wait.

Suppose that `app` reads an output of `net`. Looking up `net` gives a `ProducerReceipt`, whose `value` returns the
output, or an `Unavailable` with the reason that `app` is blocked. `net` may be in another environment, of which only
the state is known. The receipt is also withheld until the tests that `app` requires have passed.
"""

from collections.abc import Callable, Mapping
from functools import partial
from typing import Any

from msgspec import Struct

from nyl.core.codes import Code
from nyl.core.diagnostics import Diagnostic, NylError, Severity
from nyl.core.pointers import get
from nyl.core.sentences import Clauses, Sentence, command, phrased
from nyl.core.structs import replace
from nyl.engine.model.references import Reference
from nyl.engine.model.results import AttestationReport, AttestationStatus
from nyl.engine.model.stops import Awaited
from nyl.engine.prepare.units.units import CheckedUnit, needs_approval_to_rerun
from nyl.engine.rules.advice.attestations import describe_unmet, preview_retest, unmet_remedy
from nyl.engine.rules.executions.decision import Decision, DecisionStatus
from nyl.engine.rules.executions.retests import retriable_tests
from nyl.engine.rules.removal.lifecycle import is_requested_or_started, without_teardown_condition
from nyl.engine.rules.resources.attempts import has_attempt
from nyl.project.units import UnitAddress
from nyl.state.model.attestations import Attestations, declared_names, document_for, receipt_subject
from nyl.state.model.documents import DesiredUnit, LifecycleState, ObservedUnit, Provenance, Receipt
lazy from nyl.engine.rules.promotions.attestation_status import document_reports, may_verify
lazy from nyl.units.images.artifacts import without_earlier_tags

ArtifactReader = Callable[[str, str], Any]
"""Reads an artifact by unit and artifact name."""

_WHY_UNREADABLE = {
    DecisionStatus.FAILED: "failed",
    DecisionStatus.UNCERTAIN: "is uncertain",
    DecisionStatus.HELD: phrased("is held and has no receipt", for_people="is held and not deployed"),
    DecisionStatus.AWAITING_APPROVAL: "waits for an approval",
}


class ProducerReceipt(Struct, frozen=True):
    """A receipt that references may read, with the producer's test results and how to repeat those tests."""

    receipt: Receipt
    provenance: Provenance
    artifact: ArtifactReader
    attestations: Attestations | None = None
    declared: tuple[str, ...] = ()
    """The names of the attestations that the producer declares, if it belongs to another environment."""
    upstream_runs: Mapping[str, str] = {}
    """The last run of the producer and its dependencies: `{"shared/net": RUN}`. A new one outdates `app`'s tests."""
    verifiable: bool = True
    """False if `nyl verify` does not repeat its tests."""
    needs_approval: bool = False
    """Whether `--reapply` needs an approval to repeat its tests."""
    retriable: tuple[str, ...] = ()
    """The failed tests that `--unit` repeats."""

    def with_retest_options(self, unit: CheckedUnit) -> ProducerReceipt:
        """Set the fields that select the command which a waiting consumer's warning prints."""
        if not unit.rendered.attestations:
            return self
        verifiable = may_verify(unit.traits, unit.rendered.spec)
        retriable = retriable_tests(unit.traits, unit.rendered.spec, self.attestations, self.receipt)
        return replace(self, verifiable=verifiable, needs_approval=needs_approval_to_rerun(unit), retriable=retriable)

    def value(self, reference: Reference) -> Any:
        """Return a reference's value. Raises NYL-VALUE-UNRESOLVED if the receipt does not contain it."""
        unit = self.provenance.unit
        if reference.output is not None:
            if reference.output in self.receipt.outputs:
                return self.receipt.outputs[reference.output]
            raise _unresolved(reference, f"the last run of {unit} recorded no such output")
        artifact = reference.artifact or ""
        if artifact not in self.receipt.artifacts:
            raise _unresolved(reference, f"the last run of {unit} recorded no such artifact")
        try:
            # An image's earlier tags are left out, so that it has the same value after a rollback as before.
            return get(without_earlier_tags(self.artifact(unit, artifact)), reference.artifact_pointer)
        except KeyError, ValueError:  # a pointer from the command line may be invalid
            raise _unresolved(reference, "the artifact has no value at that pointer") from None


class Unavailable(Struct, frozen=True):
    """The reason that a producer's outputs cannot be read."""

    reason: str
    warnings: tuple[Diagnostic, ...] = ()
    """One per required attestation that has not passed. If `fix` is set, a single warning with that advice."""

    # The other fields describe a producer in another environment, such as `shared/net`. At most one flag is true.
    fix: str = ""
    """The step that makes `net` readable, if waiting does not."""
    is_pending: bool = False
    """`net` only has to run, for example because it has no receipt yet."""
    is_lasting: bool = False
    """No reconcile of `shared` helps, for example because `net` was removed."""
    is_in_same_command: bool = False
    """This command has just deployed or planned `shared`, and `reason` is from that `UpstreamOutcome`."""

    @classmethod
    def in_same_environment(cls, producer: str, why: str) -> Unavailable:
        """Describe a producer that has yet to run. `Awaited` lets a report list several such producers together."""
        return cls(Clauses(Awaited(producer, why)))

    @property
    def awaits_attestation(self) -> bool:
        """Whether the producer has a receipt, but an attestation that the consumer requires has not passed."""
        # A warning either prints the `fix`, or is about an attestation.
        return bool(self.warnings) and not self.fix


class UpstreamOutcome(Struct, frozen=True):
    """The outcome of an environment that this command has already deployed or planned."""

    obstacles: Mapping[str, str] = {}
    """Unit -> why consumers cannot read it. Unlisted units are available."""
    failure: str | None = None
    """The reason, if the whole environment failed."""

    @classmethod
    def failed(cls, environment: str, error: NylError) -> UpstreamOutcome:
        """Build the outcome in which no unit can be read."""
        return cls(failure=f"environment {environment} failed: {error.diagnostic.message}")

    def obstacle(self, unit: str) -> str | None:
        """Return why a unit cannot be read now, or None."""
        return self.failure or self.obstacles.get(unit)


def recorded_producer_receipt(
    address: UnitAddress,
    desired: DesiredUnit | None,
    observed: ObservedUnit | None,
    observed_commit: str,
    artifact: ArtifactReader,
    attestations: Attestations | None = None,
) -> ProducerReceipt | Unavailable:
    """Return a unit's readable receipt, based only on its environment's recorded state.

    The receipt must match the desired document and have no later condition. A held unit's receipt is always readable,
    because it describes the deployed resources. A removed unit's receipt stays readable until its teardown is requested
    or starts, so that an environment that still uses the unit can deploy.
    """
    receipt = observed.receipt if observed else None
    if desired is None or desired.unit.uid is None or observed is None or receipt is None:
        return Unavailable(Clauses(Awaited(str(address), "has no receipt yet")), is_pending=True)
    if desired.lifecycle is not LifecycleState.HELD:
        # A consumer must not start to use resources that are about to be destroyed.
        if is_requested_or_started(desired):
            return Unavailable(f"{address} is being deleted")
        # A failed or uncertain execution may have changed the resources that the receipt describes. The condition of a
        # teardown is ignored, because earlier nyl releases recorded one even if the teardown had not started.
        condition = without_teardown_condition(observed).condition
        if condition is not None:
            return Unavailable(f"{address} is {condition.state}: {condition.reason}")
        # A consumer must not run with outputs that the producer's next execution replaces. That execution is due if
        # the inputs have changed, or if an execution has started since the receipt and not succeeded (an "attempt").
        awaits_change = desired.lifecycle is LifecycleState.ACTIVE and receipt.execution_key != desired.execution_key
        if awaits_change or has_attempt(desired, observed):
            for_people = f"{address} has changes that are not deployed"
            return Unavailable(phrased(f"the receipt of {address} is out of date", for_people), is_pending=True)
    provenance = Provenance(
        address.unit,
        desired.unit.uid,
        receipt.execution_key,
        environment=address.environment,
        observed_commit=observed_commit,
    )
    # Attestations of an earlier receipt do not count.
    receipt_attestations = document_for(attestations, receipt_subject(observed))
    return ProducerReceipt(receipt, provenance, artifact, receipt_attestations, declared=declared_names(desired.spec))


def unreadable_producer(name: str, decision: Decision) -> Unavailable:
    """Explain why the consumers of a unit in their own environment cannot read it."""
    repeats_execution = decision.drifted or decision.repaired or decision.forced
    if decision.status is DecisionStatus.READY and repeats_execution:
        return Unavailable.in_same_environment(name, "must run again first")
    if decision.status in _WHY_UNREADABLE:
        return Unavailable(Sentence(f"{name} ", _WHY_UNREADABLE[decision.status]))
    if decision.status is DecisionStatus.BLOCKED:
        return Unavailable.in_same_environment(name, "is blocked")
    return Unavailable.in_same_environment(name, "has no current receipt")


def with_fix_as_warning(
    environment: str, consumer: CheckedUnit, address: UnitAddress, producer: ProducerReceipt | Unavailable
) -> ProducerReceipt | Unavailable:
    """Add the warning that tells a blocked consumer how to make its producer readable."""
    if isinstance(producer, ProducerReceipt) or not producer.fix:
        return producer
    warning = Diagnostic(
        Code.DEPENDENCY_UNAVAILABLE,
        Sentence(f"unit {consumer.name} is blocked: ", producer.reason),
        producer.fix,
        Severity.WARNING,
        environment,
        consumer.name,
        consumer.rendered.location,
        related=str(address),
    )
    return replace(producer, warnings=(warning,))


def require_attestations(
    environment: str,
    consumer: CheckedUnit,
    address: UnitAddress,
    producer: ProducerReceipt | Unavailable,
    *,
    producer_in_preview: bool,
) -> ProducerReceipt | Unavailable:
    """Return `producer`, or why the consumer may not read its receipt yet."""
    requirements = [requirement for requirement in consumer.requirements if requirement.producer == address]
    if not requirements or isinstance(producer, Unavailable):
        return producer
    names = {name for requirement in requirements for name in requirement.names}
    if any(requirement.all_declared for requirement in requirements):
        names.update(producer.declared)
    # An empty list would pass, and the consumer would run after a producer that nothing has tested.
    if not names:
        return Unavailable(f"{address} declares no attestations")
    recorded_by_nyl_attest = {name for requirement in requirements for name in requirement.external}
    reports = document_reports(sorted(names), producer.attestations, recorded_by_nyl_attest)
    unmet = [report for report in reports if report.status is not AttestationStatus.PASS]
    if not unmet:
        return producer
    unmet = [replace(each, verifiable=producer.verifiable, needs_approval=producer.needs_approval) for each in unmet]
    unmet = [replace(each, is_retriable=each.name in producer.retriable) for each in unmet]
    warning_about = partial(_unmet_warning, environment, consumer, address, in_preview=producer_in_preview)
    return Unavailable("; ".join(describe_unmet(report, address) for report in unmet), tuple(map(warning_about, unmet)))


def _unmet_warning(
    environment: str, consumer: CheckedUnit, address: UnitAddress, report: AttestationReport, *, in_preview: bool
) -> Diagnostic:
    has_failed = report.status is AttestationStatus.FAIL
    own_test_failed = has_failed and not report.external
    if in_preview and own_test_failed:
        fix = preview_retest(environment, report.status)
    else:
        fix = Sentence(unmet_remedy(report, address, environment), ", then run ", command("reconcile", environment))
    return Diagnostic(
        Code.ATTESTATION_FAILING if has_failed else Code.ATTESTATION_PENDING,
        f"unit {consumer.name} is blocked: {describe_unmet(report, address)}",
        fix,
        Severity.WARNING,
        environment,
        consumer.name,
        consumer.rendered.location,
    )


def _unresolved(reference: Reference, why: str) -> NylError:
    return NylError(
        Code.VALUE_UNRESOLVED,
        f"Cannot resolve the reference to {reference}: {why}.",
        f"correct the reference, or reconcile {reference.producer} so that it records the value",
    )
