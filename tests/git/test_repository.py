import errno
import os
import shlex
from pathlib import Path
from typing import NoReturn

import pytest

from nyl.core.codes import Code
from nyl.core.diagnostics import NylError
from nyl.git.config import Identity, comparable_url
from nyl.git.process import Gateway
from nyl.git.project_remote import own_place, remote_name
from nyl.git.repository import Repository
from tests.git.building import Scene
from tests.support.environment import SYSTEM_PATH
from tests.support.faults.hostile import Decoy


def test_a_repository_is_found_from_a_directory_inside(scene: Scene) -> None:
    (scene.work / "a" / "b").mkdir(parents=True)
    repository = scene.open(scene.work / "a" / "b")
    assert (repository.root, repository.git_dir) == (scene.work, scene.work / ".git")
    assert len(scene.calls.commands) == 1


def test_a_bare_repository_has_no_root(scene: Scene) -> None:
    repository = scene.open(scene.origin)
    assert repository.root is None
    assert repository.git_dir == scene.origin
    assert repository.resolve("main") == scene.first


def test_a_linked_worktree_shares_the_common_directory(scene: Scene) -> None:
    scene.git("worktree", "add", "-q", "--detach", str(scene.folder / "linked"))
    repository = scene.open(scene.folder / "linked")
    assert repository.root == scene.folder / "linked"
    assert repository.common_dir == scene.work / ".git"
    assert repository.git_dir != repository.common_dir


def test_outside_of_a_repository_is_rejected(scene: Scene, tmp_path: Path) -> None:
    empty = tmp_path / "empty"
    empty.mkdir()
    for location in (empty, tmp_path / "nowhere"):
        with pytest.raises(NylError) as caught:
            scene.open(location)
        assert caught.value.diagnostic.code is Code.PROJECT_MISSING


def test_a_corrupt_repository_is_not_treated_as_none(scene: Scene) -> None:
    (scene.work / ".git" / "HEAD").write_text("nonsense\n")
    with pytest.raises(NylError) as caught:
        scene.open()
    assert caught.value.diagnostic.code is Code.GIT_UNAVAILABLE


def test_a_missing_git_is_reported(scene: Scene, tmp_path: Path) -> None:
    with pytest.raises(NylError) as caught:
        scene.open(extra={"PATH": str(tmp_path / "nowhere")})
    assert caught.value.diagnostic.code is Code.GIT_UNAVAILABLE


def test_a_system_that_starts_no_git_is_not_treated_as_one_without(tmp_path: Path, monkeypatch) -> None:
    def refuse(*_: object, **__: object) -> NoReturn:
        raise OSError(errno.EMFILE, "Too many open files")

    monkeypatch.setattr("nyl.git.process.Popen", refuse)
    with pytest.raises(NylError) as caught:
        Gateway({}).start(["status"], tmp_path)
    assert caught.value.diagnostic.code is Code.GIT_FAILED
    assert "ulimit" in caught.value.diagnostic.fix


def test_an_old_git_is_reported(scene: Scene, tmp_path: Path) -> None:
    old = tmp_path / "old"
    old.mkdir()
    (old / "git").write_text('#!/bin/sh\nfor each; do [ "$each" = rev-parse ] || echo "$each"; done\n')
    (old / "git").chmod(0o755)
    with pytest.raises(NylError, match="too old"):
        scene.open(extra={"PATH": f"{old}:{SYSTEM_PATH}"})


OTHER, THIRD = 12345, 12346
as_root = pytest.mark.only_if(os.geteuid() == 0, reason="only root can give files away")


def subdirectory(scene: Scene, *, root: int, git: int, own: int) -> Path:
    """Return a new directory in the working tree, after setting the owners of the root, `.git` and that directory."""
    directory = scene.work / "mine"
    directory.mkdir()
    for path, owner in ((scene.work, root), (scene.work / ".git", git), (directory, own)):
        os.chown(path, owner, -1)
    return directory


@as_root
@pytest.mark.parametrize(
    "owners",
    [
        pytest.param({"root": OTHER, "git": OTHER, "own": OTHER}, id="a mounted checkout"),
        pytest.param({"root": OTHER, "git": 0, "own": THIRD}, id="a clone in a mounted directory"),
    ],
)
def test_a_container_jobs_checkout_is_trusted_for_this_process_only(scene: Scene, owners: dict[str, int]) -> None:
    before = Path(scene.environ["GIT_CONFIG_GLOBAL"]).read_bytes()
    repository = scene.open(subdirectory(scene, **owners))
    assert repository.resolve("HEAD") == scene.first
    assert Path(scene.environ["GIT_CONFIG_GLOBAL"]).read_bytes() == before


@as_root
@pytest.mark.parametrize("root", [0, OTHER])
def test_another_users_repository_in_a_parent_needs_safe_directory(scene: Scene, root: int) -> None:
    directory = subdirectory(scene, root=root, git=OTHER, own=0)
    with pytest.raises(NylError, match="belongs to another user") as caught:
        scene.open(directory)
    _, command, _ = str(caught.value.diagnostic.fix).split("`")
    scene.git(*shlex.split(command)[1:])
    assert scene.open(directory).resolve("HEAD") == scene.first


