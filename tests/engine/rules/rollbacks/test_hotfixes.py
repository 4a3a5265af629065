"""Which hotfixes count as lost, and which --drop-hotfix allows."""

from nyl.engine.rules.rollbacks.hotfix_edits import EditOutcome
from nyl.engine.rules.rollbacks.hotfixes import LostHotfix, lost_hotfixes, not_dropped
from tests.engine.rules.tables import table

MADE, REWRITTEN, MISSING = ({"main.tf": outcome} for outcome in EditOutcome)


@table(
    "db, web, lost",
    {
        "made or rewritten": (MADE, REWRITTEN, ()),
        "no edits": ({}, {}, ()),
        "missing": (MISSING, MADE, (LostHotfix("h", ("db",), ("main.tf",)),)),
        "missing and rewritten": (MISSING, REWRITTEN, (LostHotfix("h", ("db", "web"), ("main.tf",)),)),
        "unknown": (None, MADE, (LostHotfix("h", ("db",), ()),)),
    },
)
def test_a_hotfix_is_lost_if_an_edit_is_missing_or_unknown(db, web, lost):
    assert lost_hotfixes({("h", "db"): db, ("h", "web"): web, ("other", "app"): MADE}, set()) == lost


@table("dropped, left", {"none": ((), ["aaa", "bbb"]), "abbreviated": (("aa",), ["bbb"]), "both": (("a", "b"), [])})
def test_each_hotfix_must_be_named(dropped, left):
    lost = [LostHotfix(commit, ("db",), ()) for commit in ("aaa", "bbb")]
    assert [each.commit for each in not_dropped(lost, dropped)] == left
