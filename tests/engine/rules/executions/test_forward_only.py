"""A rollback skips a forward-only unit, whatever happened since its receipt."""

from types import SimpleNamespace

from nyl.core.structs import replace
from nyl.engine.rules.executions.decision import DecisionStatus, decide
from nyl.engine.rules.executions.forward_only import decide_kept, forward_only_commit
from nyl.units.driver import RecoveryPolicy
from tests.engine.builders import COMMAND, DESIRED, KEY, OTHER_KEY, S, desired, failed, observed, receipt, uncertain
from tests.engine.rules.tables import table, with_spec

SET = {"forwardOnly": True}
RECORDED, APPLIED = with_spec(desired(), **SET), observed(receipt=receipt())
REDEFINES = SimpleNamespace(schema=lambda: {"properties": {"forwardOnly": {}}})


@table(
    "spec, recorded, known, driver, commit",
    {
        "an ordinary unit": ({}, desired(), APPLIED, COMMAND, None),
        "set at the source commit": (SET, desired(), APPLIED, COMMAND, S),
        "the rollback precedes the field": ({}, RECORDED, APPLIED, COMMAND, S),
        "not recorded": (SET, None, APPLIED, COMMAND, None),
        "never succeeded": (SET, RECORDED, observed(condition=failed()), COMMAND, None),
        "a later attempt failed": ({}, desired(key=OTHER_KEY, previous_commit=DESIRED), APPLIED, COMMAND, DESIRED),
        "a later attempt succeeded": (SET, replace(RECORDED, previous_commit=DESIRED), APPLIED, COMMAND, S),
        "earlier release: a later attempt failed": (SET, desired(key=OTHER_KEY), APPLIED, COMMAND, S),
        "the kind has its own field of that name": (SET, RECORDED, APPLIED, REDEFINES, None),
    },
)
def test_a_rollback_is_compared_with_the_commit_of_the_receipt(spec, recorded, known, driver, commit):
    assert forward_only_commit(spec, recorded, known, driver) == commit


@table(
    "condition, policy, drift, status",
    {
        "an attempt was cleared for a retry": (None, RecoveryPolicy.MANUAL, None, DecisionStatus.CURRENT),
        "drifted": (None, RecoveryPolicy.CONVERGE, "gone", DecisionStatus.DRIFTED),
        "failed": (failed(), RecoveryPolicy.MANUAL, None, DecisionStatus.CURRENT),
        "failed and retryable": (failed(retryable=True), RecoveryPolicy.CONVERGE, None, DecisionStatus.CURRENT),
        "uncertain": (uncertain(), RecoveryPolicy.MANUAL, None, DecisionStatus.UNCERTAIN),
        "uncertain and idempotent": (uncertain(), RecoveryPolicy.CONVERGE, None, DecisionStatus.UNCERTAIN),
    },
)
def test_a_skipped_unit_never_runs(condition, policy, drift, status):
    known = replace(APPLIED, condition=condition)
    assert decide_kept(decide(KEY, 1, known, policy, attempted=True), S, known, drift).status is status


def test_a_skipped_unit_is_still_inspected():
    known = replace(APPLIED, condition=uncertain())
    assert decide_kept(decide(KEY, 1, known, RecoveryPolicy.INSPECT), S, known, None).inspecting
