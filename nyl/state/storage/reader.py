"""Read and validate an environment's documents from Git, without parsing unchanged YAML again.

Reading a file takes two steps. *Parsing* turns its YAML into a dict, and *decoding* turns the dict into a typed
document, such as an `ObservedUnit`. There are two caches:

* `DocumentReader.state` caches the decoded documents of the last state that it read, in memory and on disk. If a run
  then records a result for `db`, only the files of `db` have new blob IDs, and only those files are read again.
* `read_document` and `read_by_unit` read individual files, such as a lease. They cache the dicts on disk by blob ID.

Each type of file has a `FileRole`, a `Codec` that decodes it, and a `Section` in the cached state. A section maps each
file's key to its blob ID and document. The key is usually the name of a unit or a PromotionPath. An observation's key
is its type, a NUL and its unit. The key of state.yaml is its branch, and the key of environment.yaml is ''.
"""

from collections.abc import Iterable, Mapping
from typing import Any

from msgspec import Struct

from nyl.core.cache import Cache, CacheTable
from nyl.core.canonical import digest
from nyl.core.diagnostics import NylError
from nyl.core.structs import replace
from nyl.core.system import collector_paused
from nyl.git.objects import ObjectReader
from nyl.git.trees import TreeEntry
from nyl.state.model.attestations import Attestations
from nyl.state.model.coordination import Checkpoint
from nyl.state.model.documents import (
    Attempts,
    Data,
    DesiredUnit,
    EnvironmentRecord,
    Observation,
    ObservationType,
    ObservedUnit,
    Receipt,
    SecretRanges,
    StateRecord,
    Work,
)
from nyl.state.model.paths import DESIRED_ROLES, OBSERVED_ROLES, FileRole, StateFile, StatePaths
from nyl.state.model.promotions import PromotionRecord
from nyl.state.model.snapshot import Transition
from nyl.state.storage import codec
from nyl.state.storage.cached_state import CachedState, Section, StateCache, TreeIds
from nyl.state.storage.codec import Codec, Origin, check_environment, check_unit, corrupt
lazy from nyl.core.masking import located_secrets
lazy from nyl.core.yaml import io as yamlio

_ENVIRONMENT_KEY = ""
"""The key of environment.yaml, which has neither a unit nor a name."""
OBSERVATION_SEPARATOR = "\0"
"""Separates an observation's type from its unit. It cannot occur in a name."""
_DESIRED_BRANCH, _OBSERVED_BRANCH = FileRole.DESIRED.value, FileRole.OBSERVED.value
ROLES_BY_BRANCH = {_DESIRED_BRANCH: DESIRED_ROLES, _OBSERVED_BRANCH: OBSERVED_ROLES - {FileRole.ARTIFACT}}
"""The roles of the files to read from the branches `desired` and `observed`. Artifacts are read only on demand."""


class StoredFile(Struct, frozen=True):
    """A file of a state or run ref."""

    origin: Origin
    blob: str


Tree = Mapping[str, TreeEntry]
"""One commit's files by path."""
Files = Mapping[FileRole, Mapping[str, StoredFile]]
"""A state's files by role, and then by their key in the role's section."""


class StateDocuments(Struct, frozen=True):
    """All of an environment's documents in two commits."""

    record: StateRecord | None
    environment_record: EnvironmentRecord | None
    desired: Mapping[str, DesiredUnit]
    observed: Mapping[str, ObservedUnit]
    observations: Mapping[str, Mapping[ObservationType, Observation]]
    """Each unit's latest results of `nyl verify`, such as drift."""
    attestations: Mapping[str, Attestations] = {}
    promotions: Mapping[str, PromotionRecord] = {}


