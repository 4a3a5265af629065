from pathlib import Path

import pytest

from nyl.core.codes import Code
from nyl.core.diagnostics import NylError
from nyl.git.objects import ObjectReader
from nyl.git.worktree.snapshots import capture
from nyl.git.worktree.status import Changed, ChangeKind, worktree_changes
from tests.git.building import Scene

_DELETED = Changed(ChangeKind.DELETED)
_UNTRACKED = Changed(ChangeKind.UNTRACKED)


def test_a_clean_tree_has_no_changes_and_takes_one_process(scene: Scene) -> None:
    repository = scene.open()
    scene.calls.commands.clear()
    assert worktree_changes(repository) == {}
    assert len(scene.calls.commands) == 1


def test_each_kind_of_change_is_reported(scene: Scene) -> None:
    for name in ("edited", "deleted", "mode", "renamed", "unstaged"):
        scene.write(name, name)
    scene.commit()
    scene.write("edited", "other")
    (scene.work / "deleted").unlink()
    scene.write("mode", "mode", 0o755)
    scene.git("mv", "renamed", "moved to")
    scene.git("rm", "-q", "--cached", "unstaged")
    scene.write("staged", "x")
    scene.git("add", "staged")
    scene.write("folder/ünï\n", "x")
    assert worktree_changes(scene.open()) == {
        "edited": Changed(ChangeKind.MODIFIED, "100644"),
        "deleted": _DELETED,
        "mode": Changed(ChangeKind.MODIFIED, "100755"),
        "renamed": _DELETED,
        "moved to": Changed(ChangeKind.MODIFIED, "100644"),
        "unstaged": _UNTRACKED,
        "staged": Changed(ChangeKind.MODIFIED, "100644"),
        "folder/ünï\n": _UNTRACKED,
    }


def test_only_the_directory_is_checked(scene: Scene) -> None:
    scene.write("in/x", "x")
    scene.write("out", "x")
    assert worktree_changes(scene.open(), "in") == {"in/x": _UNTRACKED}


def test_ignored_and_left_out_files_are_not_changes(scene: Scene) -> None:
    scene.write(".gitignore", "*.log\n")
    scene.write("in/x", "1")
    scene.write("out/y", "2")
    scene.commit()
    scene.write("in/a.log", "x")
    scene.git("sparse-checkout", "set", "in")
    assert worktree_changes(scene.open()) == {}


def test_settings_of_the_user_and_a_lock_do_not_matter(scene: Scene) -> None:
    for name, value in (("status.showUntrackedFiles", "no"), ("status.short", "true"), ("color.ui", "always")):
        scene.git("config", name, value)
    scene.write("new", "x")
    (scene.work / ".git" / "index.lock").write_text("")
    index = (scene.work / ".git" / "index").read_bytes()
    assert worktree_changes(scene.open()) == {"new": _UNTRACKED}
    assert (scene.work / ".git" / "index").read_bytes() == index


def test_an_unborn_head_has_only_new_files(scene: Scene) -> None:
    scene.git("init", "-q", str(scene.folder / "fresh"))
    (scene.folder / "fresh" / "a").write_text("x")
    assert worktree_changes(scene.open(scene.folder / "fresh")) == {"a": _UNTRACKED}


def test_conflicts_are_changes(scene: Scene) -> None:
    scene.git("checkout", "-q", "-b", "other")
    scene.write("README.md", "other\n")
    scene.commit()
    scene.git("checkout", "-q", "main")
    scene.write("README.md", "mine\n")
    scene.commit()
    scene.git("-c", "alias.try=!git merge other >/dev/null || true", "try")
    assert worktree_changes(scene.open()) == {"README.md": Changed(ChangeKind.MODIFIED, "100644")}


def _files(scene: Scene, commit: str) -> dict[str, bytes]:
    with ObjectReader(scene.open()) as reader:
        return {path: reader.read(entry.oid) for path, entry in reader.tree(commit).items()}


