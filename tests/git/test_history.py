from random import Random

import pytest

from nyl.core.codes import Code
from nyl.core.diagnostics import NylError
from nyl.git.commits import CommitSpec, CommitWriter, Earlier
from nyl.git.deepening import fetch_commit
from nyl.git.history import is_ancestor, is_reachable, precedes
from nyl.git.remote.local import EmbeddedRemote
from nyl.git.remote.mirrors import mirror
from nyl.git.remote.remotes import Remote
from tests.git.building import ME, Scene
from tests.support.worlds.source_history import add_commits

_MAIN = "refs/heads/main"


def _grow(scene: Scene, commits: int) -> str:
    for number in range(commits):
        scene.commit(f"Commit {number}")
    scene.git("push", "-q", "origin", "main")
    return scene.git("rev-parse", "main")


def test_tips_and_ancestors_are_reachable(scene: Scene) -> None:
    tip = _grow(scene, 2)
    repository = scene.open()
    remote = Remote(repository, "origin")
    assert is_reachable(repository, remote, tip, [_MAIN])
    assert is_reachable(repository, remote, scene.first, [_MAIN, "refs/heads/none"])


def test_other_commits_are_not_and_what_was_searched_is_reported(scene: Scene) -> None:
    tip = _grow(scene, 1)
    other = scene.commit("Not pushed")
    repository = scene.open()
    response = is_reachable(repository, Remote(repository, "origin"), other, [_MAIN])
    assert not response
    assert response.searched == {_MAIN: tip}
    assert not is_reachable(repository, Remote(repository, "origin"), scene.first, ["refs/heads/none"])


def test_known_tips_save_the_round_trip(scene: Scene) -> None:
    repository = scene.open()
    remote = Remote(repository, "origin")
    scene.calls.commands.clear()
    assert is_reachable(repository, remote, scene.first, [_MAIN], {_MAIN: scene.first})
    assert scene.calls.commands == []


@pytest.mark.slow
def test_a_shallow_clone_deepens_before_it_returns_false(scene: Scene) -> None:
    _grow(scene, 5)
    shallow = scene.open(scene.clone("shallow", "--depth=1"))
    assert shallow.is_shallow
    assert not is_ancestor(shallow, scene.first, [shallow.resolve("HEAD") or ""])
    remote = Remote(shallow, "origin")
    assert fetch_commit(shallow, remote, scene.first)
    assert is_reachable(shallow, remote, scene.first, [_MAIN])


def test_a_shallow_clone_resolves_the_tip_without_deepening(scene: Scene) -> None:
    tip = _grow(scene, 3)
    shallow = scene.open(scene.clone("shallow", "--depth=1"))
    assert is_reachable(shallow, Remote(shallow, "origin"), tip, [_MAIN])
    assert shallow.is_shallow


@pytest.mark.slow
def test_a_commit_off_the_branch_is_not_reachable_in_a_shallow_clone(scene: Scene) -> None:
    _grow(scene, 3)
    scene.git("checkout", "-q", "-b", "side", scene.first)
    side = scene.commit("Side")
    scene.git("push", "-q", "origin", "side")
    shallow = scene.open(scene.clone("shallow", "--depth=1"))
    remote = Remote(shallow, "origin")
    assert fetch_commit(shallow, remote, side)
    assert not is_reachable(shallow, remote, side, [_MAIN])


def test_a_complete_clone_stays_complete(scene: Scene) -> None:
    repository = scene.open(scene.clone("complete"))
    tip = _grow(scene, 3)
    remote = Remote(repository, "origin")
    assert fetch_commit(repository, remote, tip)
    assert is_reachable(repository, remote, tip, [_MAIN])
    assert not repository.is_shallow


def test_an_unreachable_remote_gives_no_result(scene: Scene) -> None:
    repository = scene.open()
    scene.git("remote", "set-url", "origin", str(scene.folder / "gone.git"))
    with pytest.raises(NylError) as caught:
        is_reachable(repository, Remote(scene.open(), "origin"), scene.first, [_MAIN])
    assert caught.value.diagnostic.code is Code.REMOTE_UNAVAILABLE


