"""Fetch commits by ID: interpret the remote's response, and receive commits without their files."""

import re
import shutil
from collections.abc import Iterator
from contextlib import contextmanager

from nyl.core.structs import replace
from nyl.git.bare import lay_bare
from nyl.git.process import TIMED_OUT, GitResult
from nyl.git.remote.network import CANCELLED, NetworkCommand
from nyl.git.repository import Repository
from nyl.git.shallow import boundary
from nyl.git.updates import CommitFetch

_NOT_FOUND = "not our ref"
_SERVES_ANY_COMMIT = re.compile(rb"< version 2\n| allow-reachable-sha1-in-want ")
"""Any other server gives the same response for a commit that it has, but does not advertise."""

_CONNECTION_FAILED = re.compile(r"unable to access|RPC failed; (curl|HTTP 50[234])|early EOF")
_BANNED_FILTER = re.compile(r"filter '\w+' not supported|tree filter allows max depth")


def commit_fetch(result: GitResult) -> CommitFetch | None:
    """Return the remote's response to a request for commits, or None if the connection failed."""
    if result.code == 0:
        return CommitFetch.FETCHED
    if result.code in (TIMED_OUT, CANCELLED):
        return None
    if _NOT_FOUND in result.stderr:
        return CommitFetch.MISSING if _SERVES_ANY_COMMIT.search(result.packets) else CommitFetch.REJECTED
    # Hosts word their rejections differently, so any other error counts as one.
    return None if _CONNECTION_FAILED.search(result.stderr) else CommitFetch.REJECTED


def with_filter(fetch: NetworkCommand, remote: str, object_filter: str) -> NetworkCommand:
    """Add a filter such as `tree:0` to a fetch from a named remote. A server without filters sends the files too."""
    # With these settings, Git does not store the filter in the repository's configuration.
    settings = ((f"remote.{remote}.promisor", "true"), (f"remote.{remote}.partialCloneFilter", object_filter))
    command = (fetch.command[0], f"--filter={object_filter}", *fetch.command[1:])
    return replace(fetch, command=command, settings=(*fetch.settings, *settings))


def bans_filter(result: GitResult) -> bool:
    """Check whether a server that supports filters rejected this one."""
    return _BANNED_FILTER.search(result.stderr) is not None


@contextmanager
def scratch_repository(clone: Repository) -> Iterator[Repository]:
    """Yield a temporary repository with a shallow clone's transport settings. Raises OSError.

    It borrows the clone's objects, so that a server without filters sends only the files that the clone lacks. The
    caller must hold the lock of the clone's boundary.
    """
    git_dir = clone.common_dir / "nyl" / "scratch.git"
    shutil.rmtree(git_dir, ignore_errors=True)  # left by a killed process
    try:
        lay_bare(git_dir, clone.object_format, clone.common_dir / "objects")
        (git_dir / "shallow").write_text("".join(f"{commit}\n" for commit in boundary(clone)))
        gateway = clone.gateway.with_config(clone.settings.transport())
        yield Repository.open_bare(git_dir, clone.object_format, gateway, clone.clock, clone.on_wait)
    finally:
        shutil.rmtree(git_dir, ignore_errors=True)
