"""The generated workflows plan and deploy a rotated SOPS secret."""

import pytest

from tests.support.actions.hosting import Hosting
from tests.support.servers.git_host import serve_git_host
from tests.support.worlds.declarations import resource
from tests.support.worlds.sops import encrypt, set_secret

ROTATED = "NYL-SECRET-ROTATED"
SOPS = '[secrets]\nprovider = "sops"\nfile = "secrets/{{ environment.metadata.name }}.yaml"\n'


@pytest.fixture
def github(world):
    with serve_git_host(world) as host:
        yield Hosting(host)


def deploy(world, github, settings=""):
    """Deploy `app` to `dev`, and promote it to `prod`."""
    path = {"from": {"environment": "dev"}, "to": {"environment": "prod"}}
    world.write("paths.yaml", resource("gitops.nyl/v1", "PromotionPath", "release", path))
    world.environment().environment("prod", source={"fromPromotion": {"path": "release"}})
    for name in ("dev", "prod"):
        encrypt(world, f"secrets/{name}.yaml", "token: old-token\n")
    github.machine = {"SOPS_AGE_KEY_FILE": world.environ["SOPS_AGE_KEY_FILE"]}
    world.unit("app", env={"secrets": {"TOKEN": "token"}}, idempotent=True).write("nyl.toml", SOPS + settings)
    world.nyl("init", "--github")
    world.initialise("dev", "prod").reconcile()
    world.nyl("promote", "release")
    world.reconcile("-e", "prod")


@pytest.mark.long
@pytest.mark.parametrize("settings", ["", "[github]\nseparate_plans = true\n"], ids=["one job", "separate jobs"])
def test_only_the_pull_request_that_rotates_a_promoted_secret_gets_the_warning(world, github, settings):
    deploy(world, github, f"redeploy = false\n{settings}")
    set_secret(world, "secrets/prod.yaml", "token", "new-token")
    assert github.propose(), github.log
    (comment,) = github.api.comments
    assert ROTATED in comment.body
    world.git("push", "origin", "HEAD:main")
    world.write("README.md", "")
    assert github.propose(), github.log
    assert len(github.api.comments) == 1


@pytest.mark.long
def test_a_rotation_is_the_work_of_its_pull_request_and_its_merge_deploys_it(world, github):
    deploy(world, github)
    for name in ("dev", "prod"):
        set_secret(world, f"secrets/{name}.yaml", "token", "new-token")
    assert github.propose(), github.log
    plan = github.api.comments[0].body
    assert "2 to execute" in plan
    assert "already pending" not in plan
    assert "after the merge, run the [`nyl-promote`]" in plan
    assert (github.merge(), github.gates) == (True, ["dev"])
    assert github.dispatch("nyl-promote", path="release", revision=world.git("rev-parse", "HEAD^")), github.log
    world.report("status", exits=0)
