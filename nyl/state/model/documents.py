"""The documents on the state refs. `nyl.state.storage.fields` defines their stored form."""

from collections.abc import Mapping
from enum import StrEnum
from typing import TYPE_CHECKING, Annotated, Any

from msgspec import Struct

from nyl.core.clock import Instant

Data = Mapping[str, Any]
Digest = Annotated[str, "sha256"]
SecretRanges = Mapping[str, tuple[tuple[int, int], ...]]
"""Key -> the start and end of each GitHub secret in its value's canonical JSON, for jobs that lack the secret."""

if TYPE_CHECKING:
    Claims = Mapping[str, str | None]
    """The instance id of each claimed resource: '' if it has none yet, None if an earlier version did not record it."""
else:
    Claims = Data  # An unexpected instance id must not make the state unreadable.


class Document(Struct, frozen=True, rename="camel", omit_defaults=True):
    """A stored document or one of its blocks. Subclasses keep the fields of later minor versions in `extra`."""

    def __hash__(self) -> int:
        return hash(tuple(getattr(self, name) for name in self.__struct_fields__ if name != "extra"))


class LifecycleState(StrEnum):
    """An incarnation's lifecycle state. `engine/rules/lifecycle.py` has the transitions."""

    ACTIVE = "active"
    DELETING = "deleting"
    HELD = "held"
    RETAINED = "retained"


class DeletionReason(StrEnum):
    """Why an incarnation is deleted."""

    OMISSION = "omission"
    """It left the ownership set."""
    TEARDOWN = "teardown"
    """An operator tears down a unit that is outside the ownership set."""
    REPLACE = "replace"
    """An operator tears down a unit in the ownership set; the next reconcile recreates it."""
    KIND_CHANGE = "kind-change"
    DECOMMISSION = "decommission"
    """The whole environment is torn down."""


class DeletionIntent(StrEnum):
    """Whether a deletion keeps or destroys the resources."""

    RETAIN = "retain"
    TEARDOWN = "teardown"


class TeardownProgress(StrEnum):
    """Whether the driver's teardown was started."""

    PENDING = "pending"
    IN_PROGRESS = "in-progress"


class TeardownRequested(Document, frozen=True):
    """An operator's teardown request. `confirm_removed` confirms that the resources it waits for are deleted."""

    by: str
    at: Instant
    reason: str
    confirm_removed: bool = False
    extra: Data = {}


class Deletion(Document, frozen=True):
    """The deletion of an incarnation. With `requested` its teardown needs no --allow-teardown."""

    reason: DeletionReason
    intent: DeletionIntent
    teardown: TeardownProgress = TeardownProgress.PENDING
    requested: TeardownRequested | None = None
    hold: bool = False
    """Whether the unit is held once it is torn down, so that no run creates it again."""
    extra: Data = {}
    successor: str | None = None
    """A declared unit that appears to manage the same resources. If set, --allow-teardown skips this unit."""


class PendingChange(Document, frozen=True):
    """The source change waiting for a held unit: a new key, a removal or a change of kind.

    `source_commit` is the first commit with this change.
    """

    source_commit: str
    execution_key: str | None = None
    deletion: DeletionReason | None = None
    extra: Data = {}


class Hold(Document, frozen=True):
    """The author, time and reason of a hold. A resume restores the state `before`."""

    by: str
    at: Instant
    reason: str
    before: LifecycleState = LifecycleState.ACTIVE
    pending: PendingChange | None = None
    extra: Data = {}


class UnitIdentity(Document, frozen=True):
    """The unit and incarnation that a document describes."""

    environment: str
    name: str
    uid: str | None
    api_version: str
    kind: str
    extra: Data = {}


class Provenance(Document, frozen=True):
    """The producer's receipt that a referenced value came from, in state or in this run."""

    unit: str
    uid: str
    execution_key: Digest
    environment: str | None = None
    """Set for a producer of another environment."""
    observed_commit: str | None = None
    run: str | None = None
    extra: Data = {}


