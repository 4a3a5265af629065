"""Read objects and trees through a persistent `git cat-file --batch` process.

Each request is a line with an object's ID or name, such as `HEAD:nyl.toml`. The response has one of two forms:

    <object ID> <type> <size> LF <content> LF
    <request> missing LF
"""

import hashlib
import threading
from collections.abc import Callable, Iterable, Iterator, Sequence
from typing import BinaryIO, cast

from msgspec import Struct

from nyl.core.codes import Code
from nyl.core.diagnostics import NylError
from nyl.git.lfs import is_lfs_pointer
from nyl.git.partial_clones import fetch_promised
from nyl.git.process import Process, stop
from nyl.git.repository import Repository
from nyl.git.trees import TreeListing, list_tree

_CHUNK_BYTES = 1 << 20
_BLOB_PREFIX_BYTES = 1 << 12
_LFS_POINTER_LIMIT_BYTES = 1024
"""A Git LFS pointer file is always smaller than this."""


class BlobFacts(Struct, frozen=True):
    """A blob's hexadecimal SHA-256 digest, LFS status and size in bytes."""

    sha256: str
    lfs_pointer: bool
    size: int


class ObjectReader:
    """A thread-safe reader of one repository's objects. Close it after use."""

    def __init__(self, repository: Repository) -> None:
        self._repository = repository
        self._lock = threading.Lock()
        self._process: Process | None = None

    def __enter__(self) -> ObjectReader:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def read(self, oid: str) -> bytes:
        """Return an object's content. Raises NYL-GIT-FAILED if it is missing."""
        return self.read_many([oid])[oid]

    def read_many(self, oids: Iterable[str]) -> dict[str, bytes]:
        """Return object contents by ID. Raises NYL-GIT-FAILED if one is missing."""
        return self._read_batch(oids, _read_content)

    def read_headers(self, oids: Iterable[str]) -> dict[str, bytes]:
        """Return the first kilobytes of blobs by ID. Raises NYL-GIT-FAILED if one is missing."""
        return self._read_batch(oids, lambda stdout, size: _read_content(stdout, size)[:_BLOB_PREFIX_BYTES])

    def sha256_many(self, oids: Iterable[str]) -> dict[str, BlobFacts]:
        """Hash blobs in chunks, without loading them into memory."""
        return self._read_batch(oids, _hash_blob)

    def exists(self, oid: str) -> bool:
        """Check whether an object exists."""
        return self.resolve(oid, "") is not None

    def resolve(self, revision: str, peel: str = "^{commit}") -> str | None:
        """Resolve a revision to an object ID, or None. `peel` is appended to it, and "" accepts any type of object."""
        if not revision or revision.startswith("-") or any(ord(character) < 32 for character in revision):
            return None
        # If a shallow partial clone lacks the commit, looking it up would make Git fetch all of its ancestors.
        if peel == "^{commit}" and self._repository.would_fetch_history(revision):
            return None
        with self._lock:
            return self._with_process(lambda stdin, stdout: _identify(stdin, stdout, revision + peel))

    def tree(self, commit: str, folder: str = "") -> TreeListing:
        """List the files under `folder` by path from the root. Raises NYL-GIT-FAILED if the tree is missing."""
        tree = self.resolve(f"{commit}:{folder}", "") if folder else self.resolve(commit, "^{tree}")
        if tree is None:
            raise _failed(f"{folder or 'the root tree'} was not found in {commit}")
        oid_bytes = 32 if self._repository.object_format == "sha256" else 20
        listing = list_tree(tree, self.read_many, oid_bytes)
        return TreeListing(listing, folder)

    def close(self) -> None:
        """Stop the process. A later read starts a new one."""
        with self._lock:
            self._stop()

    def _read_batch[T](self, oids: Iterable[str], consume: Callable[[BinaryIO, int], T]) -> dict[str, T]:
        wanted = list(dict.fromkeys(oids))
        if not wanted:
            return {}
        # A partial clone fetches each missing object separately as it is read. Fetch several in one request instead.
        if len(wanted) > 1:
            fetch_promised(self._repository, wanted)
        with self._lock:
            return self._with_process(lambda stdin, stdout: _pipelined(stdin, stdout, wanted, consume))

    def _with_process[T](self, use: Callable[[BinaryIO, BinaryIO], T]) -> T:
        process = self._ensure_started()
        try:
            return use(cast(BinaryIO, process.stdin), cast(BinaryIO, process.stdout))
        except _ProcessEnded:
            # The process may have been killed by a signal, so retry once.
            self._stop()
            process = self._ensure_started()
            try:
                return use(cast(BinaryIO, process.stdin), cast(BinaryIO, process.stdout))
            except _ProcessEnded as error:
                self._stop()
                raise _failed("`git cat-file` exited unexpectedly") from error
        except BaseException:
            self._stop()  # Unread output would be mistaken for the next response.
            raise

    def _ensure_started(self) -> Process:
        if self._process is None:
            repository = self._repository
            self._process = repository.gateway.start(repository.command("cat-file", "--batch"), repository.git_dir)
        return self._process

    def _stop(self) -> None:
        if self._process is not None:
            stop(self._process)
            self._process = None


