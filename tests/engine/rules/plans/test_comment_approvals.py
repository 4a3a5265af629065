"""Which destructions the merged pull requests approve. Commit N has the time N, and merges pull request N, if any."""

import pytest

from nyl.core.structs import replace
from nyl.engine.model.results import Action, PendingDestructions
from nyl.engine.rules.plans.comment_approvals import (
    Commit,
    Destruction,
    Objection,
    PlanComment,
    UnitRun,
    approved_destructions,
)
from nyl.engine.rules.plans.reviewed_plan import ShownUnit
from nyl.units.outcomes import ResourceAction, ResourceChange, Volume


def change(action, address):
    return ShownUnit(resources=(ResourceChange(address, ResourceAction(action)),))


DELETE = change("delete", "volume.a")
REPLACE = change("replace", "server.a")
TASK = change("replace", "terraform_data.task")
TEARDOWN = ShownUnit(Action.TEARDOWN.value)
UNLISTED = ShownUnit(change_digest="sha256:" + "1" * 64)
NOTHING = ShownUnit()
COMMITS = [Commit(f"c{number}", number) for number in (4, 3, 2, 1, 0)]
PUSH = None


def merge(
    number,
    own=NOTHING,
    pending=NOTHING,
    *,
    value="final",
    bot=False,
    late=NOTHING,
    overwritten=(),
    state="s0",
    key=None,
    **more,
):
    """A pull request that was planned on the commit before it. `late` was first shown after the last consent."""
    marks = PendingDestructions(pending.resources, f"c{number - 1}", state, key) if pending.resources else None
    targets = {each.address: value for each in (own | pending).resources}
    unconsented = Destruction(NOTHING, frozenset(), kind="OpenTofu").losses(own | pending if bot else late)
    return PlanComment(
        number, own, marks, targets=targets, unconsented=unconsented, overwritten_by=frozenset(overwritten), **more
    )


def run(commit, at=None, **fields):
    return UnitRun(commit + 0.5 if at is None else at, f"c{commit}", states=frozenset({f"s{commit}"}), **fields)


def failure(commit, at=None):
    return run(commit, at, has_failed=True)


def rollback(commit, at, **fields):
    return run(commit, at, is_override=True, **fields)


def decide(planned, history, asked=None):
    """Commit 0 is deployed, and `history` follows it."""
    runs = [each for each in reversed([run(0), *history]) if isinstance(each, UnitRun)]
    targets = {each.address: "final" for each in planned.resources}

    def comments_of(commit):
        if asked is not None:
            asked.append(commit)
        return [each for each in history if isinstance(each, PlanComment) and commit == f"c{each.number}"]

    destruction = Destruction(planned, frozenset(), frozenset({"same inputs"}), targets, "OpenTofu")
    return approved_destructions(destruction, COMMITS, runs, comments_of)


FIRST = merge(1, REPLACE, value="old", overwritten=[2])
SECOND = merge(2, pending=REPLACE)

APPROVED = {
    "a deletion": (DELETE, [merge(1, DELETE)]),
    "a replacement": (REPLACE, [merge(1, REPLACE)]),
    "a teardown": (TEARDOWN, [merge(1, TEARDOWN)]),
    "a provisional replacement": (REPLACE, [merge(1, REPLACE, value="assumed", inputs="same inputs")]),
    "a bot's stateless replacement": (TASK, [merge(1, TASK, bot=True)]),
    "a rebase shows another merge's deletion": (
        DELETE | REPLACE,
        [merge(1, DELETE), merge(2, REPLACE, DELETE, late=DELETE)],
    ),
    # Runs
    "an earlier job ends after the merge": (DELETE, [merge(2, DELETE), run(1, at=3)]),
    "a retry": (DELETE, [merge(1, DELETE), failure(1), failure(1), failure(2)]),
    "a merge after a rollback": (DELETE, [merge(1, DELETE), run(1), rollback(0, at=2), merge(3, DELETE)]),
    "a merge after a hotfix": (DELETE, [UnitRun(1, "hotfix", is_override=True), merge(2, DELETE)]),
    "a new pin": (DELETE, [UnitRun(1), merge(2, DELETE)]),
    # Several merges before one run
    "two destructions": (DELETE | REPLACE, [merge(1, DELETE), merge(2, REPLACE, DELETE)]),
    "an edit for another unit": (DELETE, [merge(1, DELETE, overwritten=[2]), merge(2, on_base=True)]),
    "an edit that keeps the deletion": (DELETE, [merge(1, DELETE, overwritten=[2]), merge(2, pending=DELETE)]),
    "two replacements": (REPLACE, [FIRST, SECOND]),
    "three replacements": (
        REPLACE,
        [FIRST, merge(2, pending=REPLACE, value="next", overwritten=[3]), merge(3, pending=REPLACE)],
    ),
    "the fix of a failed replacement": (REPLACE, [FIRST, failure(1), SECOND]),
    # A plan from before its base was deployed
    "the base is deployed": (REPLACE, [FIRST, run(1), SECOND]),
    "the base is deployed, and the merge is retried": (REPLACE, [FIRST, run(1), SECOND, failure(2)]),
    "the base's inputs are deployed": (REPLACE, [run(1, execution_key="k"), merge(3, pending=REPLACE, key="k")]),
}

