import os
import shutil
import time
from collections.abc import Callable
from pathlib import Path
from types import SimpleNamespace

import pytest

from nyl.core.codes import Code
from nyl.core.diagnostics import NylError
from nyl.git.trees import TreeEntry, TreeListing
from nyl.git.worktree import checkouts as module
from nyl.git.worktree.checkouts import ReusableCheckout
from tests.git.building import Scene
from tests.support.process.processes import run_git


class Checkouts:
    """A scene with two commits and a slot."""

    def __init__(self, scene: Scene) -> None:
        self.scene = scene
        scene.write("run.sh", "#!/bin/sh\n", 0o755)
        scene.write("a/one", "1\n")
        scene.write("a/b/two", "2\n")
        (scene.work / "link").symlink_to("a/one")
        self.old = scene.commit("Old")
        scene.write("a/one", "changed\n")
        scene.write("new", "new\n")
        scene.git("rm", "-q", "-r", "a/b")
        self.new = scene.commit("New")
        self.repository = scene.open()
        self.slot = ReusableCheckout(scene.folder / "slot", self.repository, scene.environ)
        self.tree = self.slot.reset(self.old)
        self.fresh = _picture(self.tree)
        scene.calls.commands.clear()

    def is_fresh(self) -> bool:
        return _picture(self.slot.reset(self.old)) == self.fresh

    def watch_reads(self):
        files = self.scene.git("ls-tree", "-r", "--name-only", self.old).split()
        return self.slot.watch_reads(TreeListing.of(dict.fromkeys(files, TreeEntry("100644", self.old))))

    @property
    def processes(self) -> int:
        return len(self.scene.calls.commands)


@pytest.fixture
def checkouts(scene: Scene) -> Checkouts:
    return Checkouts(scene)


def _picture(directory: Path) -> dict[str, object]:
    return {str(each.relative_to(directory)): _look(each) for each in directory.rglob("*")}


def _look(path: Path) -> object:
    mode = path.lstat().st_mode
    if path.is_symlink():
        return mode, path.readlink()
    return (mode, path.read_bytes()) if path.is_file() else (mode, None)


def test_a_checkout_holds_the_commit_and_nothing_else(checkouts: Checkouts) -> None:
    assert sorted(checkouts.fresh) == ["README.md", "a", "a/b", "a/b/two", "a/one", "link", "run.sh"]
    assert os.access(checkouts.tree / "run.sh", os.X_OK)
    assert (checkouts.tree / "link").readlink() == Path("a/one")


def test_an_unchanged_checkout_starts_no_process(checkouts: Checkouts) -> None:
    assert checkouts.is_fresh()
    assert checkouts.processes == 0


def test_added_files_are_removed_without_a_process(checkouts: Checkouts) -> None:
    (checkouts.tree / "x" / "y").mkdir(parents=True)
    (checkouts.tree / "x" / "y" / "z").write_text("z")
    (checkouts.tree / ".gitignore").write_text("*.log\n")
    (checkouts.tree / "ignored.log").write_text("log")
    run_git("init", "-q", "nested", cwd=checkouts.tree, environ=checkouts.scene.environ)
    assert checkouts.is_fresh()
    assert checkouts.processes == 0


def _rewrite(tree: Path) -> None:
    (tree / "a" / "one").write_text("9\n")


def _rewrite_in_place_with_old_times(tree: Path) -> None:
    before = (tree / "a" / "one").stat()
    (tree / "a" / "one").write_text("9\n")
    os.utime(tree / "a" / "one", ns=(before.st_atime_ns, before.st_mtime_ns))


def _replace_link(tree: Path) -> None:
    (tree / "link").unlink()
    (tree / "link").mkdir()


def _replace_directory(tree: Path) -> None:
    shutil.rmtree(tree / "a")
    (tree / "a").symlink_to("/tmp")


def _take_permissions(tree: Path) -> None:
    (tree / "run.sh").chmod(0o600)
    (tree / "a").chmod(0o500)
    (tree / "deep").mkdir()
    (tree / "deep" / "file").write_text("x")
    (tree / "deep").chmod(0)


def _hard_link(tree: Path) -> None:
    (tree / "new").write_text("9\n")
    (tree / "a" / "one").unlink()
    os.link(tree / "new", tree / "a" / "one")


def _write_through_a_link_elsewhere(tree: Path) -> None:
    link = tree.parent.parent / "link"
    os.link(tree / "a" / "one", link)
    link.write_text("9\n")
    link.unlink()