@as_root
def test_a_bare_repository_that_another_user_put_into_a_shared_directory_is_rejected(scene: Scene) -> None:
    os.chown(scene.origin, THIRD, -1)
    os.chown(scene.origin / "HEAD", OTHER, -1)
    with pytest.raises(NylError, match="belongs to another user"):
        scene.open(scene.origin)
    os.chown(scene.origin / "HEAD", THIRD, -1)
    assert scene.open(scene.origin).git_dir == scene.origin


def test_a_hooks_environment_does_not_mislead(scene: Scene, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    decoy = Decoy.lay(tmp_path / "decoy", scene.environ)
    before = decoy.bytes()
    # A child process would inherit the process's own environment, so the leak must be there, too.
    for name, value in decoy.environ().items():
        monkeypatch.setenv(name, value)
    repository = scene.open(extra=decoy.environ())
    assert repository.root == scene.work
    assert repository.resolve("HEAD") == scene.first
    repository.checked("update-ref", "refs/nyl/x", scene.first)
    assert decoy.bytes() == before


@pytest.mark.parametrize("revision", ["", "-x", "--all", "no such", "a..b", "HEAD\0", "@{-9}", "HEAD:README.md", "*"])
def test_odd_revisions_name_nothing(scene: Scene, revision: str) -> None:
    assert scene.open().resolve(revision) is None


@pytest.mark.parametrize("revision", ["HEAD", "main", "refs/heads/main", "main~0"])
def test_revisions_name_commits(scene: Scene, revision: str) -> None:
    assert scene.open().resolve(revision) == scene.first


def test_a_failure_names_command_exit_and_text_without_credentials(scene: Scene) -> None:
    with pytest.raises(NylError) as caught:
        scene.open().checked("rev-parse", "--verify", "https://me:secret@example.com/x")
    assert caught.value.diagnostic.code is Code.GIT_FAILED
    assert "exited with code 128" in caught.value.diagnostic.message
    assert "secret" not in str(caught.value)


@pytest.mark.slow
def test_a_command_that_hangs_is_stopped_with_its_children(scene: Scene) -> None:
    result = scene.open().git("-c", "alias.wait=!sleep 60", "wait", timeout=0.3)
    assert result.code != 0
    assert "timed out" in result.stderr


def test_the_identity_is_the_configured_one(scene: Scene) -> None:
    leaking = {"GIT_AUTHOR_NAME": "Other", "GIT_AUTHOR_EMAIL": "other@example.com"}
    assert scene.open(extra=leaking).identity() == Identity("Alice Example", "alice@example.com")


def test_an_identity_is_never_guessed(scene: Scene) -> None:
    scene.git("config", "user.email", "")
    assert scene.open().identity() is None


def test_settings_are_read_with_one_command(scene: Scene) -> None:
    repository = scene.open()
    scene.calls.commands.clear()
    assert repository.remote_url("origin") == str(scene.origin)
    assert repository.config("USER.name") == "Alice Example"
    assert repository.config("no.such") is None
    assert len(scene.calls.commands) == 1


def test_sha256_repositories_are_known(tmp_path: Path) -> None:
    repository: Repository = Scene(tmp_path, "sha256").open()
    assert repository.object_format == "sha256"
    assert len(repository.null_oid) == 64


# Where the project's own repository is, whatever its origin is written like.


def test_it_is_the_origin_however_that_is_written(scene: Scene) -> None:
    for url in (str(scene.origin), f"../{scene.origin.name}"):
        scene.git("remote", "set-url", "origin", url)
        assert comparable_url(own_place(scene.open())) == comparable_url(str(scene.origin))


def test_without_an_origin_it_is_the_repository_and_the_same_in_its_linked_worktrees(scene: Scene) -> None:
    scene.git("remote", "remove", "origin")
    scene.git("worktree", "add", "-q", "--detach", str(scene.folder / "linked"))
    for location in (scene.work, scene.folder / "linked"):
        assert comparable_url(own_place(scene.open(location))) == str(scene.work)


@pytest.mark.parametrize(
    ("remotes", "tracked", "expected"),
    [
        ("origin upstream", {"main": "upstream"}, "origin"),
        ("git.example", {}, "git.example"),
        ("fork team", {"topic": "team", "local": "."}, "team"),
        ("fork team", {"main": "team", "topic": "fork"}, "team"),
        ("fork team", {"one": "team", "two": "fork"}, None),
        ("fork team", {}, None),
    ],
)
def test_remote_is_origin_the_only_or_the_tracked_one(
    scene: Scene, remotes: str, tracked: dict[str, str], expected: str | None
) -> None:
    scene.git("remote", "remove", "origin")
    for name in remotes.split():
        scene.git("remote", "add", name, str(scene.origin))
    for branch, name in tracked.items():
        scene.git("config", f"branch.{branch}.remote", name)
    assert remote_name(scene.open()) == expected
