"""The commits that the steps of `nyl state publish` keep, and the conflicts that it reports."""

from nyl.core.structs import replace
from nyl.engine.rules.runs.local_runs import chosen_commits, conflicting_units, stopped_using_source_option
from nyl.state.model.coordination import Checkpoint
from tests.engine.builders import S, desired, failed, observed, receipt, run_ref, snapshot
from tests.engine.rules.tables import table


def local(run, unit, chosen_by=None):
    ref = run_ref(run, left={unit: Checkpoint(observed(unit))}, started={unit: desired(unit)})
    return {run: replace(ref, record=replace(ref.record, chosen_by=chosen_by))}


ROLLBACK = local("2", "web", "alice")


@table(
    "runs, remote_run, kept, needs_revert",
    {
        "a fix": (local("2", "web"), "0", {}, False),
        "a rollback": (ROLLBACK, "0", {S: ["web"]}, False),
        "a rollback after a fix": (local("1", "db") | ROLLBACK, "0", {S: ["web"]}, False),
        "a local fix after the rollback": (ROLLBACK | local("3", "db"), "0", {}, True),
        "a release after the rollback": (ROLLBACK, "3", {}, False),
    },
)
def test_a_rollback_is_kept_until_a_later_deployment(runs, remote_run, kept, needs_revert):
    remote = snapshot((desired("web"), observed("web", receipt(run=remote_run))))
    assert (chosen_commits(runs, remote), stopped_using_source_option(runs)) == (kept, needs_revert)


def test_a_failed_attempt_does_not_hide_a_conflict_with_the_remote():
    unstarted = observed("web", condition=replace(failed(retryable=True), unstarted=True))
    attempt = {"3": run_ref("3", left={"web": Checkpoint(unstarted)}, started={"web": desired("web")})}
    remote = snapshot((desired("web"), observed("web", receipt(run="4"))))
    changed = frozenset({"web"})
    assert conflicting_units(local("2", "web") | attempt, remote, changed) == ["web"]
    assert conflicting_units(attempt, remote, changed) == []
