"""The search for a unit's newest declaration, and the policy that results."""

import pytest

from nyl.core.diagnostics import NylError
from nyl.core.structs import replace
from nyl.engine.model.results import LeavingEffect
from nyl.engine.rules.executions.holds import apply_hold
from nyl.engine.rules.removal.declarations import RecordedDrivers, can_change_policy, decide_policy, spared_since
from nyl.engine.rules.removal.lineage import Declaration, find_lineage, selected_declaration
from nyl.project.units import DeletionPolicy
from nyl.state.model.documents import DeletionIntent, DeletionReason, LifecycleState
from nyl.units.driver import RecoveryPolicy
from tests.engine.builders import COMMAND, HOLD, codes, desired
from tests.engine.rules.tables import REQUESTED, STARTED, deleting, table, with_identity, with_spec

RETAIN, TEARDOWN = DeletionPolicy.RETAIN, DeletionPolicy.TEARDOWN
OWN = Declaration("db", "dev.yaml", RETAIN, labels={"env": "dev"})
OTHER = Declaration("db", "prod.yaml", TEARDOWN, selected=False, labels={"env": "prod"})
RELABELLED = Declaration("db", "prod.yaml", TEARDOWN, selected=False, labels={"env": "live"})


DELETABLE = replace(OWN, policy=TEARDOWN)
DESELECTED = replace(OWN, selected=False, labels={"env": "none"})
RENAMED = replace(OWN, name="store", moved_from=("db",))
SHARES_FILE = replace(OTHER, file="dev.yaml")


@table(
    "commits, newest",
    {
        "still declared": ([[DELETABLE], [OWN]], {"1": OWN}),
        "Retain added, then removed from source": ([[DELETABLE], [OWN], []], {"1": OWN}),
        "never declared": ([[OTHER], []], {}),
        "deselected with Retain": ([[DELETABLE], [DESELECTED]], {"1": DESELECTED}),
        "deselected, then removed": ([[DELETABLE], [DESELECTED], [DESELECTED], []], {"2": DESELECTED}),
        "renamed with Retain": ([[DELETABLE], [RENAMED], []], {"1": RENAMED}),
        "renamed without Retain": (
            [[OWN], [replace(RENAMED, policy=TEARDOWN)]],
            {"1": replace(RENAMED, policy=TEARDOWN)},
        ),
        "renamed elsewhere with Retain": (
            [[DELETABLE], [replace(RENAMED, selected=False)]],
            {"1": replace(RENAMED, selected=False)},
        ),
        "renamed elsewhere without Retain": ([[OWN], [replace(RENAMED, selected=False, policy=TEARDOWN)]], {"0": OWN}),
        "an unrelated unit": ([[OWN], [replace(DELETABLE, name="web")]], {"0": OWN}),
        "deselected next to a namesake": (
            [[OWN, OTHER], [replace(DESELECTED, policy=TEARDOWN), OTHER]],
            {"1": replace(DESELECTED, policy=TEARDOWN)},
        ),
        "a namesake remains": ([[OWN, OTHER], [OTHER]], {"0": OWN}),
        "a namesake is relabelled": ([[OWN, OTHER], [RELABELLED]], {"0": OWN}),
        "a namesake moves to another file": ([[OWN, OTHER], [replace(OTHER, file="new.yaml")]], {"0": OWN}),
        "a namesake returns": ([[OWN, OTHER], [], [OTHER]], {"0": OWN}),
        "a namesake is relabelled with Retain": (
            [[DELETABLE, OTHER], [replace(RELABELLED, policy=RETAIN)]],
            {"0": DELETABLE},
        ),
        "a shared file cannot remove Retain": (
            [[OWN, SHARES_FILE], [replace(RELABELLED, file="dev.yaml")]],
            {"0": OWN},
        ),
        "a shared file can add Retain": ([[DELETABLE, SHARES_FILE], [DESELECTED]], {"1": DESELECTED}),
        "deselected next to another unit": (
            [[DELETABLE, replace(DESELECTED, name="web")], [DESELECTED]],
            {"1": DESELECTED},
        ),
    },
)
def test_the_newest_declaration_of_the_same_unit_decides(commits, newest):
    """`commits` lists each commit's declarations, oldest first."""
    graph = {str(number): [str(number - 1)] if number else [] for number in reversed(range(len(commits)))}
    assert find_lineage("db", graph, lambda commit: commits[int(commit)]).newest == newest


