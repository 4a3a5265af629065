"""The values that a run reads from and writes to the state store, and the renaming of units in them.

A reconcile reads a `StateSnapshot`, pushes a `Batch` to its run ref as units start and finish, and ends by writing a
`Transition`. The store returns the transition's commits as `Landed`.

Snapshots are immutable. When `db` is renamed to `database`, or moves to another environment, `Renaming` therefore
builds a copy with the new address in the unit documents. If a dead run's ref still calls the unit `db`,
`with_stored_names` renames it there too.
"""

from collections.abc import Callable, Iterable, Iterator, Mapping
from typing import Any, Protocol, TypeVar

from msgspec import Struct

from nyl.core.clock import Instant
from nyl.core.structs import replace
from nyl.project.units import moved_from
from nyl.state.model.attestations import Attestations, receipts_digest
from nyl.state.model.coordination import Checkpoint, Lease, RunRecord
from nyl.state.model.documents import (
    Attempts,
    Data,
    DesiredUnit,
    EnvironmentRecord,
    Hold,
    Observation,
    ObservationType,
    ObservedUnit,
    Pause,
    Producer,
    Provenance,
    Settled,
    SourceOverride,
    StateRecord,
    UnitIdentity,
)
from nyl.state.model.promotions import PromotionRecord

_T = TypeVar("_T")
_ProducerRecord = TypeVar("_ProducerRecord", Provenance, Producer)

RENAMED = "renamed"
"""The state.yaml event that records an environment's previous name."""


class RunRef(Struct, frozen=True):
    """The contents of a run ref at one commit."""

    commit: str
    record: RunRecord
    desired: Mapping[str, DesiredUnit] = {}
    checkpoints: Mapping[str, Checkpoint] = {}


class StateSnapshot(Struct, frozen=True):
    """The state that decisions are based on, with the commits it was read from."""

    environment: str
    desired_commit: str
    observed_commit: str
    record: StateRecord
    """The file state.yaml, which marks the state as initialized."""
    environment_record: EnvironmentRecord | None = None
    """The environment as the last transition resolved it. None until the first transition."""
    desired: Mapping[str, DesiredUnit] = {}
    observed: Mapping[str, ObservedUnit] = {}
    lease: Lease | None = None
    lease_commit: str | None = None
    runs: Mapping[str, RunRef] = {}
    holds: Mapping[str, Hold] = {}
    """The holds that `nyl hold` has sent to the run that read this snapshot under the lease."""
    dead_holds: Mapping[str, Hold] = {}
    """The holds that were sent to dead runs and never recorded. The run that imports them applies the holds."""
    evidence: Mapping[str, RunRef] = {}
    """Imported run -> its checkpoints, kept on an "evidence ref" so that they can resolve an uncertain unit."""
    observations: Mapping[str, Mapping[ObservationType, Observation]] = {}
    """Unit -> its latest verification results."""
    attestations: Mapping[str, Attestations] = {}
    """Unit or `ENVIRONMENT_SCOPE` -> its stored attestations, which may be about earlier receipts."""
    promotions: Mapping[str, PromotionRecord] = {}
    """PromotionPath -> its latest record."""

    @property
    def settled(self) -> Settled | None:
        """The record that the environment is settled, or None if there is none or it is outdated.

        It is outdated if the source commit or a receipt has changed since, or if a unit has a condition.
        """
        record = self.environment_record
        if record is None or record.settled is None or record.settled.source_commit != record.source_commit:
            return None
        return record.settled if record.settled.receipts == receipts_digest(self.observed, record.ownership) else None

    @property
    def override(self) -> SourceOverride | None:
        """The record that --source selected the deployed commit, or None if there is none or it is outdated.

        An earlier nyl release leaves that record in place when it deploys another commit.
        """
        record = self.environment_record
        if record is None or record.override is None or record.override.source_commit != record.source_commit:
            return None
        return record.override

    @property
    def pause(self) -> Pause | None:
        """The recorded pause of automatic deployments, if any."""
        return self.override.pause if self.override else None

    @property
    def promotion_sequence(self) -> int:
        """The sequence number of the newest promotion, or 0."""
        return max((record.sequence for record in self.promotions.values()), default=0)


