"""Repairs keep the hotfix or rollback that a person has deployed, and a merge warns before it removes a hotfix."""

import re

import pytest

from tests.scenarios.action.hotfixes import REFS, deploy_hotfix, live, release
from tests.support.actions.hosting import Hosting
from tests.support.actions.summaries import follow, summary
from tests.support.servers.git_host import serve_git_host
from tests.support.worlds import pipeline

REMOVAL = "These units go back: web"


@pytest.fixture
def github(world):
    with serve_git_host(world) as host:
        yield Hosting(host)


def reapply(github, unit="web"):
    return github.dispatch("nyl-operate", operation="reapply", environment="staging", unit=unit, reason="Test")


def promote(world):
    world.reconcile()
    pipeline.promote(world)
    world.reconcile("-e", "staging")


def start_promoted(world, **spec):
    world.environment().environment(
        "staging", source={"fromPromotion": {"path": pipeline.PATH}}, protectedRefs=REFS, **spec
    )
    drift = world.tmp / "drift"
    world.unit("db", script=f"rm -f {drift}", verify=["sh", "-c", f"test ! -e {drift} || exit 2"], idempotent=True)
    release(pipeline.declare_path(world, values={}, planPullRequests=True), "v1").nyl("init", "--github")
    promote(world.initialise("dev", "staging"))


@pytest.mark.long
@pytest.mark.parametrize("spec", [{}, {"driftRepair": "manual"}])
def test_the_advice_for_drift_and_a_reapply_keep_the_hotfix(world, github, spec):
    start_promoted(world, **spec)
    deploy_hotfix(world)
    (world.tmp / "drift").touch()
    github.dispatch("nyl-verify")

    repair = summary(github).partition("to discard the change")[2]
    assert follow(github, repair, "keeps the hotfix"), github.log
    assert (live(world), (world.tmp / "drift").exists()) == ("fixed", False)
    assert (reapply(github), live(world)) == (True, "fixed"), github.log


def test_status_repairs_drift_from_the_hotfix(world):
    start_promoted(world)
    hotfix = deploy_hotfix(world)
    (world.tmp / "drift").touch()
    world.nyl("verify", "-e", "staging", exits=None)
    [warning] = world.report("status", "-e", "staging", exits=None).diagnostics
    assert f"--source {hotfix[:12]}" in warning["fix"]


@pytest.mark.long
def test_reapply_deploys_no_unpromoted_version_after_a_run_of_one_unit(world, github):
    start_promoted(world)
    release(world, "v2").unit("banner").commit()
    world.reconcile("-e", "staging", "--source", "main", "--unit", "banner")
    assert (reapply(github), live(world)) == (True, "v1"), github.log


@pytest.mark.long
def test_reapply_uses_the_promotion_of_a_squashed_and_deleted_hotfix(world, github):
    start_promoted(world)
    deploy_hotfix(world)
    release(world, "fixed").commit("Squash the hotfix")
    world.git("push", "origin", ":hotfix")
    promote(world)
    assert (reapply(github), live(world)) == (True, "fixed"), github.log


@pytest.mark.long
def test_reapplying_a_forward_only_unit_keeps_the_record_of_the_hotfix(world, github):
    start_promoted(world.unit("migrate", forwardOnly=True, idempotent=True))
    hotfix = deploy_hotfix(world)
    github.reviewed = ("staging",)
    assert reapply(github, "migrate"), github.log
    assert world.report("status", "-e", "staging", exits=None).environment("staging")["source"] == hotfix


def test_a_pull_request_does_not_warn_about_the_hotfix_of_a_promoted_environment(world, github):
    start_promoted(world)
    deploy_hotfix(world)
    world.unit("banner")
    assert github.propose(), github.log
    [comment] = github.api.comments
    assert "Merging deploys and approves nothing" in comment.body
    assert REMOVAL not in comment.body


def test_a_pull_request_without_changes_warns_that_it_removes_a_hotfix(world, github):
    release(world.environment(protectedRefs=REFS), "v1").nyl("init", "--github")
    world.initialise().reconcile()
    deploy_hotfix(world, "dev")
    world.write("README.md", "Unrelated\n")
    assert github.propose(), github.log
    [comment] = github.api.comments
    visible = comment.body.partition("<details")[0]
    assert REMOVAL in visible
    assert "The deployment stops unless a person allows it" in visible


@pytest.mark.parametrize("is_reviewed", [False, pytest.param(True, marks=pytest.mark.long)])
def test_a_merge_removes_a_hotfix_only_if_a_form_names_it(world, github, is_reviewed):
    release(world.environment("staging", protectedRefs=REFS), "v1").nyl("init", "--github")
    world.initialise("staging").reconcile("-e", "staging")
    deploy_hotfix(world)
    world.write("README.md", "Unrelated\n").commit(push=False)
    github.reviewed = ("staging",) if is_reviewed else ()
    assert (github.merge(), live(world)) == (False, "fixed")
    [digests] = re.findall(r"to deploy without it, run the \[`nyl-approve`.*`digests: (\S+)`", summary(github))
    assert github.dispatch("nyl-approve", environment="staging", digests=digests), github.log
    assert live(world) == "v1"


@pytest.mark.long
def test_reapply_needs_no_earlier_stage_during_a_pause(world, github):
    release(world.environment().environment("staging"), "v1").nyl("init", "--github")
    good = world.initialise("dev", "staging").git("rev-parse", "HEAD")
    release(world, "v2").commit()
    world.reconcile("-e", "dev", "-e", "staging")
    for name in ("dev", "staging"):
        world.reconcile("-e", name, "--source", good)
    assert (reapply(github), live(world)) == (True, "v1"), github.log

    # With `warn`, the operation would run the branch.
    workflow = world.root / ".github/workflows/nyl-operate.yml"
    workflow.write_text(workflow.read_text().replace("on-pause: stop", "on-pause: warn"))
    world.commit()
    assert not reapply(github)
    assert "dev has not deployed this commit" in github.log


def test_a_reapply_that_a_hotfix_overtakes_advises_another_reapply(world, github):
    start_promoted(world)
    github.reviewed = ("staging",)
    github.at_gate = lambda name: name == "staging" and deploy_hotfix(world)
    reapply(github)
    assert "`operation: reapply`" in summary(github)
    assert "nyl-promote" not in summary(github)


def test_the_advice_for_drift_warns_until_the_hotfix_is_merged(world):
    drifting = {"verify": ["sh", "-c", "exit 2"], "idempotent": True}
    release(world.environment(protectedRefs=REFS), "v1").unit("db", **drifting)
    world.initialise().reconcile()
    caution = f"replaces commit {deploy_hotfix(world, 'dev')[:12]}"
    for words in (["verify"], ["status"]):
        assert caution in str(world.report(*words, "-e", "dev", exits=None).diagnostics)
    world.git("merge", "hotfix")
    world.git("push", "origin", "main")
    assert caution not in str(world.report("verify", "-e", "dev", exits=None).diagnostics)
