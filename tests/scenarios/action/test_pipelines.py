"""With `github.pipelines`, the generated workflows keep one team's trouble out of another team's runs."""

import re
import subprocess
from contextlib import nullcontext

import pytest

from tests.support import tools
from tests.support.actions.hosting import Hosting
from tests.support.actions.steps import Stop
from tests.support.servers.git_host import serve_git_host
from tests.support.worlds.copies import copied
from tests.support.worlds.declarations import resource
from tests.support.worlds.teams import (
    PIPELINES,
    STAGES,
    deployed_teams,
    promoted_production,
    release,
    slow_deployment,
    stage_group,
    team_environment,
    version_in,
)

SEPARATE = "[github]\nseparate_plans = true\n"
both_layouts = pytest.mark.parametrize("settings", ["", SEPARATE], ids=["one job", "separate jobs"])


@pytest.fixture
def world(tmp_path):
    return copied(tmp_path, deployed_teams)


@pytest.fixture
def github(world):
    with serve_git_host(world) as host:
        yield Hosting(host, reviewed=("a-prod", "b-prod"))


def configure(world, settings):
    if settings:
        world.write("nyl.toml", settings + PIPELINES).nyl("update", "github")
        world.commit()


def push(github, team, *arguments, **spec):
    release(github.world, team, *arguments, **spec).commit(push=False)
    return github.merge()


def ship_b(github):
    """Plan and merge a change of `b`, which must reach production. Return whether the merge's run passed."""
    release(github.world, "b", "v2")
    assert github.propose(), github.log
    assert "a-prod" not in github.api.comments[-1].body
    has_passed = github.merge()
    assert version_in(github.world, "b-prod") == "v2"
    return has_passed


def fails(github):
    assert not push(github, "a", "v2", "exit 1")


def awaits_review(github):
    github.stops["a-prod"] = Stop.PENDING
    assert not push(github, "a", "v2")


def is_rejected(github):
    github.stops["a-staging"] = Stop.REJECTED
    assert not push(github, "a", "v2")


def awaits_approval(github):
    assert not push(github, "a", "v2", approval="manual")


def is_held(github):
    github.world.nyl("hold", "-e", "a-staging", "--unit", "a", "--reason", "Repair")
    release(github.world, "a", "v2").commit()


def is_slow(github):
    return slow_deployment(github.world, "a")


def is_paused(github):
    world = github.world
    old = world.git("rev-parse", "HEAD")
    release(world, "a", "v2").commit()
    world.reconcile("-e", "a-staging", "-e", "a-prod")
    world.reconcile("-e", "a-prod", "--source", old)


@pytest.mark.parametrize(
    ("event", "reason"),
    [
        (fails, "`a-staging` had a failed unit"),
        pytest.param(awaits_review, "`a-prod` was waiting for a review", marks=pytest.mark.long),
        pytest.param(is_rejected, "`a-staging` had a job that", marks=pytest.mark.long),
        pytest.param(awaits_approval, "`a-staging` had a job that", marks=pytest.mark.long),
        pytest.param(is_held, "`a-staging` had a held unit", marks=pytest.mark.long),
        pytest.param(is_slow, "`a-staging` was still deploying", marks=pytest.mark.long),
        pytest.param(is_paused, "`a-prod` was paused", marks=pytest.mark.long),
    ],
)
def test_a_stalled_team_gets_no_job_while_another_reaches_production(github, event, reason):
    with event(github) or nullcontext():
        assert ship_b(github), github.log
    assert github.started == ["Validate and plan", "Reconcile b-staging", "Reconcile b-prod"]
    assert reason in github.api.comments[-1].body
    assert "`pipelines: a`" in github.api.comments[-1].body


@pytest.mark.long
@pytest.mark.parametrize("settings", [SEPARATE, '[github]\nsecrets = ["KEY"]\n'], ids=["separate jobs", "fallback"])
def test_every_job_that_lists_the_stages_selects_the_pipelines(world, github, settings):
    configure(world, settings)
    subprocess.run([tools.tool("actionlint")], cwd=world.root, check=True)
    github.secrets = {"KEY": '"'}  # Every route contains it.
    awaits_approval(github)
    assert ship_b(github), github.log
    assert ("List the stages" in github.started) is (settings != SEPARATE)
    assert not [job for job in github.started if " a-" in job]
    assert "left out `a`" in github.api.comments[-1].body


@pytest.mark.long
def test_a_failing_plan_fails_other_runs_until_its_unit_is_held(world, github):
    release(world, "a", "v2", plan="[ {{ values.stage }} != prod ]").commit()
    world.reconcile("-e", "a-staging")
    assert not ship_b(github)
    assert any("`operation: hold`" in comment.body for comment in github.api.comments)
    assert github.dispatch("nyl-operate", operation="hold", environment="a-prod", unit="a", reason="Broken plan")
    assert push(github, "b", "v3"), github.log


