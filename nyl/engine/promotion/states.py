"""Read an environment's versions from the history of nyl's state.

nyl's state has two refs. The desired ref has the units' specs and the environment's record, and the observed ref has
the receipts and attestations. A `Revision` is a commit of either. Its trailers name the command and run that wrote it.

In an environment that has attestations or is promoted from, a complete reconcile writes the field `settled` to that
record. Each commit that adds or changes the field starts a version:

    desired     d1: settled on commit A                       d2: settled on commit B
    observed    o1: receipts of A        o2: `qa` passes      o3: receipts of B

`SettledVersions` lists d2 and d1. The version of d1 lasts through o1 and o2, so it has the pass. It *ends* at o3,
where a receipt changes. Both refs are read from the tip backwards, so o3 has the `position` 0, and o1 has 2.

`snapshot` has nyl's state at the refs' tips. An attestation's *scope* is its unit's name, or `ENVIRONMENT_SCOPE`.
"""

from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass
from functools import cached_property
from itertools import pairwise
from typing import NamedTuple

from nyl.core.clock import Instant
from nyl.core.structs import replace
from nyl.engine.model.results import AttestationReport
from nyl.engine.prepare.states.states import States
from nyl.engine.prepare.states.timeline import Revision, RevisionReader, Timeline
from nyl.engine.rules.executions.drift import DRIFTED
from nyl.engine.rules.promotions.attestation_status import document_reports, environment_attestation_names
from nyl.engine.rules.removal.lifecycle import is_tombstone
from nyl.project.resources import Environment
from nyl.state.model import former_names
from nyl.state.model.attestations import (
    ENVIRONMENT_SCOPE,
    Attestation,
    AttestationResult,
    Attestations,
    Subject,
    declared_names,
    document_for,
    receipt_subject,
    results_for,
)
from nyl.state.model.commit_message import (
    ENVIRONMENT,
    INTERRUPTED_AT,
    OPERATION,
    READ_OBSERVED,
    RUN_ID,
    SOURCE_COMMIT,
    parse_transition,
)
from nyl.state.model.documents import Data, DesiredUnit, EnvironmentRecord, ObservationType, ObservedUnit, Settled
from nyl.state.model.lease import dead_runs, needs_import, recorded_runs
from nyl.state.model.paths import FileRole
from nyl.state.model.promotions import PromotionRecord
from nyl.state.model.snapshot import StateSnapshot
from nyl.state.storage import codec
from nyl.state.store import StateStore


class Drift(NamedTuple):
    """A period in which a unit was recorded as drifted. `cleared` is None while it lasts."""

    found: Instant
    cleared: Instant | None


class AnnouncedFailure(NamedTuple):
    """A `fail` from `nyl attest` that is recorded only in a commit message. `commit` is the tested source commit.

    This happens if that commit was not the deployed one, for example, or if another run had the lease.
    """

    scope: str
    name: str
    commit: str
    attestation: Attestation


