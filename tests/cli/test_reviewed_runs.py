"""When the Action's reconcile looks up a loss of data, and when it starts another pass."""

import pytest

from nyl.cli.shared import reviewed_runs
from nyl.cli.shared.invocation import Finished
from nyl.cli.shared.view import View
from nyl.engine.model.requests import ReconcileRequest, Selection
from nyl.engine.model.results import Result
from nyl.engine.model.stops import Cause
from nyl.engine.rules.plans.permissions import SeenPlan
from tests.engine.rules.tables import table
from tests.support.stopped_reports import DELETION, report, row, stopped

SEEN = {"db": [SeenPlan(resources=(DELETION,))]}
WAITING = report(stopped(Cause.UNSEEN))
BESIDE_FAILURE = report(stopped(Cause.UNSEEN), row("web", Result.FAILED, duration_ms=1))
DONE = report(row("db", Result.EXECUTED))


@pytest.fixture
def reconcile(monkeypatch):
    """Runs passes that end with these reports. Returns the number of lookups, and asserts that every pass has run."""

    def run(reports, seen, cancels="", **options):
        remaining, lookups, tokens = list(reports), [], []

        def perform_pass(_request, _seen, _view, cancellation):
            tokens.append(cancellation)
            if cancels == "pass":
                cancellation.cancel(2)
            return Finished(remaining.pop(0), (), (), {}, (), (), is_streamed=False)

        def lookup(*arguments):
            lookups.append(arguments)
            if cancels == "lookup":
                tokens[-1].cancel(2)
            return seen

        monkeypatch.setattr(reviewed_runs, "_perform_pass", perform_pass)
        monkeypatch.setattr(reviewed_runs, "present", lambda finished, *_: finished.report.exit)
        reviewed_runs.reconcile_reviewed(ReconcileRequest(Selection(("dev",)), **options), View(), lookup)
        assert not remaining
        return len(lookups)

    return run


@table(
    "reports, seen, lookups",
    {
        "no loss": ([DONE], SEEN, 0),
        "another stop": ([report(stopped(Cause.APPROVAL))], SEEN, 0),
        "an unseen loss": ([WAITING], {}, 1),
        "a seen loss": ([WAITING, DONE], SEEN, 1),
        "a loss that stops again": ([WAITING, WAITING], SEEN, 1),
        "a failed unit": ([BESIDE_FAILURE, DONE], SEEN, 1),
    },
)
def test_another_pass_follows_only_a_loss_that_was_seen(reconcile, reports, seen, lookups):
    assert reconcile(reports, seen) == lookups


@pytest.mark.parametrize(("during", "lookups"), [("pass", 0), ("lookup", 1)])
def test_no_pass_follows_a_cancellation(reconcile, during, lookups):
    assert reconcile([WAITING], SEEN, cancels=during) == lookups


def test_no_pass_follows_a_failure_with_fail_fast(reconcile):
    assert reconcile([BESIDE_FAILURE], SEEN, fail_fast=True) == 0
