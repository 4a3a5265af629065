"""Select the pull request to comment on, from the event, the pushed commit or the command line."""

import re
from collections.abc import Callable, Sequence

from msgspec import Struct

from nyl.core.codes import Code
from nyl.core.diagnostics import NylError
from nyl.github.context import MERGE_GROUP, PUSH, ActionsContext, PullRequest

_NAME = re.compile(r"(?!\.{1,2}$)[\w.-]+")
"""An owner or repository name. `.` and `..` are excluded because they would change the request path."""


class CommentTarget(Struct, frozen=True):
    """A pull request to comment on. `head_sha` is the commit that the comment describes, if known."""

    repository: str
    number: int
    head_sha: str | None = None


class Nowhere(Struct, frozen=True):
    """The reason why a run has no pull request to comment on."""

    reason: str


PullRequestsOf = Callable[[str, str], Sequence[PullRequest]]
"""(repository, commit) -> the pull requests that the commit belongs to."""


def comment_target(context: ActionsContext, pull_requests_of: PullRequestsOf) -> CommentTarget | Nowhere:
    """Select the run's pull request. Only push events need an API request.

    Raises NYL-GITHUB-CONTEXT for an unrelated event or a commit with several pull requests.
    """
    if context.event == MERGE_GROUP:
        return Nowhere("a merge queue run has no pull request")
    if context.pull_request is not None:
        return _target(context.pull_request)
    if context.event != PUSH:
        raise NylError(
            Code.GITHUB_CONTEXT,
            f"The event {context.event or 'of this run'} is not associated with a pull request.",
            "specify one with --repository OWNER/NAME --request NUMBER",
        )
    requests = pushed_requests(context.sha, pull_requests_of(checked_repository(context.repository), context.sha))
    if not requests:
        return Nowhere(f"commit {context.sha} was pushed without a pull request")
    if len(requests) > 1:
        raise NylError(
            Code.GITHUB_CONTEXT,
            f"Commit {context.sha} belongs to several pull requests: "
            f"{', '.join(f'{request.repository}#{request.number}' for request in requests)}.",
            "run `nyl comment upsert` with --repository OWNER/NAME --request NUMBER",
        )
    return _target(requests[0])


def named_target(context: ActionsContext | None, repository: str, number: int) -> CommentTarget:
    """Return an explicit target, with the event's head if it is the same pull request. Raises NYL-GITHUB-CONTEXT."""
    event = context.pull_request if context else None
    same = event is not None and (event.repository.lower(), event.number) == (repository.lower(), number)
    return CommentTarget(checked_repository(repository), number, event.head_sha if event and same else None)


def pushed_requests(sha: str, candidates: Sequence[PullRequest]) -> tuple[PullRequest, ...]:
    """Return the open pull requests whose head is the commit, or else the closed ones whose merge commit it is."""
    open_requests = tuple(request for request in candidates if request.is_open and request.head_sha == sha)
    if open_requests:
        return open_requests
    return tuple(request for request in candidates if not request.is_open and request.merge_sha == sha)


def checked_repository(name: str) -> str:
    """Return the name if it has the form `owner/name`. Raises NYL-GITHUB-CONTEXT."""
    parts = name.split("/")
    if len(parts) != 2 or not all(_NAME.fullmatch(part) for part in parts):
        raise NylError(
            Code.GITHUB_CONTEXT,
            f"Invalid repository name {name!r}: expected OWNER/NAME.",
            "set GITHUB_REPOSITORY, or pass --repository OWNER/NAME",
        )
    return name


def _target(request: PullRequest) -> CommentTarget:
    # A merged pull request is still commented on, because its head can no longer change.
    return CommentTarget(checked_repository(request.repository), request.number, request.head_sha)
