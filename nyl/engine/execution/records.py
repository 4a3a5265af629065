"""Build the documents that a run stores about its units.

Each unit has two documents: the *desired* one has its spec and inputs, and the *observed* one has its receipt and any
condition.

* Before a unit starts, `desired_document` builds its desired document.
* When the unit ends, `receipt_checkpoint` or `condition_checkpoint` builds its observed document.
* `audit_details` summarizes the approvals, forced units and drift repairs for the transition commit.

A spec or an output can contain the value of a GitHub secret. The document then also stores where that text is, its
*secret ranges*, because a later job may not know the secret and could not find it.
"""

from collections.abc import Callable, Collection, Mapping
from typing import Self

from msgspec import Struct

import nyl
from nyl.core.canonical import digest
from nyl.core.clock import Instant
from nyl.core.ids import new_id
from nyl.core.structs import replace
from nyl.engine.prepare.sources import Source
from nyl.engine.prepare.units import CheckedUnit
from nyl.engine.resolution.resolver import Resolution
from nyl.engine.rules.approvers import Approver
from nyl.engine.rules.attestations import driver_results, merge_results
from nyl.engine.rules.exec_repairs import repair_of
from nyl.state.model.attestations import Subject
from nyl.state.model.coordination import Checkpoint
from nyl.state.model.documents import (
    Condition,
    ConditionState,
    Data,
    DesiredUnit,
    LifecycleState,
    ObservedUnit,
    Provenance,
    Receipt,
    SecretRanges,
    UnitIdentity,
    Work,
)
from nyl.state.model.renaming import former_names
from nyl.units.outcomes import Failed, Succeeded, Uncertain


class RunFacts(Struct, frozen=True):
    """The values that all documents of a run share."""

    environment: str
    run: str
    source_commit: str
    source_revision: str
    read_desired: str
    """The commit of the state's `desired` branch that the run has read."""
    operation: str = "reconcile"
    """The command's name, as stored in the lease, the run ref and the transition commit."""
    reason: str = ""
    """The operator's --reason."""
    approver: Approver | None = None
    """None if the invocation has no approvals."""
    reapply: Data = {}
    """Who forced units with --reapply, and why."""
    secret_values: Callable[[], Collection[str]] = lambda: ()
    """Returns the values of the GitHub secrets that this job knows."""
    secret_variables: Callable[[], Collection[str]] = lambda: ()
    """Returns the names of the variables that have the value of a GitHub secret."""
    with_secret_versions: Callable[[str, Receipt], Receipt] = lambda _unit, receipt: receipt
    """Adds the versions of a unit's SOPS secrets to its new receipt; see `rotations.py`."""

    def locate_secrets(self, values: Data) -> SecretRanges:
        """Return the positions of the known GitHub secrets in values that are about to be stored."""
        if not values:
            return {}
        secrets = self.secret_values()
        if not secrets:
            return {}
        from nyl.core.masking import secret_ranges

        return secret_ranges(values, secrets)

    @classmethod
    def dry_run(cls, environment: str, source: Source, read_desired: str = "") -> Self:
        """Return the facts of a run that is only predicted, and so has no run ID."""
        return cls(environment, "", source.commit, source.revision, read_desired)


def desired_document(
    facts: RunFacts, unit: CheckedUnit, resolution: Resolution, recorded: DesiredUnit | None
) -> DesiredUnit:
    """Return a resolved unit's desired document. A unit without an incarnation gets a new uid."""
    assert resolution.key is not None
    assert resolution.resolved_spec is not None
    assert resolution.inputs is not None
    rendered = unit.rendered
    recorded_uid = recorded.unit.uid if recorded else None
    # After `nyl teardown --hold`, a document without a uid remains. The new unit must not inherit its claims or names.
    same_incarnation = recorded if recorded_uid else None
    identity = UnitIdentity(facts.environment, unit.name, recorded_uid or new_id(), rendered.api_version, rendered.kind)
    document = DesiredUnit(
        unit=identity,
        lifecycle=LifecycleState.ACTIVE,
        source_commit=facts.source_commit,
        source_revision=facts.source_revision,
        spec=rendered.spec,
        resolved_spec=resolution.resolved_spec,
        execution_key=resolution.key,
        inputs=resolution.inputs,
        provenance=resolution.provenance,
        readiness=resolution.readiness,
        extra=recorded.extra if recorded else {},
        claims=same_incarnation.claims if same_incarnation else None,
        former_names=former_names(same_incarnation) if same_incarnation else (),
    )
    if recorded is not None and _is_equivalent(recorded, document):
        # Keep the stored document. Otherwise, every commit to a producer's state would change it.
        return recorded
    return document


def _is_equivalent(recorded: DesiredUnit, document: DesiredUnit) -> bool:
    """Return whether two desired documents are equal, ignoring details that do not call for a new one.

    These are the former names, the secret ranges, and in `provenance`, the commit and run that a value was read from.
    """
    comparable = replace(recorded, provenance=document.provenance, former_names=document.former_names, secret_ranges={})
    if comparable != document:
        return False
    return _without_commit_and_run(recorded.provenance) == _without_commit_and_run(document.provenance)


