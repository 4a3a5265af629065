"""Which records reject a version, and which promotions override a rejection."""

from types import SimpleNamespace

from nyl.core.clock import Instant
from nyl.core.structs import replace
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
    summarize_rollbacks,
)
from nyl.state.model.attestations import Attestation, AttestationResult
from nyl.state.model.promotions import (
    AttestationEvidence,
    IgnoredAttestation,
    OverriddenRejection,
    PromotedState,
    PromotedValue,
    PromotionEvidence,
    PromotionRecord,
    ValueProducer,
)
from tests.engine.builders import KEY, NOW, RUN, S
from tests.engine.rules.tables import table

PASS, FAIL = (Attestation(result, NOW, "qa") for result in (AttestationResult.PASS, AttestationResult.FAIL))
FAILURE = FailedAttestation("dev", "web", "qa", S, NOW)
ROLLBACK = RolledBack("staging", 3, S, "errors")


def record(value=1, *, source="dev", path="release", rollback=False, attestations=(), ignored=(), **fields):
    values = {"image": PromotedValue(value, {}, ValueProducer("web", "uid"), KEY)}
    state, evidence = PromotedState(source, RUN, S, S), PromotionEvidence("published", attestations)
    return PromotionRecord(path, 1, state, S, values, evidence, ignored, rollback, {}, **fields)


SEEN = record(attestations=(AttestationEvidence("web", "qa", AttestationResult.FAIL, NOW),))
IGNORES = replace(SEEN, ignored_attestations=(IgnoredAttestation("web", "qa", "flaky"),))
ALLOWS = record(overridden_rejections=(OverriddenRejection("staging", "fixed", 3),))


@table(
    "rejection, promotion, expected",
    {
        "an ignored failure": (FAILURE, IGNORES, True),
        "a failure that was only seen": (FAILURE, SEEN, False),
        "a later failure": (replace(FAILURE, at=Instant(0)), IGNORES, False),
        "another unit's failure": (replace(FAILURE, scope="db"), IGNORES, False),
        "an overridden rollback": (ROLLBACK, ALLOWS, True),
        "a later rollback": (replace(ROLLBACK, sequence=4), ALLOWS, False),
        "another stage's rollback": (replace(ROLLBACK, environment="prod"), ALLOWS, False),
        "an unreadable stage": (UnreadableStage("staging", "denied"), ALLOWS, False),
    },
)
def test_an_override_covers_only_the_rejection_that_it_saw(rejection, promotion, expected):
    assert is_overridden(rejection, promotion) is expected


@table(
    "promotion, counts",
    {
        "the same path": (record(), True),
        "another declared path": (record(path="hotfix"), False),
        "a removed path from the same source": (record(path="old"), True),
        "a removed path from another source": (record(path="old", source="qa"), False),
    },
)
def test_a_renamed_path_keeps_its_rollbacks(promotion, counts):
    path = SimpleNamespace(name="release", from_environment="dev")
    assert bool(records_of(path, [promotion], {"release", "hotfix"})) is counts


@table(
    "records, rejected",
    {
        "replaced by a promotion": ([record(2), record(1)], False),
        "rolled back": ([record(2, rollback=True), record(1)], True),
        "restored by a second rollback": ([record(1, rollback=True), record(2, rollback=True), record(1)], False),
        "still rejected after an unrelated rollback": (
            [record(3, rollback=True), record(2, rollback=True), record(1)],
            True,
        ),
    },
)
def test_a_rollback_within_one_commit_rejects_the_values_that_it_leaves(records, rejected):
    assert bool(rejecting_rollback(Version.of(record(1)), summarize_rollbacks(records, "dev", ()))) is rejected


@table(
    "log, stored, position, failed",
    {
        "a later commit passed with the same receipts": ([("abc", PASS), ("a", FAIL)], PASS, 0, False),
        "an earlier commit's pass is still stored": ([("a", PASS), ("ab", FAIL)], PASS, 0, True),
        "another commit's failure is stored": ([("abc", FAIL), ("a", FAIL)], FAIL, 0, True),
        "its own pass, then an ancestor's failure": ([("a", FAIL), ("abx", FAIL), ("ab", PASS)], None, 0, False),
        "its own failure after a later commit's pass": ([("ab", FAIL), ("abc", PASS)], PASS, 0, True),
        "rebased after a failure": ([("ax", FAIL), ("a", PASS)], None, 0, True),
        "never deployed, and another branch failed": ([("ax", FAIL)], None, None, False),
    },
)
def test_only_a_pass_that_tested_the_fix_clears_a_failure(log, stored, position, failed):
    """A commit's name lists its ancestors, and the log starts with the newest result."""
    results = [CommitResult(commit, result, number) for number, (commit, result) in enumerate(log)]
    assert bool(standing_failure("ab", stored, position, results, str.startswith)) is failed


@table(
    "log, stored, differs, failed",
    {
        "a revert keeps the rollback's pass": ([("a", PASS), ("ab", FAIL)], PASS, True, False),
        "the test does not cover the change": ([("a", PASS), ("ab", FAIL)], PASS, False, True),
        "the pass is outdated": ([("a", PASS), ("ab", FAIL)], None, True, True),
        "the pass precedes the failure": ([("ab", FAIL), ("a", PASS)], PASS, True, True),
        "the commit itself failed": ([("a", PASS), ("abc", FAIL)], PASS, True, True),
    },
)
def test_a_stored_pass_clears_an_earlier_failure_with_other_inputs(log, stored, differs, failed):
    results = [CommitResult(commit, result, number) for number, (commit, result) in enumerate(log)]
    assert bool(standing_failure("abc", stored, 0, results, str.startswith, lambda *_: differs)) is failed


def test_an_ancestor_of_a_promoted_hotfix_goes_back():
    assert goes_back("a", "ax", str.startswith, lambda: ["ab"]) is True


def test_a_line_that_only_moved_is_not_a_revert():
    added = changes({}, {"line": 1})
    assert not reverts(added, added | changes({"line": 1}, {}))