class LocalRun(Struct, frozen=True):
    """A --local run, which wrote only to the clone, with the state before and after its transition."""

    record: RunRecord
    headline: str
    before: StateSnapshot
    after: StateSnapshot


class Batch(Struct, frozen=True):
    """One push to the run ref: the results of finished units and the start records of the next ones.

    The run's record lists the units that are executing. The push adds those in `starting` to that list, and removes
    those in `checkpoints` and `withdrawn`.
    """

    checkpoints: Mapping[str, Checkpoint] = {}
    starting: Mapping[str, DesiredUnit] = {}
    deadline: Instant | None = None
    """The requested deadline of the lease and the run. By default, it can only extend the current one."""
    withdrawn: frozenset[str] = frozenset()
    """Units that have a start record but will not start."""
    approvals: Mapping[str, Data] = {}
    """Starting unit -> its approval record."""
    shortens: bool = False
    """Whether the deadline may also move closer. It must then leave enough time for all running units."""
    later: Callable[[], Mapping[str, Checkpoint]] = dict
    """Returns the results that arrived after the batch was built; by default, none.

    It is called during an outage, so that those results are saved and pushed with the batch.
    """


class Consumption(Struct, frozen=True):
    """The refs of dead runs that a transition deletes or keeps as evidence."""

    runs: frozenset[str] = frozenset()
    """The imported runs. Their run refs are deleted, and so are the refs on which they received holds."""
    retired: frozenset[str] = frozenset()
    """The subset of `runs` kept as evidence refs, because an uncertain unit may need their checkpoints."""
    evidence: frozenset[str] = frozenset()
    """The runs whose evidence refs are no longer needed, and are deleted."""


class Transition(Struct, frozen=True):
    """One run's change to the state refs: whole documents by unit name, and the commit message."""

    headline: str
    summary: Mapping[str, object]
    """Ordered. `units` prints as one line of JSON per unit; every other entry as one line."""
    trailers: Mapping[str, str]
    """Ordered. The store adds the Nyl-Read-* trailers."""
    environment: EnvironmentRecord | None = None
    desired: Mapping[str, DesiredUnit | None] = {}
    """None deletes a document."""
    observed: Mapping[str, ObservedUnit | None] = {}
    """None deletes a document with its artifacts, observations and attestations."""
    artifacts: Mapping[str, Mapping[str, Data]] = {}
    """Unit -> artifact name -> document, for every unit of `observed` whose receipt is new."""
    observations: Mapping[str, Mapping[ObservationType, Observation | None]] = {}
    """Unit -> verification results. None deletes an observation."""
    announces: bool = False
    """Whether the message announces an event, such as a broken lease. It is then committed even if no file changes."""
    consumes: Consumption = Consumption()
    record: StateRecord | None = None
    """The new state.yaml, if it changes."""
    ends: bool = False
    """Whether this transition ends the environment's state, by deleting all of its files. The history remains."""
    attestations: Mapping[str, Attestations | None] = {}
    """By unit or `ENVIRONMENT_SCOPE`. None deletes the file."""
    promotions: Mapping[str, PromotionRecord] = {}
    """By PromotionPath."""

    @property
    def empty(self) -> bool:
        """Whether there is nothing to write."""
        unit_documents = (self.desired, self.observed, self.observations)
        other_documents = (self.environment, self.attestations, self.promotions, self.record)
        changes_files = any(unit_documents) or any(other_documents) or self.ends
        return not (changes_files or self.announces)

    def desired_state(self, before: StateSnapshot) -> StateSnapshot:
        """Return a state with this transition's desired documents, and without the runs that it imports."""
        with_deletions = {**before.desired, **self.desired}
        desired = {unit: document for unit, document in with_deletions.items() if document is not None}
        return replace(
            before,
            environment_record=self.environment or before.environment_record,
            desired=desired,
            promotions={**before.promotions, **self.promotions},
            runs={run: ref for run, ref in before.runs.items() if run not in self.consumes.runs},
        )


class Landed(Struct, frozen=True):
    """The commits that a transition pushed to the desired and observed refs; None for a ref that it did not change."""

    desired: str | None
    observed: str | None


