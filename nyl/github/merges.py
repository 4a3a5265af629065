"""Find out whether a person took part in merging a pull request."""

from collections.abc import Iterable, Mapping
from typing import Any

from nyl.github.client import Asked, GitHub
from nyl.github.context import PullRequest

_APPROVED = "APPROVED"
_VERDICTS = (_APPROVED, "CHANGES_REQUESTED", "DISMISSED")
"""The states that replace a reviewer's earlier approval. A review that only comments does not."""


def is_unattended(github: GitHub, request: PullRequest) -> bool:
    """Return whether a bot opened a merged pull request, and no person merged or approved it. Raises client errors."""
    if not request.is_opened_by_bot:
        return False
    name = f"{request.repository}#{request.number}"
    path = f"/repos/{request.repository}/pulls/{request.number}"
    # Lists of pull requests omit `merged_by`.
    pull = github.get(Asked(f"read pull request {name}", "pull-requests: read"), path)
    if _person(pull.get("merged_by")):
        return False
    reviews = github.pages(Asked(f"read the reviews of {name}", "pull-requests: read"), f"{path}/reviews")
    return not _has_approval(reviews)


def _has_approval(reviews: Iterable[Mapping[str, Any]]) -> bool:
    """Return whether a person's latest verdict is an approval. GitHub lists reviews in chronological order."""
    verdicts: dict[str, str] = {}
    for review in reviews:
        login = _person(review.get("user"))
        if login and review.get("state") in _VERDICTS:
            verdicts[login] = review["state"]
    return _APPROVED in verdicts.values()


def _person(account: object) -> str | None:
    """Return a user's login, or None for a bot or a deleted account."""
    match account:
        case {"type": "User", "login": str(login)}:
            return login
    return None