class InputFile(Document, frozen=True):
    """A file included in the execution key. `source` is the source field's pointer, or '' for the source commit."""

    path: str
    digest: Digest
    executable: bool = False
    source: str = ""
    extra: Data = {}
    unused: bool = False
    """The unit does not read the file, so it is left out of the key. Earlier releases included such files."""


class SourceRecord(Document, frozen=True):
    """A resolved source field."""

    commit: str
    path: str
    repository: str | None = None
    extra: Data = {}


class InputRecord(Document, frozen=True):
    """The inputs of the execution key other than the spec."""

    files: tuple[InputFile, ...] = ()
    sources: Mapping[str, SourceRecord] = {}
    fingerprint: str | None = None
    """Digest of the fingerprint's output."""
    variables: tuple[str, ...] = ()
    """Names of the environment variables that the unit may read."""
    extra: Data = {}
    dependency_runs: Mapping[str, str] = {}
    """Dependency with `rerun: true` -> the run that last executed it. This is not part of the key."""


class Producer(Document, frozen=True):
    """A unit that another one uses. Only a reference records its `uid`."""

    unit: str
    environment: str | None = None
    uid: str | None = None
    extra: Data = {}


class Attempts(Document, frozen=True):
    """The executions since a unit's receipt, which `receipt_run` and `receipt_key` identify. A newer one voids them."""

    started: bool = False
    """Whether one of them may have had effects."""
    receipt_run: str = ""
    receipt_key: str = ""
    source_commit: str = ""
    """The commit of the last one that started."""
    producers: tuple[Producer, ...] = ()
    """The producers of the last success and of every execution that started."""
    other_teardown: bool = False
    """Whether they differ from the last success, or from each other, in the inputs of their teardown."""
    succeeded: "DesiredUnit | None" = None
    """The document last recorded while the unit was current, if they replaced it."""
    extra: Data = {}
    versions: "tuple[DesiredUnit, ...]" = ()
    """For a preview's script, the documents of those that started, oldest first. Each may need its own teardown."""


class DesiredUnit(Document, frozen=True):
    """A unit's desired state: desired/units/<unit>.yaml.

    A unit without an incarnation has no uid. If it was held before its first run, its key is also empty.
    """

    unit: UnitIdentity
    lifecycle: LifecycleState
    source_commit: str
    source_revision: str
    spec: Data
    resolved_spec: Data
    execution_key: Digest
    inputs: InputRecord
    provenance: Mapping[str, Provenance] = {}
    """Pointer of the reference in the spec -> the receipt it read."""
    deletion: Deletion | None = None
    """Set while the unit is being deleted, including when a hold suspends the deletion."""
    hold: Hold | None = None
    readiness: tuple[str, ...] = ()
    """Obstacles to a complete teardown, one sentence each, as the driver reported them at resolution."""
    extra: Data = {}
    claims: Claims | None = None
    """The resources reserved when the unit last started; None if its driver or nyl version recorded none."""
    former_names: tuple[str, ...] = ()
    """The incarnation's earlier names, oldest first."""
    previous_commit: str | None = None
    """For a forward-only unit, the source commit of the receipt that it had when this execution started."""
    attempts: Attempts | None = None
    """Read it with `engine.rules.attempts`, which ignores a void one and also understands earlier releases."""
    twin: str | None = None
    """For a leaving script, the unit or `environment/unit` that appears to have the same resources."""
    secret_ranges: SecretRanges = {}
    """The secrets in `resolved_spec`."""
    spared_since: str | None = None
    """For a tombstone that a source commit merely lacked, the last deployed commit that declared the unit."""


class AbandonedTeardown(Document, frozen=True):
    """An operator's decision to stop a teardown that had started."""

    by: str
    at: Instant
    reason: str
    extra: Data = {}


