import pytest

from nyl.core.codes import Code
from nyl.core.diagnostics import NylError
from nyl.github.client import (
    Access,
    Answer,
    Asked,
    GitHub,
    NoClearAnswer,
    NotFound,
    limit_wait,
    problem,
    required_token,
    token_of,
)
from nyl.github.comment_targets import CommentTarget
from nyl.github.comments import CommentOutcome, upsert
from nyl.github.pull_requests import commit_pull_requests
from tests.git.building import PatientClock
from tests.support.servers import github_faults as faults
from tests.support.servers.github_faults import Fault
from tests.support.servers.github_server import TOKEN, GitHubServer, Pull, serve_github

TARGET = CommentTarget("acme/shop", 7)


@pytest.mark.parametrize(
    ("environ", "token"),
    [
        ({"GITHUB_TOKEN": "a", "GH_TOKEN": "b"}, "a"),
        ({"GITHUB_TOKEN": "", "GH_TOKEN": "b"}, "b"),
        ({"GH_TOKEN": ""}, None),
        ({}, None),
    ],
)
def test_the_token_comes_from_one_of_two_variables(environ: dict[str, str], token: str | None) -> None:
    assert token_of(environ) == token


def test_a_missing_token_reports_what_to_set() -> None:
    with pytest.raises(NylError) as raised:
        required_token({})
    assert "GITHUB_TOKEN" in raised.value.diagnostic.fix


@pytest.mark.parametrize("prefix", ["", "/api/v3"])
def test_every_request_names_the_api_version_that_reports_merge_commits(clock: PatientClock, prefix: str) -> None:
    with serve_github(prefix) as server:
        github = GitHub(Access(server.address, TOKEN), clock)
        upsert(github, TARGET, "plan", "# First")
        upsert(github, TARGET, "plan", "# Second")
        commit_pull_requests(github, TARGET.repository, server.pulls[0].head_sha)
    assert server.versions == {"2022-11-28"}


def test_the_token_is_not_shown() -> None:
    assert TOKEN not in repr(Access("https://api.github.com", TOKEN))


@pytest.mark.parametrize(
    ("fault", "waited"),
    [(faults.secondary_limit(7), [7]), (faults.secondary_limit(), [60]), (faults.too_many(3), [3])],
)
def test_a_rate_limit_is_waited_out_as_specified(
    server: GitHubServer, clock: PatientClock, fault: Fault, waited: list[float]
) -> None:
    server.fail(fault)
    message: list[str] = []
    github = GitHub(Access(server.address, TOKEN), clock, message.append)
    assert upsert(github, TARGET, "plan", "# Plan").outcome is CommentOutcome.CREATED
    assert clock.slept == waited
    assert message == [f"waiting {seconds} s for GitHub's rate limit to reset" for seconds in waited if seconds > 5]
    assert len(server.comments) == 1


@pytest.mark.parametrize("fault", [faults.too_many(61), faults.too_many(3600)])
def test_a_limit_that_lasts_longer_is_given_up(
    server: GitHubServer, github: GitHub, clock: PatientClock, fault: Fault
) -> None:
    server.fail(fault)
    with pytest.raises(NylError, match=r"comment on acme/shop#7: .* resets in") as raised:
        upsert(github, TARGET, "plan", "# Plan")
    assert raised.value.diagnostic.code is Code.GITHUB_UNAVAILABLE
    assert clock.slept == []


def test_limits_are_waited_for_a_minute_in_all(server: GitHubServer, github: GitHub, clock: PatientClock) -> None:
    server.fail(faults.too_many(25), on="", times=99)
    with pytest.raises(NylError, match="resets in 25 s"):
        upsert(github, TARGET, "plan", "# Plan")
    assert clock.slept == [25, 25]


@pytest.mark.parametrize("fault", [faults.server_error(), faults.dropped(executed=False), faults.proxy_page()])
def test_read_requests_are_retried(server: GitHubServer, github: GitHub, clock: PatientClock, fault: Fault) -> None:
    server.fail(fault, on="GET")
    assert upsert(github, TARGET, "plan", "# Plan").outcome is CommentOutcome.CREATED
    assert clock.slept == [1]


