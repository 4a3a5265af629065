"""Which ended rollbacks stop a late job. v2 has the bug in `cart`, and each version follows the one before."""

from types import SimpleNamespace
from unittest.mock import patch

import pytest

from nyl.core.structs import replace
from nyl.engine.prepare.repository.sources import Source
from nyl.engine.rules.rollbacks.pauses import SourcePosition
from nyl.engine.rules.rollbacks.stage_rollbacks import LaterStage
from nyl.engine.run.earlier_stages import check_earlier_stages
from nyl.engine.source_commit.past_rollbacks import past_rollbacks
from nyl.project.github_settings import GitHubSettings
from nyl.state.model.documents import EnvironmentRecord, Hold, Pause, SourceOverride
from tests.engine.builders import NOW, RUN, desired, environment
from tests.engine.commits import state_of
from tests.engine.promotion.histories import PATHS, History
from tests.engine.rules.tables import table

ANCESTRY = SimpleNamespace(is_older=lambda commit, other: commit < other)
PAUSE = Pause(RUN, "operator", NOW, removed_commit="v2", restored_commit="v1")
HOLD = Hold("operator", NOW, "Bug", restores="state")


def record(commit, override=None):
    return {PATHS.environment: EnvironmentRecord("staging", commit, ("cart",), {}, override=override)}


def cart(commit, hold=None):
    return {PATHS.desired("cart"): desired("cart", source_commit=commit, hold=hold)}


def deploy(commit):
    return "reconcile", record(commit) | cart(commit)


RELEASES = [deploy("v1"), deploy("v2")]
ROLL_BACK = ("reconcile", record("v1", SourceOverride("v1", "v2", PAUSE)) | cart("v1"))
ROLL_BACK_CART = ("reconcile", cart("v1", HOLD))
HOLD_CART = ("hold", cart("v3", replace(HOLD, restores=None)))
RESUME = ("resume", cart("v1"))
RESUMED = [*RELEASES, ROLL_BACK_CART, RESUME]
FIXED = [*RELEASES, ROLL_BACK, deploy("v4")]


def state(operations, stage="staging"):
    """Return a store and a snapshot in memory. Each operation is a name, and the documents that it writes."""
    history = History()
    for operation, files in operations:
        history.write(operation, files)
    states = history.states
    states.reader.access.timeline = states.desired
    latest = history.desired[-1].files.get(PATHS.environment)
    return SimpleNamespace(access=states.reader.access), state_of(stage, environment_record=latest)


@pytest.fixture(autouse=True)
def timeline_in_memory():
    with patch("nyl.engine.source_commit.past_rollbacks.Timeline", lambda access, *_: access.timeline):
        yield


@table(
    "operations, commit, removed",
    {
        "no deployment": ([], "v2", []),
        "no rollback": ([*RELEASES, deploy("v3")], "v2", []),
        "a commit that a person chose": ([*RELEASES, ("reconcile", record("v3", SourceOverride("v3")))], "v2", []),
        "an ended pause": (FIXED, "v2", ["v2"]),
        "the commit that ended it": (FIXED, "v4", []),
        "a commit after that one": ([*FIXED, deploy("v6")], "v5", []),
        "a pause behind a later hold": ([*FIXED, ("hold", {})], "v3", ["v2"]),
        "a resumed unit": (RESUMED, "v2", ["v2"]),
        "a resume behind a later freeze": ([*RESUMED, ("freeze", {})], "v2", ["v2"]),
        "its deployed fix": ([*RESUMED, deploy("v3")], "v3", []),
        "a unit that is still held": ([*RELEASES, ROLL_BACK_CART, ("freeze", {})], "v2", []),
        "a person's hold after the fix": ([*RESUMED, deploy("v3"), HOLD_CART, RESUME], "v3", []),
        "the resume of another unit, after a fix": ([*RESUMED, deploy("v3"), ("resume", {})], "v3", []),
        "a rollback that went further back": (
            [*RELEASES, ROLL_BACK_CART, ("reconcile", cart("v0", HOLD)), RESUME],
            "v2",
            ["v2"],
        ),
        "a history that was squashed during the hold": ([("", record("v2") | cart("v1", HOLD)), RESUME], "v2", []),
    },
)
def test_the_history_has_the_rollbacks_since_the_stage_deployed_the_commit(operations, commit, removed):
    run = LaterStage(commit, {"cart"}, {}, None)
    assert [each.removed_commit for each in past_rollbacks(*state(operations), run, ANCESTRY)] == removed


def test_a_resumed_unit_counts_only_if_the_run_edits_it():
    run = LaterStage("v2", {"mail"}, {}, None)
    assert list(past_rollbacks(*state(RESUMED), run, ANCESTRY)) == []


def tip(*, may_change=True):
    return SimpleNamespace(commit="v9", may_change=lambda _: may_change)