class _SecretCollector(Struct, frozen=True):
    """Adds the GitHub secrets in stored documents to `found`, so that a job can mask them in its logs.

    Suppose that an output of `db` is a URL with a secret password. The receipt's `secret_ranges` say which characters
    those are, so even a job that has not been given the secret can cut it out of the URL.
    """

    found: set[str]
    _artifact_ranges: dict[str, tuple[tuple[int, int], ...]] = {}
    """The positions from each receipt, by artifact digest. The artifact itself is read later, on demand."""

    def collect(self, document: object) -> None:
        """Add the secrets in a document, and in the documents that it contains."""
        match document:
            case DesiredUnit():
                self._add(document.resolved_spec, document.secret_ranges)
                self.collect(document.attempts)
            case Attempts():  # the desired documents of earlier executions
                for earlier in (document.succeeded, *document.versions):
                    self.collect(earlier)
            case ObservedUnit(receipt=Receipt() as receipt):
                self._add(receipt.outputs, receipt.secret_ranges)
                for name in receipt.artifact_secret_ranges.keys() & receipt.artifacts.keys():
                    self._artifact_ranges[receipt.artifacts[name]] = receipt.artifact_secret_ranges[name]
            case Checkpoint():
                self.collect(document.observed)
            case PromotionRecord():
                self._add(document.plain_values, document.secret_ranges)

    def collect_artifact(self, checksum: str, artifact: Data) -> None:
        """Add the secrets in an artifact whose receipt was collected. `checksum` is the artifact's digest."""
        if ranges := self._artifact_ranges.get(checksum):
            self._add({checksum: artifact}, {checksum: ranges})  # `_add` pairs values and ranges by key.

    def _add(self, values: Data, ranges: SecretRanges) -> None:
        if ranges:
            self.found.update([*located_secrets(values, ranges)])