@pytest.mark.long
def test_drift_names_its_pipeline_and_any_merge_repairs_it(world, github):
    team_environment(world, "a", "prod", driftRepair="converge")
    release(world, "a", "v1", verify="[ {{ values.stage }} != prod ] || exit 2").nyl("update", "github")
    world.commit()
    world.reconcile("-e", "a-staging", "-e", "a-prod")
    assert not github.dispatch("nyl-verify")
    assert len(github.started) == 7
    assert "`pipelines: a`" in github.api.issues[0].body
    assert ship_b(github), github.log
    assert "Reconcile a-prod" in github.started


@pytest.mark.long
def test_the_fix_for_one_team_deploys_the_rest_of_a_joint_merge(world, github):
    release(world, "b", "v2")
    fails(github)
    assert push(github, "a", "v3"), github.log
    assert version_in(world, "b-prod") == "v2"


@pytest.mark.long
def test_a_platform_change_that_breaks_a_reader_reaches_production_only_after_the_fix(world, github):
    release(world, "a", "v1", '[ "$PLATFORM" = v1 ]').commit()
    assert not push(github, "platform", "v2")
    assert not push(github, "b", "v2")
    assert "platform-prod" not in github.gates
    assert push(github, "a", "v2"), github.log
    assert github.gates == ["a-staging", "platform-prod", "a-prod", "b-prod"]


@pytest.mark.long
def test_a_superseded_run_names_the_pipeline_that_it_stops(world, github):
    release(release(world, "a", "v2"), "b", "v2")
    github.propose()
    joint = github.start_merge()
    next(joint)
    github.api.deployment("a-staging", "in_progress")
    assert push(github, "b", "v3")
    assert github.finish(joint), github.log
    assert "`pipelines: a`" in github.api.comments[-1].body
    assert github.dispatch("nyl-reconcile", pipelines="a")
    assert github.gates == ["a-prod"]


@pytest.mark.long
@pytest.mark.parametrize("is_shown", [True, False])
def test_only_a_teams_own_comment_approves_its_deletion_in_another_teams_run(world, github, is_shown):
    tools.tofu()
    backend = 'terraform {\n  backend "local" {}\n}\n'
    spec = {"source": {"path": "db"}, "backend": {"path": str(world.tmp / "db.tfstate")}}
    spec["enabled"] = '{{ (values.stage == "staging") | native }}'
    world.write("units/db.yaml", resource("units.gitops.nyl/v1", "OpenTofu", "db", spec, {"team": "a"}))
    world.write("db/main.tf", backend + 'resource "terraform_data" "volume" {}\n').commit()
    world.reconcile("-e", "a-staging")
    world.write("db/main.tf", backend)
    assert github.propose() if is_shown else world.commit()
    github.start_merge()  # This run never starts.

    release(world, "b", "v2")
    assert github.propose()
    assert github.merge() is is_shown
    assert ("volume" in (world.tmp / "db.tfstate").read_text()) is not is_shown
    if not is_shown:
        assert push(github, "b", "v3"), github.log
        assert github.gates == ["b-staging", "b-prod"]


@pytest.mark.long
@both_layouts
def test_a_plan_that_no_longer_applies_is_replaced(world, github, settings):
    configure(world, settings)
    release(world, "a", "v2")
    github.propose()
    world.git("reset", "--hard", "HEAD^")
    world.git("push", "origin", f":refs/pull/{github.api.pulls.pop().number}/merge")
    world.write("README.md", "")
    assert github.propose(), github.log
    assert {"no longer affects" in comment.body for comment in github.api.comments} == {True}


def promote_platform(world):
    promoted_production(world, "platform").nyl("update", "github")
    world.commit()
    world.nyl("reconcile", "--group", "staging")
    world.nyl("promote", "platform")
    world.nyl("reconcile", "--group", "prod")


@pytest.mark.long
def test_a_promoted_platform_does_not_tie_the_teams_together(world, github):
    promote_platform(world)
    fails(github)
    assert ship_b(github), github.log
    assert github.gates == ["b-staging", "b-prod"]


@pytest.mark.long
def test_a_tag_that_changes_no_unit_is_attested_and_promoted_after_the_printed_step(world, github):
    team_environment(world, "a", "staging", attestations=["qa"])
    promoted_production(world, "a").nyl("update", "github")
    world.commit()
    world.nyl("reconcile", "--group", "staging")
    world.write("CHANGELOG.md", "## 1.2\n").commit(push=False)
    assert github.merge(), github.log
    world.git("tag", "v1.2")
    attest = ("attest", "-e", "a-staging", "--name", "qa", "--result", "pass", "--expect-revision", "v1.2")
    promote = ("promote", "a", "--revision", "v1.2", "--reason", "Release")
    for refused in (attest, promote):
        assert "`nyl-reconcile` workflow with `pipelines: a`" in world.nyl(*refused, exits=2).stderr

    assert (github.dispatch("nyl-reconcile", pipelines="a"), github.gates) == (True, ["a-staging"]), github.log

    world.nyl(*attest)
    world.nyl(*promote)


@pytest.mark.long
def test_any_merge_makes_up_for_a_promoted_platforms_lost_deployment(world, github):
    promote_platform(world)
    release(world, "platform", "v2").commit()
    assert push(github, "b", "v2"), github.log
    assert version_in(world, "platform-staging") == "v2"


