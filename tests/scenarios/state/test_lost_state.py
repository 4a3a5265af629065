"""State that was reset, deleted, squashed or stored on the wrong remote never makes a unit run again."""

import re
import subprocess
from pathlib import Path

import pytest

from tests.support.manual import code_block
from tests.support.process.processes import Invocation
from tests.support.tools import tool
from tests.support.worlds.world import World

pytestmark = pytest.mark.long

DESIRED, OBSERVED = "refs/heads/nyl/dev/desired", "refs/heads/nyl/dev/observed"


def deployed(world: World) -> World:
    world.environment().unit("account", writes={"password": "hunter2-canary"}).initialise().reconcile()
    return world.forget()


def shell(world: World, script: str, cwd: Path) -> None:
    subprocess.run(["sh", "-ec", script], cwd=cwd, env=world.environ, check=True, capture_output=True)


def follow(world: World, stopped: Invocation, cwd: Path, command: str = "git push") -> None:
    commands = re.findall(f"`({command}[^`]*)`", stopped.stdout + stopped.stderr)
    assert commands, stopped.stderr
    shell(world, "\n".join(commands), cwd)


def filter_repo(world: World, options: str) -> None:
    # It starts with the oldest tip, and replaces a commit's ID in messages only after it has rewritten that commit.
    backdate = "GIT_COMMITTER_DATE=2020-01-01T00:00:00Z git commit --allow-empty -m Old && git push origin main"
    shell(world, backdate, world.root)
    shell(world, f"{tool('git-filter-repo', 'run `scripts/tools --system`')} --force {options}", world.origin)


def stops(world: World, cwd: Path, *commands: str) -> Invocation:
    for command in commands:
        stopped = world.nyl(*command.split(), "-e", "dev", cwd=cwd, exits=1)
        assert "NYL-STATE-DIVERGED" in stopped.stderr, command
    assert world.ran() == []
    return stopped


@pytest.mark.parametrize(
    ("ref", "commits", "options"),
    [(OBSERVED, 1, ["--depth=1"]), (DESIRED, 1, []), (OBSERVED, 2, []), (DESIRED, 2, ["--depth=1"])],
)
def test_reset_branch_stops_a_new_clone(world: World, ref: str, commits: int, options: list[str]) -> None:
    deployed(world).unit("second").commit()
    world.reconcile()
    world.git("update-ref", ref, f"{ref}~{commits}", cwd=world.origin)
    clone = world.forget().clone("new", *options)
    assert f"{ref} has lost commits" in stops(world, clone, "reconcile", "state check").stderr
    follow(world, stops(world, world.root, "state check"), world.root)
    world.reconcile(cwd=clone)
    assert world.ran() == []


def test_clone_that_only_fetched_the_lost_commits_restores_them(world: World) -> None:
    clone, before = deployed(world).clone("old"), world.refs()
    world.git("update-ref", OBSERVED, f"{OBSERVED}~1", cwd=world.origin)
    world.git("fetch", "-q", cwd=clone)
    follow(world, stops(world, clone, "status"), clone)
    assert world.refs() == before


def test_without_a_copy_the_other_branch_can_be_reset_to_match(world: World) -> None:
    deployed(world).git("update-ref", OBSERVED, f"{OBSERVED}~1", cwd=world.origin)
    clone = world.clone("new")
    follow(world, stops(world, clone, "status"), clone)
    world.nyl("state", "check", "-e", "dev", cwd=clone)


@pytest.mark.parametrize("refs", [[DESIRED], [OBSERVED], [DESIRED, OBSERVED]])
def test_deleted_branches_are_restored_instead_of_initialized(world: World, refs: list[str]) -> None:
    old, before = deployed(world).clone("old"), world.refs()
    for ref in refs:
        world.git("update-ref", "-d", ref, cwd=world.origin)
    stops(world, world.root, "state init")
    if len(refs) == 1:
        stops(world, world.clone("new", "--depth=1"), "plan", "state init")
    follow(world, stops(world, old, "state init", "reconcile"), old)
    assert world.refs() == before


@pytest.mark.parametrize(("deliberate", "options"), [(True, []), (False, ["--fresh"])])
def test_state_can_start_over_on_purpose(world: World, deliberate: bool, options: list[str]) -> None:
    world.environment().initialise().git("fetch", "-q")
    if deliberate:
        world.nyl("state", "delete", "-e", "dev")
    for ref in (DESIRED, OBSERVED):
        world.git("update-ref", "-d", ref, cwd=world.origin)
    assert "origin.git" in world.nyl("state", "init", "-e", "dev", *options).stdout
    world.nyl("state", "check", "-e", "dev")


def test_documented_steps_remove_a_secret(world: World) -> None:
    outputs = {"password": {"type": "string", "sensitive": True}}
    deployed(world).unit("account", writes={"password": "hunter2-canary"}, outputs=outputs).commit()
    world.reconcile()
    clone = world.clone("new")
    squash = code_block("docs/operations/move-or-rewrite.md", "message=").removesuffix("nyl state check -e dev\n")
    shell(world, squash, clone)
    world.nyl("state", "check", "-e", "dev", cwd=clone)
    assert "hunter2" not in world.git("log", "-p", "--all", "--not", "main", cwd=world.origin)
    stopped = stops(world, world.root, "status")
    assert "git push" not in stopped.stderr
    follow(world, stopped, world.root, "git for-each-ref")
    world.unit("second").commit()
    world.reconcile()
    assert world.ran() == ["second"]
    world.nyl("state", "check", "-e", "dev")


