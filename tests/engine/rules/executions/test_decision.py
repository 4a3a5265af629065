"""Execution keys and receipts, and Waves: whether a unit runs."""

import pytest

from nyl.core.structs import replace
from nyl.engine.rules.executions.decision import (
    Decision,
    DecisionStatus,
    decide,
    decide_blocked,
    decide_rerun,
    decide_unevaluated,
    is_reverted_failure,
    outdated_reason,
)
from nyl.engine.rules.keys.dependency_runs import with_dependency_runs
from nyl.engine.rules.keys.equivalent_keys import key_for_receipt, without_sensitive_values
from nyl.engine.rules.keys.execution_key import execution_key
from nyl.report.reasons import reworded
from nyl.state.model.documents import InputFile, InputRecord, ObservedUnit, Work
from nyl.units.driver import RecoveryPolicy
from nyl.units.outcomes import NotApplied, Unknown
from tests.engine.builders import COMMAND, EARLIER, KEY, OTHER_KEY, RUN, desired, failed, observed, receipt, uncertain
from tests.engine.rules.tables import UNSTARTED, table, with_identity, with_spec

MANUAL, CONVERGE, INSPECT = RecoveryPolicy.MANUAL, RecoveryPolicy.CONVERGE, RecoveryPolicy.INSPECT
CURRENT, READY = DecisionStatus.CURRENT, DecisionStatus.READY

DECISIONS: list[tuple[str, ObservedUnit | None, RecoveryPolicy, DecisionStatus, str]] = [
    ("never seen", None, MANUAL, READY, "no receipt"),
    ("seen without a receipt", observed(), MANUAL, READY, "no receipt"),
    ("the same key", observed(receipt=receipt()), MANUAL, CURRENT, ""),
    ("another key", observed(receipt=receipt(OTHER_KEY)), MANUAL, READY, "execution inputs changed"),
    (
        "another key of another behavior version",
        observed(receipt=receipt(OTHER_KEY, behavior_version=1)),
        MANUAL,
        READY,
        "driver behavior version changed from 1 to 2",
    ),
    ("a failure that may be retried", observed(condition=failed(retryable=True)), MANUAL, READY, "may be retried"),
    ("a failure that may not", observed(condition=failed()), CONVERGE, DecisionStatus.FAILED, "exit code 1"),
    (
        "a failure of other inputs",
        observed(condition=failed(key=OTHER_KEY)),
        MANUAL,
        DecisionStatus.FAILED,
        "exit code 1",
    ),
    ("uncertain, converges", observed(condition=uncertain()), CONVERGE, READY, "it was killed"),
    ("uncertain, manual", observed(condition=uncertain()), MANUAL, DecisionStatus.UNCERTAIN, "it was killed"),
    ("uncertain, inspect", observed(condition=uncertain()), INSPECT, READY, "to be inspected first: it was killed"),
    (
        "uncertain with a receipt",
        observed("db", receipt(), uncertain()),
        MANUAL,
        DecisionStatus.UNCERTAIN,
        "it was killed",
    ),
    ("failed with a receipt", observed("db", receipt(), failed()), MANUAL, DecisionStatus.FAILED, "exit code 1"),
    (
        "to be retried with a receipt",
        observed("db", receipt(), failed(retryable=True)),
        MANUAL,
        READY,
        "may be retried",
    ),
]


@pytest.mark.parametrize(
    ("known", "policy", "status", "reason"), [each[1:] for each in DECISIONS], ids=[each[0] for each in DECISIONS]
)
def test_key_receipt_condition_and_policy_decide(
    known: ObservedUnit | None, policy: RecoveryPolicy, status: DecisionStatus, reason: str
) -> None:
    version = 2 if "version" in reason else 1
    decision = decide(KEY, version, known, policy)
    assert decision.status is status
    assert reason in decision.reason


@pytest.mark.parametrize("policy", list(RecoveryPolicy))
def test_only_an_uncertain_unit_that_converges_recovers(policy: RecoveryPolicy) -> None:
    assert decide(KEY, 1, observed(condition=uncertain()), policy).recovering is (policy is CONVERGE)
    assert not decide(KEY, 1, observed(condition=failed(retryable=True)), policy).recovering


