"""The manual's steps for removing a file from the source history, with the real git filter-repo."""

import subprocess
from pathlib import Path

import pytest

from tests.support.manual import code_block
from tests.support.tools import tool
from tests.support.worlds.copies import copied
from tests.support.worlds.pipeline import declare_path, promote
from tests.support.worlds.publications import IMAGE, PublicationWorld, published
from tests.support.worlds.world import World

PAGE = "docs/operations/move-or-rewrite.md"


@pytest.fixture
def new_ids(world: World) -> dict[str, str]:
    """Deploy two versions to dev and staging, purge `key.pem`, and return the new ID of each commit."""
    tool("git-filter-repo", "run `scripts/tools --system`")
    declare_path(world, values={}).environment("dev")
    world.environment("staging", source={"fromPromotion": {"path": "dev-to-staging"}})
    world.unit("migrate", forwardOnly=True).unit("cache", teardown=["true"], deletionPolicy="Teardown")
    world.write("key.pem", "secret").unit("web", script="echo 1", idempotent=True).initialise("dev", "staging")
    deploy(world, world.root)
    world.remove("key.pem").unit("web", script="echo 2", idempotent=True).commit()
    deploy(world, world.root)
    purge = world.clone("purge.git", "--bare")
    steps = code_block(PAGE, "git for-each-ref --format='%(refname)' |")
    subprocess.run(["sh", "-ec", steps], cwd=purge, env=world.environ, check=True, capture_output=True)
    world.forget().git("gc", "-q", "--prune=now", cwd=world.origin)
    return dict(line.split() for line in (purge / "filter-repo/commit-map").read_text().splitlines())


def deploy(world: World, clone: Path) -> None:
    world.reconcile(cwd=clone)
    promote(world, cwd=clone)
    world.reconcile("-e", "staging", cwd=clone)


@pytest.mark.long
def test_promoting_again_ends_the_stop_and_runs_no_unit(world: World, new_ids: dict[str, str]) -> None:
    assert world.git("log", "--all", "--", "key.pem", cwd=world.origin) == ""
    clone = world.clone("ci", "--depth=1")
    world.git("fetch", "-q")
    for checkout in (clone, world.root):
        assert PAGE in world.nyl("plan", "-e", "staging", cwd=checkout, exits=1).stderr
    deploy(world, clone)
    assert world.ran() == []


@pytest.mark.long
def test_commands_that_need_an_old_commit_work_with_its_new_id(world: World, new_ids: dict[str, str]) -> None:
    first = new_ids[world.git("rev-parse", "HEAD^")]
    clone = world.clone("new")
    deploy(world, clone)
    world.reconcile("-e", "staging", "--source", first, cwd=clone)
    assert world.ran() == ["web"]

    change = "git rm -q units/cache.yaml && echo true >> scripts/migrate.sh && git commit -qam Next && git push -q"
    subprocess.run(["sh", "-ec", change], cwd=clone, env=world.environ, check=True)
    assert world.nyl("reconcile", "-e", "dev", "--allow-teardown", cwd=clone, exits=1).stderr.count(PAGE) == 2
    world.nyl("teardown", "-e", "dev", "--unit", "cache", "--source", first, cwd=clone)
    world.forget().reconcile("--unit", "migrate", "--reapply", "--reason", "purged", cwd=clone)
    world.reconcile(cwd=clone)
    assert world.ran() == ["migrate"]


@pytest.mark.long
def test_a_secret_is_removed_from_a_deploy_branch_without_drift(tmp_path: Path) -> None:
    tool("git-filter-repo", "run `scripts/tools --system`")
    copied(tmp_path / "world", published)
    world = PublicationWorld(tmp_path / "world", laid=True)
    world.image("registry.example.com/web@sha256:aaaa").commit()
    world.reconcile()
    (world.tmp / "secrets.txt").write_text(IMAGE)
    steps = code_block(PAGE, "git for-each-ref --format='%(refname)' refs/").replace("deploy/", "deploy")
    purge = world.clone("trees.git", "--bare")
    subprocess.run(["sh", "-ec", steps], cwd=purge, env=world.environ, check=True, capture_output=True)
    world.git("gc", "-q", "--prune=now", cwd=world.origin)
    assert IMAGE not in world.git("log", "-p", "deploy", cwd=world.origin)
    clone = world.clone("ci", "--depth=1")
    world.report("verify", "-e", "dev", cwd=clone)
    assert set(world.reconcile(cwd=clone).verdicts().values()) == {"current"}
