"""Save a run's results on this machine while they cannot be pushed.

Suppose that a run has deployed `db`, and the remote is down. The run encodes its run ref's contents as a `SavedRun`.
`SavedRuns.save` writes that to every place that has room, and returns a `SavedCopy` that lists them:

    refs/nyl-saved/ENVIRONMENT/RUN                           a ref in the clone
    .git/nyl/saved-runs/ENVIRONMENT/ENVIRONMENT-RUN.json     a file that works in any clone
    $RUNNER_TEMP/nyl-saved-runs/ENVIRONMENT-RUN.json         in GitHub Actions, a file that the job uploads
    a temporary directory                                    only if no other file could be written

If a later push succeeds, the run calls `discard`. Otherwise the clone's next run calls `load`, or a person passes the
file to `nyl recover --from-file`.
"""

import json
import os
import re
import tempfile
from collections.abc import Iterator, Mapping
from contextlib import suppress
from pathlib import Path
from typing import Any

from msgspec import Struct

from nyl.core.canonical import digest_bytes
from nyl.core.clock import Instant
from nyl.core.codes import Code
from nyl.core.diagnostics import NylError
from nyl.core.structs import replace
from nyl.core.system import write_atomically
from nyl.git.commits import CommitWriter
from nyl.git.local_refs import list_refs
from nyl.git.repository import Repository
from nyl.project.resources import SAVED_RUN
from nyl.state.model.coordination import Checkpoint, RunRecord
from nyl.state.model.documents import DesiredUnit
from nyl.state.model.snapshot import RunRef
from nyl.state.storage.codec import API_VERSION
from nyl.state.storage.fields import Malformed, from_plain, to_plain
from nyl.state.storage.writer import Committer

_REFS = "refs/nyl-saved"
_FILE_ON_REF = "run.json"
_RUN_ID = re.compile(r"[0-9a-f-]+")


class SavedRun(Struct, frozen=True):
    """The contents that a run ref should have. The record is `finished` only if no unit is running any more."""

    run: RunRef
    state_initialized_at: Instant
    """Identifies the state, because other projects use the same environment and ref names."""
    is_local: bool = False
    """Whether the run used `--local`."""

    def encode(self) -> bytes:
        """Return the file's contents: one line of JSON with a checksum."""
        run = self.run
        spec = {
            "stateInitializedAt": self.state_initialized_at.iso(),
            "local": self.is_local,
            "run": to_plain(run.record),
            "desired": {unit: to_plain(desired) for unit, desired in run.desired.items()},
            "checkpoints": {unit: to_plain(checkpoint) for unit, checkpoint in run.checkpoints.items()},
            "artifacts": {unit: checkpoint.artifacts for unit, checkpoint in run.checkpoints.items()},
        }
        return _json({"apiVersion": API_VERSION, "kind": SAVED_RUN, "digest": digest_bytes(_json(spec)), "spec": spec})

    @classmethod
    def decode(cls, content: bytes, origin: str) -> SavedRun:
        """Parse a file's contents. Raises NYL-RECOVER-REFUSED."""
        try:
            document = json.loads(content)
            if (document["apiVersion"], document["kind"]) != (API_VERSION, SAVED_RUN):
                raise ValueError(document["kind"])
            spec = document["spec"]
            if document["digest"] != digest_bytes(_json(spec)):
                raise _unreadable_error(origin, "its checksum does not match, so it was modified")
            record = from_plain(RunRecord, spec["run"])
            if not _RUN_ID.fullmatch(record.run):  # The ID becomes part of a ref name.
                raise ValueError(record.run)
            desired = {unit: from_plain(DesiredUnit, plain) for unit, plain in spec["desired"].items()}
            checkpoints = {
                unit: replace(from_plain(Checkpoint, plain), artifacts=spec["artifacts"][unit])
                for unit, plain in spec["checkpoints"].items()
            }
            run = RunRef(commit="", record=record, desired=desired, checkpoints=checkpoints)
            return cls(run, Instant.parse(spec["stateInitializedAt"]), bool(spec["local"]))
        except ValueError, KeyError, TypeError, AttributeError, RecursionError, Malformed:
            raise _unreadable_error(origin, "it is incomplete, or is not a saved run of this nyl version") from None

    @classmethod
    def read(cls, path: Path) -> SavedRun:
        """Read a file. Raises NYL-FILE-INACCESSIBLE and NYL-RECOVER-REFUSED."""
        try:
            return cls.decode(path.read_bytes(), str(path))
        except OSError as error:
            raise NylError(
                Code.FILE_INACCESSIBLE,
                f"Cannot read {path}: {error.strerror}.",
                "pass the JSON file that the run saved, after extracting it from the workflow artifact",
            ) from error


class SavedCopy(Struct, frozen=True):
    """Where a run was saved."""

    content: bytes
    files: tuple[Path, ...] = ()
    in_clone: bool = False
    """Whether the clone's next run finds it."""