class DocumentReader:
    """Reads the documents of one environment. Raises NYL-STATE-CORRUPT and NYL-STATE-VERSION, with the file and commit.

    A stored value, such as a URL, can contain a GitHub secret. The reader adds those to `secrets`, for log masking.
    """

    def __init__(
        self, objects: ObjectReader, cache: Cache, environment: str, paths: StatePaths, secrets: set[str]
    ) -> None:
        self._objects = objects
        self._secret_collector = _SecretCollector(secrets)
        self._parsed_yaml_cache = CacheTable[dict[str, Any]](cache, "state", 1, dict[str, Any])  # name and version
        self._environment = environment
        self._paths = paths
        self._state_cache = StateCache(cache, environment)
        self._last_state: CachedState | None = None
        self._decoded_from_run_refs: dict[int, object] = {}
        """The documents that `_with_written` need not decode again, by `id()`. The values prevent an ID's reuse."""

    def state(self, desired_commit: str, observed_commit: str) -> StateDocuments:
        """Read all state documents. `record` is None unless both commits have state.yaml."""
        tree_ids = self.object_id(desired_commit, self._paths.path), self.object_id(observed_commit, self._paths.path)
        with collector_paused():  # Python's garbage collector would scan the many new objects repeatedly
            cached = self._recall_last_state()
            if cached.trees != tree_ids:
                cached = self._update_state_cache(tree_ids, self._state_files(desired_commit, observed_commit), cached)
        for section in (cached.desired, cached.observed, cached.promotions):
            for document in section.documents.values():
                self._secret_collector.collect(document)
        records_by_branch = cached.states.documents  # the state.yaml of each branch
        is_on_both_branches = records_by_branch.keys() == ROLES_BY_BRANCH.keys()
        return StateDocuments(
            record=records_by_branch[_DESIRED_BRANCH] if is_on_both_branches else None,
            environment_record=cached.environments.documents.get(_ENVIRONMENT_KEY),
            desired=cached.desired.documents,
            observed=cached.observed.documents,
            observations=observations_by_unit(cached.observations.documents),
            attestations=cached.attestations.documents,
            promotions=cached.promotions.documents,
        )

    def cache_transition(self, desired_commit: str, observed_commit: str, transition: Transition) -> None:
        """Cache the state that `transition` has just written, reusing the documents that are still in memory."""
        tree_ids = self.object_id(desired_commit, self._paths.path), self.object_id(observed_commit, self._paths.path)
        with collector_paused():
            files = self._state_files(desired_commit, observed_commit)
            before = self._recall_last_state()
            environments = {_ENVIRONMENT_KEY: transition.environment} if transition.environment else {}
            cached = replace(
                before,
                environments=self._with_written(
                    codec.ENVIRONMENT_RECORD, environments, files[FileRole.ENVIRONMENT], before.environments
                ),
                desired=self._with_written(
                    codec.DESIRED_UNIT, transition.desired, files[FileRole.DESIRED], before.desired
                ),
                observed=self._with_written(
                    codec.OBSERVED_UNIT, transition.observed, files[FileRole.OBSERVED], before.observed
                ),
                observations=self._with_written(
                    codec.OBSERVATION, observations_by_key(transition), files[FileRole.OBSERVATION], before.observations
                ),
            )
            # Read the other changed files, such as attestations and promotions, from Git, and cache the whole state.
            self._update_state_cache(tree_ids, files, cached)

    def _with_written[T](
        self, wanted: Codec[T], changed: Mapping[str, T | None], files: Mapping[str, StoredFile], before: Section[T]
    ) -> Section[T]:
        """Return the section `before` with the newly written documents. In `changed`, None marks a deleted file."""
        written = {key: document for key, document in changed.items() if document is not None}
        blobs = {key: files[key].blob for key in written}
        as_read: dict[str, T] = {}
        for key, document in written.items():
            if id(document) in self._decoded_from_run_refs:
                as_read[key] = document  # This run copied it from a dead run's ref, so it was already read from Git.
            else:
                # Encode and decode the document, so that it equals what another process would read from Git.
                as_read[key] = codec.round_tripped(wanted, document, files[key].origin)
        return Section({**before.blobs, **blobs}, {**before.documents, **as_read})

    def _recall_last_state(self) -> CachedState:
        if self._last_state is None:
            self._last_state = self._state_cache.recall()
        return self._last_state

    def _update_state_cache(self, tree_ids: TreeIds, files: Files, cached: CachedState) -> CachedState:
        self._last_state = CachedState(
            tree_ids,
            self._updated_section(codec.STATE_RECORD, files[FileRole.STATE], cached.states),
            self._updated_section(codec.ENVIRONMENT_RECORD, files[FileRole.ENVIRONMENT], cached.environments),
            self._updated_section(codec.DESIRED_UNIT, files[FileRole.DESIRED], cached.desired),
            self._updated_section(codec.OBSERVED_UNIT, files[FileRole.OBSERVED], cached.observed),
            self._updated_section(codec.OBSERVATION, files[FileRole.OBSERVATION], cached.observations),
            self._updated_section(codec.ATTESTATIONS, files[FileRole.ATTESTATIONS], cached.attestations),
            self._updated_section(codec.PROMOTION_RECORD, files[FileRole.PROMOTION], cached.promotions),
        )
        self._state_cache.keep(self._last_state)
        return self._last_state

    def _updated_section[T](self, wanted: Codec[T], files: Mapping[str, StoredFile], cached: Section[T]) -> Section[T]:
        changed_files = {key: file for key, file in files.items() if cached.blobs.get(key) != file.blob}
        parsed_by_blob = self._parse_blobs({file.blob: file.origin for file in changed_files.values()})
        changed = self._check_and_decode(wanted, parsed_by_blob, changed_files)
        documents = {key: changed[key] if key in changed else cached.documents[key] for key in files}
        return Section({key: file.blob for key, file in files.items()}, documents)

    def _state_files(self, desired_commit: str, observed_commit: str) -> Files:
        listings = {commit: self.tree(commit) for commit in dict.fromkeys((desired_commit, observed_commit))}
        desired = (desired_commit, listings[desired_commit])
        observed = (observed_commit, listings[observed_commit])
        return state_files(self._paths, desired, observed)

    def state_record(self, commit: str) -> StateRecord | None:
        """Read a commit's state.yaml, if it has one."""
        blob = self.object_id(commit, self._paths.state)
        return (
            self.read_document(codec.STATE_RECORD, StoredFile(Origin(commit, self._paths.state), blob))
            if blob
            else None
        )

    def read_document[T](self, wanted: Codec[T], file: StoredFile) -> T:
        """Read one document of the `wanted` type."""
        return self._decode(wanted, self._parse_with_cache([file]), file)

    def read_by_unit[T](self, wanted: Codec[T], files: Mapping[str, StoredFile]) -> dict[str, T]:
        """Read a run ref's start records or checkpoints by unit, and check their unit and environment."""
        documents = self._check_and_decode(wanted, self._parse_with_cache(files.values()), files)
        for decoded in documents.values():
            document = decoded.observed if isinstance(decoded, Checkpoint) else decoded
            self._decoded_from_run_refs[id(document)] = document
        return documents

    def _parse_with_cache(self, files: Iterable[StoredFile]) -> dict[str, dict[str, Any]]:
        origins = {file.blob: file.origin for file in files}
        cached = self._parsed_yaml_cache.get_many(origins)
        parsed = self._parse_blobs({blob: origin for blob, origin in origins.items() if blob not in cached})
        self._parsed_yaml_cache.put_many(parsed)
        return {**cached, **parsed}

    def _parse_blobs(self, origins: Mapping[str, Origin]) -> dict[str, dict[str, Any]]:
        contents = self._objects.read_many(origins)
        return {blob: codec.parse(contents[blob], origin) for blob, origin in origins.items()}

    def _check_and_decode[T](
        self, wanted: Codec[T], parsed_by_blob: Mapping[str, dict[str, Any]], files: Mapping[str, StoredFile]
    ) -> dict[str, T]:
        documents = {}
        for key, file in files.items():
            name = key.rpartition(OBSERVATION_SEPARATOR)[2]  # an observation's unit, or else the whole key
            self._check_unit_and_environment(parsed_by_blob[file.blob], name, file.origin)
            documents[key] = self._decode(wanted, parsed_by_blob, file)
        return documents

    def _decode[T](self, wanted: Codec[T], parsed_by_blob: Mapping[str, dict[str, Any]], file: StoredFile) -> T:
        document = codec.decode(wanted, parsed_by_blob[file.blob], file.origin)
        self._secret_collector.collect(document)
        return document

    def _check_unit_and_environment(self, value: Mapping[str, Any], name: str, origin: Origin) -> None:
        """Reject a document that names another environment than the reader's, or another unit than its file does."""
        unit = value.get("unit")
        if isinstance(unit, dict):
            check_environment(origin, unit.get("environment"), self._environment)
            check_unit(origin, unit.get("name"), name)
        elif "environment" in value:
            check_environment(origin, value["environment"], self._environment)

    def artifact(
        self, observed_commit: str, unit: str, name: str, expected: str, paths: StatePaths | None = None
    ) -> Data:
        """Read an artifact and verify its digest. Pass `paths` for a commit from before the state was moved."""
        path = (paths or self._paths).artifact(unit, name)
        return self._read_artifact(Origin(observed_commit, path), self.object_id(observed_commit, path), expected)

    def checkpoint_artifacts(
        self, checkpoint: Checkpoint, files: Mapping[str, StoredFile], commit: str
    ) -> dict[str, Data]:
        """Read and verify a checkpoint's artifacts. `files` has the run ref's files by artifact name."""
        observed = checkpoint.observed
        digests = observed.receipt.artifacts if observed.receipt else {}
        if observed.condition is not None or checkpoint.work is Work.TEARDOWN:
            # The receipt is from an earlier execution, so the run ref may lack its artifacts. Skip the missing ones.
            digests = {name: expected for name, expected in digests.items() if name in files}
        return {
            name: self._read_artifact(
                files[name].origin if name in files else Origin(commit, f"artifact {name}"),
                files[name].blob if name in files else None,
                expected,
            )
            for name, expected in digests.items()
        }

    def _read_artifact(self, origin: Origin, blob: str | None, expected: str) -> Data:
        if blob is None:
            raise corrupt(origin, "the receipt lists this artifact, but the file is missing")
        value: Data = yamlio.load_stored(self._objects.read(blob), origin.path)
        if digest(value) != expected:
            raise corrupt(origin, "its content does not match the digest in the receipt")
        self._secret_collector.collect_artifact(expected, value)
        return value

    def has_state(self, commit: str) -> bool:
        """Check whether a commit contains the environment's state, and the state has not been moved elsewhere.

        If state.yaml cannot be read, return True, so that a corrupt state is not mistaken for a deleted state.
        """
        try:
            record = self.state_record(commit)
        except NylError:
            return True
        return record is not None and record.moved is None and record.environment == self._environment

    def contents(self, blobs: Iterable[str]) -> dict[str, bytes]:
        """Read blobs by id."""
        return self._objects.read_many(blobs)

    def contains_any_state(self, commit: str) -> bool:
        """Check whether a commit contains any environment's state, in any directory."""
        return any(path == "state.yaml" or path.endswith("/state.yaml") for path in self._objects.tree(commit))

    def object_id(self, commit: str, path: str) -> str | None:
        """Return a path's object id without listing the tree; None if the path does not exist."""
        return self._objects.resolve(f"{commit}:{path}", peel="")

    def tree(self, commit: str, paths: StatePaths | None = None) -> Mapping[str, TreeEntry]:
        """Return a commit's files in the state directory, by full path. `paths` selects another state directory."""
        directory = (paths or self._paths).path
        if directory and self.object_id(commit, directory) is None:
            return {}
        return self._objects.tree(commit, directory)

    def changed_since(self, before: str, observed_commit: str) -> frozenset[str]:
        """Return the units whose observed documents differ between two commits of the observed branch."""
        if before == observed_commit:
            return frozenset()
        # If a history rewrite has removed the commit `before`, `old` is empty, so every unit counts as changed.
        old = self._observed_blobs(before) if self._objects.resolve(before) else {}
        new = self._observed_blobs(observed_commit)
        return frozenset(unit for unit in old.keys() | new.keys() if old.get(unit) != new.get(unit))

    def _observed_blobs(self, commit: str) -> dict[str, str]:
        found = ((self._paths.parse(path), entry.oid) for path, entry in self.tree(commit).items())
        return {parsed.unit: blob for parsed, blob in found if parsed and parsed.role is FileRole.OBSERVED}


