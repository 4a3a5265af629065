"""Maintain one pull request comment per key and account, despite retries and concurrent runs.

The caller chooses the key, such as `plan-production`. The first `upsert` creates a comment, and later ones edit it.
They find it by its *marker*, a first line that GitHub does not display:

    <!-- nyl:comment v1 key=plan-production -->

Comments of accounts other than the token's are ignored, even if they have the marker. Without pagination, `upsert`
sends at most five read requests and one write request.
"""

from collections.abc import Sequence
from contextlib import suppress
from enum import StrEnum
from functools import cached_property
from typing import TYPE_CHECKING
from urllib.parse import quote

from msgspec import Struct
lazy from github.Issue import Issue
lazy from github.NamedUser import NamedUser
lazy from github.Organization import Organization

from nyl.core.codes import Code
from nyl.core.diagnostics import NylError
from nyl.github.client import Asked, GitHub, NoClearAnswer, NotFound
from nyl.github.comment_targets import CommentTarget

if TYPE_CHECKING:
    from github.IssueComment import IssueComment

BODY_LIMIT = 65_536
"""GitHub's limit in characters, conservatively applied to bytes."""
LONGEST_KEY = 200
_BOT = "[bot]"
_APPEARANCE_DELAY = 2.0
"""The time, in seconds, that a comment may take to appear after a request with an unknown outcome."""


class CommentOutcome(StrEnum):
    """The actual or predicted result of an upsert."""

    CREATED = "created"
    UPDATED = "updated"
    UNCHANGED = "unchanged"
    STALE = "stale"
    """The pull request has a newer head, whose run will write the comment."""
    SKIPPED = "skipped"
    """The run has no pull request, or no comment to update."""


class Upserted(Struct, frozen=True):
    """An upsert's outcome and the comment's URL, if it exists."""

    outcome: CommentOutcome
    url: str | None = None


class _PlannedWrite(Struct, frozen=True):
    outcome: CommentOutcome
    existing: IssueComment | None = None


def upsert(github: GitHub, target: CommentTarget, key: str, text: str, *, create: bool = True) -> Upserted:
    """Update the comment for `key`, or create it if `create` is set.

    Raises NYL-COMMENT-INVALID, NYL-COMMENT-DUPLICATE or client errors.
    """
    body = marked_body(key, text)
    thread = _Thread(github, target, key)
    decision = thread.decide(body)
    if decision.outcome is CommentOutcome.UPDATED:
        assert decision.existing is not None
        return thread.update(decision.existing, body)
    if decision.outcome is CommentOutcome.CREATED:
        return thread.create(body) if create else Upserted(CommentOutcome.SKIPPED)
    return Upserted(decision.outcome, decision.existing.html_url if decision.existing else None)


def preview(github: GitHub, target: CommentTarget, key: str, text: str) -> Upserted:
    """Predict the result of `upsert`, including its errors, without writing."""
    decision = _Thread(github, target, key).decide(marked_body(key, text))
    return Upserted(decision.outcome, decision.existing.html_url if decision.existing else None)


def marker(key: str) -> str:
    """Return the marker line, with the key escaped so it cannot close the HTML comment. Raises NYL-COMMENT-INVALID."""
    if not key.strip() or len(key) > LONGEST_KEY:
        raise NylError(
            Code.COMMENT_INVALID,
            f"The comment key must have 1 to {LONGEST_KEY} characters, but has {len(key.strip())}.",
            "pass a short, descriptive key, such as --key plan-production",
        )
    return f"<!-- nyl:comment v1 key={quote(key, safe='')} -->"


def marked_body(key: str, text: str) -> str:
    """Prefix the text with its marker. Raises NYL-COMMENT-INVALID if it is empty or too long."""
    body = f"{marker(key)}\n{_normalize(text)}"
    if not text.strip():
        raise NylError(Code.COMMENT_INVALID, "The comment's body is empty.", "provide a non-empty body file")
    size = len(body.encode())
    if size > BODY_LIMIT:
        raise NylError(
            Code.COMMENT_INVALID,
            f"The comment has {size} bytes including its marker, which exceeds GitHub's limit of {BODY_LIMIT}.",
            "shorten the body, or generate it with `--report markdown:PATH`, which stays within the limit",
        )
    return body


def has_marker(body: str | None, key: str) -> bool:
    """Check whether the first line is exactly the key's marker. Quoted markers do not match."""
    return _normalize(body or "").split("\n", 1)[0] == marker(key)


def same_text(stored: str | None, body: str) -> bool:
    """Compare bodies, ignoring line endings and trailing whitespace, which GitHub normalises."""
    return _normalize(stored or "") == _normalize(body)


def own_comments(github: GitHub, target: CommentTarget) -> list[IssueComment]:
    """Return the comments of the token's account, with any key. Raises client errors."""
    return _Thread(github, target, key="").account_comments()


def existing_comment(github: GitHub, target: CommentTarget, key: str) -> IssueComment | None:
    """Return the comment that `upsert` would replace. Raises NYL-COMMENT-DUPLICATE or client errors."""
    return _Thread(github, target, key).existing


