"""Signed commits, with a real SSH key and a remote that verifies signatures."""

import subprocess
from pathlib import Path

import pytest

from nyl.core.clock import SystemClock
from nyl.git.objects import ObjectReader
from nyl.git.remote.mirrors import mirror
from nyl.git.repository import Repository
from nyl.git.signing import demands_signature
from nyl.kubernetes.publication.branch import BranchPlace, read_head
from nyl.kubernetes.publication.branch_push import push_tree_changes
from tests.support.kubernetes.deploy_branches import PUBLISHER, REF
from tests.support.tools import tool
from tests.support.worlds.world import World

HOOK = """#!/bin/sh
while read -r old new ref; do
  case $ref in {refs}) ;; *) continue ;; esac
  for commit in $(git rev-list "$new" --not --all 2>/dev/null); do
    git verify-commit "$commit" 2>/dev/null || {{ echo 'Commits must have verified signatures.'; exit 1; }}
  done
done
"""


def configure_key(world: World) -> Path:
    key = world.tmp / "key"
    subprocess.run([tool("ssh-keygen", "install OpenSSH"), "-q", "-t", "ed25519", "-N", "", "-f", key], check=True)
    (world.tmp / "signers").write_text(f"* {key.with_suffix('.pub').read_text()}")
    for name, value in {"gpg.format": "ssh", "user.signingKey": str(key), "commit.gpgSign": "true"}.items():
        world.git("config", name, value)
    return key


def require_signatures(world: World, remote: Path, refs: str = "refs/heads/*") -> None:
    world.git("config", "gpg.ssh.allowedSignersFile", world.tmp / "signers", cwd=remote)
    hook = remote / "hooks" / "pre-receive"
    hook.parent.mkdir(exist_ok=True)
    hook.write_text(HOOK.format(refs=refs))
    hook.chmod(0o755)


@pytest.mark.tools
@pytest.mark.parametrize("refs", ["refs/heads/*", "*"])
def test_state_is_signed_after_a_rejection(world: World, refs: str) -> None:
    world.unit("db").environment().commit()
    require_signatures(world, world.origin, refs)
    assert "git.sign = true" in world.nyl("state", "init", "-e", "dev", exits=1).stderr
    configure_key(world)
    world.nyl("state", "init", "-e", "dev")
    world.reconcile()
    world.git("verify-commit", world.state(), cwd=world.origin)
    world.nyl("state", "check", "-e", "dev")


@pytest.mark.tools
def test_a_failing_signer_loses_no_result(world: World) -> None:
    world.unit("db").environment().initialise()
    key = configure_key(world)
    hidden = key.rename(world.tmp / "hidden")
    require_signatures(world, world.origin)
    assert "Cannot sign a commit" in world.reconcile(exits=1).stderr
    hidden.rename(key)
    world.reconcile()
    assert world.ran() == ["db"]


@pytest.mark.tools
def test_the_setting_signs_without_a_rejection_and_checks_the_key_first(world: World) -> None:
    world.unit("db").environment(allowUnprotectedSource=True).initialise().write("nyl.toml", "[git]\nsign = true\n")
    key = configure_key(world)
    hidden = key.rename(world.tmp / "hidden")
    assert "Cannot sign a commit" in world.reconcile(exits=1).stderr
    assert world.ran() == []
    hidden.rename(key)
    world.reconcile()
    assert "\ngpgsig " in world.git("cat-file", "commit", world.state(), cwd=world.origin)
    require_signatures(world, world.origin)
    world.unit("uncommitted").reconcile("--worktree")


@pytest.mark.parametrize(
    ("rejection", "expected"),
    [
        ("remote: Commit must be signed with a GPG key", True),
        ("remote: branch main is protected from unverified commit 1a2b", True),
        ("remote: unsigned commit", True),
        ("remote: missing Signed-off-by", False),
        ("remote: cannot lock ref 'refs/nyl/signing/lease'", False),
    ],
)
def test_only_rejections_about_signatures_start_the_signer(rejection: str, expected: bool) -> None:
    assert demands_signature(rejection) is expected


@pytest.mark.tools
def test_a_publication_to_another_repository_uses_the_projects_key(world: World) -> None:
    configure_key(world)
    require_signatures(world, world.origin)
    project = Repository.discover(world.root, world.environ, SystemClock())
    remote = mirror(project, world.tmp / "cache", str(world.origin))
    published = read_head(BranchPlace(remote, REF, "dev"), ObjectReader(remote.repository))
    commit = push_tree_changes(published, {"a.yaml": b"a"}, "Publish\n", PUBLISHER)
    assert world.git("log", "--format=%H %G?", REF, cwd=world.origin) == f"{commit} G"
