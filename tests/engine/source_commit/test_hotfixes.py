"""Which units are compared with a hotfix, and which are remembered for a later run."""

from types import SimpleNamespace
from unittest.mock import Mock, patch

from nyl.core.structs import replace
from nyl.engine.prepare.repository.sources import Source
from nyl.engine.rules.rollbacks.hotfix_edits import EditOutcome
from nyl.engine.source_commit.hotfixes import Hotfixes, find_hotfixes
from nyl.state.model.documents import Attempts, EnvironmentRecord, SourceOverride
from tests.engine.builders import desired, environment, observed, receipt
from tests.engine.promotion.records import promoted
from tests.engine.rules.tables import table

OVERRIDE = SourceOverride("hotfix", ordinary_commit="v2")
ROLLBACK = Source("v1", promotion=replace(promoted("v1"), rollback=True, sequence=2))


def find(commit="hotfix", override=OVERRIDE, source=None, work=("db",), declared=("db",), only=None, **facts):
    """`db` last ran from `commit`. The source contains only the commit `merged`, and misses every edit."""
    record = EnvironmentRecord(
        "dev",
        "v2",
        ("db",),
        {},
        hotfix_units=facts.get("remembered", ()),
        applied_promotion_sequence=facts.get("applied"),
    )
    ledger = SimpleNamespace(
        snapshot=SimpleNamespace(environment_record=record),
        documents={"db": desired(source_commit=commit, attempts=facts.get("attempts"))},
        observed_of=lambda _: facts.get("observed", observed(receipt=receipt())),
        renames=facts.get("renames", {}),
        is_held=facts.get("held", ()).__contains__,
    )
    prepared = SimpleNamespace(
        environment=environment(allow_unprotected_source=facts.get("is_unprotected", False)),
        source=source or Source("v3"),
        units=dict.fromkeys(declared),
    )
    outcomes = Mock(return_value=facts.get("outcomes", {"main.tf": EditOutcome.MISSING}))
    comparison = SimpleNamespace(is_merged="merged".__eq__, outcomes=outcomes)
    ancestry = SimpleNamespace(is_older=lambda commit, _: commit == "v1")
    with (
        patch("nyl.engine.source_commit.hotfixes.HotfixComparison", return_value=comparison),
        patch("nyl.engine.source_commit.hotfixes.SourceAncestry", return_value=ancestry),
    ):
        return find_hotfixes(None, prepared, ledger, override, work=set(work), only=only)


@table(
    "facts, is_lost, is_protected",
    {
        "a hotfix": ({}, True, True),
        "remembered": ({"override": None, "remembered": ("db",)}, True, True),
        "remembered under its old name": ({"override": None, "remembered": ("a",), "renames": {"a": "db"}}, True, True),
        "a leaving unit": ({"declared": ()}, True, False),
        "a hotfix after a promoted rollback": ({"source": ROLLBACK, "applied": 2}, True, True),
        "left out by --unit": ({"only": {"web"}}, False, True),
        "held": ({"held": ("db",)}, False, True),
        "a held leaving unit": ({"held": ("db",), "declared": ()}, False, True),
        "a promoted rollback": ({"source": ROLLBACK, "applied": 1}, False, True),
        "its second run": ({"source": ROLLBACK, "applied": 2, "override": None, "remembered": ("db",)}, False, True),
        "--source": ({"source": Source("v3", override="v3"), "remembered": ("db",)}, False, True),
        "an ordinary run": ({"override": None}, False, False),
        "another unit is remembered": ({"override": None, "remembered": ("web",)}, False, False),
        "a new unit that never started": ({"observed": None, "attempts": Attempts()}, False, False),
        "no work": ({"work": ()}, False, False),
        "merged": ({"commit": "merged"}, False, False),
        "remembered and merged": ({"commit": "merged", "remembered": ("db",)}, False, False),
        "the last ordinary commit": ({"commit": "v2"}, False, False),
        "an earlier ordinary commit": ({"commit": "v1"}, False, False),
        "allowUnprotectedSource": ({"is_unprotected": True}, False, False),
    },
)
def test_only_an_unmerged_hotfix_of_a_changing_unit_is_compared(facts, is_lost, is_protected):
    found = find(**facts)
    assert (bool(found.lost), "db" in found.protected) == (is_lost, is_protected)


@table(
    "facts, is_lost",
    {
        "it returns": ({}, True),
        "it is left out": ({"only": {"db"}}, False),
        "the hotfix is merged": ({"override": SourceOverride("merged")}, False),
        "the hotfix was deployed in part": ({"override": replace(OVERRIDE, partial=True)}, False),
        "the hotfix is unavailable": ({"outcomes": None}, False),
    },
)
def test_a_unit_that_a_hotfix_lacks_is_compared_too(facts, is_lost):
    assert bool(find(work=("cron",), declared=("db", "cron"), **facts).lost) is is_lost


def test_a_hotfix_that_started_and_has_no_receipt_is_unfinished():
    [succeeded], [failed] = find().lost, find(observed=None, attempts=Attempts(started=True)).lost
    assert (succeeded.unfinished, failed.unfinished) == ((), ("db",))


def test_a_unit_is_remembered_until_it_runs_from_another_commit():
    recorded = {"db": desired(source_commit="hotfix"), "web": desired("web", source_commit="v3")}
    assert Hotfixes(protected=dict.fromkeys(("db", "web", "gone"), "hotfix")).remaining_units(recorded) == ("db",)
