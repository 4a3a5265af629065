"""What a failed request for commits says about the remote."""

import pytest

from nyl.git.process import TIMED_OUT, GitResult
from nyl.git.remote.commit_requests import bans_filter, commit_fetch
from nyl.git.remote.network import CANCELLED
from nyl.git.updates import CommitFetch
from tests.engine.rules.tables import table

NOT_FOUND = "fatal: remote error: upload-pack: not our ref 1111"
VERSION_2 = b"packet:        fetch< version 2\n"


@table(
    "code, stderr, packets, expected",
    {
        "success": (0, "", VERSION_2, CommitFetch.FETCHED),
        "a server that serves any commit": (128, NOT_FOUND, VERSION_2, CommitFetch.MISSING),
        "a server that serves only tips": (128, NOT_FOUND, b"", CommitFetch.REJECTED),
        "another wording": (128, "error: unadvertised object", VERSION_2, CommitFetch.REJECTED),
        "a broken connection": (128, "fatal: early EOF", VERSION_2, None),
        "a timeout": (TIMED_OUT, "", VERSION_2, None),
        "a cancellation": (CANCELLED, "", VERSION_2, None),
    },
)
def test_a_commit_is_missing_only_if_the_server_would_have_sent_it(code, stderr, packets, expected):
    assert commit_fetch(GitResult(code, b"", stderr, packets)) is expected


@pytest.mark.parametrize(("stderr", "is_banned"), [("fatal: filter 'tree' not supported", True), (NOT_FOUND, False)])
def test_a_banned_filter_is_recognized(stderr, is_banned):
    assert bans_filter(GitResult(128, b"", stderr)) is is_banned