def test_everything_git_sees_is_captured(scene: Scene) -> None:
    scene.write("gone", "x")
    scene.write("run.sh", "1", 0o644)
    base = scene.commit()
    (scene.work / "gone").unlink()
    scene.write("README.md", "edited\n")
    scene.write("run.sh", "1", 0o755)
    scene.write("new/file", "new")
    scene.write(".gitignore", "ignored\n")
    scene.write("ignored", "x")
    (scene.work / "link").symlink_to("/etc/passwd")
    snapshot = capture(scene.open(), base)
    assert sorted(_files(scene, snapshot.commit)) == [".gitignore", "README.md", "link", "new/file", "run.sh"]
    assert _files(scene, snapshot.commit)["link"] == b"/etc/passwd"
    with ObjectReader(scene.open()) as reader:
        assert reader.tree(snapshot.commit)["run.sh"].is_executable
    assert snapshot.files == 5


def test_the_same_files_give_the_same_commit(scene: Scene) -> None:
    scene.write("new", "1")
    first, again = capture(scene.open(), scene.first), capture(scene.open(), scene.first)
    assert (first.created, again.created) == (True, False)
    assert first.commit == again.commit
    assert scene.git("rev-parse", first.ref) == first.commit
    scene.write("new", "2")
    assert capture(scene.open(), scene.first).commit != first.commit


def test_the_base_is_a_trailer_and_no_parent(scene: Scene) -> None:
    commit = capture(scene.open(), scene.first).commit
    assert scene.git("log", "-1", "--format=%P", commit).strip() == ""
    assert f"Nyl-Worktree-Base: {scene.first}" in scene.git("log", "-1", "--format=%B", commit)


def test_index_head_and_branches_stay(scene: Scene) -> None:
    scene.write("staged", "1")
    scene.git("add", "staged")
    scene.write("staged", "2")
    index = (scene.work / ".git" / "index").read_bytes()
    snapshot = capture(scene.open(), scene.first)
    assert (scene.work / ".git" / "index").read_bytes() == index
    assert scene.git("rev-parse", "HEAD") == scene.first
    assert _files(scene, snapshot.commit)["staged"] == b"2"
    assert not list((scene.work / ".git").glob("nyl-index-*"))


def test_a_held_index_lock_does_not_matter(scene: Scene) -> None:
    (scene.work / ".git" / "index.lock").write_text("")
    assert capture(scene.open(), scene.first).files == 1


def test_an_unborn_head_has_a_snapshot_too(scene: Scene, tmp_path: Path) -> None:
    scene.git("init", "-q", str(tmp_path / "fresh"))
    (tmp_path / "fresh" / "file").write_text("x")
    snapshot = capture(scene.open(tmp_path / "fresh"), None)
    assert snapshot.base is None
    assert snapshot.files == 1


def test_the_cache_is_left_out(scene: Scene) -> None:
    scene.write(".cache/x", "x")
    snapshot = capture(scene.open(), scene.first, scene.work / ".cache")
    assert sorted(_files(scene, snapshot.commit)) == ["README.md"]


def test_tracked_files_in_the_cache_are_rejected(scene: Scene) -> None:
    scene.write(".cache/x", "x")
    base = scene.commit()
    with pytest.raises(NylError, match=r"\.cache/x") as caught:
        capture(scene.open(), base, scene.work / ".cache")
    assert caught.value.diagnostic.code is Code.WORKTREE_REFUSED


def test_a_cache_elsewhere_does_not_matter(scene: Scene, tmp_path: Path) -> None:
    assert capture(scene.open(), scene.first, tmp_path / "cache").files == 1


def test_a_bare_repository_is_rejected(scene: Scene) -> None:
    with pytest.raises(NylError) as caught:
        capture(scene.open(scene.origin), scene.first)
    assert caught.value.diagnostic.code is Code.WORKTREE_REFUSED


def test_a_sparse_checkout_loses_nothing(scene: Scene) -> None:
    scene.write("in/x", "1")
    scene.write("out/y", "2")
    base = scene.commit()
    scene.git("sparse-checkout", "set", "in")
    assert sorted(_files(scene, capture(scene.open(), base).commit)) == ["README.md", "in/x", "out/y"]


def test_settings_that_hinder_adding_do_not_matter(scene: Scene) -> None:
    for name, value in (("core.safecrlf", "true"), ("core.autocrlf", "input"), ("core.splitIndex", "true")):
        scene.git("config", name, value)
    scene.git("update-index", "--split-index")
    scene.write("dos", b"a\r\nb\n")
    before = sorted(each.name for each in (scene.work / ".git").iterdir())
    snapshot = capture(scene.open(), scene.first)
    assert sorted(_files(scene, snapshot.commit)) == ["README.md", "dos"]
    assert sorted(each.name for each in (scene.work / ".git").iterdir()) == before
