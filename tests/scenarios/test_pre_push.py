"""Pushes by a real `git push`, with the hook that `nyl hooks install` puts there."""

import subprocess
from collections.abc import Mapping
from pathlib import Path
from typing import Any

import pytest

from nyl.engine.model import results
from nyl.engine.prepare.environments import validation as project_checks
from tests.support.environment import SYSTEM_PATH
from tests.support.faults.hostile import HostileGit, contents
from tests.support.process.git_processes import GitRecorder
from tests.support.worlds.world import World

NOBODY = {"dependsOn": ["nobody"]}


def push(
    world: World, *refspecs: str, to: str = "origin", cwd: Path | None = None, environ: Mapping[str, str] | None = None
) -> tuple[bool, str]:
    """Whether a push succeeded, and its output."""
    command = ["git", "push", to, *refspecs]
    variables = world.environ | dict(environ or {})
    done = subprocess.run(
        command, cwd=cwd or world.root, env=variables, capture_output=True, text=True, timeout=60, check=False
    )
    return done.returncode == 0, done.stdout + done.stderr


@pytest.fixture
def hooked(world: World) -> World:
    """The pair, pushed, with the hook."""
    world.pair().commit()
    world.nyl("hooks", "install")
    return world


@pytest.mark.long
def test_the_pushed_commit_decides_and_not_the_working_tree(hooked: World) -> None:
    hooked.unit("migrate", **NOBODY).commit(push=False)
    hooked.pair()
    went, message = push(hooked, "HEAD:main")
    assert not went
    assert "NYL-DEPENDENCY-UNKNOWN" in message
    assert "git push --no-verify" in message
    tip = hooked.commit(push=False)
    hooked.write("units/migrate.yaml", "{{ broken")
    went, message = push(hooked, "HEAD:main")
    assert went, message
    assert f"nyl: checked the project at {tip[:12]} for refs/heads/main: valid" in message


@pytest.mark.long
def test_only_nyl_pushes_its_refs(hooked: World) -> None:
    hooked.nyl("state", "init", "-e", "dev")
    before = hooked.refs()
    for refspec in (
        "+HEAD:refs/heads/nyl/dev/observed",
        ":refs/heads/nyl/dev/desired",
        "HEAD:refs/nyl/dev/lease",
        "--mirror",
    ):
        went, message = push(hooked, refspec)
        assert (went, "NYL_ALLOW_STATE_PUSH=1" in message) == (False, True), refspec
    assert hooked.refs() == before
    assert push(hooked, "HEAD:refs/nyl/dev/scratch", environ={"NYL_ALLOW_STATE_PUSH": "1"})[0]


@pytest.mark.parametrize(
    ("folder", "object_format", "layout"),
    [("", "sha1", "plain"), ("deploy", "sha256", "plain"), ("deploy", "sha1", "linked"), ("", "sha1", "bare")],
)
def test_wherever_it_is_pushed_from_nothing_but_the_push_happens(
    tmp_path: Path, folder: str, object_format: str, layout: str
) -> None:
    world = World(tmp_path, folder=folder, object_format=object_format).pair()
    world.commit()
    location = _laid(world, layout)
    world.nyl("hooks", "install", cwd=location / folder)
    (location / folder / "units" / "migrate.yaml").write_text("kind: Command\napiVersion: units.gitops.nyl/v1\n")
    for arguments in (["add", "-A"], ["commit", "-q", "-m", "Break"]):
        world.git(*arguments, cwd=location)
    before = contents(world.tmp)
    went, message = push(world, "HEAD:refs/heads/side", cwd=location / folder)
    assert (went, "NYL-RESOURCE-INVALID" in message) == (False, True), message
    after = contents(world.tmp)
    assert {name for name in before | after if before.get(name) != after.get(name) and "/.nyl/" not in name} == set()


def test_a_valid_commit_is_pushed_from_a_linked_worktree(hooked: World) -> None:
    linked = _laid(hooked, "linked")
    (linked / "notes.txt").write_text("new")
    hooked.git("add", "-A", cwd=linked)
    hooked.git("commit", "-q", "-m", "Add notes", cwd=linked)
    went, message = push(hooked, "side", cwd=linked)
    assert (went, "nyl: " in message) == (True, True), message


