"""Select the project's remote, by default `origin`, and identify the repository by that remote's URL."""

import posixpath
import shlex

from nyl.core.codes import Code
from nyl.core.diagnostics import NylError
from nyl.git.config import comparable_url, is_relative
from nyl.git.repository import Repository

ORIGIN = "origin"
"""The remote that takes precedence over all others."""
USUAL_BRANCHES = ("main", "master")


def remote_name(repository: Repository) -> str | None:
    """Return the project's remote, or None if it is absent or ambiguous.

    Without `origin`, the candidates are the remotes that `main` and `master` track, or else those that any branch
    tracks, or else all remotes. The checked-out branch has no effect, so switching branches never switches nyl's state.
    """
    remotes = repository.settings.by_subsection("remote", "url")
    if ORIGIN in remotes:
        return ORIGIN
    upstreams = repository.settings.by_subsection("branch", "remote")
    tracked = {branch: remote for branch, remote in upstreams.items() if remote in remotes}
    usual = {tracked[branch] for branch in USUAL_BRANCHES if branch in tracked}
    candidates = usual or set(tracked.values()) or set(remotes)
    return candidates.pop() if len(candidates) == 1 else None


def checked_remote_name(repository: Repository) -> str | None:
    """Like `remote_name`, but return None only if there are no remotes. Raises NYL-REMOTE-AMBIGUOUS."""
    name = remote_name(repository)
    remotes = sorted(repository.settings.by_subsection("remote", "url"))
    if name is None and remotes:
        commands = " or ".join(f"`git remote rename {shlex.quote(remote)} {ORIGIN}`" for remote in remotes)
        raise NylError(
            Code.REMOTE_AMBIGUOUS,
            f"Cannot choose between the remotes {', '.join(remotes)}: none is named {ORIGIN}, and the local branches "
            "do not track exactly one of them.",
            f"rename the remote that your team deploys from: {commands}",
        )
    return name


def project_url(repository: Repository) -> str | None:
    """Return the configured URL of the project's remote, or None if it is absent or ambiguous."""
    name = remote_name(repository)
    return repository.remote_url(name) if name else None


def own_place(repository: Repository) -> str:
    """Identify the project's repository by its remote's absolute URL, or by its Git directory if it has no remote."""
    url = project_url(repository)
    if url is None:
        return str(repository.common_dir)
    return posixpath.join(repository.root or repository.git_dir, url) if is_relative(url) else url


def is_own_url(repository: Repository, url: str) -> bool:
    """Return whether a URL refers to the project's remote, ignoring differences such as the scheme and `.git`."""
    return comparable_url(url) == comparable_url(own_place(repository))