def _without_commit_and_run(provenance: Mapping[str, Provenance]) -> dict[str, Provenance]:
    return {pointer: replace(origin, observed_commit=None, run=None) for pointer, origin in provenance.items()}


def with_secret_ranges(facts: RunFacts, document: DesiredUnit) -> DesiredUnit:
    """Add the secret ranges to a document. Call this only after deciding that the document must be written.

    Each job knows different secrets, so the ranges can differ although the unit has not changed.
    """
    return replace(document, secret_ranges=facts.locate_secrets(document.resolved_spec))


def receipt_checkpoint(
    facts: RunFacts,
    unit: CheckedUnit,
    document: DesiredUnit,
    outcome: Succeeded,
    started: Instant,
    finished: Instant,
    approval: Data | None = None,
    *,
    is_inspected: bool = False,
) -> Checkpoint:
    """Return a successful execution's checkpoint. Sensitive outputs are never recorded.

    `is_inspected` means that the driver has only found that an earlier run's uncertain execution was applied. That run
    may have had other secrets, so the receipt then gets no secret versions.
    """
    from nyl.units.admission import requested_variables

    declared = unit.rendered.outputs
    public_names = {name for name, output in declared.items() if not output.sensitive}
    outputs = {name: value for name, value in outcome.outputs.items() if name in public_names}
    receipt = Receipt(
        execution_key=document.execution_key,
        behavior_version=unit.driver.behavior_version,
        run=facts.run,
        read_desired=facts.read_desired,
        started_at=started,
        finished_at=finished,
        nyl_version=nyl.__version__,
        versions=outcome.versions,
        provenance=document.provenance,
        outputs=outputs,
        artifacts={name: digest(artifact) for name, artifact in outcome.artifacts.items()},
        approval=approval,
        dependency_runs=document.inputs.dependency_runs,
        secret_variables=requested_variables(document.resolved_spec, facts.secret_variables()),
        secret_ranges=facts.locate_secrets(outputs),
        artifact_secret_ranges=facts.locate_secrets(outcome.artifacts),
        sensitive_reads=unit.rendered.sensitive_reads,
        unlisted_reads=outcome.unlisted_reads,
    )
    if not is_inspected:
        receipt = facts.with_secret_versions(unit.name, receipt)
    # The driver's test results are valid for exactly this execution, which is their `subject`.
    subject = Subject(document.unit.uid, receipt.execution_key, receipt.run)
    attestations = merge_results(None, subject, driver_results(outcome.attestations, finished))
    return Checkpoint(ObservedUnit(document.unit, receipt=receipt), outcome.artifacts, attestations=attestations)


def condition_checkpoint(
    facts: RunFacts,
    document: DesiredUnit,
    outcome: Failed | Uncertain,
    recorded: ObservedUnit | None,
    now: Instant,
    work: Work = Work.EXECUTION,
) -> Checkpoint:
    """Return the checkpoint of failed or uncertain work.

    From `recorded`, it keeps the receipt, the claims, a teardown's progress, and any record that a person changed
    the unit with `nyl exec` (`repair_of`, which is unrelated to drift repairs).
    """
    condition = _condition(facts, document, outcome, now, work)
    receipt = recorded.receipt if recorded else None
    teardown = recorded.teardown if recorded and work is Work.TEARDOWN else None
    claims = recorded.claims if recorded else {}
    observed = ObservedUnit(document.unit, receipt, condition, teardown, repair_of(recorded), claims=claims)
    # `effects` is set only for an uncertain unit, because a driver that returns `Failed` had no unreported effects.
    return Checkpoint(observed, effects=not isinstance(outcome, Failed), work=work)


def _condition(
    facts: RunFacts, document: DesiredUnit, outcome: Failed | Uncertain, now: Instant, work: Work
) -> Condition:
    if isinstance(outcome, Failed):
        return Condition(
            state=ConditionState.FAILED,
            run=facts.run,
            since=now,
            reason=outcome.message,
            execution_key=document.execution_key,
            category=str(outcome.category),
            retryable=outcome.retryable,
            work=work,
            unstarted=not outcome.started and work is Work.EXECUTION,
        )
    return Condition(
        state=ConditionState.UNCERTAIN,
        run=facts.run,
        since=now,
        reason=outcome.reason,
        execution_key=document.execution_key,
        category=str(outcome.category) if outcome.category else None,
        retryable=False,
        work=work,
        unstarted=False,
        # An uncertain outcome has a category only if the unit must wait for a person before any retry.
        needs_operator=outcome.category is not None,
    )


def new_artifacts(results: Mapping[str, Checkpoint]) -> dict[str, Mapping[str, Data]]:
    """Return this run's artifacts by unit, omitting units that have none."""
    return {name: checkpoint.artifacts for name, checkpoint in results.items() if checkpoint.artifacts}