class Receipt(Document, frozen=True):
    """The record of a completed execution and its outputs."""

    execution_key: Digest
    behavior_version: int
    run: str
    read_desired: str
    """Commit of the desired ref that the run had read."""
    started_at: Instant
    finished_at: Instant
    nyl_version: str
    versions: Mapping[str, str] = {}
    """Tool versions reported by the driver."""
    provenance: Mapping[str, Provenance] = {}
    outputs: Data = {}
    artifacts: Mapping[str, str] = {}
    """Artifact name -> the digest of its document, which is a separate file."""
    approval: Data | None = None
    """The approvers, the approval's source, and whether the plan was reviewed."""
    extra: Data = {}
    abandoned_teardown: AbandonedTeardown | None = None
    """Set if the resources may be partly destroyed. Such a receipt never becomes current again."""
    dependency_runs: Mapping[str, str] | None = None
    """The `InputRecord.dependency_runs` of the execution. None in the receipts of earlier releases."""
    secret_ranges: SecretRanges = {}
    """The secrets in `outputs`."""
    artifact_secret_ranges: SecretRanges = {}
    """The secrets in the documents of `artifacts`."""
    secret_variables: tuple[str, ...] = ()
    """The names of the variables from GitHub secrets that the execution received with a value."""
    secret_versions: Mapping[str, str] = {}
    """The versions of the SOPS secrets that the execution received, by key. They are random; see `SopsFile`."""
    reported_rotations: Mapping[str, str] = {}
    """The versions of the SOPS secrets that other units had yet to receive when the run started."""
    outputs_run: str | None = None
    """The earlier run that may last have changed a Terraform output or replaced a resource, if this one did not."""
    outputs_changed_at: Instant | None = None
    """When the execution of `outputs_run` finished."""
    replaced_at: Instant | None = None
    """When a resource may last have been deleted or replaced, in this Terraform state or in one that it reads."""
    removed_output: bool = False
    """Whether the last change to the Terraform state's outputs was, or followed, a removal that makes readers wait."""
    sensitive_reads: tuple[str, ...] = ()
    """The names of the sensitive outputs in the Terraform states that the execution read."""


class Work(StrEnum):
    """The operation that a driver performed on a unit."""

    EXECUTION = "execution"
    TEARDOWN = "teardown"


class ConditionState(StrEnum):
    """The outcome that blocks a unit."""

    FAILED = "failed"
    UNCERTAIN = "uncertain"


class Condition(Document, frozen=True):
    """The record of a failed or uncertain execution or teardown."""

    state: ConditionState
    run: str
    since: Instant
    reason: str
    execution_key: str
    category: str | None = None
    retryable: bool = False
    work: Work = Work.EXECUTION
    extra: Data = {}
    unstarted: bool = False
    """Whether this execution failed before its first effect."""
    owner: str | None = None
    """For a refused claim, the unit that owns the resource, as `environment/unit`."""
    needs_operator: bool = False
    """Whether the unit waits for `nyl recover` whatever its recovery policy.

    A rerun would undo local work, or create the resources of a rejected Terraform state again.
    """

    @property
    def is_from_local_run(self) -> bool:
        """Whether the import of a --local run left the unit uncertain. A rejected state has a category instead."""
        return self.needs_operator and self.category is None


class TeardownWait(Document, frozen=True):
    """A teardown that continues in a later run. The driver resumes from `progress`."""

    run: str
    since: Instant
    reason: str
    progress: Data = {}
    extra: Data = {}


class Repair(Document, frozen=True):
    """The record of `nyl exec` on a held unit, kept until the next completed execution."""

    by: str
    at: Instant
    command: tuple[str, ...]
    """The tool's arguments as typed, with admitted secrets masked."""
    reason: str = ""
    extra: Data = {}


class ObservedUnit(Document, frozen=True):
    """A unit's observed state: observed/units/<unit>.yaml."""

    unit: UnitIdentity
    receipt: Receipt | None = None
    condition: Condition | None = None
    teardown: TeardownWait | None = None
    repair: Repair | None = None
    """The latest repair."""
    extra: Data = {}
    claims: Claims = {}
    """The resources that the unit last used. They take precedence over the desired document's."""


