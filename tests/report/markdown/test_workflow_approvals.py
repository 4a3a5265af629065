"""The steps that approve waiting units in a workflow."""

import pytest

from nyl.core.manual import VARYING_PLANS
from nyl.report.markdown.budget import MarkdownContext
from nyl.report.markdown.deploy_steps import result_steps
from nyl.report.markdown.workflow_approvals import approval_steps, waiting_units


@pytest.mark.parametrize("flag", [{}, {"planMayVary": True}])
def test_the_steps_show_the_way_out_only_for_a_plan_that_may_vary(flag):
    units = {"app": {"result": "awaiting-approval", "cause": "outside-plan", "changeDigest": "sha256:1", **flag}}
    waiting = list(waiting_units(units, {}))
    merge = approval_steps("https://example.com/nyl-approve.yml", "dev", waiting)
    rollback = result_steps("dev", {"source": "a" * 40, "units": units}, waiting, MarkdownContext())
    assert [VARYING_PLANS in steps for steps in (merge, rollback)] == [bool(flag)] * 2