@pytest.mark.parametrize("options", [[], ["--depth=1"]])
@pytest.mark.parametrize("purge", ["--path key.pem --invert-paths", "--replace-text ../secrets.txt"])
def test_the_fix_after_a_purge_keeps_newer_results(world: World, purge: str, options: list[str]) -> None:
    laptop = deployed(world.write("key.pem", "secret")).clone("laptop", *options)
    world.nyl("status", "-e", "dev", cwd=laptop)
    (world.tmp / "secrets.txt").write_text("hunter2==>removed")
    filter_repo(world, purge)
    world.reconcile("--reapply", "--unit", "account", "--approve", "account", "--reason", "new", cwd=world.clone("ci"))
    shell(world, "git fetch && git reset --hard origin/main", laptop)
    stopped = stops(world.forget(), laptop, "status")
    assert "rewritten copy" in stopped.stderr
    assert "git push" not in stopped.stderr
    follow(world, stopped, laptop, "git for-each-ref")
    world.reconcile(cwd=laptop)
    assert world.ran() == []


@pytest.mark.parametrize("last", [[], ["hold", "attest"], ["attest", "hold"]])
def test_a_purge_of_several_runs_is_not_mistaken_for_a_reset(world: World, last: list[str]) -> None:
    deployed(world.write("key.pem", "secret")).environment(attestations=["qa"]).unit("second").commit()
    world.reconcile()
    # Each of these commands writes to only one of the branches.
    options = {"hold": "--unit account --reason frozen", "attest": "--name qa --result pass"}
    for command in last:
        world.nyl(command, "-e", "dev", *options[command].split())
    filter_repo(world, "--path key.pem --invert-paths")
    world.nyl("state", "check", "-e", "dev", cwd=world.clone("ci", "--depth=1"))
    world.git("update-ref", DESIRED, f"{DESIRED}~2", cwd=world.origin)
    stops(world.forget(), world.clone("new"), "status")


@pytest.mark.parametrize("options", [[], ["--depth=1"]])
def test_a_reset_is_restored_only_until_another_run_is_recorded(world: World, options: list[str]) -> None:
    deployed(world).unit("second").commit()
    world.reconcile()
    laptop = world.clone("laptop", *options)
    world.nyl("status", "-e", "dev", cwd=laptop)
    for ref in (DESIRED, OBSERVED):
        world.git("update-ref", ref, f"{ref}~1", cwd=world.origin)
    assert "git push" in stops(world.forget(), laptop, "status").stderr
    world.reconcile(cwd=world.clone("ci"))
    before = world.refs()
    follow(world, stops(world.forget(), laptop, "status"), laptop, "git ")
    world.reconcile(cwd=laptop)
    assert (world.ran(), world.refs()) == ([], before)


def test_remote_with_another_name_has_the_same_state(world: World) -> None:
    clone = deployed(world).clone("new", "-o", "github")
    world.reconcile(cwd=clone)
    world.git("commit", "-q", "--allow-empty", "-m", "Unpushed", cwd=clone)
    assert "NYL-SOURCE-UNREACHABLE" in world.reconcile(cwd=clone, exits=1).codes
    world.git("reset", "-q", "HEAD^", cwd=clone)
    world.git("init", "-q", "--bare", world.tmp / "fork.git")
    world.git("remote", "add", "origin", world.tmp / "fork.git", cwd=clone)
    assert "exists on the remote github" in world.nyl("state", "init", "-e", "dev", cwd=clone, exits=1).stderr
    world.git("remote", "rename", "origin", "fork", cwd=clone)
    world.git("branch", "--unset-upstream", cwd=clone)
    stopped = world.nyl("reconcile", "-e", "dev", cwd=clone, exits=1)
    assert "NYL-REMOTE-AMBIGUOUS" in stopped.stderr
    follow(world, stopped, clone, "git remote rename github")
    world.reconcile(cwd=clone)
    assert world.ran() == []


def test_private_state_is_reported_and_kept(world: World) -> None:
    clone = deployed(world).clone("new")
    world.git("remote", "remove", "origin", cwd=clone)
    world.nyl("state", "init", "-e", "dev", cwd=clone)
    world.reconcile(cwd=clone)
    world.git("remote", "add", "github", world.origin, cwd=clone)
    for command in ("reconcile", "state publish"):
        assert "NYL-STATE-UNPUBLISHED" in world.report(*command.split(), "-e", "dev", cwd=clone, exits=1).codes
    details = world.report("state", "reset", "-e", "dev", "--reason", "private", cwd=clone).json["details"]
    assert (details["units"], "kept" in details) == (["account"], True)
    world.forget().reconcile(cwd=clone)
    assert world.ran() == []


def test_transitions_on_one_branch_raise_no_alarm(world: World) -> None:
    clone = deployed(world).clone("other")
    world.nyl("hold", "-e", "dev", "--unit", "account", "--reason", "offline", "--local")
    world.reconcile("--reapply", "--unit", "account", "--approve", "account", "--reason", "again", cwd=clone)
    world.nyl("state", "publish", "-e", "dev")
    assert world.message("desired") != world.message("observed")
    world.nyl("status", "-e", "dev", cwd=world.clone("new", "--depth=1"), exits=(0, 2))
    world.nyl("state", "check", "-e", "dev")


def test_reset_is_detected_on_branches_that_environments_share(world: World) -> None:
    for name in ("dev", "prod"):
        world.environment(name, state={"desiredRef": DESIRED, "observedRef": OBSERVED, "path": name})
    world.unit("account").initialise("dev", "prod").reconcile()
    world.reconcile("-e", "prod")
    world.nyl("state", "check", "-e", "dev")
    world.forget().git("update-ref", OBSERVED, f"{OBSERVED}~2", cwd=world.origin)
    stops(world, world.clone("new"), "reconcile")
