"""Write batches of commits with one `git fast-import`, without a working tree."""

import os
from collections.abc import Iterator, Mapping, Sequence

from msgspec import Struct

from nyl.core.codes import Code
from nyl.core.diagnostics import NylError
from nyl.git.config import Identity
from nyl.git.process import command_failed
from nyl.git.repository import Repository

_SIGNER_TIMEOUT = 60.0
_FILE = "100644"
_TREE = "040000"
_EXACT_NAMES = ("-c", "core.ignorecase=false")
"""On a case-insensitive file system, Git would otherwise merge directories whose names differ only in case."""


class Earlier(Struct, frozen=True):
    """A parent commit in the same batch, by zero-based index."""

    index: int


class CommitSpec(Struct, frozen=True):
    """A commit to write. Its parents must exist in the repository, but their ancestors need not.

    `changes` maps paths to contents, or to None for deletion. They apply to the first parent's tree, to `tree` if set,
    or to an empty tree with `from_nothing`. `seconds` is the commit date as Unix time.
    """

    message: bytes
    identity: Identity
    seconds: int
    parents: tuple[str | Earlier, ...] = ()
    changes: Mapping[str, bytes | None] = {}
    from_nothing: bool = False
    tree: str | None = None
    is_temporary: bool = False
    """Sign only if the remote requires it, so that a failing signer cannot prevent a run from saving its results."""


class CommitWriter:
    """Writes commits without creating refs. The caller must push or reference them."""

    def __init__(self, repository: Repository) -> None:
        self._repository = repository

    def write(self, specs: Sequence[CommitSpec]) -> list[str]:
        """Write the commits and return their IDs in order. Raises NYL-GIT-FAILED."""
        if not specs:
            return []
        namespace = f"refs/nyl-write/{os.urandom(8).hex()}"
        command = (*_EXACT_NAMES, "fast-import", "--quiet", "--done", "--date-format=raw")
        stream = b"".join(_stream(specs, namespace, self._repository.null_oid))
        result = self._repository.git(*command, stdin=stream)
        ids = result.stdout.decode().split()
        if result.code != 0 or len(ids) != len(specs):
            self._remove_crash_reports()
            raise command_failed(command, result)
        # fast-import has written unsigned commits. Replace those that need a signature with signed copies.
        signing = self._repository.signing
        for index, spec in enumerate(specs):
            if signing.is_required or (not spec.is_temporary and signing.is_requested()):
                parents = [ids[parent.index] if isinstance(parent, Earlier) else parent for parent in spec.parents]
                ids[index] = self._signed_copy(ids[index], spec, parents)
        return ids

    def _signed_copy(self, commit: str, spec: CommitSpec, parents: Sequence[str]) -> str:
        repository = self._repository
        signing = self._repository.signing
        person = {"NAME": spec.identity.name, "EMAIL": spec.identity.email, "DATE": f"@{spec.seconds} +0000"}
        options = [word for parent in parents for word in ("-p", parent)]
        result = repository.gateway.with_config([*signing.settings(), ("i18n.commitEncoding", "UTF-8")]).run(
            repository.command("commit-tree", "--gpg-sign", *options, f"{commit}^{{tree}}"),
            cwd=signing.directory,
            stdin=spec.message,
            timeout=_SIGNER_TIMEOUT,
            extra={f"GIT_{role}_{name}": value for role in ("AUTHOR", "COMMITTER") for name, value in person.items()},
            on_slow=lambda: repository.on_wait("waiting for the commit signer"),
        )
        if result.code != 0:
            # Stop requiring signatures, because the run still has to save its results and release the lease.
            signing.is_required = False
            raise NylError(
                Code.GIT_FAILED,
                f"Cannot sign a commit: {result.stderr}",
                "check Git's `user.signingKey` and `gpg.format`, and unlock the key in its agent; "
                "`git commit -S` must succeed without a prompt",
            )
        return result.stdout.decode().strip()

    def _remove_crash_reports(self) -> None:
        for report in self._repository.git_dir.glob("fast_import_crash_*"):
            report.unlink(missing_ok=True)


def _stream(specs: Sequence[CommitSpec], namespace: str, null_oid: str) -> Iterator[bytes]:
    for index, spec in enumerate(specs):
        yield from _commit(index, spec, f"{namespace}/{index}")
    # fast-import requires a ref per commit. Resetting it in the same stream prevents its creation.
    for index in range(len(specs)):
        yield f"reset {namespace}/{index}\nfrom {null_oid}\n\n".encode()
    for index in range(len(specs)):
        yield f"get-mark :{index + 1}\n".encode()
    yield b"done\n"


def _commit(index: int, spec: CommitSpec, ref: str) -> Iterator[bytes]:
    person = f"{spec.identity} {spec.seconds} +0000"
    yield f"commit {ref}\nmark :{index + 1}\nauthor {person}\ncommitter {person}\n".encode()
    yield _data(spec.message)
    for position, parent in enumerate(spec.parents):
        name = f":{parent.index + 1}" if isinstance(parent, Earlier) else parent
        yield f"{'merge' if position else 'from'} {name}\n".encode()
    if spec.from_nothing or spec.tree is not None:
        yield b"deleteall\n"
    if spec.tree is not None:
        yield f'M {_TREE} {spec.tree} ""\n'.encode()
    # Delete first, so that a file can replace a directory.
    for path, content in spec.changes.items():
        if content is None:
            yield b"D " + _path(path) + b"\n"
    for path, content in spec.changes.items():
        if content is not None:
            yield f"M {_FILE} inline ".encode() + _path(path) + b"\n" + _data(content)
    yield b"\n"


def _data(content: bytes) -> bytes:
    return b"data %d\n%b\n" % (len(content), content)


def _path(path: str) -> bytes:
    escaped = path.replace("\\", "\\\\").replace('"', '\\"').replace("\n", "\\n")
    return b'"' + escaped.encode(errors="surrogateescape") + b'"'
