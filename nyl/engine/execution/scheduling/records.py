"""Build the two documents that a run stores about a unit.

Before `db` starts, `desired_document` builds its *desired* document, with its spec and inputs. When `db` ends,
`receipt_checkpoint` or `condition_checkpoint` builds its *observed* document, with its receipt and any condition.

A spec or an output can contain the value of a GitHub secret. The document then also stores where that text is, its
*secret ranges*, because a later job may not know the secret and could not find it.
"""

from collections.abc import Callable, Collection, Mapping
from functools import partial
from typing import Self

from msgspec import Struct

import nyl
from nyl.core.canonical import digest
from nyl.core.clock import Instant
from nyl.core.structs import replace
from nyl.engine.prepare.repository.sources import Source
from nyl.engine.prepare.units.units import CheckedUnit
from nyl.engine.resolution.resolutions import Resolution
from nyl.engine.rules.executions.exec_repairs import repair_of
from nyl.engine.rules.plans.approvers import Approver
from nyl.engine.rules.promotions.attestations import driver_results, merge_results
from nyl.state.model.attestations import Subject
from nyl.state.model.coordination import Checkpoint
from nyl.state.model.documents import (
    Condition,
    ConditionState,
    Data,
    DesiredUnit,
    LifecycleState,
    ObservedUnit,
    Receipt,
    SecretRanges,
    UnitIdentity,
    Work,
)
from nyl.state.model.former_names import former_names
from nyl.units.outcomes import Failed, Succeeded, Uncertain
lazy from nyl.core.ids import new_id
lazy from nyl.core.masking import secret_ranges
lazy from nyl.units.admission import requested_variables


class RunSecrets(Struct, frozen=True):
    """The functions through which a run's documents note its secrets."""

    values: Callable[[], Collection[str]]
    """Returns the values of the GitHub secrets that this job knows."""
    variables: Callable[[], Collection[str]]
    """Returns the names of the variables that have the value of a GitHub secret."""
    with_versions: Callable[[str, Receipt], Receipt] | None
    """Adds the versions of a unit's SOPS secrets to its new receipt, so that a later run notices a rotation.

    None for other secret providers.
    """


NO_SECRETS = RunSecrets(values=tuple, variables=tuple, with_versions=None)
"""For a command that executes no unit, and so stores no new spec or receipt."""


class RunFacts(Struct, frozen=True):
    """The values that all documents of a run share."""

    environment: str
    run: str
    source_commit: str
    source_revision: str
    read_desired: str
    """The ID of the commit that was the tip of the state's `desired` branch when the run read it."""
    secrets: RunSecrets
    operation: str = "reconcile"
    """The command's name, as stored in the lease, the run ref and the transition commit."""
    reason: str = ""
    """The operator's --reason."""
    approver: Approver | None = None
    """None if the invocation has no approvals, and no reviewer of its job is known."""
    reapply: Data = {}
    """For the audit record: who forced units with --reapply, and why."""

    def locate_secrets(self, values: Data) -> SecretRanges:
        """Return the positions of the known GitHub secrets in values that are about to be stored."""
        if not values:
            return {}
        secrets = self.secrets.values()
        if not secrets:
            return {}
        return secret_ranges(values, secrets)

    @classmethod
    def dry_run(cls, environment: str, source: Source, read_desired: str = "") -> Self:
        """Return the facts of a run that is only predicted, and so has no run ID."""
        return cls(environment, "", source.commit, source.revision, read_desired, NO_SECRETS)