class SettledVersions:
    """An environment's versions as of `snapshot`, newest first.

    Iteration deepens a shallow clone as needed, and can raise NYL-SOURCE-MISSING and NYL-REMOTE-UNAVAILABLE.
    """

    def __init__(self, store: StateStore, snapshot: StateSnapshot) -> None:
        self.snapshot = snapshot
        self.reader = RevisionReader(store.access)
        self.desired = Timeline(store.access, snapshot.desired_commit, FileRole.DESIRED)
        self.observed = Timeline(store.access, snapshot.observed_commit, FileRole.OBSERVED)
        self._states: dict[str, SettledVersion | None] = {}
        self._announced: dict[str, AnnouncedFailure | None] = {}

    def __iter__(self) -> Iterator[SettledVersion]:
        return filter(None, map(self._state, self.desired))

    @cached_property
    def current(self) -> SettledVersion | None:
        """The version that the environment has now, if it is settled."""
        settled = self.snapshot.settled
        newest = next(iter(self), None) if settled else None
        return newest if newest and newest.settled == settled else None

    def named(self, desired_commit: str) -> SettledVersion | None:
        """Return the version of a full or abbreviated desired commit, at any age."""
        revision = next((revision for revision in self.desired if revision.commit.startswith(desired_commit)), None)
        return self._state(revision) if revision else None

    def promotions_at(self, revision: Revision) -> dict[str, PromotionRecord]:
        """Return the promotions into the environment that a desired commit records, by the PromotionPath's name."""
        records = {
            path: self.reader.read(codec.PROMOTION_RECORD, revision, revision.paths.promotion(path))
            for path in self.snapshot.promotions
        }
        return {path: record for path, record in records.items() if record}

    def announced_failure(self, revision: Revision) -> AnnouncedFailure | None:
        """Return the `fail` in the message of an observed commit, if it has one for this environment."""
        if revision.trailers.get(OPERATION) != "attest" or SOURCE_COMMIT not in revision.trailers:
            return None
        if revision.commit not in self._announced:
            self._announced[revision.commit] = self._read_announcement(revision)
        return self._announced[revision.commit]

    def _read_announcement(self, revision: Revision) -> AnnouncedFailure | None:
        summary = parse_transition(self.reader.access.message(revision.commit)).summary
        entry = summary.get("attestation", {})
        # Other environments, and other projects with the same environment name, may share the ref.
        is_this_environment = revision.trailers.get(ENVIRONMENT) in former_names.environment_names(self.snapshot.record)
        is_only_in_message = "at" in entry  # a result that is stored in a file has its time there
        if not (is_this_environment and is_only_in_message and entry.get("directory", "") == revision.paths.path):
            return None
        reason = summary.get("requested", {}).get("reason", "")
        at = Instant.parse(entry["at"])
        result = Attestation(AttestationResult.FAIL, at, entry.get("source", ""), reason, entry.get("url", ""))
        scope = entry.get("unit", ENVIRONMENT_SCOPE)
        return AnnouncedFailure(scope, entry["name"], revision.trailers[SOURCE_COMMIT], result)

    def _state(self, revision: Revision) -> SettledVersion | None:
        if revision.commit not in self._states:
            self._states[revision.commit] = self._version_started_by(revision)
        return self._states[revision.commit]

    def _version_started_by(self, revision: Revision) -> SettledVersion | None:
        record = self._record_if_settled(revision)
        # An older nyl release may have changed the source commit without clearing `settled`.
        if record is None or record.settled is None or record.settled.source_commit != record.source_commit:
            return None
        previous = self._record_if_settled(self.desired.parent(revision))
        # A commit that only keeps `settled`, such as that of a hold, adds no version.
        if RUN_ID not in revision.trailers or (previous and previous.settled == record.settled):
            return None
        observed = self._observed_revision(revision)
        return SettledVersion(record.settled, record, self, revision, observed) if observed else None

    def _record_if_settled(self, revision: Revision | None) -> EnvironmentRecord | None:
        """Return the environment's record, or None without parsing it if its text lacks the word `settled`."""
        if revision is None:
            return None
        return self.reader.read(codec.ENVIRONMENT_RECORD, revision, revision.paths.environment, containing=b"settled")

    def _observed_revision(self, desired: Revision) -> Revision | None:
        """Return the first observed commit that a desired commit's run wrote, or else the one that it read."""
        oldest_written = None
        for revision in self.observed:  # from the tip back to the commit that the run read
            if revision.commit == desired.trailers.get(READ_OBSERVED):
                return oldest_written or revision
            if revision.trailers.get(RUN_ID) == desired.trailers[RUN_ID]:
                oldest_written = revision
        return oldest_written


def scope_label(scope: str) -> str:
    """Return a unit name, or `environment` for `ENVIRONMENT_SCOPE`."""
    return "environment" if scope == ENVIRONMENT_SCOPE else scope


def declared_attestations(snapshot: StateSnapshot) -> dict[str, tuple[str, ...]]:
    """Return the attestation names that are declared now, like `SettledVersion.declared`."""
    record = snapshot.environment_record
    units = {unit: snapshot.desired[unit] for unit in (record.ownership if record else ()) if unit in snapshot.desired}
    return _declared(record, units)


