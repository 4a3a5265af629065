"""Approvals: from where it is known who approves, and what the project's lookup may answer."""

import json
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any

import pytest

from nyl.core.codes import Code
from nyl.core.diagnostics import NylError
from nyl.core.process.cancellation import CancellationToken
from nyl.engine.execution.scheduling.approvers import ProjectLookup, approver_of
from nyl.engine.rules.plans.approvers import Approver, ApproverIdentity, ApproverQuery, ApproverSources
from nyl.git.config import Identity
from nyl.units.commands.project_programs import ProjectPrograms
from tests.support.environment import SYSTEM_PATH

USER = Identity("Dev", "dev@example.com")
RUN = "https://ci.example/run/1"
QUESTION = ApproverQuery("dev", ("db",), {"db": None})
ANSWER = {"by": ["alice"], "source": "production gate", "url": RUN}
ALICE = Approver(("alice",), "production gate", ApproverIdentity.VERIFIED, RUN)
OWN = ("./ci/approvers.sh", "-v")


def returning(response: Approver | None) -> Any:
    return lambda _: response


def refuses(_: ApproverQuery) -> Approver:
    raise AssertionError("it is asked")


@pytest.mark.parametrize(
    ("approvers", "found"),
    [
        (ApproverSources(USER, None), Approver((str(USER),), "local", ApproverIdentity.LOCAL)),
        (ApproverSources(USER, None, lookups=(refuses,)), Approver((str(USER),), "local", ApproverIdentity.LOCAL)),
        (ApproverSources(USER, RUN), Approver((), RUN, ApproverIdentity.UNVERIFIED)),
        (ApproverSources(USER, RUN, lookups=(returning(None),)), Approver((), RUN, ApproverIdentity.UNVERIFIED)),
        (ApproverSources(USER, RUN, lookups=(returning(ALICE), refuses)), ALICE),
        (ApproverSources(USER, RUN, lookups=(returning(None), returning(ALICE))), ALICE),
        (
            ApproverSources(USER, RUN, ("bob", "eve"), "https://t/1", (refuses,)),
            Approver(("bob", "eve"), "https://t/1", ApproverIdentity.ASSERTED),
        ),
        (ApproverSources(USER, RUN, ("bob",), None, (refuses,)), Approver(("bob",), RUN, ApproverIdentity.ASSERTED)),
        (ApproverSources(USER, None, ("bob",)), Approver(("bob",), "local", ApproverIdentity.ASSERTED)),
        (ApproverSources(USER, RUN, (), "https://t/1"), Approver((), "https://t/1", ApproverIdentity.ASSERTED)),
    ],
)
def test_the_first_source_that_knows_decides(approvers: ApproverSources, found: Approver) -> None:
    assert approvers(QUESTION) == found


@pytest.mark.parametrize(
    ("approvers", "asks"),
    [
        (ApproverSources(USER, RUN, lookups=(refuses,)), True),
        (ApproverSources(USER, RUN), False),
        (ApproverSources(USER, None, lookups=(refuses,)), False),
        (ApproverSources(USER, RUN, ("bob",), lookups=(refuses,)), False),
    ],
)
def test_a_lookup_runs_only_in_ci_and_without_identity_options(approvers: ApproverSources, asks: bool) -> None:
    assert approvers.asks is asks


def test_a_record_shows_whether_a_change_was_reviewed() -> None:
    plain = {"by": ["alice"], "source": "production gate", "identity": "verified", "url": RUN}
    assert ALICE.record(None) == {**plain, "digest": None, "reviewed": False}
    assert ALICE.record("sha256:1") == {**plain, "digest": "sha256:1", "reviewed": True}


class Program:
    """Notes how it is run, and prints something or fails."""

    def __init__(self, printed: bytes | Exception) -> None:
        self.printed = printed
        self.calls: list[tuple[Mapping[str, str], Sequence[str], float]] = []

    def __call__(self, variables: Mapping[str, str]) -> Any:
        def run(argv: Sequence[str], seconds: float) -> bytes:
            self.calls.append((variables, argv, seconds))
            if isinstance(self.printed, Exception):
                raise self.printed
            return self.printed

        return run