@pytest.mark.parametrize("policy", list(RecoveryPolicy))
def test_only_an_uncertain_unit_whose_kind_supports_inspection_is_inspected(policy: RecoveryPolicy) -> None:
    assert decide(KEY, 1, observed(condition=uncertain()), policy).inspecting is (policy is INSPECT)
    assert not decide(KEY, 1, observed(condition=failed(retryable=True)), policy).inspecting


def test_a_newer_behavior_version_with_the_same_key_changes_nothing() -> None:
    assert decide(KEY, 2, observed(receipt=receipt(behavior_version=1)), MANUAL) == Decision(CURRENT)


@pytest.mark.parametrize(
    ("known", "status", "reason"),
    [
        (None, READY, "no receipt"),
        (observed(receipt=receipt()), READY, "not evaluated"),
        (observed(receipt=receipt(), condition=failed()), DecisionStatus.FAILED, "exit code 1"),
        (observed(condition=uncertain()), DecisionStatus.UNCERTAIN, "it was killed"),
    ],
)
def test_without_a_fingerprint_no_receipt_is_called_current(
    known: ObservedUnit | None, status: DecisionStatus, reason: str
) -> None:
    decision = decide_unevaluated(known, MANUAL)
    assert (decision.status, decision.reason) == (status, reason)


def test_an_outdated_receipt_reports_the_known_reasons() -> None:
    assert outdated_reason(receipt(behavior_version=3), 4) == "driver behavior version changed from 3 to 4"
    assert outdated_reason(receipt(behavior_version=3), 3) == "execution inputs changed"


APPLIED = observed(receipt=receipt())


@table(
    "condition, status",
    {
        "reverted, and cleared for a retry": (None, READY),
        "reverted after an idempotent failure": (failed(retryable=True, key=OTHER_KEY), READY),
        "reverted after a failure that is not idempotent": (failed(key=OTHER_KEY), DecisionStatus.FAILED),
    },
)
def test_the_old_receipt_is_not_current_after_an_attempt(condition, status):
    assert decide(KEY, 1, replace(APPLIED, condition=condition), MANUAL, attempted=True).status is status


STOPPED = replace(APPLIED, condition=replace(UNSTARTED, execution_key=OTHER_KEY))


@table(
    "key, known, attempted, expected",
    {
        "reverted": (KEY, STOPPED, False, True),
        "an earlier attempt had started": (KEY, STOPPED, True, False),
        "the failure had started": (KEY, replace(APPLIED, condition=failed(key=OTHER_KEY)), False, False),
        "not reverted": (OTHER_KEY, STOPPED, False, False),
        "a rerun of the same inputs failed": (KEY, replace(APPLIED, condition=UNSTARTED), False, False),
        "never succeeded": (KEY, replace(STOPPED, receipt=None), False, False),
    },
)
def test_a_revert_clears_only_a_failure_without_effects(key, known, attempted, expected):
    assert is_reverted_failure(key, known, attempted=attempted) is expected


@table(
    "inspected, status",
    {"no effects": (NotApplied(), READY), "unknown effects": (Unknown("timed out"), DecisionStatus.UNCERTAIN)},
)
def test_an_inspected_unit_runs_again_only_if_it_had_no_effects(inspected, status):
    decision = decide(KEY, 1, observed(condition=uncertain()), INSPECT, inspected)
    assert (decision.status, decision.inspecting) == (status, False)


@table(
    "condition, status",
    {
        "no condition": (None, DecisionStatus.BLOCKED),
        "failed": (failed(), DecisionStatus.BLOCKED),
        "uncertain": (uncertain(), DecisionStatus.UNCERTAIN),
        "an uncertain teardown": (replace(uncertain(), work=Work.TEARDOWN), DecisionStatus.BLOCKED),
    },
)
def test_a_missing_producer_does_not_hide_an_uncertain_execution(condition, status):
    assert decide_blocked("waits for net", observed(condition=condition)).status is status


RAN_AGAIN = receipt(run=RUN, dependency_runs={})


