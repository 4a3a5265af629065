"""Turn documents into file changes, and file changes into commits for `CommitWriter` to write.

A `Transition` has one command's changes to the two state refs: the desired ref and the observed ref. For example,
`observed_files` turns a new receipt of `db` into `{"observed/units/db.yaml": b"..."}`. `Committer.spec` then adds the
message, parents and author. Nothing here writes to the repository.
"""

from collections.abc import Mapping, Sequence

from msgspec import Struct

from nyl.core.clock import Instant
from nyl.core.structs import replace
from nyl.git.commits import CommitSpec
from nyl.git.config import Identity
from nyl.state.model.commit_message import RUN_ID
from nyl.state.model.coordination import Checkpoint, Lease, RunRecord
from nyl.state.model.documents import Data, ObservedUnit
from nyl.state.model.paths import LEASE_FILE, RUN_FILE, StatePaths, run_artifact, run_checkpoint, run_desired
from nyl.state.model.snapshot import Batch, StateSnapshot, Transition
from nyl.state.storage import codec
lazy from nyl.core.yaml import io as yamlio

FileChanges = dict[str, bytes | None]
"""Path -> new content, or None to delete the file or the whole directory."""


class Committer(Struct, frozen=True):
    """Builds commit specs with one identity and timestamp.

    The commits from `lease` and `run` are `is_temporary`. They are signed only if the remote requires it, so that a
    failing signer cannot prevent a run from saving its results.
    """

    identity: Identity
    at: Instant

    def spec(
        self, message: str, changes: Mapping[str, bytes | None], parents: Sequence[str] = (), from_nothing: bool = False
    ) -> CommitSpec:
        """Return a commit that applies `changes` to its first parent or, with `from_nothing`, to an empty tree."""
        return CommitSpec(
            message=message.encode(),
            identity=self.identity,
            seconds=self.at.epoch_seconds,
            parents=tuple(parents),
            changes=changes,
            from_nothing=from_nothing,
        )

    def lease(self, lease: Lease, parents: Sequence[str] = ()) -> CommitSpec:
        """Return the next commit of the lease ref."""
        message = f"nyl: lease of {lease.environment}: {lease.state.value}\n\n{RUN_ID}: {lease.run}\n"
        files = {LEASE_FILE: codec.encode_short(codec.LEASE, lease)}
        return replace(self.spec(message, files, parents), is_temporary=True)

    def run(self, run: RunRecord, changes: Mapping[str, bytes | None], parents: Sequence[str] = ()) -> CommitSpec:
        """Return the next commit of a run ref."""
        message = f"nyl: run of {run.environment}: {run.state.value}\n\n{RUN_ID}: {run.run}\n"
        files = {RUN_FILE: codec.encode_short(codec.RUN, run), **changes}
        return replace(self.spec(message, files, parents), is_temporary=True)

    def first_run(self, run: RunRecord, archive: Sequence[str]) -> CommitSpec:
        """Return the first commit of a run ref. Unlike the later ones, it is signed like a state commit.

        `archive` has commits that may be on no branch, such as the one that --worktree creates. They become parents
        only to stay reachable, so the new commit has none of their files.
        """
        message = f"nyl: run of {run.environment}\n\n{RUN_ID}: {run.run}\n"
        files = {RUN_FILE: codec.encode_short(codec.RUN, run)}
        return self.spec(message, files, parents=archive, from_nothing=True)


def batch_files(batch: Batch) -> FileChanges:
    """Return the start records (`batch.starting`) and checkpoints of one push to a run ref, without run.yaml."""
    files: FileChanges = {}
    for unit, document in batch.starting.items():
        files[run_desired(unit)] = codec.encode(codec.DESIRED_UNIT, document)
    for unit, checkpoint in batch.checkpoints.items():
        files.update(_checkpoint_files(unit, checkpoint))
    return files


def record_files(paths: StatePaths, transition: Transition) -> FileChanges:
    """Return the new state.yaml, if the transition changes it. Both state refs have a copy of that file."""
    record = transition.record
    return {paths.state: codec.encode(codec.STATE_RECORD, record)} if record is not None else {}


def desired_files(paths: StatePaths, transition: Transition) -> FileChanges:
    """Return a transition's changes to the desired ref."""
    files: FileChanges = {}
    if transition.environment is not None:
        files[paths.environment] = codec.encode(codec.ENVIRONMENT_RECORD, transition.environment)
    for unit, document in transition.desired.items():
        files[paths.desired(unit)] = codec.encode(codec.DESIRED_UNIT, document) if document else None
    for path, record in transition.promotions.items():
        files[paths.promotion(path)] = codec.encode(codec.PROMOTION_RECORD, record)
    return files


def observed_files(paths: StatePaths, transition: Transition, snapshot: StateSnapshot) -> FileChanges:
    """Return a transition's changes to the observed ref, including the deletion of orphaned files.

    Raises ValueError if a receipt's artifact is neither in the transition nor already stored.
    """
    files: FileChanges = {
        paths.attestations(unit): codec.encode(codec.ATTESTATIONS, results) if results else None
        for unit, results in transition.attestations.items()
    }
    for unit, by_type in transition.observations.items():
        for kind, observation in by_type.items():
            content = codec.encode(codec.OBSERVATION, observation) if observation else None
            files[paths.observation(unit, kind.value)] = content
    for unit, document in transition.observed.items():
        if document is None:
            unit_directory = paths.beside(unit)  # its artifacts, observations and attestations
            files |= {paths.observed(unit): None, unit_directory: None}
        else:
            files[paths.observed(unit)] = codec.encode(codec.OBSERVED_UNIT, document)
            contents = transition.artifacts.get(unit, {})
            files |= _artifact_files(paths, unit, snapshot.observed.get(unit), document, contents)
    return files


def _artifact_files(
    paths: StatePaths, unit: str, old: ObservedUnit | None, new: ObservedUnit, contents: Mapping[str, Data]
) -> FileChanges:
    """Write the new receipt's artifacts from `contents`, and delete those that only the old receipt lists."""
    old_digests = old.receipt.artifacts if old and old.receipt else {}
    new_digests = new.receipt.artifacts if new.receipt else {}
    files: FileChanges = {}
    for name in old_digests.keys() - new_digests.keys():
        files[paths.artifact(unit, name)] = None
    for name, digest in new_digests.items():
        if name in contents:
            files[paths.artifact(unit, name)] = _artifact_bytes(contents[name])
        elif old_digests.get(name) != digest:
            raise ValueError(f"the transition lacks artifact {name} of {unit}")
    return files


def _artifact_bytes(value: object) -> bytes:
    return yamlio.dump(value).encode()


def _checkpoint_files(unit: str, checkpoint: Checkpoint) -> FileChanges:
    files: FileChanges = {run_checkpoint(unit): codec.encode(codec.CHECKPOINT, checkpoint)}
    for name, value in checkpoint.artifacts.items():
        files[run_artifact(unit, name)] = _artifact_bytes(value)
    return files