@pytest.mark.long
def test_a_value_that_only_the_promoted_environment_uses_can_be_promoted(world, github):
    release(world, "platform", "$SIZE", env={"values": {"SIZE": '{{ values.size | default("v1") }}'}})
    promote_platform(world)
    promoted_production(world, "platform", values={"size": "large"}).commit(push=False)
    assert github.merge(), github.log
    assert github.dispatch("nyl-promote", path="platform"), github.log
    assert version_in(world, "platform-prod") == "large"


@pytest.mark.long
def test_a_shared_value_retries_a_failed_team_only_if_its_unit_uses_it(world, github):
    def merge_values(**values):
        for stage in STAGES:
            stage_group(world, stage, **values)
        world.commit(push=False)
        return github.merge()

    release(world, "a", "v2", "exit 1", timeout="{{ values.limit }}")
    release(world, "b", "$SHARDS", env={"values": {"SHARDS": "{{ values.shards }}"}})
    assert not merge_values(shards="one", limit="1m")
    assert merge_values(shards="two", limit="1m"), github.log
    assert (github.gates, version_in(world, "b-prod")) == (["b-staging", "b-prod"], "two")
    assert not merge_values(shards="two", limit="2m")
    assert github.gates == ["a-staging"]


def merge_pull_request(github):
    assert github.propose(), github.log
    return github.merge()


def offered_form(github, stopped):
    """Return the fields of the newest comment's form that continues without a pipeline."""
    comments = "\n".join(comment.body for comment in github.api.comments)
    forms = re.findall(rf"To continue without `{stopped}`, run the `nyl-reconcile` workflow with ([^.]+)", comments)
    return dict(re.findall(r"`(\w+): ([^`]+)`", forms[-1]))


def assert_only_b_is_released(github):
    assert version_in(github.world, "b-prod") == "v2"
    productions = {job.name for job in github.jobs if job.name.endswith("-prod")}
    assert {name.split()[-1] for name in productions} - {"platform-prod"} == {"b-prod"}


@pytest.mark.long
def test_the_form_continues_a_merge_that_overtook_another_teams_broken_one(world, github):
    release(world, "a", "v2", "exit 1").commit(push=False)
    next(github.start_merge())
    release(world, "b", "v2")
    assert not merge_pull_request(github)
    assert github.dispatch("nyl-reconcile", **offered_form(github, "a")), github.log
    assert_only_b_is_released(github)


@pytest.mark.long
def test_the_form_continues_a_joint_merge_while_one_team_awaits_approval(world, github):
    release(release(world, "a", "v2", approval="manual"), "b", "v2")
    assert not merge_pull_request(github)
    assert github.dispatch("nyl-reconcile", **offered_form(github, "a")), github.log
    assert_only_b_is_released(github)


@pytest.mark.long
def test_an_approval_ignores_another_teams_work(world, github):
    awaits_approval(github)
    release(world, "b", "v2", "exit 1").commit()
    assert github.dispatch("nyl-approve", environment="a-staging"), github.log
    assert github.gates == ["a-staging", "a-prod"]


FAILS_IN_STAGING = 'case "$1" in *-staging) exit 1 ;; esac'


@pytest.mark.long
def test_the_form_frees_a_team_that_is_stopped_through_the_platform(world, github):
    assert not push(github, "a", "v2", FAILS_IN_STAGING)
    assert not push(github, "platform", "v1", "true")
    release(world, "b", "v2")
    assert not merge_pull_request(github)
    assert github.dispatch("nyl-reconcile", **offered_form(github, "a")), github.log
    assert_only_b_is_released(github)
    assert push(github, "b", "v3"), github.log


@pytest.mark.long
@pytest.mark.parametrize(
    ("platform", "skips_both"), [("v1", False), ("v2", False), ("v2", True)], ids=["teams", "platform", "one form"]
)
def test_the_forms_continue_without_two_failed_teams(world, github, platform, skips_both):
    for stage in STAGES:
        team_environment(world, "c", stage)
    release(world, "c", "v1").write("nyl.toml", PIPELINES + 'c = "c-*"\n').nyl("update", "github")
    world.initialise("c-staging", "c-prod").reconcile("-e", "c-staging", "-e", "c-prod")
    for team in ("a", "c"):
        release(world, team, "v2", FAILS_IN_STAGING)
    release(release(world, "platform", platform), "b", "v2")
    assert not merge_pull_request(github)

    form = offered_form(github, "a")
    if skips_both:
        form["skip"] += " c-staging c-prod"
    else:
        assert not github.dispatch("nyl-reconcile", **form)
        form = offered_form(github, "c")
    assert github.dispatch("nyl-reconcile", **form), github.log
    assert_only_b_is_released(github)
    assert version_in(world, "platform-prod") == platform


@pytest.mark.long
def test_a_failed_platform_offers_no_form(world, github):
    release(world, "platform", "v2", "exit 1")
    assert not merge_pull_request(github)
    assert "because it stopped at `platform-staging`.\n" in github.api.comments[-1].body
