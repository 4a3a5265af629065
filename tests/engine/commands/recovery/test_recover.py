"""The changes and errors of `nyl recover --unit`."""

from collections.abc import Mapping

import pytest

from nyl.core.diagnostics import NylError
from nyl.core.structs import replace
from nyl.engine.commands.recovery.changes import accept, retry
from nyl.engine.rules.recovery.evidence import evidence_of
from nyl.engine.rules.resources.attempts import has_attempt
from nyl.state.model.coordination import Checkpoint
from nyl.state.model.documents import Condition, LifecycleState, TeardownWait, Work
from nyl.state.model.snapshot import StateSnapshot
from tests.engine.builders import (
    EARLIER,
    HOLD,
    KEY,
    NOW,
    OTHER_KEY,
    RUN,
    checkpoint,
    desired,
    failed,
    identity,
    observed,
    receipt,
    run_ref,
    snapshot,
    uncertain,
)

COMPLETED = checkpoint(observed(receipt=receipt()), plan={"size": 3})
HELD = desired(lifecycle=LifecycleState.HELD, hold=HOLD)
OF_ANOTHER = replace(COMPLETED, observed=replace(COMPLETED.observed, unit=replace(identity("db"), uid="uid-other")))


def known(
    condition: Condition | None, *, left: Mapping[str, Checkpoint] | None = None, held: bool = False
) -> StateSnapshot:
    """Return a state with one unit and its evidence refs."""
    evidence = {run: run_ref(run, left={"db": result}) for run, result in (left or {}).items()}
    document = HELD if held else desired()
    return snapshot((document, observed(receipt=receipt(OTHER_KEY), condition=condition)), evidence_refs=evidence)


@pytest.mark.parametrize(
    "condition", [uncertain(), failed(), failed(retryable=True), replace(uncertain(), work=Work.TEARDOWN)]
)
def test_a_retry_clears_the_condition_and_keeps_the_last_receipt(condition: Condition) -> None:
    change = retry(known(condition), "db", "checked")
    assert change.transition.observed == {"db": observed(receipt=receipt(OTHER_KEY))}
    assert change.transition.summary["units"] == {"db": {"result": "retry", "reason": "checked"}}


def test_a_retry_writes_the_desired_document_only_if_an_earlier_release_recorded_no_attempt() -> None:
    failure = observed(receipt=receipt(), condition=failed())
    legacy = retry(snapshot((desired(), failure)), "db", "checked").transition
    assert has_attempt(legacy.desired["db"], legacy.observed["db"])
    assert retry(snapshot((legacy.desired["db"], failure)), "db", "checked").transition.desired == {}


def test_a_retry_of_a_unit_without_a_receipt_leaves_nothing_observed() -> None:
    change = retry(snapshot((desired(), observed(condition=uncertain()))), "db", "checked")
    assert change.transition.observed == {"db": None}


def test_a_retried_teardown_resumes_where_it_stopped() -> None:
    wait = TeardownWait(EARLIER, NOW, "still there")
    change = retry(snapshot((desired(), observed(condition=failed(), teardown=wait))), "db", "checked")
    assert change.transition.observed == {"db": observed(teardown=wait)}


def test_a_held_unit_stays_held_when_its_condition_is_cleared() -> None:
    change = retry(known(uncertain(), held=True), "db", "checked")
    assert change.transition.desired["db"].hold is not None
    assert change.transition.observed["db"] == observed(receipt=receipt(OTHER_KEY))


@pytest.mark.parametrize(
    ("condition", "reported"),
    [
        (uncertain(), {"reason": "it was killed", "run": EARLIER, "since": NOW.iso(), "state": "uncertain"}),
        (
            failed(),
            {
                "reason": "exit code 1",
                "run": EARLIER,
                "since": NOW.iso(),
                "state": "failed",
                "category": "execution",
                "retryable": False,
            },
        ),
    ],
)
def test_the_report_shows_the_settled_condition(condition: Condition, reported: dict[str, object]) -> None:
    change = retry(known(condition), "db", "checked")
    assert change.details == {"unit": "db", "condition": reported, "evidence": []}


def test_accepting_makes_a_checkpoint_with_its_artifacts_the_receipt() -> None:
    change = accept(known(uncertain(), left={EARLIER: COMPLETED}), "db", EARLIER, "it is there")
    assert change.transition.observed == {"db": observed(receipt=receipt())}
    assert change.transition.artifacts == {"db": {"plan": {"size": 3}}}
    assert change.transition.consumes.evidence == {EARLIER}
    assert change.transition.summary["units"] == {
        "db": {"executionKey": KEY, "result": "accepted", "run": EARLIER, "reason": "it is there"}
    }


def test_evidence_lists_every_checkpoint_newest_run_first() -> None:
    broke = checkpoint(observed(condition=failed()))
    found = evidence_of("db", known(uncertain(), left={EARLIER: COMPLETED, RUN: broke}))
    assert [(entry.run, entry.adoptable, entry.described()["result"]) for entry in found] == [
        (RUN, False, "failed"),
        (EARLIER, True, "executed"),
    ]


@pytest.mark.parametrize(
    ("state", "run", "says"),
    [
        pytest.param(known(None, left={EARLIER: COMPLETED}), EARLIER, "nothing to recover", id="no condition"),
        pytest.param(known(uncertain()), EARLIER, f"Run {EARLIER} has no checkpoint of unit db", id="no evidence"),
        pytest.param(known(uncertain(), left={EARLIER: COMPLETED}), RUN, EARLIER, id="another run"),
        pytest.param(
            known(uncertain(), left={EARLIER: COMPLETED}, held=True), EARLIER, "is held", id="a unit that is held"
        ),
        pytest.param(
            known(uncertain(), left={EARLIER: checkpoint(observed(condition=failed()))}),
            EARLIER,
            "it is not a receipt",
            id="a failure",
        ),
        pytest.param(
            known(uncertain(), left={EARLIER: checkpoint(observed(receipt=receipt(OTHER_KEY)))}),
            EARLIER,
            "its execution key",
            id="a receipt for other inputs",
        ),
        pytest.param(
            known(uncertain(), left={EARLIER: OF_ANOTHER}), EARLIER, "its uid", id="a receipt of another incarnation"
        ),
    ],
)
def test_an_unacceptable_result_is_rejected_with_the_reason(state: StateSnapshot, run: str, says: str) -> None:
    with pytest.raises(NylError) as rejected:
        accept(state, "db", run, "it is there")
    assert (rejected.value.diagnostic.code.value, says in rejected.value.diagnostic.message) == (
        "NYL-RECOVER-REFUSED",
        True,
    )


def test_a_unit_without_a_condition_has_nothing_to_retry() -> None:
    with pytest.raises(NylError, match="neither uncertain nor failed"):
        retry(known(None), "db", "checked")


def test_an_unknown_unit_is_reported_with_a_suggestion() -> None:
    with pytest.raises(NylError) as rejected:
        retry(known(uncertain()), "dbs", "checked")
    assert (rejected.value.diagnostic.code.value, rejected.value.diagnostic.fix) == (
        "NYL-UNIT-UNKNOWN",
        "did you mean db?",
    )
