"""Whether a person took part in merging a pull request."""

import pytest

from nyl.core.clock import SystemClock
from nyl.core.diagnostics import NylError
from nyl.github.client import Access, GitHub
from nyl.github.comments import commit_pull_requests
from nyl.github.merges import is_unattended
from tests.support.servers.github_bodies import REPOSITORY, Pull
from tests.support.servers.github_faults import read_only
from tests.support.servers.github_server import TOKEN, GitHubServer

BOT = "renovate[bot]"


def unattended(server: GitHubServer, pull: Pull) -> bool:
    server.pulls = [pull]
    github = GitHub(Access(server.address, TOKEN), SystemClock())
    [request] = commit_pull_requests(github, REPOSITORY, pull.merge_sha)
    return is_unattended(github, request)


@pytest.mark.parametrize(
    ("author", "merger", "expected", "lookups"),
    [("mona", BOT, False, 0), (BOT, "mona", False, 1), (BOT, BOT, True, 2), (BOT, None, True, 2)],
)
def test_only_a_bots_pull_request_is_looked_up(server, author, merger, expected, lookups) -> None:
    assert unattended(server, Pull(author=author, merged_by=merger)) is expected
    assert sum("/pulls/7" in request for request in server.requests) == lookups


@pytest.mark.parametrize(
    ("reviews", "is_approved"),
    [
        ([("mona", "APPROVED"), ("mona", "COMMENTED"), ("alice", "DISMISSED")], True),
        ([("mona", "APPROVED"), ("mona", "CHANGES_REQUESTED")], False),
        ([("mona", "DISMISSED")], False),
        ([("renovate-approve[bot]", "APPROVED")], False),
    ],
)
def test_a_persons_last_verdict_counts(server, reviews, is_approved) -> None:
    assert unattended(server, Pull(author=BOT, merged_by=BOT, reviews=tuple(reviews))) is not is_approved


def test_a_failed_lookup_is_an_error(server) -> None:
    server.fail(read_only(), "GET /repos/acme/shop/pulls/7/reviews")
    with pytest.raises(NylError, match="read the reviews"):
        unattended(server, Pull(author=BOT, merged_by=BOT))