class StateOwner(Protocol):
    """The project that uses a state store. It lets the store reject the state of another project."""

    def record(self) -> Data:
        """Return the `project` field of state.yaml."""

    def is_recorded(self, record: StateRecord) -> bool:
        """Check whether state.yaml has the project's current path and URL."""

    def check(self, snapshot: StateSnapshot) -> None:
        """Raise NYL-STATE-FOREIGN if the state belongs to another project."""


def with_stored_names(runs: Mapping[str, RunRef], state: StateSnapshot) -> dict[str, RunRef]:
    """Return the runs with each unit renamed to the name that its uid has in the state.

    Names differ when a run died before it recorded a rename, or checkpointed a result after another run did. Pass the
    runs oldest first: a uid that the state lacks keeps the name from the first run that has it.
    """
    if not runs:
        return {}
    names_by_uid = {document.unit.uid: unit for unit, document in state.desired.items()}
    renamed_runs = {}
    for run, ref in runs.items():
        new_names: dict[str, str] = {}
        for name, uid in _uids_by_name(ref).items():
            stored_name = names_by_uid.setdefault(uid, name)
            if stored_name != name:
                new_names[name] = stored_name
        renamed_runs[run] = Renaming(state.environment, new_names).run(ref)
    return renamed_runs


def _uids_by_name(ref: RunRef) -> dict[str, str]:
    """Return the uids of the units that a run started, and of the producers that they read in the same environment."""
    producers = (producer for document in ref.desired.values() for producer in document.provenance.values())
    uids = {producer.unit: producer.uid for producer in producers if producer.environment is None}
    uids |= {unit: document.unit.uid for unit, document in ref.desired.items() if document.unit.uid}
    return uids


