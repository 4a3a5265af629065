"""Approvals: which approval lets an execution or a teardown start, as a table of cases."""

import pytest

from nyl.core.structs import replace
from nyl.engine.model.stops import Cause
from nyl.engine.rules.plans.approvals import (
    ApprovalSubject,
    approval_covers,
    approval_stop,
    approve_option,
    missing_approval,
)
from nyl.engine.rules.plans.permissions import Consent
from nyl.project.units import ApprovalBinding, ApprovalPolicy
from tests.engine.builders import KEY, OTHER_KEY

NEED = "it needs an approval"
DIGEST = "sha256:" + "d" * 64
BY_KEY, BY_PLAN = ApprovalPolicy(), ApprovalPolicy(ApprovalBinding.PLAN)
REVIEWED = replace(BY_PLAN, require_digest=True)
UNIT = ApprovalSubject(KEY, policy=BY_KEY)
GONE = ApprovalSubject(KEY, "uid-1", BY_KEY)
GIVEN = Consent(KEY)
ANOTHER = Consent(OTHER_KEY)


@pytest.mark.parametrize(
    ("subject", "approval", "need", "lacks"),
    [
        (UNIT, None, NEED, NEED),
        (UNIT, GIVEN, NEED, ""),
        (UNIT, ANOTHER, NEED, "execution key changed"),
        (UNIT, replace(GIVEN, digest=DIGEST), NEED, ""),
        (replace(UNIT, policy=BY_PLAN), GIVEN, NEED, ""),
        (replace(UNIT, policy=REVIEWED), GIVEN, NEED, "must include the digest"),
        (replace(UNIT, policy=REVIEWED), None, NEED, NEED),
        (replace(UNIT, policy=REVIEWED), replace(GIVEN, digest=DIGEST), NEED, ""),
        (replace(UNIT, unapproved_digest=DIGEST), replace(GIVEN, digest=KEY), NEED, f"new digest is {DIGEST}"),
        (UNIT, replace(ANOTHER, covers_any_key=True), NEED, ""),
        (UNIT, ANOTHER, NEED, NEED),
        (ApprovalSubject(KEY, repaired=True), GIVEN, NEED, NEED),
        (ApprovalSubject(KEY, repaired=True), replace(GIVEN, digest=DIGEST), NEED, ""),
        (ApprovalSubject(KEY), None, "", ""),
        (ApprovalSubject(KEY), ANOTHER, "", ""),
        (ApprovalSubject(KEY), replace(ANOTHER, digest=DIGEST), "", "execution key changed"),
        (GONE, GIVEN, NEED, "execution key changed"),
        (GONE, replace(GIVEN, uid="uid-1"), NEED, ""),
        (GONE, replace(GIVEN, uid="uid-0"), NEED, "execution key changed"),
        (replace(GONE, policy=REVIEWED), replace(GIVEN, uid="uid-1"), "", ""),
    ],
)
def test_the_blockers_of_an_execution_or_teardown(
    subject: ApprovalSubject, approval: Consent | None, need: str, lacks: str
) -> None:
    stop = missing_approval(subject, approval, approval_stop(Cause.APPROVAL, need) if need else None)
    found = stop.text if stop else ""
    assert lacks in found
    assert bool(found) is bool(lacks)


@pytest.mark.parametrize(
    ("subject", "approval", "given"),
    [
        (UNIT, None, False),
        (UNIT, GIVEN, True),
        (UNIT, ANOTHER, False),
        (ApprovalSubject(KEY), GIVEN, True),
        (replace(UNIT, unapproved_digest=DIGEST), GIVEN, False),
    ],
)
def test_only_an_approval_of_just_this_is_recorded(
    subject: ApprovalSubject, approval: Consent | None, *, given: bool
) -> None:
    assert approval_covers(subject, approval) is given


@pytest.mark.parametrize(
    ("policy", "digest", "option"),
    [
        (None, None, "--approve db"),
        (BY_KEY, None, "--approve db"),
        (BY_KEY, DIGEST, f"--approve db={DIGEST}"),
        (BY_PLAN, None, "--approve db=<digest>"),
        (BY_PLAN, DIGEST, f"--approve db={DIGEST}"),
    ],
)
def test_the_option_that_approves_matches_the_policy(
    policy: ApprovalPolicy | None, digest: str | None, option: str
) -> None:
    assert approve_option("db", policy, digest) == option
