"""Full and shallow clones give the same answers about ancestry, and a shallow one fetches little to do so."""

import shutil

import pytest

from nyl.git.commit_details import commits_before_changes
from nyl.git.deepening import commits_since, fetch_commit, first_parents, last_change, recent_commits
from nyl.git.history import (
    _commits_to_request,
    fetch_between,
    fetch_nearby,
    is_ancestor,
    is_known_ancestor,
    is_reachable,
    precedes,
    search_history,
    was_on_branch,
)
from nyl.git.local_refs import last_shared_commits
from nyl.git.merges import combined_merge_bases, fetch_merge_base
from nyl.git.remote.local import EmbeddedRemote
from nyl.git.remote.remotes import Remote
from tests.engine.rules.tables import table
from tests.git.named_commits import NamedCommits

SHALLOW = "--depth=1"
ONLY_TIPS = "--config=protocol.version=0"
"""With this protocol, a server rejects the ID of a commit that is not a tip."""


@pytest.fixture(scope="module")
def commits(tmp_path_factory):
    """`m0` to `m40` are more than the first fetch of a search brings."""
    line = {"m0": {"file": "0"}, "m1: m0": {"file": "1"}} | {f"m{n + 1}: m{n}": {} for n in range(1, 40)}
    branches = {"side: m0": {}, "late: m38": {}, "merge: m2 side": {}, "pulled: side merge": {}, "unrelated": {}}
    fixes = {"a: m0": {"a": "a"}, "b: m0": {"b": "b"}, "ab: a b": {"b": "b"}, "ba: b a": {"a": "a"}}
    conflicts = {"c: m0": {"a": "c"}, "ac: a c": {}, "ca: c a": {}, "au: a unrelated": {}, "ua: unrelated a": {}}
    shortcuts = {"x: m40 m1": {}, "y: m40 m1": {}}
    return NamedCommits(tmp_path_factory.mktemp("commits")).add(line | branches | fixes | conflicts | shortcuts)


@pytest.fixture
def local(commits, tmp_path):
    """A repository that has every commit."""
    return EmbeddedRemote(commits.open(commits.repository(tmp_path, {"main": "m40"})))


@pytest.fixture
def clone(commits, tmp_path):
    def clone(main, *options, **branches):
        origin = commits.repository(tmp_path / "origin", {"main": main, **branches})
        return Remote(commits.open(commits.clone(origin, "--no-checkout", *options)), "origin")

    return clone


@table(
    "options, commit, other, expected",
    {
        "a full clone fetches the other commit": ((), "m38", "late", True),
        "a full clone, and a newer commit": ((), "m40", "m1", False),
        "a full clone, and a lost commit": ((), "m1", "lost", None),
        "behind the boundary": ((SHALLOW,), "m30", "m40", True),
        "behind the first fetch": ((SHALLOW,), "m1", "m40", True),
        "a newer commit": ((SHALLOW,), "m40", "m30", False),
        "another branch": ((SHALLOW,), "m40", "late", False),
        "the other commit is lost": ((SHALLOW,), "m40", "lost", None),
        "a server that rejects IDs": ((SHALLOW, ONLY_TIPS), "m1", "m30", True),
    },
)
def test_a_commit_precedes_its_descendants(commits, clone, options, commit, other, expected):
    remote = clone("m40", *options)
    assert precedes(remote.repository, remote, commits[commit], commits[other], ()) is expected
    assert remote.repository.is_shallow is (options == (SHALLOW,))


def test_the_search_for_a_lost_commit_ends_with_its_first_fetch(commits, clone):
    remote = clone("m40", SHALLOW)
    assert search_history(remote, commits["lost"], [commits["m40"]]) is False
    assert not is_ancestor(remote.repository, commits["m0"], [commits["m40"]])


def test_questions_about_local_commits_need_no_remote(commits, clone, tmp_path):
    remote = clone("merge", "--depth=2")
    shutil.rmtree(tmp_path / "origin")
    parent = commits["m2"]
    tip = commits["merge"]
    fetch_nearby(remote, parent, [tip])
    fetch_between(remote, parent, tip)
    assert fetch_commit(remote.repository, remote, parent)
    assert (first_parents(remote, tip, 1), commits_since(remote, parent, tip)) == ([parent], [tip])


@table(
    "ours, depth, expected",
    {
        "the first fetch": ({"ours": 1}, 32, {"theirs", "ours"}),
        "a later fetch": ({"ours": 1}, 128, {"theirs"}),
        "only one side is cut off": ({}, 128, {"theirs"}),
    },
)
def test_the_older_side_waits_until_the_newer_one_has_caught_up(ours, depth, expected):
    assert _commits_to_request({"theirs": 2}, ours, depth) == expected


