"""The checks of `scripts/soak modules`, which itself is too slow for CI."""

import pytest

from nyl.report.markdown.workflow_approvals import WaitingUnit, approval_steps
from scripts.soaking.modules.catalog import Change
from scripts.soaking.modules.verdicts import Attempt, Merge, offered_digests

STOPPED = Attempt(False, {"kms": ["old"]})
UNCHANGED = Attempt(True, {"kms": ["old"]})
EDITED = Attempt(True, {"kms": ["new"]})
REMOVED = Attempt(True, {"kms": []})


@pytest.mark.parametrize(
    ("change", "attempts", "has_reviewer", "is_accepted"),
    [
        (Change.EDIT, [EDITED], False, True),
        (Change.EDIT, [UNCHANGED], False, False),
        (Change.EDIT, [REMOVED], False, False),
        (Change.EDIT, [STOPPED, EDITED], False, False),
        (Change.EDIT, [STOPPED, EDITED], True, True),
        (Change.EDIT, [STOPPED, STOPPED, EDITED], True, False),
        (Change.README, [UNCHANGED], True, True),
        (Change.README, [STOPPED], True, False),
        (Change.README, [STOPPED, UNCHANGED], True, False),
        (Change.REMOVE, [REMOVED], False, True),
        (Change.REMOVE, [UNCHANGED], False, False),
    ],
)
def test_change_must_arrive_within_the_allowed_approvals(change, attempts, has_reviewer, is_accepted):
    merge = Merge(change, {"kms": ["old"]}, attempts)
    assert any(merge.violations(has_reviewer=has_reviewer)) != is_accepted


@pytest.mark.parametrize(("outline", "offer"), [(None, "app=exact"), ("outline", "app=outline")])
def test_outline_digest_is_preferred(outline, offer):
    units = [WaitingUnit("app", "exact", outline_digest=outline)]
    assert offered_digests(approval_steps("https://example.com/nyl-approve.yml", "prod", units)) == offer
