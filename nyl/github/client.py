"""A PyGithub client with bounded retries and actionable errors.

Wrap each PyGithub call in `GitHub.ask`, with a description for error messages:

    asked = Asked("read pull request acme/app#7", "pull-requests: read")
    state = github.ask(asked, lambda: github.repository("acme/app").get_pull(7).state)

A request can fail in three ways:

* After a rate limit, the client waits and sends the request again.
* A rejection, such as 403 or 404, is raised immediately.
* After a connection failure or server error, the request may or may not have taken effect. `ask` retries it. For a
  request that is not idempotent, such as creating a comment, use `send`, which raises `NoClearAnswer` instead.

PyGithub is imported on the first request.
"""

from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from functools import cached_property, partial
from typing import Any

from msgspec import Struct, ValidationError
lazy from github import Auth, Github, GithubException
lazy from github.Repository import Repository
lazy from requests import RequestException
lazy from requests.utils import parse_header_links

from nyl import __version__
from nyl.core.clock import NETWORK, Clock, attempts
from nyl.core.codes import Code
from nyl.core.diagnostics import NylError
from nyl.core.http import certificate_fix, why_unanswered
lazy from nyl.github.connection import use_system_trust

API_VERSION = "2022-11-28"
"""The REST API version. Every supported Enterprise Server has it, whereas older ones lack its successor, 2026-03-10.

2026-03-10 removes a pull request's `merge_commit_sha`, which result comments and `require-review` need. Before
github.com retires 2022-11-28 in March 2028, read `PullRequest.mergeCommit` from GraphQL in `commit_pull_requests`.
"""
_DEFAULT_WAIT = 60.0
"""GitHub's documented wait, in seconds, for a rate limit without a reset time."""
_TIMEOUT_SECONDS = 30
_WAIT_BUDGET_SECONDS = 60.0
"""The total time a client may wait for rate limits and retries."""
_ATTEMPTS = 3
_REPORT_WAIT_SECONDS = 5.0
_MALFORMED_RESPONSE = (AssertionError, AttributeError, LookupError, RuntimeError, TypeError, ValueError)
"""Exceptions that PyGithub raises for a malformed response, such as a proxy's error page."""


class Asked(Struct, frozen=True):
    """A request's description, such as `write the comment`, and its required permission."""

    what: str
    permission: str


class Answer(Struct, frozen=True):
    """An error response. Header names are lowercase."""

    status: int
    message: str = ""
    headers: Mapping[str, str] = {}


class NoClearAnswer(NylError):
    """The request's outcome is unknown because of a connection failure or server error."""


class NotFound(NylError):
    """The resource does not exist or the token cannot access it."""


@dataclass(frozen=True)
class Access:
    """The API URL and token. The token is excluded from `repr`."""

    api_url: str
    token: str = field(repr=False)


_VIEWER = Asked("identify the token's account", "pull-requests: write")


class GitHub:
    """A client for one server and token. `on_wait` receives a message about each long wait.

    Requests raise NYL-GITHUB-REFUSED if rejected, or NYL-GITHUB-UNAVAILABLE for rate limits and unknown outcomes.
    """

    def __init__(self, access: Access, clock: Clock, on_wait: Callable[[str], None] = lambda text: None) -> None:
        self._access = access
        self._clock = clock
        self._on_wait = on_wait
        self._wait_budget = _WAIT_BUDGET_SECONDS

    @cached_property
    def api(self) -> Github:
        """The PyGithub client, with its retries, throttling and eager loading disabled."""
        client = Github(
            auth=Auth.Token(self._access.token),
            base_url=self._access.api_url,
            timeout=_TIMEOUT_SECONDS,
            user_agent=f"nyl/{__version__}",
            api_version=API_VERSION,
            per_page=100,
            retry=None,
            seconds_between_requests=None,
            seconds_between_writes=None,
            lazy=True,
        )
        use_system_trust(client)
        return client

    def repository(self, name: str) -> Repository:
        """Return a lazy handle for `owner/name`, without making a request."""
        return self.api.get_repo(name)

    def viewer(self) -> str:
        """Return the login of the token's account, with `[bot]` for an App."""
        _, response = self.ask(_VIEWER, lambda: self.api.requester.graphql_query("query{viewer{login}}", {}))
        match response:
            case {"data": {"viewer": {"login": str(login)}}}:
                return login
        raise _unclear(_VIEWER, "the response contains no account")

    def get(self, asked: Asked, path: str) -> dict[str, Any]:
        """Return an endpoint's JSON object."""
        _, body = self.ask(asked, partial(self.api.requester.requestJsonAndCheck, "GET", path))
        if not isinstance(body, dict):
            raise _unclear(asked, "the response is not an object")
        return body

    def pages(self, asked: Asked, path: str, key: str | None = None) -> list[Any]:
        """Return all entries of a paginated endpoint. `key` names the list if each page is an object."""
        entries: list[Any] = []
        next_url: str | None = path
        while next_url is not None:
            headers, page = self.ask(asked, partial(self.api.requester.requestJsonAndCheck, "GET", next_url))
            if key is not None and isinstance(page, dict):
                page = page.get(key)
            if not isinstance(page, list):
                raise _unclear(asked, "the response is not a list")
            entries += page
            next_url = _next_page(headers)
        return entries

    def ask[T](self, asked: Asked, call: Callable[[], T]) -> T:
        """Send an idempotent request, retrying if its outcome is unknown."""
        failures: list[NoClearAnswer] = []

        def wait_before_retry(seconds: float) -> None:
            if not self.wait(seconds):
                raise failures[-1]

        for _ in attempts(wait_before_retry, _ATTEMPTS, NETWORK):
            try:
                return self.send(asked, call)
            except NoClearAnswer as error:
                failures.append(error)
        raise failures[-1]

    def send[T](self, asked: Asked, call: Callable[[], T]) -> T:
        """Send a request that must not take effect twice. Raises NoClearAnswer if its outcome is unknown.

        Only a rate-limited request is sent again, because GitHub did not process it.
        """
        while True:
            try:
                return call()
            except GithubException as error:
                response = _error_response(error.status, error.data, error.headers)
                seconds = limit_wait(response, self._clock.now().ns / 1e9)
                if seconds is None:
                    raise problem(asked, response) from error
                if not self.wait(seconds):
                    raise _limited(asked, seconds) from error
            except RequestException as error:
                raise _unclear(asked, why_unanswered(error), certificate_fix(error)) from error
            except (*_MALFORMED_RESPONSE, ValidationError) as error:
                raise _unclear(asked, "the response is not a valid GitHub API response") from error

    def wait(self, seconds: float) -> bool:
        """Sleep and return True, or return False if that would exceed the wait budget."""
        if seconds > self._wait_budget:
            return False
        self._wait_budget -= seconds
        if seconds >= _REPORT_WAIT_SECONDS:
            self._on_wait(f"waiting {seconds:.0f} s for GitHub's rate limit to reset")
        self._clock.sleep(seconds)
        return True