def newer_commits(
    commit,
    staging=(),
    prod=(),
    tip=None,
    *,
    units=("cart",),
    has_fingerprint=False,
    versions=None,
    deployed="v0",
    staged="v0",
):
    """Check a job that changes `cart` in `prod`, and return the newer commit of each stop.

    `versions` has the version of `cart` at each commit that still exists, or None if that commit lacks the unit.
    `deployed` is its commit in `prod`, and `staged` that in `staging`.
    """
    versions = versions or {"v1": "good", "v2": "bug", "v3": "bug", "v4": "fix"}
    declared = {name: environment(name) for name in ("staging", "prod")}
    project = SimpleNamespace(declared=declared, environments=declared, config=SimpleNamespace(github=GitHubSettings()))
    store, own_state = state(prod, "prod")
    states = SimpleNamespace(
        workspace=SimpleNamespace(worktree=project),
        read_all=lambda _: {"staging": state(staging)},
        store=lambda _: store,
    )
    prepared = SimpleNamespace(
        name="prod",
        environment=declared["prod"],
        source=Source(commit),
        units=units,
        has_fingerprint=lambda _: has_fingerprint,
    )
    ledger = SimpleNamespace(snapshot=own_state, receipt_of=lambda _: None)
    resolver = SimpleNamespace(ledger=ledger, resolutions={})
    unit_versions = SimpleNamespace(
        units_at=lambda commit: ["cart"] if versions[commit] else [], version=lambda _, commit: versions[commit]
    )
    with patch.multiple(
        "nyl.engine.run.earlier_stages",
        SourceAncestry=lambda *_: ANCESTRY,
        SourceRemote=lambda _: SimpleNamespace(has_commit=versions.__contains__),
        UnitVersions=lambda *_: unit_versions,
        read_latest_position=lambda *arguments: position_of(arguments[-1].environment_record),
        deployed_commits=lambda snapshot: {"cart": deployed if snapshot is own_state else staged},
        environment_producers=lambda _: {name: set() for name in declared},
        _is_edited=lambda *_: True,
    ):
        found = check_earlier_stages(states, SimpleNamespace(prepared=prepared), resolver, {"cart"}, None, tip)
    return [stop.newer_commit for stop in found.stops]


def position_of(record):
    return SourcePosition(record.source_commit, record.override) if record else SourcePosition()


@table(
    "staging, commit, newer",
    {
        "a pause that has not ended": ([*RELEASES, ROLL_BACK], "v2", [None]),
        "the commit that it restores": ([*RELEASES, ROLL_BACK], "v1", []),
        "the bug": (FIXED, "v2", ["v4"]),
        "a merge during the pause": (FIXED, "v3", ["v4"]),
        "a commit from before the bug": (FIXED, "v1", []),
        "the fix": (FIXED, "v4", []),
        "the fix, after a further merge": ([*FIXED, deploy("v5")], "v4", []),
        "a unit's bug": ([*RESUMED, deploy("v4")], "v2", ["v4"]),
        "a commit from before a unit's bug": ([*RESUMED, deploy("v4")], "v1", []),
        "a stage that was never deployed": ([], "v2", []),
    },
)
def test_a_job_behind_an_earlier_stage_stops_if_it_may_have_the_bug(staging, commit, newer):
    assert newer_commits(commit, staging) == newer


@pytest.mark.parametrize("stage", ["staging", "prod"])
@table(
    "commit, facts, stops",
    {
        "the bug": ("v2", {}, True),
        "a merge that keeps the bug": ("v3", {}, True),
        "the fix": ("v4", {}, False),
        "the tip of the branch": ("v3", {"tip": None}, False),
        "a false alarm": ("v3", {"tip": tip(may_change=False)}, False),
        "the bug has already run": ("v3", {"deployed": "v2"}, False),
        "the unit's removal": ("v3", {"units": ()}, False),
        "a fix that can be in any file": ("v3", {"has_fingerprint": True}, False),
        "the bug's commit no longer exists": ("v3", {"versions": {"v3": "bug"}}, False),
        "the bug's commit lacks the unit here": ("v3", {"versions": {"v2": None, "v3": None}}, False),
    },
)
def test_until_the_fix_is_deployed_only_a_job_with_the_undone_version_stops(stage, commit, facts, stops):
    facts = {"tip": tip(), stage: RESUMED} | facts
    assert newer_commits(commit, **facts) == (["v9"] if stops else [])


@pytest.mark.parametrize("after", [[], [deploy("v4")]], ids=["resumed", "fixed"])
@table("version, stops", {"an earlier bug": ("first bug", True), "the restored version": ("good", False)})
def test_a_job_between_the_commits_of_a_units_rollback_needs_the_restored_version(after, version, stops):
    staging = [*RELEASES, deploy("v3"), ROLL_BACK_CART, RESUME, *after]
    versions = {"v1": "good", "v2": version, "v3": "bug", "v4": "fix"}
    assert bool(newer_commits("v2", staging, tip=tip(), versions=versions)) == stops


def test_the_last_success_before_a_failed_rollback_is_not_accepted():
    staging = [*RELEASES, deploy("v3"), ROLL_BACK_CART, RESUME]
    versions = {"v1": "good", "v2": "first bug", "v3": "bug"}
    assert newer_commits("v2", staging, versions=versions, staged="v2") == ["v3"]


def test_a_rollback_that_never_started_its_unit_has_restored_no_commit():
    staging = [*RELEASES, ("reconcile", cart("v2", HOLD)), ("resume", cart("v2")), deploy("v4")]
    assert newer_commits("v2", staging, staged="v2") == ["v4"]


@table("commit, newer", {"the fix": ("v4", []), "the bug": ("v3", ["v5"])})
def test_a_late_job_passes_with_the_version_that_the_earlier_stage_now_runs(commit, newer):
    versions = {"v1": "good", "v2": "bug", "v3": "bug", "v4": "fix", "v5": "fix"}
    assert newer_commits(commit, [*RESUMED, deploy("v5")], versions=versions, staged="v5") == newer


def test_an_environments_own_pause_is_not_that_of_an_earlier_stage():
    assert newer_commits("v3", prod=[*RELEASES, ROLL_BACK], tip=tip()) == []