WAITING = {
    "a direct push": (DELETE, []),
    "a comment about another resource": (DELETE, [merge(1, REPLACE)]),
    "other values": (REPLACE, [merge(1, REPLACE, value="old")]),
    "a bot's deletion": (DELETE, [merge(1, DELETE, bot=True)]),
    "a bot's teardown": (TEARDOWN, [merge(1, TEARDOWN, bot=True)]),
    "a second loss after the consent": (DELETE | REPLACE, [merge(1, DELETE | REPLACE, late=REPLACE)]),
    "a teardown after the consent to a deletion": (TEARDOWN, [merge(1, TEARDOWN | DELETE, late=TEARDOWN)]),
    "a teardown that has gained a loss": (TEARDOWN, [merge(1, TEARDOWN | DELETE, late=DELETE)]),
    "an overwritten change": (DELETE, [merge(1, DELETE, overwritten=[PUSH])]),
    "an uncompared edit": (DELETE, [merge(1, DELETE, overwritten=[2]), merge(2, is_uncompared=True)]),
    # A comment counts once
    "a rerun": (DELETE, [merge(1, DELETE), run(1)]),
    "a deployed pin": (DELETE, [merge(1, DELETE), UnitRun(1)]),
    "a rollback": (DELETE, [merge(1, DELETE), run(1), rollback(0, at=2)]),
    "a rollback of a teardown": (TEARDOWN, [merge(1, TEARDOWN), run(1), rollback(0, at=2)]),
    "a rollback with a slow clock": (DELETE, [merge(1, DELETE), run(1), rollback(0, at=0)]),
    "a rollback by a pin or a promotion": (DELETE, [merge(1, DELETE), run(1), run(0, at=2)]),
    "a rollback of a failed run": (DELETE, [merge(1, DELETE), failure(1), run(0, at=2)]),
    "a rollback of a killed run": (DELETE, [merge(1, DELETE), rollback(0, at=2)]),
    "a failed rollback": (DELETE, [merge(1, DELETE), rollback(0, at=2, has_failed=True)]),
    "a failed rollback by a pin": (DELETE, [merge(1, DELETE), failure(1), failure(0, at=2)]),
    "a failure after a rollback": (DELETE, [merge(1, DELETE), run(1), rollback(0, at=2), failure(3)]),
    # Another edit of the module
    "an edit after a direct push": (REPLACE, [SECOND]),
    "two edits after a direct push": (REPLACE, [SECOND, merge(3, pending=REPLACE)]),
    "an edit with its own destruction": (DELETE, [merge(2, REPLACE, DELETE)]),
    "an edit after a bot's merge": (REPLACE, [merge(1, REPLACE, bot=True), SECOND]),
    "an edit after a rollback": (REPLACE, [FIRST, run(1), rollback(0, at=1.7), SECOND]),
    "an edit after a push rewrote the change": (
        REPLACE,
        [merge(1, REPLACE, overwritten=[PUSH]), merge(3, pending=REPLACE)],
    ),
    "only a bot saw the final values": (REPLACE, [FIRST, merge(2, pending=REPLACE, bot=True)]),
    "no one saw the final values": (REPLACE, [FIRST, merge(2, pending=REPLACE, value="next")]),
    # A plan from before its base was deployed
    "only an older commit is deployed": (REPLACE, [run(1), merge(3, pending=REPLACE)]),
    "other inputs are deployed": (REPLACE, [run(1, execution_key="j"), merge(3, pending=REPLACE, key="k")]),
    "the base failed": (REPLACE, [failure(1), SECOND]),
    "a rollback deployed the base": (REPLACE, [rollback(1, at=1.5), SECOND]),
    "the base ran before the plan, and drifted": (REPLACE, [run(1), merge(2, pending=REPLACE, state="s1")]),
    "a pending deletion is planned again": (DELETE, [run(1), merge(2, pending=DELETE)]),
}


