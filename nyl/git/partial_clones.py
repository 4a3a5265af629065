"""Bring objects into repositories that lack them: partial clones and temporary bare repositories.

A partial clone's missing objects are fetched in one batch, because Git would send one request per object.
`fetch_promised` takes object IDs. `fetch_trees` finds the IDs for several whole commits, and `fetch_files` for one
commit or some of its paths. `hand_over` copies a commit between two local repositories.
"""

import os
from collections.abc import Iterable
from pathlib import Path
from tempfile import TemporaryDirectory

from nyl.core.codes import Code
from nyl.core.diagnostics import NylError
from nyl.git.refs import without_credentials
from nyl.git.remote.network import NetworkCommand, fetch_error, run_network_command
from nyl.git.repository import Repository
lazy from nyl.git.bare import lay_bare


def fetch_trees(repository: Repository, commits: Iterable[str]) -> None:
    """Fetch the missing trees and blobs of several local commits together. Raises NYL-REMOTE-UNAVAILABLE."""
    if not repository.may_be_partial:
        return
    revisions = "".join(f"{commit}\n" for commit in commits).encode()
    command = ("rev-list", "--objects", "--no-object-names", "--no-walk", "--missing=print", "--stdin")
    # A treeless clone can list its missing blobs only after it has received the trees.
    for _ in range(2):
        objects = repository.checked(*command, stdin=revisions).decode().split()
        missing = [oid.removeprefix("?") for oid in objects if oid.startswith("?")]
        if not missing:
            return
        fetch_promised(repository, missing)


def fetch_promised(repository: Repository, oids: Iterable[str]) -> None:
    """Fetch the given objects if a partial clone lacks them. Raises NYL-REMOTE-UNAVAILABLE."""
    if not repository.may_be_partial:
        return
    remote = _promisor(repository)
    missing = _missing(repository, oids) if remote is not None else ()
    if remote is None or not missing:
        return
    url = without_credentials(repository.remote_url(remote) or remote)
    answer = run_network_command(repository, _fetch(remote, url, missing))
    if answer.result.code != 0:
        raise fetch_error(repository, url, answer.result)


def hand_over(commit: str, giver: Repository, taker: Repository) -> None:
    """Copy a parentless commit, such as a snapshot of the working tree, from `giver` to `taker`.

    The pack is written directly, so the source's owner and configuration do not matter. Raises NYL-WORKTREE-REFUSED if
    the object formats differ, or NYL-GIT-FAILED.
    """
    if giver.common_dir == taker.common_dir:
        return
    if giver.object_format != taker.object_format:
        raise NylError(
            Code.WORKTREE_REFUSED,
            f"Cannot archive {giver.object_format} commit {commit} in {taker.git_dir}, "
            f"which uses the {taker.object_format} object format.",
            "commit the changes and run without --worktree, or choose a state repository with the same object format",
        )
    if taker.resolve(commit) is not None:
        return
    fetch_files(giver, commit)
    packs = taker.common_dir / "objects" / "pack"
    packs.mkdir(parents=True, exist_ok=True)
    giver.checked("pack-objects", "--revs", "--quiet", os.fspath(packs / "pack"), stdin=f"{commit}\n".encode())


def fetch_files(repository: Repository, commit: str, paths: Iterable[str] | None = None) -> None:
    """Fetch a commit's missing trees and blobs, ignoring an unknown commit. Raises NYL-REMOTE-UNAVAILABLE."""
    if not repository.may_be_partial:
        return
    chosen = () if paths is None else ("--", *paths)
    listing = repository.git("ls-tree", "-r", "-z", "--full-tree", commit, *chosen).stdout
    fields = (entry.partition(b"\t")[0].split() for entry in listing.split(b"\0") if entry)
    fetch_promised(repository, [oid.decode() for _, kind, oid in fields if kind == b"blob"])


def _promisor(repository: Repository) -> str | None:
    """Return the name of the remote from which a partial clone fetches its missing objects."""
    if remote := repository.config("extensions.partialClone"):
        return remote
    for setting in repository.settings.settings:
        if setting.name.startswith("remote.") and setting.name.endswith(".promisor") and setting.value == "true":
            return setting.name.removeprefix("remote.").removesuffix(".promisor")
    return None


def _missing(repository: Repository, oids: Iterable[str]) -> list[str]:
    """Find missing objects through a temporary repository without a remote, to avoid lazy fetches."""
    with TemporaryDirectory(prefix="nyl-promised-") as folder:
        lay_bare(Path(folder, "git"), repository.object_format, repository.common_dir / "objects")
        command = [f"--git-dir={Path(folder, 'git')}", "cat-file", "--batch-check=%(objectname)"]
        result = repository.gateway.run(command, Path(folder), "".join(f"{oid}\n" for oid in oids).encode())
    lines = (line.split() for line in result.stdout.decode().splitlines())
    return [line[0] for line in lines if line[1:] == ["missing"]]


def _fetch(remote: str, url: str, missing: Iterable[str]) -> NetworkCommand:
    return NetworkCommand(
        ("fetch", "--quiet", "--no-tags", "--no-write-fetch-head", "--filter=blob:none", "--stdin", "--", remote),
        f"fetch files from {url}",
        # Like Git's lazy fetch, skip negotiation: local commits do not indicate which blobs are missing.
        settings=(("fetch.negotiationAlgorithm", "noop"),),
        stdin="".join(f"{oid}\n" for oid in missing).encode(),
    )
