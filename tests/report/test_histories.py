"""The results of a run in `nyl history`."""

from nyl.core.clock import Instant
from nyl.engine.commands.incidents.history import PastTransition
from nyl.engine.model.results import Facts
from nyl.report.histories import history_text
from tests.engine.rules.tables import table

SIX = dict.fromkeys("abcdef", "executed")


@table(
    "results, expected",
    {
        "a current unit is only counted": ({"db": "current", "web": "executed"}, "1 executed (web), 1 current"),
        "a teardown": ({"db": "removed", "web": "uncertain"}, "1 removed (db), 1 uncertain (web)"),
        "a hold": ({"web": "held", "db": "current"}, "1 held (web), 1 current"),
        "its end": ({"web": "resumed"}, "1 resumed (web)"),
        "more than five": (SIX, "6 executed (a, b, c, d, e and 1 more)"),
        "a failure has priority": (SIX | {"web": "failed"}, "6 executed (a, b, c, d and 2 more), 1 failed (web)"),
        "no name is left": (SIX | {"old": "removed"}, "6 executed (a, b, c, d, e and 1 more), 1 removed"),
    },
)
def test_up_to_five_units_that_changed_or_stopped_are_named(results, expected):
    transition = PastTransition(Instant(0), "reconcile", "Alice", None, None, "8400", results)
    assert history_text([transition]).endswith(f"  {expected}\n")


def test_a_terminal_shows_only_the_commit_that_a_rollback_accepts():
    transition = PastTransition(Instant(0), "reconcile", "Alice", "1" * 40, None, "2" * 40, {})
    lines = history_text([transition], facts=Facts(Instant(0))).splitlines()
    assert [line.split()[0] for line in lines] == ["SOURCE", "11111111"]
    assert "2" * 12 in history_text([transition])


def test_only_a_terminal_shows_a_reconcile_as_a_rollback():
    transition = PastTransition(Instant(0), "reconcile", "Alice", None, None, "8400", {}, rollback=True)
    assert "rollback" in history_text([transition], facts=Facts(Instant(0)))
    assert "reconcile" in history_text([transition])