def test_the_lookup_gets_what_is_approved_and_its_command_is_recorded() -> None:
    program, digests = Program(json.dumps(ANSWER).encode()), {"db": "sha256:1", "web": None}
    found = ProjectLookup(OWN, program)(ApproverQuery("dev", ("db", "web"), digests))
    ((variables, argv, seconds),) = program.calls
    assert (argv, seconds, variables["NYL_ENVIRONMENT"]) == (OWN, 30.0, "dev")
    assert json.loads(variables["NYL_APPROVAL_UNITS"]) == ["db", "web"]
    assert json.loads(variables["NYL_APPROVAL_DIGESTS"]) == digests
    assert found.record(None) == {**ALICE.record(None), "command": list(OWN)}


@pytest.mark.parametrize(
    ("failure", "reported"),
    [
        (TimeoutError("x"), "it timed out after 30 s"),
        (FileNotFoundError("./a could not be started"), "could not be started"),
        (ChildProcessError("./a ended with exit code 1"), "exit code 1"),
    ],
)
def test_a_lookup_that_fails_stops_the_invocation(failure: Exception, reported: str) -> None:
    with pytest.raises(NylError) as raised:
        ProjectLookup(OWN, Program(failure))(QUESTION)
    found = raised.value.diagnostic
    assert (found.code, found.environment) == (Code.APPROVAL_INVALID, "dev")
    assert reported in found.message


@pytest.mark.parametrize("script", ["sleep 60", "trap '' TERM; while :; do sleep 0.05; done"])
def test_a_lookup_that_hangs_is_ended(tmp_path: Path, script: str) -> None:
    def programs(more: Mapping[str, str]) -> ProjectPrograms:
        return ProjectPrograms(tmp_path, {"PATH": SYSTEM_PATH, **more}, CancellationToken(), grace=0.2)

    with pytest.raises(NylError, match=r"it timed out after 0\.2 s"):
        ProjectLookup(("/bin/sh", "-c", script), programs, seconds=0.2)(QUESTION)


@pytest.mark.parametrize(
    ("printed", "reported"),
    [
        (b"", "is not JSON"),
        (b"alice", "is not JSON"),
        (b"\xff", "is not JSON"),
        (json.dumps(ANSWER).encode() * 2, "is not JSON"),
        (b"[" * 60_000, "is not JSON"),
        (b"[]", "is not one JSON object"),
        (b" " * 65_537, "more than 64 KiB"),
        ({"by": None}, "`by` must be a non-empty list"),
        ({"by": "alice"}, "`by` must be a non-empty list"),
        ({"by": []}, "`by` must be a non-empty list"),
        ({"by": ["alice", 1]}, "`by` must be a non-empty list"),
        ({"by": ["alice\nbob"]}, "`by` must be a non-empty list"),
        ({"source": " "}, "`source` must be a single-line string"),
        ({"source": 1}, "`source` must be a single-line string"),
        ({"url": "ci.example/run/1"}, "`url` must be an http"),
        ({"url": "https://user:word@ci.example/1"}, "`url` must be an http"),
        ({"source": "x" * 1001}, "`source` must be a single-line string"),
        ({"url": "https:///run/1"}, "`url` must be an http"),
        ({"url": "ftp://ci.example/run/1"}, "`url` must be an http"),
        ({"url": "https://ci.example/run\n/1"}, "`url` must be an http"),
        ({"url": "https://[1"}, "`url` must be an http"),
        ({"when": "now"}, "unknown field 'when'"),
    ],
)
def test_an_invalid_response_is_rejected(printed: bytes | dict[str, Any], reported: str) -> None:
    response = printed if isinstance(printed, bytes) else json.dumps({**ANSWER, **printed}).encode()
    with pytest.raises(ValueError, match=reported):
        approver_of(response)


@pytest.mark.parametrize("field", ["by", "source", "url"])
def test_a_response_needs_every_field(field: str) -> None:
    with pytest.raises(ValueError, match=f"is missing {field}"):
        approver_of(json.dumps({name: each for name, each in ANSWER.items() if name != field}).encode())