def _swap_directories(tree: Path) -> None:
    (tree / "a" / "b").rename(tree / "b")
    (tree / "b" / "two").write_text("9\n")
    (tree / "b").rename(tree / "a" / "b")


def _delete_everything(tree: Path) -> None:
    shutil.rmtree(tree)


def _move_away(tree: Path) -> None:
    tree.rename(tree.parent / "elsewhere")
    tree.symlink_to("elsewhere")


_DAMAGE = [
    _rewrite,
    _rewrite_in_place_with_old_times,
    _replace_link,
    _replace_directory,
    _take_permissions,
    _hard_link,
    _write_through_a_link_elsewhere,
    _swap_directories,
    _delete_everything,
    _move_away,
]


@pytest.mark.parametrize("is_watched", [False, True])
@pytest.mark.parametrize("damage", _DAMAGE)
def test_all_changes_of_a_unit_are_undone_with_one_process(
    checkouts: Checkouts, damage: Callable[[Path], None], is_watched: bool
) -> None:
    if is_watched:
        assert checkouts.is_fresh()
    damage(checkouts.tree)
    assert checkouts.is_fresh()
    assert checkouts.processes == 1


def test_a_checkout_that_is_used_once_is_neither_scanned_nor_watched(
    checkouts: Checkouts, monkeypatch: pytest.MonkeyPatch
) -> None:
    for name in ("scan", "index_stamps", "start_watch"):
        monkeypatch.delattr(module, name)
    checkouts.slot.close()
    assert checkouts.is_fresh()


def test_a_file_as_recent_as_the_checkout_is_restored(checkouts: Checkouts) -> None:
    checkouts.slot._finished_ns = (checkouts.tree / "a" / "one").stat().st_ctime_ns
    assert checkouts.is_fresh()
    assert checkouts.processes == 1


@pytest.mark.linux
def test_changed_files_are_undone_without_a_scan(checkouts: Checkouts, monkeypatch: pytest.MonkeyPatch) -> None:
    assert checkouts.is_fresh()
    monkeypatch.setattr(module, "scan", lambda *_, **__: pytest.fail("the checkout was scanned"))
    for damage in (_rewrite, _write_through_a_link_elsewhere, _replace_link, _hard_link, _rewrite):
        damage(checkouts.tree)
        (checkouts.tree / "a" / "build" / "cache").mkdir(parents=True)
        assert checkouts.is_fresh()


def test_a_directory_that_was_replaced_is_watched_again(scene: Scene) -> None:
    scene.write("a/b/file", "")
    slot, commit = ReusableCheckout(scene.folder / "slot", scene.open(), scene.environ), scene.commit()
    slot.reset(commit)
    tree = slot.reset(commit)
    (tree / "a").rename(tree / "old")
    (tree / "a").mkdir()
    (tree / "old" / "b").rename(tree / "a" / "b")
    fresh = _picture(slot.reset(commit))
    (tree / "a" / "left").touch()
    assert _picture(slot.reset(commit)) == fresh


@pytest.mark.linux
def test_a_change_is_undone_after_events_were_lost(checkouts: Checkouts) -> None:
    assert checkouts.is_fresh()
    limit = Path("/proc/sys/fs/inotify/max_queued_events")
    for number in range(int(limit.read_text())):
        os.utime(checkouts.tree / ("run.sh", "README.md")[number % 2])
    _rewrite(checkouts.tree)
    assert checkouts.is_fresh()