class ObservationType(StrEnum):
    """The kinds of verification result. Each has a separate file."""

    DRIFT = "drift"
    HEALTH = "health"
    ATTESTATIONS = "attestations"


class Observation(Document, frozen=True):
    """A receipt's latest verification result: observed/units/<unit>/observations/<type>.yaml."""

    unit: UnitIdentity
    type: ObservationType
    status: str
    """drift: `drifted` or `clean`; health and attestations: as the driver reports it."""
    run: str
    at: Instant
    execution_key: Digest
    """The key of the verified receipt."""
    detail: str = ""
    data: Data = {}
    extra: Data = {}


class Settled(Document, frozen=True):
    """The proof that every unit of the ownership set was current at `source_commit`."""

    source_commit: str
    receipts: Digest
    since: Instant
    """When the environment settled with these receipts."""
    extra: Data = {}


class FormerUnit(Document, frozen=True):
    """A unit that was moved to another environment, or released although it is not safe to run again."""

    unit: UnitIdentity
    removed_at: str
    """The source commit at which it left."""
    former_names: tuple[str, ...] = ()
    moved_to: str | None = None
    desired_commit: str | None = None
    """With `observed_commit`, the last state that recorded a released unit."""
    observed_commit: str | None = None
    extra: Data = {}

    @property
    def names(self) -> tuple[str, ...]:
        """Its names, newest first."""
        return (self.unit.name, *reversed(self.former_names))


class Pause(Document, frozen=True):
    """The rollback that paused an environment's automatic deployments. Its `run` identifies the pause."""

    run: str
    by: str
    at: Instant
    removed_commit: str
    restored_commit: str
    current_commit: str | None = None
    """The restored commit or a later hotfix. None if only some units were deployed from it."""
    promotion_sequence: int = 0
    """The newest promotion at the time of the rollback."""
    extra: Data = {}


class SourceOverride(Document, frozen=True):
    """The record that --source has replaced the last ordinary deployment, which was at `ordinary_commit`."""

    source_commit: str
    ordinary_commit: str | None = None
    pause: Pause | None = None
    extra: Data = {}
    partial: bool | None = None
    """Whether the run left out changes of that commit, as --unit can. None during a pause, or if 0.7.0 wrote it."""


class EnvironmentRecord(Document, frozen=True):
    """The environment as the last transition resolved it: desired/environment.yaml."""

    environment: str
    source_commit: str
    ownership: tuple[str, ...]
    """Names of the units in the ownership set, sorted."""
    document: Data
    """The resolved Environment resource."""
    extra: Data = {}
    settled: Settled | None = None
    """May be outdated if an earlier nyl version wrote since. Read `StateSnapshot.settled` instead."""
    applied_promotion_sequence: int | None = None
    undeployed_units: tuple[str, ...] | None = None
    """The units that have yet to run for that promotion. None if there is none, or an earlier release applied it."""
    former_units: tuple[FormerUnit, ...] = ()
    override: SourceOverride | None = None
    """May be outdated if an earlier nyl version wrote since. Read `StateSnapshot.override` instead."""


class PreviewRecord(Document, frozen=True):
    """A preview's declaration. It includes the template's labels and spec, so that a removal needs no template."""

    template: str
    source_commit: str
    expires_at: Instant
    labels: Mapping[str, str] = {}
    spec: Data = {}
    extra: Data = {}


class StateRecord(Document, frozen=True):
    """The marker of an initialised state: state.yaml."""

    environment: str
    initialized_at: Instant
    initialized_by: str
    location: Data
    """Repository, refs and path the state was initialised at."""
    events: tuple[Data, ...] = ()
    moved: Data | None = None
    """The destination, time and author of a move, to redirect runners that still use this location."""
    extra: Data = {}
    project: Data | None = None
    """The project that owns the state; None in states written by earlier versions."""
    preview: PreviewRecord | None = None
