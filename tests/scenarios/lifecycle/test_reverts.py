"""A late job deploys no change that a later commit reverted, whatever the tip has done since."""

from pathlib import Path

import pytest

from tests.support.worlds.source_history import add_commits
from tests.support.worlds.world import World

pytestmark = pytest.mark.long


@pytest.fixture
def world(tmp_path: Path) -> World:
    world = version(World(tmp_path).environment(), 1).unit("cache", teardown=["true"]).write("data", "1")
    world.unit("chart", fingerprint=["cat", "data"]).initialise().reconcile()
    return world.forget()


def version(world, number):
    return world.unit("app", values={"version": number})


def script(world, number):
    return world.unit("app", values={"version": 1}, script=f"echo {number}")


def fingerprint(world, number):
    return world.write("data", str(number))


def addition(world, number):
    return world.unit("queue", values={"version": number})


def removal(world, number):
    return world.remove("units/cache.yaml")


def rename(world, number):
    return world.remove("units/cache.yaml").unit("store", teardown=["true"], movedFrom="cache")


def revert(world, commit="HEAD"):
    world.git("revert", "--no-commit", commit)
    return world.commit()


def late_job(world, commit, *, exits):
    """Reconcile in a depth-1 checkout of an old commit, as a CI job does."""
    clone = world.tmp / "job"
    world.git("init", "-q", clone, cwd=world.tmp)
    world.git("remote", "add", "origin", f"file://{world.origin}", cwd=clone)
    world.git("fetch", "-q", "--depth=1", "origin", f"{commit}:refs/remotes/origin/main", cwd=clone)
    world.git("checkout", "-q", "-B", "main", commit, cwd=clone)
    return world.reconcile("--allow-teardown", cwd=clone, exits=exits)


def assert_superseded(world, commit, by):
    before = world.state()
    [error] = late_job(world, commit, exits=1).diagnostics
    assert (error["code"], by in error["message"]) == ("NYL-SOURCE-SUPERSEDED", True), error
    assert (world.ran(), world.state()) == ([], before)


@pytest.mark.parametrize("change", [version, script, fingerprint, addition, removal, rename])
def test_a_second_attempt_does_not_revive_a_reverted_change(world, change):
    older = change(world, 2).commit()
    reverting = revert(world)
    change(world, 3).commit()
    assert_superseded(world, older, reverting)


@pytest.mark.parametrize("change", [version, fingerprint])
def test_a_revert_may_restore_a_version_that_was_never_deployed(world, change):
    change(world, 2).commit()
    older = change(world, 3).commit()
    assert_superseded(world, older, revert(world))


@pytest.mark.parametrize("inputs", [{"files": ["images"]}, {"fingerprint": ["cat", "images"]}])
@pytest.mark.parametrize("job", [0, 1])
def test_a_revert_counts_after_another_edit_of_the_same_file(world, inputs, job):
    world.write("images", "api:1\ndb:1\nweb:1\n").unit("images", **inputs).commit()
    world.reconcile()
    commits = [world.write("images", f"api:2\ndb:1\nweb:{web}\n").commit() for web in (1, 2)]
    assert_superseded(world.forget(), commits[job], revert(world, commits[0]))


def test_a_revert_counts_after_the_file_was_renamed(world):
    world.write("module/main.tf", "a\nb\nold\n").unit("module", files=["module/**"]).commit()
    world.reconcile()
    older = world.write("module/main.tf", "a\nb\nnew\n").commit()
    world.git("mv", "module/main.tf", "module/db.tf")
    world.commit()
    assert_superseded(world.forget(), older, revert(world, older))


def test_the_revert_of_a_file_that_a_fingerprint_does_not_read_stops_no_job(world):
    older = fingerprint(world, 2).write("README", "New").commit()
    world.remove("README").commit()
    fingerprint(world, 3).commit()
    late_job(world, older, exits=0)
    assert world.ran() == ["chart"]


@pytest.mark.parametrize("change", [version, addition])
def test_a_revert_counts_while_the_project_is_invalid(world, change):
    older = change(world, 2).commit()
    world.unit("broken", files=3).commit()
    assert_superseded(world, older, revert(world, older))


def test_a_revert_is_found_behind_a_long_history_and_a_shortcut(world):
    older = version(world, 2).commit()
    reverting = revert(world)
    version(world, 3).commit()
    add_commits(world.origin, world.environ, 40)
    world.git("pull", "-q", "--ff-only", "origin", "main")
    branch = world.git("commit-tree", "-p", older, "-m", "Branch", f"{older}^{{tree}}")
    world.git("merge", "-q", "--no-edit", branch)
    world.commit()
    assert_superseded(world, older, reverting)


def test_commits_that_revert_nothing_on_the_branch_do_not_stop_a_job(world):
    older = addition(fingerprint(version(world, 2), 2), 2).commit()
    world.git("checkout", "-q", "-b", "feature")
    world.git("revert", "--no-edit", older)
    addition(fingerprint(version(world, 3), 3), 3).commit(push=False)
    world.git("checkout", "-q", "main")
    world.git("merge", "-q", "--no-ff", "--no-edit", "feature")
    world.write("units/queue.yaml", "apiVersion: units.gitops.nyl/v1\nkind: [").unit("app", files=3).commit()
    addition(world, 4).remove("units/app.yaml").commit()
    version(world, 4).commit()
    late_job(world, older, exits=0)
    assert sorted(world.ran()) == ["app", "chart", "queue"]
