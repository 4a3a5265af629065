"""`nyl-approve` passes only the pause and the hotfix that `digests` names."""

import re

import pytest

from tests.scenarios.action.hotfixes import REFS, deploy_hotfix, live, release
from tests.support.actions.hosting import Hosting
from tests.support.actions.summaries import printed_digests, summary
from tests.support.servers.git_host import serve_git_host


@pytest.fixture
def github(world):
    with serve_git_host(world) as host:
        yield Hosting(host)


@pytest.fixture
def first(world):
    """Deploy v1 and then v2 to `staging`, and return the commit of v1."""
    release(world.environment("staging", protectedRefs=REFS), "v1").nyl("init", "--github")
    world.initialise("staging").reconcile("-e", "staging")
    commit = world.git("rev-parse", "HEAD")
    release(world, "v2").commit()
    world.reconcile("-e", "staging")
    return commit


def approve(github, digests):
    return github.dispatch("nyl-approve", environment="staging", digests=digests)


@pytest.mark.long
def test_the_approval_of_a_unit_keeps_a_later_hotfix(world, github, first):
    world.unit("db", approval="manual").commit(push=False)
    assert not github.merge()
    digests = printed_digests(github)
    world.git("checkout", "--detach", "HEAD^")
    deploy_hotfix(world)

    assert (approve(github, digests), live(world)) == (False, "fixed")
    assert "NYL-HOTFIX-UNMERGED" in summary(github)


def test_the_approval_of_a_unit_keeps_a_later_rollback(world, github, first):
    world.unit("db", approval="manual").commit(push=False)
    assert not github.merge()
    digests = printed_digests(github)
    world.reconcile("-e", "staging", "--source", first)

    assert (approve(github, digests), live(world)) == (False, "v1")
    assert (approve(github, printed_digests(github)), live(world)) == (True, "v2"), github.log


@pytest.mark.long
def test_the_approval_of_one_pause_keeps_the_next(world, github, first):
    world.reconcile("-e", "staging", "--source", first)
    assert not github.dispatch("nyl-reconcile")
    digests = printed_digests(github)
    world.reconcile("-e", "staging", "--end-rollback")
    world.reconcile("-e", "staging", "--source", first)

    assert (approve(github, digests), live(world)) == (False, "v1")


@pytest.mark.long
def test_the_printed_inputs_pass_a_hotfix_and_a_pause_together(world, github, first):
    world.reconcile("-e", "staging", "--source", first)
    world.git("checkout", "--detach", first)
    world.git("checkout", "-b", "hotfix")
    hotfix = world.unit("patch", teardown=["true"], idempotent=True).commit(branch="hotfix")
    world.git("checkout", "main")
    world.reconcile("-e", "staging", "--source", hotfix)

    assert not github.dispatch("nyl-reconcile")
    assert re.fullmatch(rf"pause:\S+ hotfix:{hotfix[:12]}", printed_digests(github))
    assert (approve(github, printed_digests(github)), live(world)) == (True, "v2"), github.log


@pytest.mark.long
def test_the_printed_inputs_pass_a_hotfix_and_then_its_units_approval(world, github, first):
    deploy_hotfix(world)
    script = f"echo v2 > {world.tmp}/live-$1"
    world.unit("web", script=script, arguments=["{{ environment.metadata.name }}"], approval="manual")
    world.commit(push=False)

    assert not github.merge()
    assert not approve(github, printed_digests(github))
    assert (approve(github, printed_digests(github)), live(world)) == (True, "v2"), github.log


@pytest.mark.long
def test_an_empty_form_keeps_a_hotfix(world, github, first):
    deploy_hotfix(world)
    assert (approve(github, ""), live(world)) == (False, "fixed")
    assert (approve(github, printed_digests(github)), live(world)) == (True, "v2"), github.log


@pytest.mark.long
def test_a_unit_without_a_digest_is_approved_by_name_beside_a_hotfix(world, github, first):
    deploy_hotfix(world)
    world.unit("db", approval="manual").commit()
    assert not github.dispatch("nyl-reconcile")
    assert (approve(github, f"{printed_digests(github)} db"), live(world)) == (True, "v2"), github.log
