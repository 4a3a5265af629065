"""Which changes supersede a re-run."""

import pytest

from nyl.action.operations.rerun_rules import Rerun
from nyl.core.clock import Instant
from nyl.state.model import commit_message as message
from nyl.state.storage.history import TransitionCommit
from tests.engine.rules.tables import table

RUNS = "https://github.com/acme/shop/actions/runs"
RUNNERS = {
    "first": f"{RUNS}/4/attempts/1",
    "second": f"{RUNS}/4/attempts/2",
    "this": f"{RUNS}/4/attempts/3",
    "other": f"{RUNS}/42/attempts/1",
    "laptop": "mona@laptop",
}


def rerun_after(history: str) -> Rerun:
    """Parse transitions such as `first hold observed`, oldest first. A fourth word is another environment."""
    refs = {"desired": [], "observed": []}
    for index, entry in enumerate(f"laptop state-init both, {history}".split(",")):
        runner, operation, written, *environment = entry.split()
        trailers = {
            message.RUNNER: RUNNERS[runner],
            message.OPERATION: operation,
            message.ENVIRONMENT: "".join(environment) or "dev",
        }
        if index:
            trailers = message.with_trailers(trailers, refs["desired"][0].commit, refs["observed"][0].commit)
        record = message.TransitionRecord(entry.strip(), trailers=trailers)
        for ref in refs if written == "both" else [written]:
            refs[ref].insert(0, TransitionCommit(f"{ref}-{index}", Instant(0), "mona", record))
    return Rerun(RUNNERS["this"], "dev", **refs)


@pytest.mark.parametrize("own", ["desired", "observed", "both"])
@pytest.mark.parametrize("other", ["desired", "observed", "both"])
def test_only_a_later_change_supersedes_a_rerun_whichever_refs_were_written(own, other):
    assert rerun_after(f"other hold {other}, first resume {own}").superseding_change() is None
    change = rerun_after(f"first resume {own}, other hold {other}").superseding_change()
    assert change.record.headline == f"other hold {other}"


@table(
    "history, is_superseded",
    {
        "no earlier record": ("other reconcile both", False),
        "a person's command": ("first teardown both, laptop reconcile both", True),
        "a change behind a test": ("first teardown both, other reconcile both, other verify observed", True),
        "a change after an own recovery": ("first recover observed, other reconcile both", True),
        "its own attempts": ("first promote desired, second reconcile both, this reconcile both", False),
        "this attempt has deployed": ("first teardown both, other teardown both, this reconcile both", False),
        "it has deployed elsewhere": ("first teardown both, other reconcile both, this reconcile both prod", True),
        "it has only verified": ("first teardown both, other reconcile both, this verify both", True),
        "only this attempt": ("this promote desired, other hold observed", False),
        "a change that its last attempt read": ("first promote desired, other hold both, first reconcile both", False),
        "tests and a recovery": (
            "first reconcile both, other verify both, other attest both, other recover both",
            False,
        ),
        "a change in another environment": ("first resume both, other hold both prod", False),
        "an attempt in another environment": ("first resume both prod, other hold both", False),
    },
)
def test_another_runs_change_supersedes_a_recorded_attempt(history, is_superseded):
    assert (rerun_after(history).superseding_change() is not None) == is_superseded