def desired_document(
    facts: RunFacts, unit: CheckedUnit, resolution: Resolution, recorded: DesiredUnit | None
) -> DesiredUnit:
    """Return a resolved unit's desired document. A unit without an incarnation gets a new uid."""
    assert resolution.key is not None
    assert resolution.resolved_spec is not None
    assert resolution.inputs is not None
    rendered = unit.rendered
    recorded_uid = recorded.unit.uid if recorded else None
    # The uid identifies an incarnation. After `nyl teardown --hold db`, the hold remains as a document without a uid.
    # If `db` is then created again, it must not inherit that document's claims or former names.
    same_incarnation = recorded if recorded_uid else None
    identity = UnitIdentity(facts.environment, unit.name, recorded_uid or new_id(), rendered.api_version, rendered.kind)
    # A rolled-back unit runs its restored version, and stays held.
    hold = recorded.hold if recorded and unit.recorded else None
    document = DesiredUnit(
        unit=identity,
        lifecycle=LifecycleState.HELD if hold else LifecycleState.ACTIVE,
        hold=hold,
        deletion=recorded.deletion if recorded and hold else None,  # a teardown that waits for the hold
        source_commit=unit.recorded.commit if unit.recorded else facts.source_commit,
        source_revision=unit.recorded.commit if unit.recorded else facts.source_revision,
        spec=rendered.spec,
        resolved_spec=resolution.resolved_spec,
        execution_key=resolution.key,
        inputs=resolution.inputs,
        provenance=resolution.provenance,
        readiness=resolution.readiness,
        extra=recorded.extra if recorded else {},  # fields written by a later nyl release, which this one preserves
        claims=same_incarnation.claims if same_incarnation else None,
        former_names=former_names(same_incarnation) if same_incarnation else (),
    )
    if recorded is not None and _comparable(recorded) == _comparable(document):
        # Keep the stored document. Otherwise, every commit to a producer's state would change it.
        return recorded
    return document


def _comparable(document: DesiredUnit) -> DesiredUnit:
    """Clear the details that do not call for a new document, such as the run in which a producer's value was read."""
    provenance = {key: replace(origin, observed_commit=None, run=None) for key, origin in document.provenance.items()}
    return replace(document, provenance=provenance, former_names=(), secret_ranges={})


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
        secret_variables=requested_variables(document.resolved_spec, facts.secrets.variables()),
        secret_ranges=facts.locate_secrets(outputs),
        artifact_secret_ranges=facts.locate_secrets(outcome.artifacts),
        sensitive_reads=unit.rendered.sensitive_reads,
        managed_reads=unit.rendered.managed_reads,
        unlisted_reads=outcome.unlisted_reads,
        reads=outcome.reads,
        variable_hashes=outcome.variable_hashes,
    )
    if not is_inspected and facts.secrets.with_versions is not None:
        receipt = facts.secrets.with_versions(unit.name, receipt)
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
    """Return the checkpoint of failed or uncertain work. `recorded` is the unit's previous observed document."""
    condition = _condition(facts, document, outcome, now, work)
    receipt = recorded.receipt if recorded else None
    teardown_progress = recorded.teardown if recorded and work is Work.TEARDOWN else None
    manual_change = repair_of(recorded)  # set if a person has changed the unit with `nyl exec`
    claims = recorded.claims if recorded else {}
    observed = ObservedUnit(document.unit, receipt, condition, teardown_progress, manual_change, claims=claims)
    has_unknown_effects = isinstance(outcome, Uncertain)
    return Checkpoint(observed, effects=has_unknown_effects, work=work)


def _condition(
    facts: RunFacts, document: DesiredUnit, outcome: Failed | Uncertain, now: Instant, work: Work
) -> Condition:
    condition = partial(Condition, run=facts.run, since=now, execution_key=document.execution_key, work=work)
    if isinstance(outcome, Failed):
        execution_had_no_effect = work is Work.EXECUTION and not outcome.started
        return condition(
            state=ConditionState.FAILED,
            reason=outcome.message,
            category=str(outcome.category),
            retryable=outcome.retryable,
            unstarted=execution_had_no_effect,
        )
    # An uncertain outcome has a category only if a retry would do harm, as when Terraform could not save its state.
    is_unsafe_to_retry = outcome.category is not None
    return condition(
        state=ConditionState.UNCERTAIN,
        reason=outcome.reason,
        category=str(outcome.category) if outcome.category else None,
        retryable=False,
        needs_operator=is_unsafe_to_retry,
    )


def new_artifacts(results: Mapping[str, Checkpoint]) -> dict[str, Mapping[str, Data]]:
    """Return this run's artifacts by unit, omitting units that have none."""
    return {name: checkpoint.artifacts for name, checkpoint in results.items() if checkpoint.artifacts}
