"""A waiting run's comment says why a merge did not count."""

from nyl.action.inputs import ActionInputs, Command
from nyl.action.results.comments import objections_alert, with_objections
from nyl.action.results.outcomes import StepReport
from nyl.core.exits import Exit
from nyl.engine.rules.plans.comment_approvals import Objection
from nyl.report.report_files import WrittenReport


def test_only_a_unit_that_waits_is_explained():
    objections = (("db", 1, Objection.UNATTENDED), ("web", 1, Objection.UNATTENDED))
    units = {"db": {"result": "awaiting-approval", "cause": "unseen"}, "web": {"result": "executed"}}
    step = StepReport(Exit.WAITING, WrittenReport(), "## Reconcile\n\nText", "## Reconcile\n\nText")
    inputs = ActionInputs(Command.RECONCILE, objections=objections)

    explained = with_objections(inputs, step, {"environments": {"dev": {"units": units}}})

    assert "#1 does not count for `db`: the merge was automatic" in explained.markdown
    assert explained.summary == explained.markdown
    assert with_objections(inputs, step, {"environments": {"dev": {"units": {}}}}) == step


def test_many_later_merges_do_not_displace_the_reason_that_began_the_wait():
    later = [(f"db-{index}", number, Objection.ON_BASE) for number in range(50, 1, -1) for index in range(100)]

    alert = objections_alert([*later, ("db-0", 1, Objection.UNATTENDED)])

    assert alert.startswith("> [!NOTE]\n> The plan comment of #1 does not count for `db-0`")
    assert (alert.count("does not count"), alert.count("`db-"), "log has the other" in alert) == (3, 7, True)
