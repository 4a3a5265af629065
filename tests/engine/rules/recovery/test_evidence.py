"""Which late checkpoints `nyl recover --accept` may adopt."""

from nyl.core.structs import replace
from nyl.engine.rules.executions.holds import apply_hold
from nyl.engine.rules.recovery.evidence import evidence_of
from nyl.state.model.coordination import Checkpoint
from nyl.state.model.documents import Work
from tests.engine.builders import EARLIER, HOLD, OTHER_KEY, RUN, desired, failed, observed, receipt, run_ref, snapshot
from tests.engine.rules.tables import table, with_identity

SUCCESS = Checkpoint(observed(receipt=receipt()))
TEARDOWN = replace(SUCCESS, work=Work.TEARDOWN)


@table(
    "late, document, result, adoptable",
    {
        "the same key and uid": (SUCCESS, desired(), "executed", True),
        "another key": (SUCCESS, desired(key=OTHER_KEY), "executed", False),
        "another incarnation": (SUCCESS, with_identity(desired(), uid="new"), "executed", False),
        "a held unit": (SUCCESS, apply_hold(desired(), HOLD), "executed", False),
        "a removed unit": (SUCCESS, None, "executed", False),
        "a failed update": (
            Checkpoint(observed("db", receipt(), failed())),
            desired(),
            "failed",
            False,
        ),
        "an unfinished teardown": (TEARDOWN, desired(), "tearing-down", False),
        "an unstarted teardown": (replace(TEARDOWN, effects=False), desired(), "pending-teardown", False),
        "a removal": (replace(TEARDOWN, removed=True), desired(), "removed", False),
    },
)
def test_only_a_receipt_for_the_desired_document_can_be_adopted(late, document, result, adoptable):
    state = snapshot((document, None), evidence_refs={EARLIER: run_ref(left={"db": late}), RUN: run_ref(RUN)})
    (found,) = evidence_of("db", state)
    assert (found.described()["result"], found.adoptable) == (result, adoptable)