class Renaming(Struct, frozen=True):
    """New names or environments for units of `environment`.

    The methods return rewritten copies. A consumer's references to its producers are rewritten too, which preserves the
    teardown order.
    """

    environment: str
    names: Mapping[str, str] = {}
    """Old unit name -> new unit name."""
    environments: Mapping[str, str] = {}
    """Old unit name -> the environment that the unit moves to."""

    def name(self, unit: str) -> str:
        """Return a unit's new name."""
        return self.names.get(unit, unit)

    def rekey(self, entries: Mapping[str, _T]) -> dict[str, _T]:
        """Return entries by new unit name.

        If `db` becomes `database`, any existing entry of `database` is dropped, unless that unit is renamed too.
        """
        new_names = set(self.names.values())
        overwritten = new_names - self.names.keys()
        return {self.name(unit): entry for unit, entry in entries.items() if unit not in overwritten}

    def snapshot(self, state: StateSnapshot) -> StateSnapshot:
        """Return a state with its unit documents rewritten. Its commits still contain the old names."""
        if not (self.names or self.environments):
            return state
        observations = {
            unit: {kind: replace(document, unit=self._identity(document.unit)) for kind, document in by_type.items()}
            for unit, by_type in state.observations.items()
        }
        return replace(
            state,
            desired=self.rekey({unit: self._desired(document) for unit, document in state.desired.items()}),
            observed=self.rekey({unit: self._observed(document) for unit, document in state.observed.items()}),
            observations=self.rekey(observations),
            attestations=self.rekey(state.attestations),
            # `Evidence` is a lazy mapping, so a ref is read and renamed only when it is looked up.
            evidence=Evidence(lambda run: self.run(state.evidence[run]), state.evidence),
        )

    def run(self, ref: RunRef) -> RunRef:
        """Return a run with its start records and checkpoints rewritten."""
        if not self.names:
            return ref
        record = ref.record
        results = {
            unit: replace(checkpoint, observed=self._observed(checkpoint.observed))
            for unit, checkpoint in ref.checkpoints.items()
        }
        return replace(
            ref,
            record=replace(record, executing=self.rekey(record.executing), approvals=self.rekey(record.approvals)),
            desired=self.rekey({unit: self._desired(document) for unit, document in ref.desired.items()}),
            checkpoints=self.rekey(results),
        )

    def _identity(self, unit: UnitIdentity) -> UnitIdentity:
        return replace(unit, environment=self.environments.get(unit.name, self.environment), name=self.name(unit.name))

    def _desired(self, document: DesiredUnit) -> DesiredUnit:
        unit = self._identity(document.unit)
        is_renamed = unit.name != document.unit.name
        return replace(
            document,
            unit=unit,
            former_names=former_names(document, unit.name) if is_renamed else document.former_names,
            spec=self._spec(document.spec, unit),
            resolved_spec=self._spec(document.resolved_spec, unit),
            provenance=self._provenance(document.provenance, unit),
            attempts=self._attempts(document.attempts, unit) if document.attempts else None,
        )

    def _attempts(self, attempts: Attempts, consumer: UnitIdentity) -> Attempts:
        producers = tuple(self._readdressed(producer, consumer) for producer in attempts.producers)
        succeeded = self._desired(attempts.succeeded) if attempts.succeeded else None
        versions = tuple(map(self._desired, attempts.versions))
        return replace(attempts, producers=producers, succeeded=succeeded, versions=versions)

    def _observed(self, document: ObservedUnit) -> ObservedUnit:
        unit = self._identity(document.unit)
        receipt = document.receipt
        if receipt is not None:
            receipt = replace(receipt, provenance=self._provenance(receipt.provenance, unit))
        return replace(document, unit=unit, receipt=receipt)

    def _provenance(self, provenance: Mapping[str, Provenance], consumer: UnitIdentity) -> dict[str, Provenance]:
        return {pointer: self._readdressed(producer, consumer) for pointer, producer in provenance.items()}

    def _readdressed(self, producer: _ProducerRecord, consumer: UnitIdentity) -> _ProducerRecord:
        unit, environment = self._new_address(producer.unit, producer.environment, consumer)
        return replace(producer, unit=unit, environment=environment)

    def _spec(self, spec: Data, consumer: UnitIdentity) -> Data:
        if not spec.get("dependsOn"):
            return spec
        return {**spec, "dependsOn": [self._dependency(entry, consumer) for entry in spec["dependsOn"]]}

    def _dependency(self, entry: Any, consumer: UnitIdentity) -> Any:
        fields = {"unit": entry} if isinstance(entry, str) else entry
        unit, environment = self._new_address(fields["unit"], fields.get("environment"), consumer)
        if environment is not None:
            return {**fields, "unit": unit, "environment": environment}
        return unit if isinstance(entry, str) else {**fields, "unit": unit}

    def _new_address(self, unit: str, environment: str | None, consumer: UnitIdentity) -> tuple[str, str | None]:
        """Return the new name and environment with which `consumer` refers to a producer.

        A reference such as `db` has the environment None, which means the consumer's. It keeps that form while both
        units are in one environment. If only `db` moves to `shared`, the reference becomes `shared/db`.
        """
        if environment not in (None, self.environment):  # another environment's unit is not affected
            return unit, environment
        new_environment = self.environments.get(unit, self.environment)
        if environment is None and new_environment == consumer.environment:
            return self.name(unit), None
        return self.name(unit), new_environment


class Evidence(Mapping[str, RunRef]):
    """Evidence refs by run, read lazily because most commands do not need them."""

    def __init__(self, read: Callable[[str], RunRef], runs: Iterable[str]) -> None:
        self._read = read
        self._known: dict[str, RunRef] = {}
        self._runs = sorted(runs)

    def __getitem__(self, run: str) -> RunRef:
        """Read a run's evidence ref. Raises NYL-STATE-CORRUPT and NYL-STATE-VERSION."""
        if run not in self._known:
            self._known[run] = self._read(run)
        return self._known[run]

    def __iter__(self) -> Iterator[str]:
        return iter(self._runs)

    def __len__(self) -> int:
        return len(self._runs)


def former_names(document: DesiredUnit, name: str | None = None) -> tuple[str, ...]:
    """Return a unit's earlier names, oldest first. If it is about to be renamed to `name`, its present name is one.

    The recorded `spec.movedFrom` counts too. Earlier nyl releases stored nothing else, and it can list names under
    which this environment never deployed the unit.
    """
    all_names = dict.fromkeys((*document.former_names, *moved_from(document.spec), document.unit.name))
    current_name = name or document.unit.name
    return tuple(other for other in all_names if other != current_name)


def environment_names(record: StateRecord) -> frozenset[str]:
    """Return an environment's current and previous names."""
    previous = (str(event.get("environment")) for event in record.events if event.get("event") == RENAMED)
    return frozenset((record.environment, *previous))
