"""Report the findings of a recurring check, such as drifted units, in one GitHub issue.

Each run calls `sync_issue`. It opens an issue if there are findings, comments when new findings appear, and closes the
issue when none remain. If retries or concurrent runs have opened duplicates, it closes all but the oldest.

The body starts with a *marker*, a line that GitHub does not display:

    <!-- nyl:issue v1 key=<key> digest=<digest of all findings> <digest of finding 1> <digest of finding 2> -->

The key identifies the issue among those of the token's account. The digests show the next run which findings are new,
so that unchanged findings cause no notification.
"""

import hashlib
import re
from collections.abc import Collection, Sequence
from functools import cached_property, partial
from urllib.parse import quote

import msgspec
from msgspec import Struct

from nyl.github.client import Asked, GitHub, NoClearAnswer
from nyl.github.comments import BODY_LIMIT

_MARKER = re.compile(r"<!-- nyl:issue v1 .*? -->")
_SETTLING_SECONDS = 2.0
"""The time that an issue may take to appear after a request with an unknown outcome."""
_LONGEST_TITLE = 256
_MAX_LISTED = 50
_MAX_FINDINGS_IN_MARKER = 1_000


class IssueReport(Struct, frozen=True):
    """The content of an issue. Each finding is one line of Markdown that is the same in every run."""

    key: str
    """Identifies the check. For drift, it contains the environment and the project's directory."""
    title: str
    findings: frozenset[str]
    markdown: str
    run_url: str


class _Account(Struct, frozen=True):
    login: str
    type: str = "User"


class OpenIssue(Struct, frozen=True):
    """An entry of GitHub's list of issues, which includes pull requests."""

    number: int
    html_url: str
    body: str | None = None
    user: _Account | None = None
    pull_request: object = None


class IssueEdit(Struct, frozen=True):
    """A change to an issue: add `comment` if it is set, then replace the body. A `body` of None closes the issue."""

    number: int
    comment: str | None
    body: str | None = None


def sync_issue(github: GitHub, repository: str, report: IssueReport) -> str | None:
    """Create, update or close the issue, and return its URL if it is open. Raises client errors."""
    tracker = _Tracker(github, repository, report)
    issues = tracker.own_issues()
    if report.findings and not issues:
        return tracker.create()
    for edit in issue_edits(issues, report):
        tracker.apply(edit)
    return issues[0].html_url if report.findings else None


def issue_edits(issues: Sequence[OpenIssue], report: IssueReport) -> list[IssueEdit]:
    """Return the edits that bring the open issues, oldest first, up to date."""
    if not issues:
        return []
    oldest = issues[0]
    run = f"[This run]({report.run_url})"
    duplicates = [IssueEdit(issue.number, f"Duplicate of #{oldest.number}") for issue in issues[1:]]
    if not report.findings:
        return [IssueEdit(oldest.number, f"{run} has no findings."), *duplicates]
    recorded = _recorded_marker(oldest)
    if recorded == _marker(report):
        return duplicates
    known_digests = recorded.removeprefix(_marker_prefix(report.key)).split()
    new = sorted(finding for finding in report.findings if _digest([finding]) not in known_digests)
    comment = f"{run} has new findings:\n\n{_bullets(new)}" if new else None
    return [IssueEdit(oldest.number, comment, issue_body(report)), *duplicates]


def issue_body(report: IssueReport) -> str:
    """Return the marker, a link to the run unless the report has one, and as many lines of the report as fit."""
    link = "" if f"(<{report.run_url}>)" in report.markdown else f"Reported by [this run]({report.run_url}).\n"
    body = f"{_marker(report)}\n{link}\n{report.markdown}".encode()
    return (body if len(body) <= BODY_LIMIT else body[:BODY_LIMIT].rpartition(b"\n")[0]).decode()


def _recorded_marker(issue: OpenIssue) -> str:
    """Return the first marker in the issue's body, or "".

    It need not be on the first line, because a person may have added a note above it. Any further marker comes from a
    unit's output in the report.
    """
    found = _MARKER.search(issue.body or "")
    return found[0] if found else ""


def _marker_prefix(key: str) -> str:
    return f"<!-- nyl:issue v1 key={quote(key, safe='')} "


def _marker(report: IssueReport) -> str:
    finding_digests = (_digest([finding]) for finding in sorted(report.findings)[:_MAX_FINDINGS_IN_MARKER])
    return f"{_marker_prefix(report.key)}digest={_digest(report.findings)} {' '.join(finding_digests)} -->"


def _digest(findings: Collection[str]) -> str:
    return hashlib.sha256("\n".join(sorted(findings)).encode()).hexdigest()[:12]


def _bullets(findings: Sequence[str]) -> str:
    """Format the first findings as a Markdown list. If some are omitted, a last item such as `3 more` counts them."""
    omitted = len(findings) - _MAX_LISTED
    return "\n".join(f"* {line}" for line in (*findings[:_MAX_LISTED], *([f"{omitted} more"] if omitted > 0 else [])))


def _is_opened_by(issue: OpenIssue, login: str) -> bool:
    """Compare the author's login. GitHub reports an App's login both with and without `[bot]`."""
    author = issue.user
    if author is None:
        return False
    return author.login == login or (author.type == "Bot" and author.login == f"{login}[bot]")


class _Tracker:
    """The issues of one key in one repository."""

    def __init__(self, github: GitHub, repository: str, report: IssueReport) -> None:
        self._github = github
        self._name = repository
        self._repository = github.repository(repository)
        self._report = report
        self._write_request = Asked(f"write an issue in {repository}", "issues: write")

    def own_issues(self) -> list[OpenIssue]:
        """List the account's open issues with the key, oldest first. The search API is avoided: its index lags."""
        viewer = self._viewer
        prefix = _marker_prefix(self._report.key)
        asked = Asked(f"list the issues of {self._name}", "issues: write")
        listed = self._github.pages(asked, f"/repos/{self._name}/issues?state=open&direction=asc&per_page=100")
        # An issue can appear on two pages if the list changes between the requests.
        own = {
            issue.number: issue
            for issue in msgspec.convert(listed, list[OpenIssue])
            if issue.pull_request is None
            and _recorded_marker(issue).startswith(prefix)
            and _is_opened_by(issue, viewer)
        }
        return [own[number] for number in sorted(own)]

    def create(self) -> str:
        """Create the issue. After an unknown outcome, retry once if it does not exist."""
        title = self._report.title[:_LONGEST_TITLE]
        body = issue_body(self._report)
        retried = False
        while True:
            try:
                return self._github.send(
                    self._write_request, lambda: self._repository.create_issue(title, body).html_url
                )
            except NoClearAnswer:
                self._github.wait(_SETTLING_SECONDS)
                if issues := self.own_issues():
                    return issues[0].html_url
                if retried:
                    raise
                retried = True

    def apply(self, edit: IssueEdit) -> None:
        """Add the comment, and then update or close the issue.

        After an unknown outcome, `ask` repeats a request and `send` does not, so the comment is never added twice.
        """
        issue = self._repository.get_issue(edit.number)
        # If the comment fails, the marker is still unchanged, so the next run sends the notification.
        if edit.comment is not None:
            self._github.send(self._write_request, partial(issue.create_comment, edit.comment))
        change = partial(issue.edit, state="closed") if edit.body is None else partial(issue.edit, body=edit.body)
        self._github.ask(self._write_request, change)

    @cached_property
    def _viewer(self) -> str:
        return self._github.viewer()
