"""When a merge reaches production, on a simulated GitHub."""

import pytest

from tests.support.actions.hosting import Hosting
from tests.support.servers.git_host import serve_git_host

pytestmark = pytest.mark.long


@pytest.fixture
def github(world):
    with serve_git_host(world) as host:
        yield Hosting(host)


def test_a_failure_in_stg_keeps_a_new_project_out_of_prd(world, github):
    world.environment("stg").environment("prd").unit("app", script="exit 1").nyl("init", "--github")
    world.initialise("stg", "prd")
    assert not github.merge()
    assert github.gates == ["stg"]


def test_existing_workflows_still_deploy_prd_in_the_default_stage(world, github):
    world.environment("stg").unit("app").nyl("init", "--github")
    assert "prd + stg" in world.environment("prd").nyl("update", "github").stdout
    world.initialise("stg", "prd")
    assert github.merge()
    assert sorted(github.gates) == ["prd", "stg"]


def test_a_pull_request_shows_no_changes_for_an_environment_at_a_tag(world):
    world.environment("stg").environment("prd", source={"revision": "v1"}).unit("app").commit()
    world.git("tag", "v1")
    world.git("push", "origin", "v1")
    world.nyl("state", "init", "--all")
    world.nyl("reconcile", "-e", "stg", "-e", "prd")
    world.unit("app", script="echo edited").commit(push=False)
    plans = world.report("plan", "-e", "stg", "-e", "prd", "--base", "main").json["environments"]
    assert {name: plan["units"]["app"]["action"] for name, plan in plans.items()} == {"stg": "execute", "prd": "none"}
