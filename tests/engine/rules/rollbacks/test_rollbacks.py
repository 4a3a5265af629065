"""The commands that restore the last complete deployment."""

from types import SimpleNamespace

from nyl.core.clock import Instant
from nyl.core.structs import replace
from nyl.engine.model.results import Deployment, Incident
from nyl.engine.rules.rollbacks.rollbacks import RollbackTarget, with_rollback, with_shortcut
from nyl.engine.rules.runs.deployment import is_deployed
from nyl.project.resources import Environment, EnvironmentSource
from tests.engine.builders import environment
from tests.engine.promotion.records import promoted
from tests.engine.rules.tables import table

DEPLOYMENT = Deployment("v1", Instant(0))
V1 = promoted("v1")
V2 = promoted("v2")
PROMOTE_V1 = "nyl promote p --revision v1 --reason rollback"
FROM_V1 = "nyl reconcile -e prod --source v1 --no-destroy"
RECONCILE = "nyl reconcile -e prod --no-destroy"


def prod(path: str | None) -> Environment:
    return environment("prod", source=EnvironmentSource(promotion_path=path))


def incident(attempted, used=None, current=None, *, path=None, retried=(), needs_import=False, **target) -> Incident:
    """Return the incident that restores v1, which used the promotion `used`."""
    records = {"p": current} if current else {}
    used = {"p": used} if used else {}
    target = RollbackTarget(DEPLOYMENT, frozenset(), used, tuple(records.values()), **target)
    return with_rollback(Incident(attempted, needs_import=needs_import), target, prod(path), records, retried)


@table(
    "arguments, path, expected",
    {
        "a branch": (("v2",), None, [FROM_V1]),
        "the same version": (("v1",), None, []),
        "a promotion": (("v2", V1, V2), "p", [PROMOTE_V1, RECONCILE]),
        "a rollback that failed": (("v0", V1, promoted("v0", rollback=True)), "p", []),
        "a failed hotfix": (("fix", V1, V1), "p", [f"{RECONCILE} --drop-hotfix fix"]),
        "the same commit with other values": (
            ("v1", V1, promoted("v1", "b")),
            "p",
            ["nyl promote p --state-revision state-a --reason rollback", RECONCILE],
        ),
        "a branch with promoted values": (("v2", V1, promoted("v2", "b")), None, [PROMOTE_V1, FROM_V1]),
        "a complete hotfix": (("v2", promoted("v0"), promoted("v0")), "p", [FROM_V1]),
        "the first promotion": (("v2", None, V2), "p", [FROM_V1]),
    },
)
def test_the_commands_restore_the_commit_and_its_values(arguments, path, expected) -> None:
    assert [step.line for step in incident(*arguments, path=path).rollback] == expected


def test_a_commit_that_was_promoted_twice_with_the_same_values_is_selected_by_revision() -> None:
    target = RollbackTarget(DEPLOYMENT, frozenset(), {"p": V1}, (V2, V1))
    assert with_rollback(Incident("v2"), target, prod("p"), {"p": V2}, ()).rollback[0].line == PROMOTE_V1


def test_a_rollback_that_is_promoted_already_needs_only_the_reconcile() -> None:
    rollback = promoted("v1", rollback=True)
    target = RollbackTarget(DEPLOYMENT, frozenset(), {"p": V1}, (V2, rollback))
    steps = with_rollback(Incident("v2"), target, prod("p"), {"p": rollback}, ()).rollback
    assert [step.line for step in steps] == [RECONCILE]


def test_uncommitted_files_cannot_be_restored() -> None:
    assert incident("v2", is_worktree=True).rollback == ()


def test_the_rollback_and_its_plan_leave_out_the_units_that_were_kept_back() -> None:
    found = incident("v2", only=("web",))
    assert found.rollback[-1].values("unit") == found.review.values("unit") == ["web"]


def test_a_retry_follows_the_promotion() -> None:
    steps = incident("v2", V1, V2, path="p", retried=["db"]).rollback
    assert [step.name for step in steps] == ["promote", "recover", "reconcile"]


def test_a_killed_run_is_imported_before_the_promotion() -> None:
    steps = incident("v2", V1, V2, path="p", needs_import=True).rollback
    assert [step.line for step in steps] == ["nyl recover -e prod", PROMOTE_V1, RECONCILE]


@table(
    "arguments, path, expected",
    {
        "a source commit": (("v2",), None, "nyl plan -e prod --source v1"),
        "a promotion": (("v2", V1, V2), "p", "nyl plan -e prod --promote p --revision v1"),
        "both": (("v2", V1, V2), None, "nyl plan -e prod --source v1 --promote p --revision v1"),
    },
)
def test_the_review_plans_the_whole_rollback(arguments, path, expected) -> None:
    review = incident(*arguments, path=path).review
    assert (review and review.line) == expected


def test_two_promotions_cannot_be_reviewed() -> None:
    target = RollbackTarget(DEPLOYMENT, frozenset(), {"p": V1, "q": replace(V1, path="q")})
    assert with_rollback(Incident("v2"), target, prod("p"), {"p": V2, "q": V2}, ()).review is None


def test_a_unit_with_a_failed_test_is_not_deployed() -> None:
    assert is_deployed({"result": "executed"})
    assert not is_deployed({"result": "executed", "attestations": {"smoke": "fail"}})


@table(
    "failure, changes_unit, is_offered",
    {
        "an ancestor": (incident("v2"), True, True),
        "other values": (incident("v1", V1, promoted("v1", "b"), path="p"), True, True),
        "a squashed hotfix": (incident("other"), True, False),
        "no unit to restore": (incident("v2"), False, False),
        "an unfinished rollback": (replace(incident("v2"), is_unfinished=True), False, True),
        "no plan": (replace(incident("v2"), review=None), True, False),
        "no deployment": (replace(incident("v2"), last_complete=None), True, False),
    },
)
def test_nyl_rollback_is_offered_unless_it_would_refuse(failure, changes_unit, is_offered):
    ancestry = SimpleNamespace(is_older=lambda *commits: commits == ("v1", "v2"))
    shortcut = with_shortcut(failure, "prod", ancestry, changes_unit=changes_unit).shortcut
    assert (shortcut and shortcut.line) == (
        f"nyl rollback -e prod --revision v1..{failure.attempted}" if is_offered else None
    )