@dataclass(frozen=True, eq=False)
class SettledVersion:
    """A version: a source commit that ran completely, with its receipts and attestations.

    Documents are read on demand. `declared` lists the attestations that should be tested, `results` has the stored
    results, and `attestations` combines both for display.
    """

    settled: Settled
    record: EnvironmentRecord
    _states: SettledVersions
    _desired: Revision
    _observed: Revision

    @property
    def desired_commit(self) -> str:
        """The commit that added or changed `settled`. It identifies the version."""
        return self._desired.commit

    @property
    def observed_commit(self) -> str:
        """The observed commit that the run wrote or read."""
        return self._observed.commit

    @property
    def run(self) -> str:
        """The run that settled the environment."""
        return self._desired.trailers[RUN_ID]

    @property
    def position(self) -> int:
        """The distance from the desired ref's tip. An older version has a higher position."""
        return self._desired.position

    @property
    def observed_position(self) -> int:
        """The distance of `observed_commit` from the observed ref's tip."""
        return self._observed.position

    @cached_property
    def promotions(self) -> Mapping[str, PromotionRecord]:
        """The promotions that the environment had received when it settled, by the PromotionPath's name."""
        return self._states.promotions_at(self._desired)

    @cached_property
    def _lifetime(self) -> list[Revision]:
        """The observed commits from the version's own to the last one before `_is_ended_by`, oldest first."""
        lifetime = [self._observed]
        for parent, revision in pairwise(self._states.observed.since(self._observed)):
            if self._is_ended_by(parent, revision):
                break
            lifetime.append(revision)
        return lifetime

    def _is_ended_by(self, parent: Revision, revision: Revision) -> bool:
        """Return whether an observed commit changes a receipt of this version, or adds a condition to any unit."""
        reader = self._states.reader

        def changes_receipt(unit: str) -> bool:
            return receipt_subject(reader.observed(parent, unit)) != receipt_subject(reader.observed(revision, unit))

        def has_condition(at: Revision, unit: str) -> bool:
            observed = reader.observed(at, unit, containing=b"condition")
            return observed is not None and observed.condition is not None

        changed = reader.changed_units(parent, revision)
        if any(changes_receipt(unit) for unit in self.record.ownership if unit in changed):
            return True
        return any(has_condition(revision, unit) and not has_condition(parent, unit) for unit in changed)

    @property
    def ended_at(self) -> Instant | None:
        """When a receipt changed, a condition was added, or drift was found that has not been cleared.

        It is never before the environment settled. If a dead run caused the change, it is the start of that run.
        """
        ends = [drift.found for drift in self.drifts if drift.cleared is None]
        # The observed commit that follows `_lifetime`, if there is one, has ended the version.
        _last_revision, *later_revisions = self._states.observed.since(self._lifetime[-1])
        if later_revisions:
            ending = later_revisions[0]
            interrupted = ending.trailers.get(INTERRUPTED_AT)
            ends.append(Instant.parse(interrupted) if interrupted else ending.at)
        return max(min(ends), self.settled.since) if ends else None

    @cached_property
    def drifts(self) -> tuple[Drift, ...]:
        """The periods in which `nyl verify` had recorded drift of these receipts, oldest first."""
        first = self._first_with_same_receipts()
        drifts: list[Drift] = []
        for revision in self._states.observed.since(first):
            is_after_end = revision.position < self._lifetime[-1].position
            if is_after_end:
                break
            # Production keeps its drift through a release, so a version may have it from the start.
            if revision.commit == first.commit or revision.trailers.get(OPERATION) == "verify":
                drifted_since = self._drifted_since(revision)
                is_open = bool(drifts) and drifts[-1].cleared is None
                if drifted_since and not is_open:
                    drifts.append(Drift(drifted_since, cleared=None))
                elif is_open and not drifted_since:
                    drifts[-1] = Drift(drifts[-1].found, cleared=revision.at)
        return tuple(drifts)

    @property
    def has_drift(self) -> bool:
        """Whether the latest drift has not been cleared."""
        return bool(self.drifts) and self.drifts[-1].cleared is None

    def _first_with_same_receipts(self) -> Revision:
        """Return the observed commit at `settled.since`, the time when the environment settled with these receipts.

        Suppose that commit B changes no unit. Its version then has the receipts and the `since` of A's. The time since
        A counts towards the soak time of B, and so does any drift in that time.
        """
        first = self._observed
        since = self.settled.since.epoch_seconds
        while first.at.epoch_seconds > since and (parent := self._states.observed.parent(first)):
            first = parent
        return first

    def _drifted_since(self, revision: Revision) -> Instant | None:
        """Return the time of the oldest drift that an observed commit has for any of the version's units."""
        read = self._states.reader.read
        kind = ObservationType.DRIFT.value
        found = (
            read(codec.OBSERVATION, revision, revision.paths.observation(unit, kind), containing=DRIFTED.encode())
            for unit in self.record.ownership
        )
        return min((each.at for each in found if each and each.status == DRIFTED), default=None)

    def soaked_until(self, now: Instant) -> Instant:
        """Return the time up to which the version is known to have run unchanged: its end, or else `now`.

        A run whose results are not in nyl's state yet may have changed a unit, so its start counts if that is earlier.
        The exception is a dead run that left nothing to import.
        """
        lease = self._states.snapshot.lease
        runs = self._states.snapshot.runs
        already_recorded = recorded_runs(lease, {run: ref.commit for run, ref in runs.items()})
        without_effects = {run for run in dead_runs(lease, runs, now) if not needs_import(runs[run])}
        may_have_changed_units = runs.keys() - already_recorded - without_effects
        starts = [runs[run].record.started_at for run in may_have_changed_units]
        return min([self.ended_at or now, *starts])

    def desired(self, unit: str) -> DesiredUnit | None:
        """Return a unit's desired document; None outside the ownership set."""
        if unit not in self.record.ownership:
            return None
        return self._states.reader.read(codec.DESIRED_UNIT, self._desired, self._desired.paths.desired(unit))

    def observed(self, unit: str) -> ObservedUnit | None:
        """Return a unit's observed document; None outside the ownership set."""
        return self._states.reader.observed(self._observed, unit) if unit in self.record.ownership else None

    def artifact(self, unit: str, name: str) -> Data | None:
        """Return an artifact of a unit's receipt, if it has one with that name."""
        observed = self.observed(unit)
        documents = self._states.reader.access.documents
        digest = observed.receipt.artifacts.get(name) if observed and observed.receipt else None
        return documents.artifact(self.observed_commit, unit, name, digest, self._observed.paths) if digest else None

    @cached_property
    def declared(self) -> Mapping[str, tuple[str, ...]]:
        """The declared attestation names, by unit or `ENVIRONMENT_SCOPE`. Scopes without any are omitted."""
        reader = self._states.reader
        files = reader.files(self._desired, self.record.ownership)[FileRole.DESIRED]
        documents = reader.read_many(codec.DESIRED_UNIT, files, containing=b"attestations")
        return _declared(self.record, documents)

    def held_changes(self, units: Iterable[str]) -> tuple[str, ...]:
        """Return those of `units` whose change or removal at the version's commit a hold has kept back."""
        reader = self._states.reader
        files = reader.files(self._desired, units)[FileRole.DESIRED]
        documents = reader.read_many(codec.DESIRED_UNIT, files, containing=b"hold")
        held_back = (unit for unit, each in documents.items() if each.hold and (each.hold.pending or each.deletion))
        # A teardown changes no receipt of a declared unit, so the version outlasts the hold of a removed one.
        remaining = {unit for unit, each in self._states.snapshot.desired.items() if not is_tombstone(each)}
        return tuple(sorted(remaining.union(self.record.ownership).intersection(held_back)))

    @cached_property
    def unit_attestations(self) -> Mapping[str, Attestations]:
        """Each unit's last attestation document before the version's end, unless it tested another receipt."""
        reader = self._states.reader
        by_role = reader.files(self._lifetime[-1], self.record.ownership)
        files = by_role[FileRole.ATTESTATIONS]
        observed_files = by_role[FileRole.OBSERVED]
        observed = reader.read_many(codec.OBSERVED_UNIT, {unit: observed_files[unit] for unit in files})
        stored = reader.read_many(codec.ATTESTATIONS, files)
        return {unit: each for unit, each in stored.items() if document_for(each, receipt_subject(observed[unit]))}

    @cached_property
    def results(self) -> Mapping[str, Mapping[str, Attestation]]:
        """The last results before the version's end, by scope like `declared`. They can include undeclared names."""
        results = {unit: document.results for unit, document in self.unit_attestations.items()}
        results[ENVIRONMENT_SCOPE] = self._environment_results()
        return {scope: by_name for scope, by_name in results.items() if by_name}

    def _environment_results(self) -> dict[str, Attestation]:
        # Adding a unit starts a newer version without ending this one, and that version's results can replace the
        # file. So read the file at every commit, and keep the results for this version's receipts.
        results: dict[str, Attestation] = {}
        for revision in self._lifetime:
            stored = self._states.reader.read(
                codec.ATTESTATIONS, revision, revision.paths.attestations(ENVIRONMENT_SCOPE)
            )
            results.update(results_for(stored, Subject(receipts=self.settled.receipts)))
        return results

    @cached_property
    def attestations(self) -> Mapping[str, tuple[AttestationReport, ...]]:
        """The status of every declared or recorded name, by scope. It includes later announced failures."""
        announced = filter(None, map(self._states.announced_failure, self._states.observed.since(self._observed)))
        failures = [failure for failure in announced if failure.commit == self.settled.source_commit]
        reports = {}
        for scope in sorted({*self.declared, *self.results}):
            results = dict(self.results.get(scope, {}))
            for failure in (failure for failure in failures if failure.scope == scope):
                if failure.name not in results or results[failure.name].at <= failure.attestation.at:
                    results[failure.name] = failure.attestation
            # A unit's stored document adds why a result is pending. Other scopes get an empty one.
            stored = self.unit_attestations.get(scope, Attestations(Subject(), results={}))
            names = dict.fromkeys((*self.declared.get(scope, ()), *results))
            reports[scope] = document_reports(names, replace(stored, results=results))
        return reports


def _declared(record: EnvironmentRecord | None, units: Mapping[str, DesiredUnit]) -> dict[str, tuple[str, ...]]:
    declared = {unit: declared_names(document.spec) for unit, document in units.items()}
    declared[ENVIRONMENT_SCOPE] = environment_attestation_names(record)
    return {scope: names for scope, names in declared.items() if names}


def read_versions(states: States, environment: Environment) -> SettledVersions:
    """Read an environment's versions without its lease."""
    store, snapshot = states.read(environment)
    store.check_project(snapshot)
    return SettledVersions(store, snapshot)