def test_a_request_without_a_response_is_tried_three_times(
    server: GitHubServer, github: GitHub, clock: PatientClock
) -> None:
    server.fail(faults.server_error(), on="POST /graphql", times=99)
    with pytest.raises(NylError, match="the server returned 502") as raised:
        github.viewer()
    assert raised.value.diagnostic.code is Code.GITHUB_UNAVAILABLE
    assert (len(server.requests), clock.slept) == (3, [1, 3])


def test_a_request_is_not_retried_once_the_wait_budget_is_spent(server: GitHubServer, github: GitHub) -> None:
    assert github.wait(60)
    server.fail(faults.server_error(), on="POST /graphql")
    with pytest.raises(NylError, match="the server returned 502"):
        github.viewer()
    assert len(server.requests) == 1


def test_a_server_that_does_not_exist_is_not_a_crash(clock: PatientClock) -> None:
    with pytest.raises(NylError, match=r"the connection failed \(Connection refused\)"):
        GitHub(Access("http://127.0.0.1:9", TOKEN), clock).viewer()


def test_the_pages_of_a_list_are_followed(server: GitHubServer, github: GitHub) -> None:
    for number in range(65):
        server.review(f"user-{number}", "production")
    entries = github.pages(Asked("read", "actions: read"), "/repos/acme/shop/actions/runs/42/approvals")
    assert [each["user"]["login"] for each in entries] == [f"user-{number}" for number in range(65)]
    assert len(server.requests) == 3


def test_the_pull_requests_of_a_commit_are_known_with_their_heads(server: GitHubServer, github: GitHub) -> None:
    server.pulls = [Pull(7, "a" * 40), Pull(8, "f" * 40, "eve/shop", "closed", "a" * 40), Pull(9, "e" * 40)]
    first, second = commit_pull_requests(github, "acme/shop", "a" * 40)
    assert (first.repository, first.number, first.is_open, first.is_fork) == ("acme/shop", 7, True, False)
    assert (second.number, second.is_open, second.is_fork, second.merge_sha) == (8, False, True, "a" * 40)
    assert len(server.requests) == 1


_WRITE = Asked("write the comment", "pull-requests: write")
_SECONDARY = "You have exceeded a secondary rate limit. Please wait."


@pytest.mark.parametrize(
    ("status", "message", "headers", "seconds"),
    [
        (429, "", {"retry-after": "12"}, 12),
        (429, "", {"retry-after": "0"}, 1),
        (429, "", {}, 60),
        (429, "", {"retry-after": "soon"}, 60),
        (403, _SECONDARY, {}, 60),
        (403, _SECONDARY, {"retry-after": "5"}, 5),
        (403, "API rate limit exceeded", {"x-ratelimit-remaining": "0", "x-ratelimit-reset": "1030"}, 30),
        (403, "API rate limit exceeded", {"x-ratelimit-remaining": "0", "x-ratelimit-reset": "900"}, 1),
        (403, "Resource not accessible by integration", {"x-ratelimit-remaining": "4999"}, None),
        (401, "", {"retry-after": "5"}, None),
        (500, "", {"retry-after": "5"}, None),
    ],
)
def test_the_wait_time_of_a_rate_limit(
    status: int, message: str, headers: dict[str, str], seconds: float | None
) -> None:
    assert limit_wait(Answer(status, message, headers), now=1000.0) == seconds


@pytest.mark.parametrize("status", [500, 502, 503, 504])
def test_a_server_that_failed_may_have_carried_the_request_out(status: int) -> None:
    assert isinstance(problem(_WRITE, Answer(status)), NoClearAnswer)


@pytest.mark.parametrize(
    ("status", "kind", "fix"),
    [
        (401, None, "set GITHUB_TOKEN to a valid token"),
        (403, None, "`permissions: {pull-requests: write}`"),
        (404, NotFound, "`pull-requests: write`"),
        (410, NotFound, "`pull-requests: write`"),
        (422, None, "fix the reported error"),
    ],
)
def test_a_rejection_reports_what_to_do(status: int, kind: type | None, fix: str) -> None:
    error = problem(_WRITE, Answer(status, "Said so."))
    assert error.diagnostic.code is Code.GITHUB_REFUSED
    assert fix in error.diagnostic.fix
    assert f"{status} Said so" in error.diagnostic.message
    assert type(error) is (kind or type(problem(_WRITE, Answer(422))))