def test_retain_wins_among_duplicate_declarations():
    assert selected_declaration("db", [DELETABLE, OWN]) == OWN


@table(
    "main, newest",
    {
        "removed": ([], {"side": DELETABLE}),
        "deselected with Retain": ([DESELECTED], {"side": DELETABLE, "main": DESELECTED}),
    },
)
def test_each_merged_branch_contributes_its_newest_declaration(main, newest):
    graph = {"merge": ["main", "side"], "side": ["base"], "main": ["base"], "base": []}
    declared = {"merge": [], "side": [DELETABLE], "main": main, "base": [DELETABLE]}
    assert find_lineage("db", graph, declared.__getitem__).newest == newest


@table(
    "declaring, removals",
    {
        "removed by a merged branch": ("base main", {("main", "merge")}),
        "last declared by the merged branch": ("base side", {("side", "merge")}),
        "removed by the merge": ("base main side", {("main", "merge")}),
    },
)
def test_the_removing_commit_is_found_for_the_check_of_unreadable_files(declaring, removals):
    graph = {"merge": ["main", "side"], "side": ["base"], "main": ["base"], "base": []}
    assert set(find_lineage("db", graph, lambda commit: [OWN] * (commit in declaring.split())).removals) == removals


@table("declaring, roots", {"never declared": ("", ("base",)), "declared in the first commit": ("base", ())})
def test_a_search_without_a_declaration_reports_where_the_history_ends(declaring, roots):
    graph = {"tip": ["base"], "base": []}
    assert find_lineage("db", graph, lambda commit: [OWN] * (commit == declaring)).roots == roots


def test_a_branch_from_before_the_unit_ends_the_search_where_it_forked() -> None:
    graph = {"merge": ["gone", "side"], "side": ["base"], "gone": ["added"], "added": ["base"], "base": []}
    declared = {"merge": [], "side": [], "gone": [], "added": [OWN]}
    lineage = find_lineage("db", graph, declared.__getitem__)
    assert (lineage.newest, lineage.removals, lineage.roots) == ({"added": OWN}, (("added", "gone"),), ())


@table(
    "newest, recorded, inherited, policy",
    {
        "never retained": ({"main": TEARDOWN}, TEARDOWN, False, TEARDOWN),
        "a later commit removed Retain": ({"main": RETAIN, "side": TEARDOWN}, TEARDOWN, True, TEARDOWN),
        "a merged branch predates Retain": ({"main": RETAIN, "side": TEARDOWN}, TEARDOWN, False, RETAIN),
        "a rollback predates the recorded Retain": ({"old": TEARDOWN}, RETAIN, False, RETAIN),
        "the recorded Retain was removed": ({"main": TEARDOWN}, RETAIN, True, TEARDOWN),
        "the record lacks Retain": ({"main": RETAIN}, TEARDOWN, True, RETAIN),
        "an invalid declaration": ({"main": None}, TEARDOWN, False, None),
        "an invalid declaration and a recorded Retain": ({"main": None}, RETAIN, False, RETAIN),
    },
)
def test_retain_applies_until_a_commit_that_had_it_removes_it(newest, recorded, inherited, policy):
    assert decide_policy(newest, [("recorded", recorded)], lambda *_: inherited) is policy


KINDS = RecordedDrivers(lambda unit: COMMAND if unit.kind == "Command" else None)
SCRIPT = with_spec(desired(), teardown=["drop"])
RETAINS = with_spec(SCRIPT, deletionPolicy="Retain")
UNINSTALLED = with_identity(desired(), kind="Unknown")
KEEPS = {"intent": DeletionIntent.RETAIN}


def leaving(document, *deletion, **fields):
    return replace(deleting(*deletion, **fields), spec=document.spec, resolved_spec=document.resolved_spec)


