"""Lock and delete the private namespaces that fetches write their refs to.

Each set of ref patterns has one namespace. Its lock file lists the patterns, because the name is only a digest.
"""

import os
from collections.abc import Collection, Iterator, Sequence
from contextlib import contextmanager, suppress
from pathlib import Path

from nyl.core.system import file_lock
from nyl.git.local_refs import refs_below
from nyl.git.repository import Repository

FETCHED = "refs/nyl-fetched"
"""The private namespace for fetched refs. Each fetch replaces its refs."""

COMMITS = "commits/"
"""The prefix, within a namespace, of the refs for commits that were fetched by ID."""


@contextmanager
def locked_namespace(repository: Repository, digest: str, patterns: Sequence[str]) -> Iterator[str]:
    """Lock a namespace and yield its name."""
    lock = _lock_file(repository, digest)
    lock.parent.mkdir(mode=0o700, exist_ok=True)
    with file_lock(lock):
        with suppress(OSError):  # The fetch reports a full disk.
            lock.write_bytes(os.fsencode("\n".join(patterns)))
        yield f"{FETCHED}/{digest}"


def fetched_names(repository: Repository) -> set[str]:
    """Return the remote's name of every ref or pattern that the clone has a namespace for."""
    namespaces = _refs_by_digest(repository)
    return {name for digest, refs in namespaces.items() for name in (*refs, *_patterns(repository, digest))}


def forget_fetched(repository: Repository, prefixes: Collection[str], commits: Collection[str] = ()) -> None:
    """Delete the fetched refs at or under `prefixes`, and the refs of `commits` that were fetched by ID.

    A namespace whose patterns name such a ref is deleted entirely, because no later fetch uses it. Errors are ignored.
    """
    directories = tuple(f"{prefix}/" for prefix in prefixes)
    by_id = {COMMITS + commit for commit in commits}

    def is_obsolete(name: str) -> bool:
        return f"{name}/".startswith(directories)

    for digest, refs in _refs_by_digest(repository).items():
        is_unused = any(map(is_obsolete, _patterns(repository, digest)))
        obsolete = refs
        if not is_unused:
            obsolete = [ref for ref in refs if is_obsolete(ref) or ref in by_id]
        if not (obsolete or is_unused):
            continue
        lock = _lock_file(repository, digest)
        deletions = "".join(f"delete {FETCHED}/{digest}/{ref}\n" for ref in obsolete)
        with suppress(OSError), file_lock(lock):
            result = repository.git("update-ref", "--stdin", stdin=os.fsencode(deletions))
            if is_unused and result.code == 0:
                lock.unlink()
                (repository.common_dir / FETCHED / digest).rmdir()


def _refs_by_digest(repository: Repository) -> dict[str, list[str]]:
    locks = (repository.common_dir / "nyl").glob("fetch-*.lock")
    namespaces: dict[str, list[str]] = {lock.stem.removeprefix("fetch-"): [] for lock in locks}
    for ref in refs_below(repository, FETCHED):
        digest, _, name = ref.partition("/")
        namespaces.setdefault(digest, []).append(name)
    return namespaces


def _patterns(repository: Repository, digest: str) -> list[str]:
    try:
        return os.fsdecode(_lock_file(repository, digest).read_bytes()).splitlines()
    except OSError:
        return []


def _lock_file(repository: Repository, digest: str) -> Path:
    return repository.common_dir / "nyl" / f"fetch-{digest}.lock"