def test_an_unknown_commit_cannot_be_fetched(scene: Scene) -> None:
    repository = scene.open()
    assert not fetch_commit(repository, Remote(repository, "origin"), "1" * 40)
    assert not fetch_commit(repository, EmbeddedRemote(repository), "1" * 40)


@pytest.mark.slow
@pytest.mark.parametrize("options", [[], ["--depth=1", "--no-single-branch"]], ids=["complete", "shallow"])
def test_of_two_commits_either_or_neither_is_the_older_one(scene: Scene, options: list[str]) -> None:
    tip = _grow(scene, 3)
    scene.git("checkout", "-q", "-b", "side", scene.first)
    side = scene.commit("Side")
    scene.git("push", "-q", "origin", "side")
    expected = {(scene.first, tip): True, (tip, scene.first): False, (side, tip): False, (tip, "1" * 40): None}
    for number, (pair, older) in enumerate(expected.items()):
        repository = scene.open(scene.clone(f"clone{number}", *options))
        remote = Remote(repository, "origin")
        assert fetch_commit(repository, remote, pair[0])
        assert precedes(repository, remote, *pair, [_MAIN]) is older


@pytest.mark.slow
def test_an_older_commit_fetches_only_the_history_that_reaches_it(scene: Scene) -> None:
    specs = [CommitSpec(b"Change", ME, 1, (Earlier(number - 1) if number else scene.first,)) for number in range(120)]
    *_, recorded, _, tip = CommitWriter(scene.open()).write(specs)
    scene.git("push", "-q", "origin", f"{tip}:main")
    shallow = scene.open(scene.clone("shallow", "--depth=1"))
    assert precedes(shallow, Remote(shallow, "origin"), tip, recorded, [_MAIN]) is False
    assert shallow.resolve(scene.first) is None


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(2))
def test_shallow_results_match_the_full_history_despite_merges_and_wrong_clocks(scene: Scene, seed: int) -> None:
    random, specs = Random(seed), [CommitSpec(b"Start", ME, 1, (scene.first,))]
    for number in range(1, 400):
        parents = {max(number - 3, 0), *([random.randrange(number)] if random.random() < 0.03 else [])}
        specs.append(CommitSpec(b"%d" % number, ME, random.randrange(1, 10**9), tuple(map(Earlier, parents))))
    commits = CommitWriter(scene.open()).write(specs)
    scene.git("push", "-q", "origin", *(f"{tip}:refs/heads/at-{tip}" for tip in commits[-3:]))
    for number in range(4):
        shallow = scene.open(scene.clone(f"clone{number}", "--depth=1", f"--branch=at-{commits[-1]}"))
        remote, (commit, other) = Remote(shallow, "origin"), sorted(random.sample(commits, 2), key=commits.index)
        assert fetch_commit(shallow, remote, commit)
        assert precedes(shallow, remote, commit, other, []) is (commit in scene.git("rev-list", other))


def test_a_remote_that_rejects_commit_ids_is_searched_by_ref(scene: Scene) -> None:
    old, *_ = add_commits(scene.origin, scene.environ, 50)
    shallow = scene.open(scene.clone("shallow", "--depth=2", "--config=protocol.version=0"))
    assert is_reachable(shallow, Remote(shallow, "origin"), old, [_MAIN])


def test_unavailable_history_leaves_the_order_unknown(scene: Scene) -> None:
    old, _, tip = add_commits(scene.origin, scene.environ, 3)
    shallow = scene.open(scene.clone("shallow", "--depth=1"))
    assert fetch_commit(shallow, Remote(shallow, "origin"), old)
    assert precedes(shallow, EmbeddedRemote(shallow), old, tip, []) is None


def test_a_mirror_fetches_a_commit_without_history(scene: Scene) -> None:
    commits = add_commits(scene.origin, scene.environ, 50)
    remote = mirror(scene.open(), scene.folder / "cache", f"file://{scene.origin}")
    assert fetch_commit(remote.repository, remote, commits[40])
    assert remote.repository.checked("rev-list", "--count", "--all") == b"1\n"