@table(
    "document, newest, effect",
    {
        "can tear down": (SCRIPT, None, LeavingEffect.TEARDOWN),
        "cannot tear down": (desired(), None, LeavingEffect.RELEASE),
        "cannot tear down, forward-only": (with_spec(desired(), forwardOnly=True), None, LeavingEffect.RETAIN),
        "its driver is missing": (UNINSTALLED, None, LeavingEffect.TEARDOWN),
        "Retain": (RETAINS, None, LeavingEffect.RETAIN),
        "Retain was added": (SCRIPT, RETAIN, LeavingEffect.RETAIN),
        "Retain was added to a pending teardown": (leaving(SCRIPT), RETAIN, LeavingEffect.RETAIN),
        "Retain was added to a started teardown": (leaving(SCRIPT, STARTED), RETAIN, LeavingEffect.TEARDOWN),
        "Retain was removed": (leaving(RETAINS, **KEEPS), TEARDOWN, LeavingEffect.TEARDOWN),
        "Retain was removed, cannot tear down": (
            leaving(with_spec(desired(), deletionPolicy="Retain"), **KEEPS),
            TEARDOWN,
            LeavingEffect.RELEASE,
        ),
        "a tombstone": (replace(RETAINS, lifecycle=LifecycleState.RETAINED), TEARDOWN, LeavingEffect.RETAIN),
        "a held tombstone": (
            apply_hold(replace(RETAINS, lifecycle=LifecycleState.RETAINED), HOLD),
            TEARDOWN,
            LeavingEffect.RETAIN,
        ),
        "a recorded release": (leaving(SCRIPT, **KEEPS), TEARDOWN, LeavingEffect.RELEASE),
        "Retain, teardown --unit": (leaving(RETAINS, REQUESTED), None, LeavingEffect.TEARDOWN),
        "Retain, teardown --all": (
            leaving(RETAINS, reason=DeletionReason.DECOMMISSION, **KEEPS),
            None,
            LeavingEffect.RELEASE,
        ),
    },
)
def test_the_newest_policy_decides_how_a_unit_leaves(document, newest, effect):
    kinds = replace(KINDS, policies={document.unit.uid: newest} if newest else {})
    assert kinds.leaving_effect(document) is effect


@table(
    "teardown, policy",
    {
        "no teardown": ({}, RecoveryPolicy.MANUAL),
        "a teardown": ({"teardown": ["drop"]}, RecoveryPolicy.MANUAL),
        "an idempotent teardown": ({"teardown": {"command": ["drop"], "idempotent": True}}, RecoveryPolicy.CONVERGE),
    },
)
def test_only_an_idempotent_teardown_is_repeated(teardown, policy):
    assert KINDS.teardown_recovery(with_spec(desired(), idempotent=True, **teardown)) is policy


def test_a_unit_is_not_torn_down_without_its_driver():
    with pytest.raises(NylError) as raised:
        KINDS.teardown_recovery(UNINSTALLED)
    assert codes(raised.value) == ["NYL-KIND-UNKNOWN"]


@table(
    "document, expected",
    {
        "a script with a plan": (with_spec(SCRIPT, plan=["./plan.sh"]), True),
        "a script without": (SCRIPT, False),
        "its driver is missing": (UNINSTALLED, False),
    },
)
def test_only_a_unit_that_reports_digests_can_be_stopped_by_its_plan(document, expected):
    assert KINDS.reports_digest(document) is expected


@table(
    "document, since, follows",
    {
        "active": (desired(spared_since="a"), None, True),
        "spared": (desired(lifecycle=LifecycleState.RETAINED, spared_since="a"), "a", True),
        "spared, then retained": (
            desired(lifecycle=LifecycleState.RETAINED, spared_since="a", resolved_spec={"deletionPolicy": "Retain"}),
            None,
            False,
        ),
        "torn down": (replace(desired(), unit=replace(desired().unit, uid=None)), None, False),
    },
)
def test_a_spared_unit_follows_the_source_until_it_is_retained_or_torn_down(document, since, follows):
    assert (spared_since(document), can_change_policy(document)) == (since, follows)


@pytest.mark.parametrize(("retries", "policy"), [(False, RecoveryPolicy.MANUAL), (True, RecoveryPolicy.CONVERGE)])
def test_only_a_preview_repeats_a_script_that_is_not_idempotent(retries, policy):
    kinds = RecordedDrivers(lambda _unit: COMMAND, is_preview=retries)
    document = desired(resolved_spec={"command": ["up"], "teardown": {"command": ["down"]}})
    assert (kinds.recovery(document), kinds.teardown_recovery(document)) == (policy, policy)