class _ProcessEnded(Exception):
    """The `git cat-file` process exited unexpectedly."""


def _pipelined[T](
    stdin: BinaryIO, stdout: BinaryIO, oids: Sequence[str], consume: Callable[[BinaryIO, int], T]
) -> dict[str, T]:
    """Request all objects at once. `consume(stdout, size)` must read each one's content, and returns its result."""
    # Git stops reading requests while its output pipe is full, so another thread sends them while this one reads.
    sender = threading.Thread(target=_send_requests, args=(stdin, oids), daemon=True)
    if len(oids) > 1:
        sender.start()
    else:
        _send_requests(stdin, oids)
    objects: dict[str, T] = {}
    missing: str | None = None
    for oid in oids:
        _, size = _read_object_line(stdout)
        if size is None:
            missing = missing or oid
            continue
        objects[oid] = consume(stdout, size)
        stdout.read(1)  # the newline after the content
    if len(oids) > 1:
        sender.join()
    if missing is not None:
        raise _failed(f"object {missing} was not found")
    return objects


def _send_requests(stdin: BinaryIO, oids: Sequence[str]) -> None:
    try:
        stdin.write("".join(f"{oid}\n" for oid in oids).encode())
        stdin.flush()
    except BrokenPipeError, ValueError:
        return  # The reader detects and reports the end of the output.


def _read_object_line(stdout: BinaryIO) -> tuple[str, int | None]:
    """Read the first line of a response. Return the object's ID and size, or `("", None)` if there is no object."""
    line = stdout.readline()
    if not line:
        raise _ProcessEnded
    fields = line.split()
    if len(fields) == 3 and fields[2].isdigit():
        return fields[0].decode(), int(fields[2])
    return "", None


def _identify(stdin: BinaryIO, stdout: BinaryIO, name: str) -> str | None:
    _send_requests(stdin, [name])
    oid, size = _read_object_line(stdout)
    if size is None:
        return None
    # Discard the content and its newline, so that the next response can be read.
    for _ in _chunks(stdout, size):
        pass
    stdout.read(1)
    return oid


def _chunks(stdout: BinaryIO, size: int) -> Iterator[bytes]:
    while size:
        chunk = stdout.read(min(size, _CHUNK_BYTES))
        if not chunk:
            raise _ProcessEnded
        size -= len(chunk)
        yield chunk


def _read_content(stdout: BinaryIO, size: int) -> bytes:
    data = stdout.read(size)
    if len(data) < size:
        raise _ProcessEnded
    return data


def _hash_blob(stdout: BinaryIO, size: int) -> BlobFacts:
    digest = hashlib.sha256()
    pointer = False
    first = True
    for chunk in _chunks(stdout, size):
        if first:
            pointer = size < _LFS_POINTER_LIMIT_BYTES and is_lfs_pointer(chunk)
            first = False
        digest.update(chunk)
    return BlobFacts(digest.hexdigest(), pointer, size)


def _failed(reason: str) -> NylError:
    return NylError(
        Code.GIT_FAILED,
        f"Reading from Git failed: {reason}.",
        "run `git fetch` if the clone is shallow or partial, or `git fsck` to check for corruption",
    )