def test_a_tag_is_pushed_and_deleted(hooked: World) -> None:
    for refspec in ("HEAD:refs/tags/v1", ":refs/tags/v1"):
        went, message = push(hooked, refspec)
        assert went, message


def test_uninstalling_deletes_the_hook(hooked: World) -> None:
    hooked.nyl("hooks", "uninstall")
    assert not (hooked.root / ".git/hooks/pre-push").exists()


def _laid(world: World, layout: str) -> Path:
    location = world.tmp / "linked"
    if layout == "plain":
        return world.root
    if layout == "bare":
        bare = world.clone("bare.git", "--bare")
        world.git("worktree", "add", "-q", "-b", "side", location, cwd=bare)
    else:
        world.git("worktree", "add", "-q", "-b", "side", location)
    return location


@pytest.mark.parametrize(("code", "goes"), [(0, True), (7, False)])
def test_an_earlier_hook_receives_all_input_and_runs_first(world: World, code: int, goes: bool) -> None:
    world.pair().commit()
    received = world.tmp / "received"
    hook = world.root / ".git" / "hooks" / "pre-push"
    hook.parent.mkdir(exist_ok=True)
    hook.write_text(f"#!/bin/sh\n{{ echo \"$@\"; cat; }} > '{received}'\nexit {code}\n")
    hook.chmod(0o755)
    world.nyl("hooks", "install")
    tip = world.commit(push=False)
    went, message = push(world, "HEAD:refs/heads/one", "HEAD:refs/heads/two")
    assert (went, "nyl: skipped validation" in message) == (goes, goes)
    lines = received.read_text().splitlines()
    assert lines[0] == f"origin {world.origin}"
    assert {line.split()[1] for line in lines[1:]} == {tip}
    assert len(lines) == 3


@pytest.mark.long
def test_hooks_that_run_each_other_end(hooked: World) -> None:
    hook = hooked.root / ".git" / "hooks" / "pre-push"
    hook.with_name("pre-push.before-nyl").symlink_to("pre-push")
    tip = hooked.unit("more").commit(push=False)
    went, message = push(hooked, "HEAD:main")
    assert (went, message.count(f"at {tip[:12]} for refs/heads/main: valid")) == (True, 2)


def test_a_push_without_nyl_is_not_left_unchecked(hooked: World) -> None:
    hook = hooked.root / ".git" / "hooks" / "pre-push"
    hook.write_text(hook.read_text().replace("python=/", "python=/nowhere/"))
    hooked.commit(push=False)
    alone = {"PATH": SYSTEM_PATH}
    went, message = push(hooked, "HEAD:main", environ=alone)
    assert (went, "not found on PATH" in message, "--no-verify" in message) == (False, True, True)
    assert push(hooked, "--no-verify", "HEAD:main", environ=alone)[0]
    hooked.commit(push=False)
    assert push(hooked, "HEAD:main")[0]


def test_it_runs_once_and_talks_to_no_remote(hooked: World) -> None:
    recorder = GitRecorder.install(hooked.tmp / "recorder")
    hooked.unit("more").commit(push=False)
    went, message = push(hooked, "HEAD:main", environ=recorder.environ(hooked.environ["PATH"]))
    assert (went, message.count("nyl: ")) == (True, 1)
    assert recorder.round_trips() == ["push"]
    assert len(recorder.calls()) <= 5


def call(world: World, reported: str, *, environ: Mapping[str, str] | None = None) -> subprocess.CompletedProcess[str]:
    """The hook, called as Git calls it."""
    return subprocess.run(
        [world.root / ".git" / "hooks" / "pre-push", "origin", str(world.origin)],
        cwd=world.root,
        env=world.environ | dict(environ or {}),
        input=reported,
        capture_output=True,
        text=True,
        timeout=30,
        check=False,
    )


@pytest.mark.parametrize(
    ("reported", "code", "said"),
    [
        ("", 0, "nyl: skipped validation because there is nothing to push\n"),
        (
            f"(delete) {'0' * 40} refs/heads/x {'1' * 40}\n",
            0,
            "nyl: skipped validation because the push only deletes refs\n",
        ),
        (f"HEAD~1 {'1' * 40} refs/heads/x\n", 1, "error NYL-PUSH-INPUT\n"),
    ],
)
def test_commands_that_need_no_project_load_none(hooked: World, reported: str, code: int, said: str) -> None:
    hooked.write("nyl.toml", "[broken")
    done = call(hooked, reported, environ={"PYTHONPROFILEIMPORTTIME": "1"})
    spoken = [line for line in done.stderr.splitlines(keepends=True) if not line.startswith("import time:")]
    imported = {line.rpartition("|")[2].strip() for line in done.stderr.splitlines()}
    assert (done.returncode, spoken[0]) == (code, said)
    assert not imported & {"yaml", "jinja2", "jsonschema", "rich", "requests", project_checks.__name__}