def test_the_order_of_two_lost_commits_is_unknown(commits, clone):
    assert search_history(clone("m2", SHALLOW), commits["lost"], ["2" * 40]) is None


def test_a_search_without_refs_gives_up_if_the_server_rejects_ids(commits, clone):
    assert search_history(clone("m3", SHALLOW, ONLY_TIPS), commits["m0"], [commits["m2"]], ()) is None


def test_the_search_follows_a_branch_that_has_merged_its_base(commits, clone):
    assert search_history(clone("pulled", "--depth=2"), commits["m1"], [commits["pulled"]])


def test_a_search_fetches_no_files_and_is_remembered(commits, clone):
    remote = clone("m40", SHALLOW)
    repository = remote.repository
    assert not is_ancestor(repository, commits["m30"], [commits["m40"]])
    assert precedes(repository, remote, commits["m30"], commits["m39"], ())
    assert repository.resolve(commits["m39"]) is None
    assert is_ancestor(repository, commits["m30"], [commits["m39"]])
    assert not is_ancestor(repository, commits["side"], [commits["m39"]])


def test_a_shallow_clone_knows_only_the_parents_of_its_boundary_offline(commits, clone):
    repository = clone("m40", SHALLOW).repository
    assert is_known_ancestor(repository, commits["m39"], commits["m40"])
    assert not is_known_ancestor(repository, commits["m38"], commits["m40"])
    assert search_history(EmbeddedRemote(repository), commits["m38"], [commits["m40"]]) is None


def test_an_annotated_tag_counts_as_its_commit(commits, clone):
    remote = clone("m2", SHALLOW)
    commits.git(remote.repository.root, "tag", "-am", "Release", "v1")
    tag = commits.git(remote.repository.root, "rev-parse", "v1")
    assert search_history(remote, commits["m0"], [tag]) is True
    assert search_history(remote, commits["side"], [tag]) is False


@pytest.mark.parametrize(("commit", "expected"), [("m1", True), ("m40", True), ("side", False)])
def test_a_commit_is_reachable_from_the_branch_that_contains_it(commits, local, commit, expected):
    assert bool(is_reachable(local.repository, local, commits[commit], ["refs/heads/main"])) is expected
    assert is_known_ancestor(local.repository, commits[commit], commits["m40"]) is expected


def test_given_tips_replace_those_of_the_remote(commits, local):
    tips = {"refs/heads/main": commits["merge"]}
    assert is_reachable(local.repository, local, commits["side"], tips, tips)


@table(
    "commit, other, base",
    {
        "diverged": ("m40", "late", "m38"),
        "an ancestor": ("m38", "m40", "m38"),
        "a descendant": ("m40", "m38", "m38"),
        "a lost commit": ("m40", "lost", None),
    },
)
def test_a_shallow_clone_fetches_the_merge_base(commits, clone, commit, other, base):
    remote = clone("m40", SHALLOW)
    assert commits.name_of(fetch_merge_base(remote, commits[commit], commits[other])) == base
    assert base is None or remote.repository.resolve(commits[base])


@table(
    "commit, other, bases",
    {
        "one base": ("a", "b", {"m0"}),
        "no base": ("a", "unrelated", set()),
        "conflicting bases": ("ac", "ca", {"a", "c"}),
        "unrelated bases": ("au", "ua", {"a", "unrelated"}),
    },
)
def test_merge_bases_that_cannot_be_merged_stay_separate(commits, local, commit, other, bases):
    assert set(map(commits.name_of, combined_merge_bases(local, commits[commit], commits[other]))) == bases


def test_a_merge_base_that_the_remote_has_lost_is_not_returned(commits, clone):
    remote = clone("m40", SHALLOW)
    assert search_history(remote, commits["m38"], [commits["m40"]])
    assert fetch_merge_base(EmbeddedRemote(remote.repository), commits["m38"], commits["m40"]) is None


def test_a_shortcut_to_an_old_commit_does_not_make_it_a_merge_base(commits, clone):
    assert combined_merge_bases(clone("x", SHALLOW), commits["x"], commits["y"]) == (commits["m40"],)


def test_merge_bases_are_combined_if_they_do_not_conflict(commits, local):
    if local.repository.git("merge-tree", "--write-tree", "HEAD", "HEAD").code != 0:
        pytest.skip("Git is older than 2.38")
    (base,) = combined_merge_bases(local, commits["ab"], commits["ba"])
    assert local.repository.checked("ls-tree", "--name-only", base).split() == [b"a", b"b", b"file"]


