"""Each check reports a harmful record, and accepts the nearest harmless one."""

import pytest

from tests.scenarios.team.pipelines.oracle import PipelineOracle
from tests.scenarios.team.pipelines.records import ENVIRONMENTS, Change, declared_for, pipeline_of
from tests.scenarios.team.records import Commit, Snapshot

FIRST = Commit("first", "Declare", {"platform": "v0", "payments": "v0", "search": "v0", "volume_search_0": "type0"})
PLAN = "`search-staging`: `random_id.volume_search_0` will be destroyed"
OTHER_PLAN = PLAN.replace("staging", "production")
NOTE = "left out `payments`, because it failed. Run the `nyl-reconcile` workflow with `pipelines: payments` to retry."
STAGING = ("platform-staging", "payments-staging", "search-staging")
SEARCH = ("search-staging", "search-production")


def snapshot(environment, commit):
    resources = declared_for(pipeline_of(environment), commit)
    return Snapshot(resources, {name: "id" for name in resources if name.startswith("volume")})


@pytest.fixture
def oracle():
    oracle = PipelineOracle(FIRST, {name: snapshot(name, FIRST) for name in ENVIRONMENTS})
    oracle.run_started(1)
    return oracle


def merge(oracle, parent=FIRST, comment="", **changes):
    resources = {name: value for name, value in (parent.resources | changes).items() if value}
    commit = Commit(f"after {parent.sha}", "Change", resources, parent)
    oracle.merged(commit, comment)
    return commit


def deploy(oracle, commit, *environments, run=1, **facts):
    for name in environments:
        oracle.changed(Change(run, name, snapshot(name, commit), **facts))


def violated(oracle):
    return " ".join(violation.check for violation in oracle.violations)


@pytest.mark.parametrize(
    ("pipeline", "earlier", "expected"),
    [
        ("search", STAGING[2:], ""),
        ("search", STAGING[:2], "unstaged"),
        ("platform", STAGING, ""),
        ("platform", STAGING[:2], "unstaged"),
    ],
)
def test_production_needs_the_staging_of_every_reader(oracle, pipeline, earlier, expected):
    deploy(oracle, merge(oracle, **{pipeline: "v1"}), *earlier, f"{pipeline}-production")
    assert violated(oracle) == expected


@pytest.mark.parametrize(("run", "expected"), [(1, ""), (2, "unstaged")])
def test_a_rollback_of_staging_counts_for_later_runs(oracle, run, expected):
    commit = merge(oracle, search="v1")
    deploy(oracle, commit, "search-staging")
    deploy(oracle, FIRST, "search-staging", is_rollback=True)
    oracle.run_started(2)
    deploy(oracle, commit, "search-production", run=run)
    assert violated(oracle) == expected


@pytest.mark.parametrize(
    ("own_comment", "later_comment", "approved", "expected"),
    [(PLAN, "", "", ""), ("", "", PLAN, ""), ("", PLAN, "", "unseen"), (OTHER_PLAN, "", "", "unseen")],
)
def test_a_deletion_needs_its_own_comment_or_an_approval(oracle, own_comment, later_comment, approved, expected):
    deletion = merge(oracle, FIRST, own_comment, volume_search_0=None)
    deploy(oracle, merge(oracle, deletion, later_comment, payments="v1"), "search-staging", approved=approved)
    assert violated(oracle) == expected


def test_a_merge_approves_a_deletion_once(oracle):
    deletion = merge(oracle, FIRST, PLAN, volume_search_0=None)
    for commit in (deletion, FIRST, deletion):
        deploy(oracle, commit, "search-staging")
    assert violated(oracle) == "unseen"


@pytest.mark.parametrize(("comment", "expected"), [(f"{PLAN}\n{OTHER_PLAN}", ""), (PLAN, "untrue")])
def test_a_comment_names_each_deletion(oracle, comment, expected):
    oracle.planned(merge(oracle, volume_search_0=None), comment)
    assert violated(oracle) == expected


@pytest.mark.parametrize(
    ("deployed", "jobs", "waiting", "summary", "expected"),
    [
        (SEARCH, [], [], NOTE, ""),
        (SEARCH[:1], [], ["search-production"], NOTE, ""),
        (SEARCH[:1], [], [], NOTE, "blocked"),
        (SEARCH, ["Plan payments-staging"], [], NOTE, "disturbed"),
        (SEARCH, [], ["payments-production"], NOTE, "disturbed"),
        (SEARCH, [], [], "", "silent"),
    ],
)
def test_a_merge_passes_a_stalled_team(oracle, deployed, jobs, waiting, summary, expected):
    oracle.stops["payments-staging"] = "failed"
    commit = merge(oracle, merge(oracle, payments="v1-failing"), search="v2")
    expectation = oracle.expect(commit)
    deploy(oracle, commit, *deployed)
    oracle.merge_ran(expectation, jobs, waiting, summary)
    assert violated(oracle) == expected


@pytest.mark.parametrize(
    ("changed", "expected"), [("payments", {}), ("platform", {}), ("search", {"payments": "held"})]
)
def test_only_a_related_change_may_retry_a_stalled_team(oracle, changed, expected):
    oracle.held.add("payments-staging")
    assert oracle.expect(merge(oracle, merge(oracle, payments="v1"), **{changed: "v2"})).omitted == expected


def test_a_failure_stalls_its_team_until_the_script_succeeds(oracle):
    oracle.failed.add("search-staging")
    fix = merge(oracle, search="v1")
    assert oracle.stall("search") == "failed"
    deploy(oracle, fix, "search-staging")
    merge(oracle, fix, search="v2")
    assert oracle.stall("search") is None


def test_any_merge_must_make_up_for_a_skipped_run(oracle):
    oracle.merge_ran(oracle.expect(merge(oracle, merge(oracle, search="v1"))), [], [], "")
    assert violated(oracle) == "blocked"


@pytest.mark.parametrize(("deployed", "expected"), [(SEARCH, ""), (SEARCH[:1], "stuck")])
def test_settling_must_deploy_everything(oracle, deployed, expected):
    commit = merge(oracle, search="v1")
    deploy(oracle, commit, *deployed)
    oracle.settled(commit, has_passed=True)
    assert violated(oracle) == expected


@pytest.mark.parametrize(("deployed", "expected"), [(SEARCH, ""), (SEARCH[:1], "blocked")])
def test_a_platform_that_only_awaits_its_promotion_must_not_block_a_team(deployed, expected):
    oracle = PipelineOracle(FIRST, {name: snapshot(name, FIRST) for name in ENVIRONMENTS}, ["platform-production"])
    oracle.run_started(1)
    platform = merge(oracle, platform="v1")
    deploy(oracle, platform, *STAGING)
    release = merge(oracle, platform, search="v1")
    expectation = oracle.expect(release)
    deploy(oracle, release, deployed[0])
    deploy(oracle, Commit("mixed", "", release.resources | {"platform": "v0"}), *deployed[1:])
    oracle.merge_ran(expectation, deployed, (), "")
    assert violated(oracle) == expected