@pytest.mark.parametrize(("planned", "history"), APPROVED.values(), ids=APPROVED)
def test_a_destruction_is_approved(planned, history):
    approval = decide(planned, history)
    assert approval.changes.covers(planned)
    assert approval.objections == ()


@pytest.mark.parametrize(("planned", "history"), WAITING.values(), ids=WAITING)
def test_a_destruction_waits(planned, history):
    assert not decide(planned, history).changes.covers(planned)


@pytest.mark.parametrize(
    ("comment", "objection"),
    [
        (merge(2, on_base=True), Objection.ON_BASE),
        (merge(2, is_uncompared=True), Objection.UNCOMPARED),
        (merge(2, pending=REPLACE), Objection.PENDING),
        (merge(2, REPLACE, value="old", overwritten=[3]), Objection.OTHER_VALUES),
        (merge(2, REPLACE, bot=True), Objection.UNATTENDED),
        (merge(2, REPLACE, bot=True, is_merge_unread=True), Objection.MERGE_UNREAD),
        (merge(2, REPLACE, overwritten=[3]), Objection.OVERWRITTEN),
    ],
)
def test_a_comment_that_does_not_count_has_a_reason(comment, objection):
    approval = decide(REPLACE, [comment])
    assert (approval.counted, approval.objections) == ((), ((2, objection),))


def test_comments_are_read_only_until_the_plan_is_approved():
    asked = []
    assert decide(DELETE, [merge(3, DELETE)], asked).counted == (3,)
    assert asked == ["c4", "c3"]


@pytest.mark.parametrize(
    ("kind", "shown", "for_a_bot", "for_a_rollback"),
    [
        ("OpenTofu", REPLACE, False, False),
        ("Terraform", change("delete", "terraform_data.a"), False, False),
        ("Terraform", TASK, True, True),
        ("KubernetesPublication", change("replace", "Job/migrate"), True, False),
        ("Topics", DELETE, False, False),
        ("Topics", REPLACE, False, False),
        ("Topics", UNLISTED, False, False),
        ("Command", TEARDOWN, False, False),
    ],
)
def test_only_routine_changes_need_no_person(kind, shown, for_a_bot, for_a_rollback):
    planned = Destruction(shown, frozenset(), kind=kind)
    assert planned.without_data_loss(shown) == (shown if for_a_bot else NOTHING)
    assert planned.stateless_replacements() == (shown if for_a_rollback else NOTHING)


@pytest.mark.parametrize(("bot", "approved"), [(False, UNLISTED), (True, NOTHING)])
def test_only_a_persons_merge_approves_destructions_that_a_plan_does_not_list(bot, approved):
    assert decide(UNLISTED, [merge(3, UNLISTED, bot=bot)]).changes == approved


@pytest.mark.parametrize("is_protected", [False, True])
def test_a_bot_removes_no_volume_even_if_the_comment_does_not_mark_it(is_protected):
    claim, service = change("delete", "PersistentVolumeClaim/data"), change("delete", "Service/web")
    marked = replace(*claim.resources, volume=Volume("pvc", "data", is_protected=is_protected))
    planned = Destruction(ShownUnit(resources=(marked, *service.resources)), frozenset(), kind="KubernetesPublication")
    assert planned.without_data_loss(claim | service) == service
