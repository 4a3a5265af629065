"""The steps that approve waiting units in a workflow."""

import pytest

from nyl.core.manual import VARYING_PLANS
from nyl.github.comments import BODY_LIMIT
from nyl.report.markdown.comment import COMMENT_LIMIT
from nyl.report.markdown.deploy_steps import result_steps
from nyl.report.markdown.run_details import MarkdownContext
from nyl.report.markdown.workflow_approvals import WaitingUnit, approval_steps, waiting_units


def stopped(**fields):
    return {"result": "awaiting-approval", "cause": "outside-plan", "changeDigest": "sha256:1", **fields}


def merge_steps(units):
    return approval_steps("https://example.com/nyl-approve.yml", "dev", list(waiting_units(units, {})))


def rollback_steps(units):
    context = MarkdownContext(
        workflows={"nyl-operate": "https://example.com/nyl-operate.yml"}, operations=frozenset({"deploy"})
    )
    section = {"source": "a" * 40, "units": units}
    return result_steps("dev", section, list(waiting_units(units, {})), context, {})


@pytest.mark.parametrize(
    ("steps", "digests"),
    [(merge_steps, "\napp=sha256:2 db=sha256:1\n"), (rollback_steps, "`id: app=sha256:2 db=sha256:1`")],
)
def test_the_steps_offer_the_outline_only_for_a_plan_that_may_vary(steps, digests):
    text = steps({"app": stopped(outlineDigest="sha256:2", differingAttributes=["web.ami"]), "db": stopped()})
    differences, _, approval = text.partition("instead")
    assert ("`web.ami`" in differences, digests in approval) == (True, True)
    assert VARYING_PLANS not in steps({"db": stopped()})


@pytest.mark.parametrize("count", [1, 10, 40])
def test_both_lists_of_digests_fit_after_a_full_comment(count):
    digest = "sha256:" + "0" * 64
    unit = stopped(changeDigest=digest, outlineDigest=digest, differingAttributes=["a" * 500] * 50)
    assert len(merge_steps({f"{index:030}": unit for index in range(count)}).encode()) < BODY_LIMIT - COMMENT_LIMIT


@pytest.mark.parametrize(
    ("stops", "step"), [((), "leave `digests` empty"), (("hotfix:abcdef1",), "set `digests` to `hotfix:abcdef1 db`")]
)
def test_a_unit_without_a_digest_is_named_if_an_empty_form_would_stop(stops, step):
    assert step in approval_steps("https://example.com/nyl-approve.yml", "dev", [WaitingUnit("db")], stops=stops)