def text_limit(key: str) -> int:
    """Return how many bytes a comment may have after its marker. Raises NYL-COMMENT-INVALID."""
    return BODY_LIMIT - len(f"{marker(key)}\n")


class _Thread:
    """The comments of one key on one pull request. Call `decide` first, and then `update` or `create` as it says."""

    def __init__(self, github: GitHub, target: CommentTarget, key: str) -> None:
        self._github = github
        self._target = target
        self._key = key

    @cached_property
    def existing(self) -> IssueComment | None:
        marked = self._marked_comments()
        if len(marked) > 1:
            raise _duplicates(self._target, self._key, marked)
        return marked[0] if marked else None

    def decide(self, body: str) -> _PlannedWrite:
        existing = self.existing
        if existing is not None and same_text(existing.body, body):
            return _PlannedWrite(CommentOutcome.UNCHANGED, existing)
        # Read the pull request's head last, to minimise the time between this check and the write.
        if self._target.head_sha is not None and self._head() != self._target.head_sha:
            return _PlannedWrite(CommentOutcome.STALE, existing)
        return _PlannedWrite(CommentOutcome.UPDATED if existing else CommentOutcome.CREATED, existing)

    def update(self, comment: IssueComment, body: str) -> Upserted:
        self._github.ask(self._describe("write the comment on", access="write"), lambda: comment.edit(body))
        return Upserted(CommentOutcome.UPDATED, comment.html_url)

    def create(self, body: str) -> Upserted:
        """Create the comment, in at most two attempts.

        GitHub may have created it even if its response is unclear. `GitHub.ask` would retry and create a second
        comment. So use `GitHub.send`, which does not retry, and look for the comment before trying again.
        """
        retried = False
        while True:
            try:
                created = self._github.send(
                    self._describe("write the comment on", access="write"), lambda: self._issue.create_comment(body)
                )
            except NoClearAnswer:
                self._github.wait(_APPEARANCE_DELAY)
                found = self._deduplicate(body)
                if found is not None:
                    return found
                if retried:
                    raise
                retried = True
            else:
                return self._deduplicate(body, created.id) or Upserted(CommentOutcome.CREATED, created.html_url)

    def _deduplicate(self, body: str, created_id: int | None = None) -> Upserted | None:
        """List the comments after a create request, and return the result. Return None if no comment has the key.

        If a concurrent run also created a comment, the oldest comment gets this run's body. This run's new comment is
        deleted, and so is any other newer one with that body. Every run does the same, so one comment remains.

        `created_id` is the ID of this run's new comment, or None if the request's outcome is unknown.
        """
        marked = sorted(self._marked_comments(), key=lambda comment: comment.id)
        if not marked:
            return None
        oldest, *newer = marked
        duplicates = [comment for comment in newer if comment.id == created_id or same_text(comment.body, body)]
        # This run's body would be missing if its comment is about to be deleted, or was never created.
        may_lose_body = bool(duplicates) or created_id is None
        if may_lose_body and not same_text(oldest.body, body):
            self._github.ask(self._describe("write the comment on", access="write"), lambda: oldest.edit(body))
        for comment in duplicates:
            self._delete(comment)
        return Upserted(CommentOutcome.CREATED, oldest.html_url)

    def _delete(self, comment: IssueComment) -> None:
        # The other run may have deleted it already.
        with suppress(NotFound):
            self._github.ask(self._describe("delete a duplicate comment on", access="write"), comment.delete)

    def _marked_comments(self) -> list[IssueComment]:
        return [comment for comment in self.account_comments() if has_marker(comment.body, self._key)]

    def account_comments(self) -> list[IssueComment]:
        viewer = self._viewer  # Identify the account before any write, even if there are no comments.
        comments = self._github.ask(
            self._describe("read the comments on", access="read"), lambda: list(self._issue.get_comments())
        )
        return [comment for comment in comments if comment.user and _is_account(comment.user, viewer)]

    def _describe(self, action: str, *, access: str) -> Asked:
        """Describe a request and the permission that it needs, for the error message if it fails."""
        return Asked(f"{action} {self._target.repository}#{self._target.number}", f"pull-requests: {access}")

    def _head(self) -> str:
        repository = self._github.repository(self._target.repository)
        return self._github.ask(
            self._describe("read pull request", access="read"),
            lambda: repository.get_pull(self._target.number).head.sha,
        )

    @cached_property
    def _viewer(self) -> str:
        return self._github.viewer()

    @cached_property
    def _issue(self) -> Issue:
        return self._github.repository(self._target.repository).get_issue(self._target.number)


def _duplicates(target: CommentTarget, key: str, comments: Sequence[IssueComment]) -> NylError:
    return NylError(
        Code.COMMENT_DUPLICATE,
        f"{target.repository}#{target.number} has {len(comments)} comments with the key {key}: "
        f"{', '.join(comment.html_url for comment in comments)}.",
        "delete all but one of these comments, then try again",
    )


def _is_account(user: NamedUser | Organization, login: str) -> bool:
    """Compare logins. GitHub reports an App's login both with and without `[bot]`."""
    return user.login == login or (user.type == "Bot" and user.login == login + _BOT)


def _normalize(text: str) -> str:
    return text.replace("\r\n", "\n").replace("\r", "\n").rstrip()
