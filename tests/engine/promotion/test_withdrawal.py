"""A rollback only withdraws promotions if the target never ran them."""

from types import SimpleNamespace
from typing import Any

from nyl.core.diagnostics import Location
from nyl.engine.promotion.decision import _only_withdraws
from nyl.engine.promotion.search import Search
from nyl.project.resources import EvidenceLevel, PromotionPath
from tests.engine.builders import NOW
from tests.engine.rules.tables import table

PATH = PromotionPath("path", "dev", "prod", EvidenceLevel.PUBLISHED, None, {}, Location("path.yaml"))


def record(sequence: int, commit: str, *, undoes_deployment: bool = False) -> Any:
    return SimpleNamespace(
        path="path", sequence=sequence, source_commit=commit, values={}, undoes_deployment=undoes_deployment
    )


def withdraws(*, applied=2, deployed="b", restores="b", runs=(), undoes_deployment=False) -> bool:
    """`prod` has received the commits `a`, `b` and `c`, and a rollback restores one of them."""
    records = [record(3, "c"), record(2, "b", undoes_deployment=undoes_deployment), record(1, "a")]
    target = SimpleNamespace(
        runs={operation: SimpleNamespace(record=SimpleNamespace(operation=operation)) for operation in runs},
        environment_record=SimpleNamespace(applied_promotion_sequence=applied, source_commit=deployed),
    )
    if applied is None:
        target.environment_record = None
    prod = SimpleNamespace(source=SimpleNamespace(promotion_path="path"))
    stages = SimpleNamespace(
        log=lambda _name: SimpleNamespace(states=SimpleNamespace(snapshot=target)),
        workspace=SimpleNamespace(worktree=SimpleNamespace(environments={"prod": prod})),
        history=lambda _path: records,
    )
    return _only_withdraws(Search(PATH, None, None, {"path": records[0]}, NOW, ["path"], stages), record(0, restores))


@table(
    ("facts", "expected"),
    {
        "the running version": ({}, True),
        "an older version": ({"restores": "a"}, False),
        "an interrupted reconcile": ({"runs": ["reconcile"]}, False),
        "another interrupted command": ({"runs": ["verify"]}, True),
        "never reconciled": ({"applied": None}, False),
        "the newest promotion was applied": ({"applied": 3, "deployed": "c", "restores": "c"}, False),
        "a rollback is running": ({"undoes_deployment": True}, False),
        "a hotfix is running": ({"deployed": "hotfix"}, False),
    },
)
def test_a_rollback_withdraws_only_what_no_reconcile_has_applied(facts, expected):
    assert withdraws(**facts) is expected