class SavedRuns:
    """The saved runs of one environment in the project's clone."""

    def __init__(self, repository: Repository, environment: str, environ: Mapping[str, str]) -> None:
        self._repository = repository
        self._environment = environment
        self._environ = environ
        self._directory = repository.common_dir / "nyl" / "saved-runs" / environment

    def save(self, saved: SavedRun, committer: Committer, previous: SavedCopy | None = None) -> SavedCopy:
        """Write the ref and the files, skipping the locations that are not writable.

        `previous` is the result of the run's last save, whose files are overwritten.
        """
        content = saved.encode()
        run = saved.run.record.run
        paths = self._paths(run)
        file_in_clone = paths[0]
        if previous:
            paths += previous.files
        files = [path for path in dict.fromkeys(paths) if _try_write(path, content)]
        in_clone = self._write_ref(run, content, committer) or file_in_clone in files
        if not files:  # the clone's disk is full, but another file system may have room
            files = [*_write_temporary(file_in_clone.name, content)]
        return SavedCopy(content, tuple(files), in_clone)

    def load(self) -> list[SavedRun]:
        """Return the saved runs. Starts no Git process if there are none. Raises NYL-RECOVER-REFUSED."""
        # Without the directory, there are no saved refs either: `save` creates it, and `discard` deletes it last.
        if not self._directory.is_dir():
            return []
        saved_by_run: dict[str, SavedRun] = {}
        for ref in list_refs(self._repository, self._ref("")):
            content = self._repository.checked("cat-file", "blob", f"{ref}:{_FILE_ON_REF}")
            saved_by_run[ref.rpartition("/")[2]] = SavedRun.decode(content, ref)
        for path in sorted(self._directory.glob("*.json")):
            run = path.stem.removeprefix(f"{self._environment}-")
            try:
                # Prefer the file to the ref. It needs less room, so if the disk is nearly full, only the ref lags.
                saved_by_run[run] = SavedRun.read(path)
            except NylError:
                if run not in saved_by_run:
                    raise
        return list(saved_by_run.values())

    def discard(self, run: str, files: tuple[Path, ...] = ()) -> None:
        """Delete the copies of a run, and any other `files`. A copy that remains is harmless."""
        for path in (*self._paths(run), *files):
            with suppress(OSError):
                path.unlink()
        with suppress(OSError, NylError):
            self._repository.git("update-ref", "-d", self._ref(run))
            if not list_refs(self._repository, self._ref("")):
                self._directory.rmdir()

    def _paths(self, run: str) -> list[Path]:
        """Return the run's file in the clone, followed in GitHub Actions by the file that the job uploads."""
        directories = (self._directory, _upload_directory(self._environ))
        return [directory / f"{self._environment}-{run}.json" for directory in directories if directory]

    def _ref(self, run: str) -> str:
        """Return a saved run's ref. For "", that is the prefix of all these refs."""
        return f"{_REFS}/{self._environment}/{run}"

    def _write_ref(self, run: str, content: bytes, committer: Committer) -> bool:
        """Write the ref, and return whether `load` will find it. That requires the directory too."""
        spec = replace(committer.spec(f"nyl: saved run {run}\n", {_FILE_ON_REF: content}), is_temporary=True)
        try:
            (commit,) = CommitWriter(self._repository).write([spec])
            self._repository.checked("update-ref", self._ref(run), commit)
        except NylError, OSError:
            return False
        return self._directory.is_dir()


def files_to_upload(environ: Mapping[str, str]) -> list[Path]:
    """Return the files that the current GitHub Actions job has saved."""
    directory = _upload_directory(environ)
    return sorted(directory.glob("*.json")) if directory else []


def _json(value: Any) -> bytes:
    """Return compact JSON. A mapping that is not a dict is converted to one."""
    return json.dumps(value, separators=(",", ":"), default=dict).encode()


def _unreadable_error(origin: str, why: str) -> NylError:
    return NylError(
        Code.RECOVER_REFUSED,
        f"Cannot import {origin}: {why}.",
        "use the unmodified file that the run saved; without it, delete this copy, break the run's lease and check "
        "the units that become uncertain",
    )


def _try_write(path: Path, content: bytes) -> bool:
    try:
        path.parent.mkdir(parents=True, exist_ok=True)
        write_atomically(path, content)
    except OSError:
        return False
    return True


def _write_temporary(name: str, content: bytes) -> Iterator[Path]:
    """Yield the file in the first temporary directory that has room, if any."""
    for directory in (None, "/var/tmp", "/dev/shm"):
        with suppress(OSError):
            descriptor, created = tempfile.mkstemp(prefix="nyl-saved-", suffix=f"-{name}", dir=directory)
            os.close(descriptor)
            if _try_write(Path(created), content):
                yield Path(created)
                return
            Path(created).unlink()


def _upload_directory(environ: Mapping[str, str]) -> Path | None:
    """Return the directory that a GitHub Actions job uploads. Its clone is deleted when the job ends."""
    temporary = environ.get("RUNNER_TEMP")
    return Path(temporary) / "nyl-saved-runs" if temporary else None