def test_a_change_is_undone_if_only_directories_are_watched(
    checkouts: Checkouts, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(module, "spare_watches", lambda: 0)
    assert checkouts.is_fresh()
    _rewrite(checkouts.tree)
    assert checkouts.is_fresh()


@pytest.mark.linux
def test_one_watch_reports_the_reads_of_each_use(checkouts: Checkouts) -> None:
    assert checkouts.is_fresh()
    watch = checkouts.watch_reads()
    assert watch is not None
    for path in ("a/one", "README.md"):
        assert checkouts.is_fresh()  # This reads every file.
        assert checkouts.watch_reads() is watch
        with watch.recording() as read:
            (checkouts.tree / path).read_bytes()
        assert read.paths == {path: 1}


@pytest.mark.linux
def test_more_reads_than_the_kernel_queues_are_recorded(checkouts: Checkouts) -> None:
    watch = checkouts.watch_reads()
    assert watch is not None
    queued = int(Path("/proc/sys/fs/inotify/max_queued_events").read_text())
    with watch.recording() as read:
        for _ in range(3):
            for number in range(queued // 2):
                (checkouts.tree / ("run.sh", "README.md")[number % 2]).read_bytes()
            time.sleep(0.2)  # The thread needs its turn even on a busy machine.
        (checkouts.tree / "a/one").read_bytes()
    assert read.paths.keys() == {"run.sh", "README.md", "a/one"}


@pytest.mark.parametrize("spare", [0, 1])
def test_reads_are_not_watched_without_a_spare_watch_per_directory(
    checkouts: Checkouts, monkeypatch: pytest.MonkeyPatch, spare: int
) -> None:
    monkeypatch.setattr("nyl.git.worktree.inotify.spare_watches", lambda: spare)
    assert checkouts.watch_reads() is None


@pytest.mark.linux
def test_reads_are_not_watched_at_the_limit_of_instances(checkouts: Checkouts, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("nyl.git.worktree.inotify._libc", lambda: SimpleNamespace(inotify_init1=lambda _: -1))
    assert checkouts.watch_reads() is None


@pytest.mark.linux
def test_reads_are_seen_in_a_directory_without_files_of_its_own(checkouts: Checkouts) -> None:
    checkouts.scene.write("x/y\tz/ü/file", "")
    checkouts.slot.reset(checkouts.scene.commit("Deep"))
    watch = checkouts.slot.watch_reads(TreeListing.of({"x/y\tz/ü/file": TreeEntry("100644", checkouts.old)}))
    assert watch is not None
    with watch.recording() as read:
        list((checkouts.tree / "x").iterdir())
        (checkouts.tree / "x/y\tz/ü/file").read_bytes()
    assert read.paths.keys() == {"x/", "x/y\tz/ü/file"}


def test_another_commit_applies_its_attributes_to_unchanged_files(checkouts: Checkouts) -> None:
    checkouts.scene.write(".gitattributes", "README.md eol=crlf\n")
    assert (checkouts.slot.reset(checkouts.scene.commit()) / "README.md").read_bytes() == b"hello\r\n"
    assert checkouts.is_fresh()


def test_changes_right_after_a_reset_are_seen_again_and_again(checkouts: Checkouts) -> None:
    checkouts.slot._can_watch = False
    for number in range(10):
        (checkouts.tree / "a" / "one").write_text(f"{number}\n")
        assert checkouts.is_fresh() or number == 1


def test_another_commit_costs_one_process_and_undoes_changes(checkouts: Checkouts) -> None:
    (checkouts.tree / "README.md").write_text("edited\n")
    (checkouts.tree / "untracked").write_text("x")
    (checkouts.tree / "a" / "b" / "untracked").write_text("x")
    tree = checkouts.slot.reset(checkouts.new)
    assert checkouts.processes == 1
    assert sorted(_picture(tree)) == ["README.md", "a", "a/one", "link", "new", "run.sh"]
    assert (tree / "README.md").read_text() == "hello\n"
    assert (tree / "a" / "one").read_text() == "changed\n"
    assert checkouts.is_fresh()


@pytest.fixture(params=["few paths", "many paths"])
def any_number_of_paths(request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch) -> None:
    if request.param == "many paths":
        monkeypatch.setattr(module, "_MAX_PATHSPECS", 0)


@pytest.mark.usefixtures("any_number_of_paths")
def test_a_restricted_checkout_holds_only_its_paths(checkouts: Checkouts) -> None:
    tree = checkouts.slot.reset(checkouts.old, ("a/b", "run.sh"))
    assert sorted(_picture(tree)) == ["a", "a/b", "a/b/two", "run.sh"]
    (tree / "a/b/two").unlink()
    (tree / "x").write_text("x")
    assert sorted(_picture(checkouts.slot.reset(checkouts.old, ("a/b", "run.sh")))) == ["a", "a/b", "a/b/two", "run.sh"]
    assert _picture(checkouts.slot.reset(checkouts.old, ())) == {}
    assert checkouts.is_fresh()


@pytest.mark.parametrize("paths", [("*",), (":(top)a",), ("nothing",), ("a/b", "a/c")])
@pytest.mark.usefixtures("any_number_of_paths")
def test_paths_are_literal_and_must_exist(checkouts: Checkouts, paths: tuple[str, ...]) -> None:
    with pytest.raises(NylError) as caught:
        checkouts.slot.reset(checkouts.old, paths)
    assert caught.value.diagnostic.code is Code.SOURCE_MISSING
    assert paths[-1] in caught.value.diagnostic.message
    assert checkouts.is_fresh()


def test_a_missing_commit_is_reported(checkouts: Checkouts) -> None:
    with pytest.raises(NylError, match="1" * 40) as caught:
        checkouts.slot.reset("1" * 40)
    assert caught.value.diagnostic.code is Code.SOURCE_MISSING


def test_settings_and_filters_of_the_user_alter_no_byte(scene: Scene) -> None:
    scene.write("dos", b"a\r\nb\n")
    scene.write("asset.bin", b"data\n")
    scene.write(".gitattributes", "*.bin filter=shout\n")
    commit = scene.commit()
    attributes = scene.folder / "attributes"
    attributes.write_text("* text=auto eol=crlf\n")
    for name, value in (
        ("core.autocrlf", "true"),
        ("core.attributesFile", str(attributes)),
        ("filter.shout.smudge", "tr a-z A-Z"),
        ("filter.shout.required", "true"),
    ):
        scene.git("config", "--global", name, value)
    tree = ReusableCheckout(scene.folder / "slot", scene.open(), scene.environ).reset(commit)
    assert (tree / "dos").read_bytes() == b"a\r\nb\n"
    assert (tree / "asset.bin").read_bytes() == b"data\n"


def test_the_repository_is_not_touched(checkouts: Checkouts) -> None:
    git_dir = checkouts.scene.work / ".git"
    before = {path: path.read_bytes() for path in git_dir.rglob("*") if path.is_file()}
    _rewrite(checkouts.tree)
    checkouts.is_fresh()
    checkouts.slot.reset(checkouts.new)
    assert {path: path.read_bytes() for path in git_dir.rglob("*") if path.is_file()} == before
    assert not (checkouts.tree / ".git").exists()


def test_a_closed_slot_leaves_nothing_and_can_be_used_again(checkouts: Checkouts) -> None:
    (checkouts.tree / "a").chmod(0)
    checkouts.slot.close()
    assert not (checkouts.scene.folder / "slot").exists()
    assert checkouts.is_fresh()


def test_submodules_are_empty_directories(scene: Scene) -> None:
    scene.git("update-index", "--add", "--cacheinfo", f"160000,{scene.first},module")
    scene.git("commit", "-q", "-m", "Module")
    slot = ReusableCheckout(scene.folder / "slot", scene.open(), scene.environ)
    commit = scene.git("rev-parse", "HEAD")
    tree = slot.reset(commit)
    (tree / "module" / "x").write_text("x")
    assert sorted(_picture(slot.reset(commit))) == ["README.md", "module"]
    (tree / "module").rmdir()
    assert sorted(_picture(slot.reset(commit))) == ["README.md", "module"]


def test_sha256_commits_are_checked_out(tmp_path: Path) -> None:
    scene = Scene(tmp_path, "sha256")
    slot = ReusableCheckout(tmp_path / "slot", scene.open(), scene.environ)
    (slot.reset(scene.first) / "README.md").write_text("other\n")
    assert (slot.reset(scene.first) / "README.md").read_text() == "hello\n"


@pytest.mark.parametrize("paths", [None, ("a",)])
def test_a_partial_clone_lends_what_it_left_at_its_remote(checkouts: Checkouts, paths: tuple[str, ...] | None) -> None:
    repository = checkouts.scene.open(checkouts.scene.partial_clone())
    slot = ReusableCheckout(checkouts.scene.folder / "borrower", repository, checkouts.scene.environ)
    found = _picture(slot.reset(checkouts.old, paths))
    assert found == {path: look for path, look in checkouts.fresh.items() if paths is None or path.startswith("a")}


def test_a_partial_clone_reports_when_its_remote_is_deleted(checkouts: Checkouts) -> None:
    repository = checkouts.scene.open(checkouts.scene.partial_clone())
    shutil.rmtree(checkouts.scene.origin)
    slot = ReusableCheckout(checkouts.scene.folder / "borrower", repository, checkouts.scene.environ)
    with pytest.raises(NylError) as caught:
        slot.reset(checkouts.old)
    assert caught.value.diagnostic.code is Code.REMOTE_UNAVAILABLE
