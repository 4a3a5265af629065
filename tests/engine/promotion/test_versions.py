"""The rules for rejected, undone and older versions. A commit's name lists its ancestors: `abc` descends from `ab`."""

from datetime import timedelta
from types import SimpleNamespace
from typing import Any

import pytest

from nyl.core.clock import Instant
from nyl.engine.rules.promotions.standing_failures import CommitResult, standing_failure
from nyl.engine.rules.promotions.versions import (
    FailedAttestation,
    RolledBack,
    UnreadableStage,
    Version,
    changes,
    goes_back,
    is_overridden,
    records_of,
    rejecting_rollback,
    reverts,
    soak_periods,
    summarize_rollbacks,
)
from nyl.state.model.attestations import Attestation, AttestationResult
from nyl.state.model.promotions import AttestationEvidence, IgnoredAttestation, OverriddenRejection
from tests.engine.rules.tables import table

contains = str.startswith


@pytest.mark.parametrize(
    ("log", "commit", "failed"),
    [
        ("ab:fail ab:pass", "ab", "ab"),
        ("ab:pass ab:fail", "ab", None),
        ("a:fail", "abc", "a"),
        ("a:fail ab:pass", "abc", None),
        ("a:pass ab:fail", "abc", "ab"),
        ("abc:pass a:fail", "ab", "a"),
        ("ab:fail", "a", None),
        ("ax:fail", "ab", "ax"),
        ("ab:pass ax:fail", "abc", None),
        ("ax:fail ab:pass", "abc", "ax"),
        ("a:fail ab:pass", "ab", None),
        ("ax:pass", "ab", None),
    ],
)
def test_a_commit_has_its_newest_result_or_inherits_a_failure(log, commit, failed):
    entries = enumerate(entry.split(":") for entry in log.split())
    results = [
        CommitResult(tested, Attestation(AttestationResult(word), Instant(-n), ""), n) for n, (tested, word) in entries
    ]
    failure = standing_failure(commit, None, 0, results, contains)
    assert (failure and failure.commit) == failed


def test_a_later_failure_on_another_branch_does_not_apply():
    failure = CommitResult("ax", Attestation(AttestationResult.FAIL, Instant(0), ""), 0)
    assert standing_failure("ab", None, 1, [failure], contains) is None
    assert standing_failure("ab", None, None, [failure], contains) is None


@table(
    "tested, word, is_cleared",
    {
        "a pass of a later commit": ("abcd", "pass", True),
        "a failure of a later commit": ("abcd", "fail", False),
        "a pass from before the failure": ("a", "pass", False),
    },
)
def test_a_stored_pass_of_a_later_commit_counts_as_the_commits_own(tested, word, is_cleared):
    stored = Attestation(AttestationResult(word), Instant(1), "")
    failure = CommitResult("ab", Attestation(AttestationResult.FAIL, Instant(0), ""), 1)
    found = standing_failure("abc", stored, 2, [CommitResult(tested, stored, 0), failure], contains)
    assert found == (None if is_cleared else failure)


def test_a_path_continues_only_a_removed_path_from_the_same_environment():
    sources = {"own": "dev", "removed": "dev", "declared": "dev", "elsewhere": "qa"}
    records: Any = [
        SimpleNamespace(path=path, sequence=n, state=SimpleNamespace(environment=source))
        for n, (path, source) in enumerate(sources.items())
    ]
    path: Any = SimpleNamespace(name="own", from_environment="dev")
    assert [each.path for each in records_of(path, records, ["own", "declared"])] == ["removed", "own"]


@table(
    "rejection, expected",
    {
        "the ignored failure": (FailedAttestation("dev", "web", "qa", "a", Instant(1)), True),
        "a later failure": (FailedAttestation("dev", "web", "qa", "a", Instant(2)), False),
        "a failure that was only recorded": (FailedAttestation("dev", "web", "load", "a", Instant(1)), False),
        "the overridden rollback": (RolledBack("dev", 3, "a", ""), True),
        "a later rollback": (RolledBack("dev", 4, "a", ""), False),
        "an unreadable stage": (UnreadableStage("dev", ""), False),
    },
)
def test_an_override_covers_only_the_rejection_that_it_names(rejection, expected):
    failures = [AttestationEvidence("web", name, AttestationResult.FAIL, Instant(1)) for name in ("qa", "load")]
    record: Any = SimpleNamespace(
        evidence=SimpleNamespace(attestations=failures),
        ignored_attestations=[IgnoredAttestation("web", "qa", "")],
        overridden_rejections=[OverriddenRejection("dev", "", 3)],
    )
    assert is_overridden(rejection, record) is expected


@pytest.mark.parametrize(
    ("log", "rejected"),
    [
        ("a1! c1 b1 a1", "c1 c2"),
        ("c1 a1! c1 a1", ""),
        ("b1 a1! c1 a1", "c1 c2"),
        ("a1! a2 a1", "a2"),
        ("a1! a1", ""),
        ("a1 a2", ""),
        ("a2! a1 c1! a2", "a1"),
        ("c1! c2 c3! c1", "c2"),
        ("a1! a1! a2", "a2"),
        ("a3 a1! a2 a1", "a2"),
        ("a1! b1 a1! a2 a1", "a2 b1"),
        ("a3 a2 a1! a2 a1", ""),
    ],
)
def test_a_rollback_rejects_the_version_that_it_leaves_until_it_is_promoted_again(log, rejected):
    """Newest first. A version is a commit and a value, and `!` marks a rollback."""

    def record(word: str) -> Any:
        values = {"v": SimpleNamespace(value=word[1])}
        unused = {"sequence": 1, "requested": {}, "rollback_summary": None}
        return SimpleNamespace(source_commit=word[0], values=values, rollback="!" in word, **unused)

    summary = summarize_rollbacks(map(record, log.split()), "dev", ())
    versions = ("a1", "a2", "b1", "c1", "c2")
    assert [each for each in versions if rejecting_rollback(Version.of(record(each)), summary)] == rejected.split()


@pytest.mark.parametrize(
    ("commit", "promoted", "expected"),
    [
        ("abc", "ab", False),
        ("a", "ab", True),
        ("ax", "ab", True),
        ("abc", "ax", None),
        ("a", "ax", True),
        ("ab", "ab", None),
    ],
)
def test_ancestry_decides_what_goes_back(commit, promoted, expected):
    assert goes_back(commit, promoted, contains, lambda: ["abc"]) is expected


@pytest.mark.parametrize(("now", "expected"), [({"a": 1}, True), ({"a": 2}, True), ({"a": 3, "b": 1, "c": 1}, False)])
def test_only_an_inverse_change_is_a_revert(now, expected):
    then: Any = {"a": 2, "b": 1}
    assert reverts(changes({"a": 1}, then), changes(then, now)) is expected


def test_an_unchanged_entry_is_no_change_and_a_moved_line_is_no_revert():
    assert changes({"a": 1}, {"a": 1}) == frozenset()
    assert not reverts({("file", None, "line")}, {("file", "line", None), ("file", None, "line")})


def test_drift_interrupts_the_soak_time():
    at = [Instant(0) + timedelta(hours=hour) for hour in range(5)]
    assert list(soak_periods(at[1], [(at[0], at[2]), (at[3], None)])) == [(at[2], at[3])]
    assert list(soak_periods(at[0], [(at[1], at[4])])) == [(at[0], at[1]), (at[4], None)]