@table(
    "options, commit, exists, is_shallow",
    {
        "by its ID": ((), "m1", True, True),
        "a lost commit": ((), "lost", False, True),
        "with its branch": ((ONLY_TIPS,), "m1", True, False),
        "not on any branch": ((ONLY_TIPS,), "lost", False, False),
    },
)
def test_a_commit_is_fetched_without_history_if_possible(commits, clone, options, commit, exists, is_shallow):
    remote = clone("m3", SHALLOW, *options)
    assert fetch_commit(remote.repository, remote, commits[commit]) is exists
    assert remote.repository.is_shallow is is_shallow


def test_a_nearby_commit_is_fetched_and_connected(commits, clone):
    remote = clone("m40", SHALLOW)
    fetch_nearby(remote, commits["m30"], [commits["m40"]])
    assert remote.repository.resolve(commits["m30"])
    assert is_ancestor(remote.repository, commits["m30"], [commits["m40"]])


@pytest.mark.parametrize(("options", "tips"), [([SHALLOW], []), ([], ["m2"])])
def test_a_nearby_commit_is_fetched_only_to_compare_it_in_a_shallow_clone(commits, clone, options, tips):
    remote = clone("m2", *options)
    fetch_nearby(remote, commits["side"], [commits[tip] for tip in tips])
    assert remote.repository.resolve(commits["side"]) is None


@pytest.mark.parametrize("options", [(), (ONLY_TIPS,)])
def test_the_commits_between_two_others_are_fetched(commits, clone, options):
    remote = clone("m40", SHALLOW, "--no-single-branch", *options, old="m1")
    fetch_between(remote, commits["m1"], commits["m40"])
    assert remote.repository.resolve(commits["m2"])


@table(
    "commit, tip, path",
    {
        "a line": ("m1", "m3", ["m2", "m3"]),
        "a merged branch is left out": ("m1", "merge", ["m2", "merge"]),
        "a pull that merged": ("m1", "pulled", ["m2", "merge", "pulled"]),
    },
)
def test_a_branch_moves_along_first_parents(commits, clone, commit, tip, path):
    found = commits_since(clone(tip, SHALLOW, "--no-single-branch", old=commit), commits[commit], commits[tip])
    assert list(map(commits.name_of, found)) == path


@pytest.mark.parametrize(("count", "expected"), [(1, ["m2"]), (9, ["m2", "m1", "m0"])])
def test_first_parents_are_fetched_up_to_a_count(commits, clone, count, expected):
    found = first_parents(clone("merge", SHALLOW), commits["merge"], count)
    assert list(map(commits.name_of, found)) == expected


@pytest.mark.parametrize(("count", "expected"), [(1, ["m2"]), (2, ["m2", "m1"]), (9, ["m2", "m1", "m0"])])
def test_recent_commits_are_fetched_on_demand(commits, clone, count, expected):
    remote = clone("m2", SHALLOW)
    assert list(map(commits.name_of, recent_commits(remote, commits["m2"], count))) == expected
    assert remote.repository.is_shallow is (count == 1)


def test_the_boundary_does_not_count_as_a_change(commits, clone):
    remote = clone("m3", SHALLOW)
    assert last_change(EmbeddedRemote(remote.repository), commits["m3"], "file") is None
    assert last_change(remote, commits["m3"], "file") == commits["m1"]
    assert last_change(remote, commits["m3"], "other") is None


def test_a_root_commit_at_the_boundary_hides_no_history(commits, clone):
    assert last_change(EmbeddedRemote(clone("m0", SHALLOW).repository), commits["m0"], "file") == commits["m0"]


@pytest.mark.parametrize(("paths", "expected"), [(["file"], ["m0"]), ([], []), (["a\nfile", "a"], [])])
def test_the_commits_before_the_changes_of_a_path_are_listed(commits, local, paths, expected):
    found = commits_before_changes(local.repository, commits["m3"], paths, 9)
    assert list(map(commits.name_of, found)) == expected


def test_a_branch_remembers_the_commits_that_it_once_had(commits, clone):
    repository = clone("m2", side="side", later="m3").repository
    repository.checked("update-ref", "refs/remotes/origin/main", commits["side"])
    commits.switch(repository.root, "side", "main")
    assert was_on_branch(repository, commits["m1"], "refs/heads/main")
    assert not was_on_branch(repository, commits["m3"], "refs/heads/main")
    assert last_shared_commits(repository, commits["m3"], "refs/remotes/origin/main") == [commits["m2"]]