def observations_by_unit(observations: Mapping[str, Observation]) -> dict[str, dict[ObservationType, Observation]]:
    """Group observations by unit and type."""
    by_unit: dict[str, dict[ObservationType, Observation]] = {}
    for observation in observations.values():
        by_unit.setdefault(observation.unit.name, {})[observation.type] = observation
    return by_unit


def observations_by_key(transition: Transition) -> dict[str, Observation | None]:
    """Return a transition's observations, keyed like their files."""
    return {
        f"{observation_type}{OBSERVATION_SEPARATOR}{unit}": observation
        for unit, by_type in transition.observations.items()
        for observation_type, observation in by_type.items()
    }


def state_files(paths: StatePaths, desired: tuple[str, Tree], observed: tuple[str, Tree]) -> Files:
    """Group the state's files by role. `desired` and `observed` are each a commit and its tree."""
    files: dict[FileRole, dict[str, StoredFile]] = {role: {} for role in FileRole}
    for branch, (commit, tree) in ((_DESIRED_BRANCH, desired), (_OBSERVED_BRANCH, observed)):
        for path, entry in tree.items():
            file = paths.parse(path)
            if file and file.role in ROLES_BY_BRANCH[branch]:
                files[file.role][_section_key(file, branch)] = StoredFile(Origin(commit, path), entry.oid)
    return files


def _section_key(file: StateFile, branch: str) -> str:
    """Return the key that identifies a file within its section. Keys are strings, because the cache is JSON."""
    if file.role is FileRole.OBSERVATION:
        return f"{file.name}{OBSERVATION_SEPARATOR}{file.unit}"
    if file.role is FileRole.STATE:
        return branch
    return file.unit or file.name