def limit_wait(answer: Answer, now: float) -> float | None:
    """Return the seconds to wait before resending, or None if not rate limited. `now` is Unix time."""
    if answer.status not in (403, 429):
        return None
    retry_after = _seconds(answer.headers.get("retry-after"))
    if retry_after is not None:
        return max(retry_after, 1.0)
    reset = _seconds(answer.headers.get("x-ratelimit-reset"))
    if answer.headers.get("x-ratelimit-remaining") == "0" and reset is not None:
        return max(reset - now, 1.0)
    if answer.status == 429 or "secondary rate limit" in answer.message.lower():
        return _DEFAULT_WAIT
    return None


def problem(asked: Asked, answer: Answer) -> NylError:
    """Return the exception for an error response: NoClearAnswer for a server error, or else NYL-GITHUB-REFUSED."""
    if answer.status >= 500:
        return _unclear(asked, f"the server returned {answer.status}")
    status = f"{answer.status} {answer.message}".strip().rstrip(".")
    if answer.status == 401:
        return _refused(
            f"Cannot {asked.what}: GitHub rejected the token ({status}).",
            "set GITHUB_TOKEN to a valid token; job tokens expire with the job, and App tokens after an hour",
        )
    if answer.status == 403:
        return _refused(
            f"Cannot {asked.what}: GitHub denied access ({status}).",
            f"grant the token `{asked.permission}`; in a workflow, add "
            f"`permissions: {{{asked.permission}}}` to the job (tokens for pull requests from forks are read-only)",
        )
    if answer.status in (404, 410):
        return NotFound(
            Code.GITHUB_REFUSED,
            f"Cannot {asked.what}. GitHub returned {status}: "
            "the resource does not exist or the token cannot access it.",
            f"check the repository name and number, and that the token has `{asked.permission}` for that repository",
        )
    return _refused(
        f"Cannot {asked.what}: GitHub rejected the request ({status}).",
        "fix the reported error and try again; the request made no changes",
    )


def token_of(environ: Mapping[str, str]) -> str | None:
    """Return the token for GitHub's API: GITHUB_TOKEN, else GH_TOKEN."""
    return environ.get("GITHUB_TOKEN") or environ.get("GH_TOKEN") or None


def required_token(environ: Mapping[str, str]) -> str:
    """Return the API token. Raises NYL-GITHUB-CONTEXT if it is not set."""
    token = token_of(environ)
    if token is None:
        raise NylError(
            Code.GITHUB_CONTEXT,
            "No GitHub API token is set.",
            "set GITHUB_TOKEN; in a workflow's step: `env: {GITHUB_TOKEN: '${{ github.token }}'}`",
        )
    return token


def _unclear(asked: Asked, why: str, fix: str | None = None) -> NoClearAnswer:
    """Return the error for a request with an unknown outcome."""
    return NoClearAnswer(
        Code.GITHUB_UNAVAILABLE,
        f"The GitHub request to {asked.what} failed: {why}.",
        fix or "try again; check https://www.githubstatus.com for outages",
    )


def _next_page(headers: Mapping[str, Any]) -> str | None:
    links = parse_header_links(str(headers.get("link", "")))
    return next((link["url"] for link in links if link.get("rel") == "next"), None)


def _error_response(status: int, data: object, headers: Mapping[str, str] | None) -> Answer:
    message = data.get("message") if isinstance(data, Mapping) else None
    lines = str(message).split("\n") if message else [""]
    return Answer(status, lines[0], {name.lower(): str(value) for name, value in (headers or {}).items()})


def _limited(asked: Asked, seconds: float) -> NylError:
    """Return the error for a rate limit that exceeds the wait budget."""
    return NylError(
        Code.GITHUB_UNAVAILABLE,
        f"Cannot {asked.what}: GitHub's rate limit was exceeded and resets in {seconds:.0f} s.",
        "try again after the rate limit resets",
    )


def _seconds(text: str | None) -> float | None:
    return float(text) if text is not None and text.strip().isdecimal() else None


def _refused(message: str, fix: str) -> NylError:
    return NylError(Code.GITHUB_REFUSED, message, fix)