@table(
    "status, entry, dependency, expected",
    {
        "the dependency has not run": (CURRENT, {}, receipt(dependency_runs={}), CURRENT),
        "the dependency was renamed": (CURRENT, {"unit": "network"}, receipt(dependency_runs={}), CURRENT),
        "the dependency ran again": (CURRENT, {}, RAN_AGAIN, READY),
        "without rerun": (CURRENT, {"rerun": False}, RAN_AGAIN, CURRENT),
        "an earlier release ran the dependency": (CURRENT, {}, receipt(run=RUN), CURRENT),
        "a failed consumer still waits": (DecisionStatus.FAILED, {}, RAN_AGAIN, DecisionStatus.FAILED),
    },
)
def test_a_current_unit_follows_its_rerun_dependency(status, entry, dependency, expected):
    spec = {"dependsOn": [{"unit": "net", "rerun": True} | entry]}
    inputs = with_dependency_runs(InputRecord(), spec, lambda _: dependency)
    known = observed(receipt=receipt(dependency_runs={"net": EARLIER}))
    assert decide_rerun(Decision(status), inputs, known).status is expected


def files(script=KEY, notes=KEY, *, unused=True):
    return InputRecord((InputFile("db.sh", script), InputFile("notes.md", notes, unused=unused)))


EVERY_FILE = files(unused=False)
RECORDED = desired(key=execution_key(COMMAND, desired().spec, EVERY_FILE), inputs=EVERY_FILE)
"""A unit as an earlier release recorded it, with unused files in its key."""


@table(
    "inputs, recorded, version, is_current",
    {
        "no file changed": (files(), None, 1, True),
        "an unused file changed": (files(notes=OTHER_KEY), RECORDED, 1, True),
        "a used file changed": (files(script=OTHER_KEY), RECORDED, 1, False),
        "no desired document": (files(notes=OTHER_KEY), None, 1, False),
        "a later attempt's document": (files(notes=OTHER_KEY), replace(RECORDED, execution_key=KEY), 1, False),
        "another kind's document": (files(notes=OTHER_KEY), with_identity(RECORDED, kind="OpenTofu"), 1, False),
        "another behavior version": (files(notes=OTHER_KEY), RECORDED, 0, False),
    },
)
def test_an_earlier_releases_receipt_stays_current_if_only_unused_files_differ(inputs, recorded, version, is_current):
    known = receipt(RECORDED.execution_key, behavior_version=version)
    assert (key_for_receipt(COMMAND, RECORDED.spec, inputs, known, recorded) == known.execution_key) is is_current


PLAIN, SENSITIVE = {"type": "string"}, {"type": "string", "sensitive": True}


@table(
    "spec, change, is_current",
    {
        "a script": ({}, {}, True),
        "an idempotent script": ({"idempotent": True}, {}, False),
        "a script with another command": ({}, {"command": ["./new.sh"]}, False),
    },
)
def test_marking_an_output_as_sensitive_does_not_rerun_an_unsafe_unit(spec, change, is_current):
    before = {"command": ["./db.sh"], "outputs": {"password": PLAIN}, **spec}
    after = before | {"outputs": {"password": SENSITIVE}} | change
    known = receipt(execution_key(COMMAND, before, InputRecord()))
    assert (key_for_receipt(COMMAND, after, InputRecord(), known) == known.execution_key) is is_current


def test_an_output_that_becomes_sensitive_leaves_the_receipt():
    document = with_spec(desired(), outputs={"host": PLAIN, "password": SENSITIVE})
    known = observed(receipt=receipt(outputs={"host": "db", "password": "secret"}))
    assert without_sensitive_values({"db": document}, {"db": known})["db"].receipt.outputs == {"host": "db"}


@pytest.mark.parametrize("is_preview", [False, True])
def test_people_see_the_last_error_only_until_the_inputs_change(is_preview: bool) -> None:
    failure = observed(condition=failed(retryable=not is_preview))
    unchanged = decide(KEY, 2, failure, MANUAL, always_retries=is_preview).reason
    corrected = decide(OTHER_KEY, 2, failure, MANUAL, always_retries=is_preview).reason
    assert reworded(corrected) == "its inputs changed after the last execution failed"
    assert corrected == reworded(unchanged) == "the last execution failed and may be retried: exit code 1"
    assert reworded(decide_unevaluated(failure, MANUAL).reason).endswith("exit code 1")