@pytest.mark.long
def test_previously_checked_files_load_no_parser(hooked: World) -> None:
    hooked.unit("more").commit(push=False)
    reported = f"HEAD {hooked.git('rev-parse', 'HEAD')} refs/heads/main {hooked.git('rev-parse', 'HEAD~1')}\n"
    assert call(hooked, reported).returncode == 0
    again = call(hooked, reported, environ={"PYTHONPROFILEIMPORTTIME": "1"})
    imported = {line.rpartition("|")[2].strip() for line in again.stderr.splitlines()}
    assert again.stderr.endswith("valid\n")
    assert not imported & {"yaml", "jinja2", "jsonschema", "rich", "requests", results.__name__}


def test_a_hostile_configuration_delays_and_changes_nothing(hooked: World) -> None:
    tip = hooked.unit("more").commit(push=False)
    line = f"refs/heads/main {tip} refs/heads/main {hooked.git('rev-parse', 'HEAD~1')}\n"
    hostile = HostileGit.configure(hooked.environ, hooked.tmp / "hostile")
    done = call(hooked, line)
    assert (done.returncode, "valid" in done.stderr) == (0, True), done.stderr
    assert hostile.caught() == []


@pytest.mark.long
@pytest.mark.parametrize(("blocks", "leaves", "goes"), [(False, True, True), (True, True, False), (True, False, True)])
def test_plans_are_shown_and_block_only_where_units_leave_and_that_is_requested(
    hooked: World, blocks: bool, leaves: bool, goes: bool
) -> None:
    hooked.initialise().reconcile()
    hooked.write("nyl.toml", f"[hooks]\nplan = ['dev']\nblock_on_leaving = {str(blocks).lower()}\n")
    if leaves:
        hooked.remove("units/migrate.yaml")
    hooked.unit("extra").commit(push=False)
    went, message = push(hooked, "HEAD:main")
    assert went is goes
    assert [line.split()[1:3] for line in message.splitlines() if line.startswith("extra")] == [["Command", "execute"]]
    assert ("dev/migrate would be removed" in message) is (not goes)


def _fall_behind(world: World) -> None:
    """Deploy `queue` from main, and check out a branch that lacks it, in a clone that has not fetched it."""
    old = world.write("nyl.toml", "[hooks]\nplan = ['dev']\nblock_on_leaving = true\n").commit()
    world.unit("queue", dependsOn=["migrate"]).write("notes.txt", "main").commit()
    world.initialise().reconcile()
    world.git("checkout", "-q", "-b", "side", old)
    world.git("update-ref", "refs/remotes/origin/main", old)
    world.nyl("hooks", "install")


@pytest.mark.long
def test_a_branch_is_judged_by_its_merge_with_the_base(world: World) -> None:
    _fall_behind(world.pair().unit("spare"))
    world.write("app.txt", "new").commit(push=False)
    went, message = push(world, "side")
    assert went, message
    assert "nyl: plan for dev after merging main: no changes, 4 units unchanged\n" in message
    assert "queue" not in message
    went, message = push(world, "+side:main")
    assert (went, "dev/queue would be removed" in message, "would discard" in message) == (False, True, True), message
    world.remove("units/spare.yaml").commit(push=False)
    went, message = push(world, "side")
    assert (went, "nyl: dev/spare would be removed" in message, "database" in message) == (False, True, False), message


@pytest.mark.long
@pytest.mark.parametrize(
    ("spec", "base"),
    [
        ({"source": {"revision": "stable"}}, "stable"),
        ({"protectedRefs": ["release/*", "gone", "stable"]}, "stable"),
        ({"source": {"revision": "gone"}}, "main"),
    ],
)
def test_the_base_is_the_first_branch_of_the_environment_that_exists(
    world: World, spec: dict[str, Any], base: str
) -> None:
    _fall_behind(world.pair())
    world.git("push", "-q", "--no-verify", "origin", "main:stable")
    world.environment(values={"size": "small"}, **spec).commit(push=False)
    went, message = push(world, "side")
    assert (went, f"after merging {base}: no changes" in message) == (True, True), message


