import pytest

from nyl.git.worktree.checkouts import ReusableCheckout
from nyl.git.worktree.clones import submodule_url
from nyl.git.worktree.dot_git import Clone, ref_snapshot
from tests.git.building import Scene


def test_git_metadata_has_no_credentials_and_costs_no_process(scene: Scene) -> None:
    scene.write("file", "text")
    commit = scene.commit("Tagged")
    scene.git("tag", "-a", "v1", "-m", "One")
    scene.git("pack-refs", "--all")
    repository = scene.open()
    scene.calls.commands.clear()
    clone = Clone("", repository, commit, "https://user:p@ss@example.com/a.git", ref_snapshot(repository, commit))
    slot = ReusableCheckout(scene.folder / "slot", repository, scene.environ)
    for _ in range(3):
        tree = str(slot.reset(commit, None, (clone,)))
        assert scene.git("-C", tree, "describe", "--dirty") == "v1"
        assert scene.git("-C", tree, "remote", "get-url", "origin") == "https://example.com/a.git"
        scene.git("-C", tree, "tag", "-d", "v1")
    slot.close()
    assert len(scene.calls.commands) == 1


@pytest.mark.parametrize(
    ("base", "url", "expected"),
    [
        ("https://example.com/a/b.git/", "../c.git", "https://example.com/a/c.git"),
        ("git@example.com:a/b", "../../c/d", "git@example.com:c/d"),
        ("/a/b", "./c", "/a/b/c"),
    ],
)
def test_relative_submodule_urls(base: str, url: str, expected: str) -> None:
    assert submodule_url(base, url) == expected