@pytest.mark.long
def test_only_a_push_to_a_ref_that_is_deployed_counts_every_leaving_unit(world: World) -> None:
    _fall_behind(world.pair())
    protected = ["main", "release/*", "refs/tags/v*"]
    world.environment(values={"size": "small"}, protectedRefs=protected).commit(push=False)
    for ref in ("refs/heads/release/1", "refs/tags/v1"):
        went, message = push(world, f"side:{ref}")
        assert (went, "dev/queue would be removed" in message) == (False, True), message
    world.git("init", "-q", "--bare", world.tmp / "fork.git")
    world.git("remote", "add", "fork", world.tmp / "fork.git")
    went, message = push(world, "side:main", to="fork")
    assert (went, "after merging main: no changes" in message) == (True, True), message


@pytest.mark.long
def test_a_shallow_clone_is_deepened_to_the_merge_base(world: World) -> None:
    _fall_behind(world.pair())
    world.write("app.txt", "new").commit(push=False)
    world.git("push", "-q", "--no-verify", "origin", "side")
    clone = world.clone("shallow", "--depth=1", "--branch=side")
    assert world.git("rev-parse", "--is-shallow-repository", cwd=clone) == "true"
    world.nyl("hooks", "install", cwd=clone)
    world.git("rm", "-q", "app.txt", cwd=clone)
    world.git("commit", "-q", "-m", "Remove the file", cwd=clone)
    went, message = push(world, "side", cwd=clone)
    assert (went, "after merging main: no changes" in message) == (True, True), message


@pytest.mark.long
def test_without_a_usable_merge_only_the_removals_of_the_branch_count(world: World) -> None:
    _fall_behind(world.pair())
    world.write("notes.txt", "side").commit(push=False)
    went, message = push(world, "side")
    assert (went, "they conflict" in message, "queue" in message) == (True, True, False), message
    world.remove("notes.txt").remove("units/migrate.yaml").commit(push=False)
    went, message = push(world, "side")
    assert (went, "merge has errors" in message, "nyl: dev/migrate would" in message) == (False, True, True), message


def test_a_hook_in_the_working_tree_has_no_local_path_and_finds_nyl(hooked: World) -> None:
    with_paths = (hooked.root / ".git" / "hooks" / "pre-push").read_text()
    hooked.git("config", "core.hooksPath", ".githooks")
    hooked.nyl("hooks", "install")
    hook, alone = hooked.root / ".githooks" / "pre-push", {"PATH": SYSTEM_PATH}
    portable = hook.read_text()
    assert "\npython=''\npackage=''\n" in portable
    hook.write_text(with_paths)
    hooked.commit(push=False)
    hooked.nyl("hooks", "install")
    assert hook.read_text() == portable
    went, message = push(hooked, "HEAD:main", environ=alone)
    assert (went, "refs/heads/main: valid" in message) == (True, True), message
    clone = hooked.clone("colleague")
    hooked.git("config", "core.hooksPath", str(hook.parent), cwd=clone)
    went, message = push(hooked, "HEAD:refs/heads/side", cwd=clone, environ=alone)
    assert (went, "run `nyl hooks install`" in message) == (False, True), message


@pytest.mark.long
def test_an_unknown_environment_keeps_no_other_from_blocking(hooked: World) -> None:
    hooked.initialise().reconcile()
    hooked.write("nyl.toml", "[hooks]\nplan = ['gone', 'dev']\nblock_on_leaving = true\n")
    hooked.remove("units/migrate.yaml").commit(push=False)
    went, message = push(hooked, "HEAD:main")
    assert (went, "dev/migrate would be removed" in message, "Environment gone was not found" in message) == (
        False,
        True,
        True,
    )


@pytest.mark.long
def test_a_plan_that_cannot_be_made_blocks_nothing(hooked: World) -> None:
    hooked.write("nyl.toml", "[hooks]\nplan = ['dev', 'prod']\nblock_on_leaving = true\n").commit(push=False)
    went, message = push(hooked, "HEAD:main")
    assert (went, "warning NYL-ENVIRONMENT-UNKNOWN" in message) == (True, True)
