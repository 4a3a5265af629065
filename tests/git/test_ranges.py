"""Every kind of clone lists the same commits between two versions as `git log`."""

import json
from random import Random

import pytest

from nyl.git.commits import CommitSpec, CommitWriter, Earlier
from nyl.git.graph import read_nodes
from nyl.git.history import precedes
from nyl.git.ranges import CommitRange, TitledCommit, commit_range
from nyl.git.remote.local import EmbeddedRemote
from nyl.git.remote.remotes import Remote
from tests.engine.rules.tables import table
from tests.git.building import ME

SHALLOW = "--depth=1"
CLONES = {"full": (), "shallow": (SHALLOW,), "blobless": ("--filter=blob:none",)}
LOST = "1" * 40


class History:
    """Commits to write, which refer to each other by index. The first 40 are more than a search fetches at once."""

    def __init__(self):
        self.specs = [CommitSpec(b"Start", ME, 0)]
        self.main = self.line(0, 39)

    def add(self, message, *parents):
        number = len(self.specs)
        self.specs.append(CommitSpec(message.encode(), ME, number, tuple(map(Earlier, parents))))
        return number

    def line(self, commit, count):
        for _ in range(count):
            commit = self.add(f"Change {len(self.specs)}", commit)
        return commit

    def push(self, scene, **branches):
        """Write the commits to the remote, and return their IDs."""
        ids = CommitWriter(scene.open(scene.origin)).write(self.specs)
        for name, index in {"main": self.main, **branches}.items():
            scene.git("update-ref", f"refs/heads/{name}", ids[index], cwd=scene.origin)
        scene.git("config", "uploadpack.allowFilter", "true", cwd=scene.origin)
        return ids


def random_history(random):
    """Return a history, the versions of its main branch, and a hotfix."""
    history = History()
    versions = list(range(history.main + 1))
    for number, kind in enumerate(random.sample(["merge", "squash", "pull"] * 4, 12)):
        branch = history.line(random.choice(versions), random.randint(1, 3))
        if kind == "merge":
            message = f"Merge pull request #{number} from shop/topic\n\nMerge the queues"
            history.main = history.add(message, history.main, branch)
        elif kind == "squash":
            history.main = history.add(f"Merge the caches (#{number})", history.main)
        else:
            history.main = history.add("Merge branch 'main' of example.com:shop", branch, history.main)
        versions.append(history.main)
    return history, versions, history.line(random.choice(versions), 2)


def logged(scene, base, tip):
    """Return the commits of `git log --first-parent`, with each `git pull` merge replaced by its other side."""
    commits = set()
    log = scene.git("log", "--first-parent", "--format=%H:%P:%s", f"{base}..{tip}", cwd=scene.origin)
    for line in log.splitlines():
        commit, parents, subject = line.split(":", 2)
        commits |= logged(scene, base, parents.split()[1]) if subject.startswith("Merge branch") else {commit}
    return commits


def expected(scene, base, tip):
    shown = logged(scene, base, tip)
    return [commit for commit in scene.git("rev-list", f"{base}..{tip}", cwd=scene.origin).split() if commit in shown]


def clone(scene, *options, name="clone"):
    return Remote(scene.open(scene.clone(name, "--no-checkout", "--template=", *options)), "origin")


def fetches(scene):
    return sum("fetch" in command for command in scene.calls.commands)


@pytest.mark.parametrize("move", ["release", "rollback", "hotfix", "after a hotfix"])
def test_all_clones_agree_with_git_log(scene, move):
    random = Random(move)
    history, versions, hotfix = random_history(random)
    ids = history.push(scene, hotfix=hotfix)
    older, newer = sorted(random.sample(versions[-14:], 2))
    moves = {"release": (older, newer), "rollback": (newer, older), "hotfix": (newer, hotfix)}
    old, new = (ids[index] for index in moves.get(move, (hotfix, newer)))

    full, *others = (commit_range(clone(scene, *options, name=name), old, new) for name, options in CLONES.items())

    assert others == [full, full]
    assert [each.commit for each in full.added] == expected(scene, old, new)
    assert [each.commit for each in full.removed] == expected(scene, new, old)


def test_a_merge_from_an_old_base_does_not_list_the_shared_history(scene):
    history = History()
    old = history.line(history.main, 60)
    local = history.line(3, 1)
    history.main = history.add("Merge branch 'main'", local, old)
    ids = history.push(scene)
    found = commit_range(clone(scene, SHALLOW), ids[old], ids[-1])
    assert found == CommitRange((TitledCommit(ids[local], f"Change {local}"),), ())


@pytest.mark.parametrize(
    ("subject", "merged", "titles"),
    [("Sync with main", 1, ["Sync with main", "Change 41"]), ("Merge branch 'fix'", 0, ["Merge branch 'fix'"])],
)
def test_a_merge_without_a_pull_request_hides_no_change(scene, subject, merged, titles):
    history = History()
    old = history.line(history.main, 1)
    history.main = history.add(subject, old, history.line(history.main, merged))
    ids = history.push(scene)
    assert [each.title for each in commit_range(clone(scene, SHALLOW), ids[old], ids[-1]).added] == titles


@pytest.mark.parametrize("count", [3, 100])
@pytest.mark.parametrize("is_rollback", [False, True])
def test_a_linear_history_needs_no_fetch_after_an_ancestry_check(scene, count, is_rollback):
    history = History()
    start = history.main
    history.main = history.line(start, count)
    ids = history.push(scene)
    old, new = (ids[-1], ids[start]) if is_rollback else (ids[start], ids[-1])
    remote = clone(scene, SHALLOW)
    precedes(remote.repository, remote, new, old, ())
    before = fetches(scene)

    found = commit_range(remote, old, new)

    assert len(found.removed if is_rollback else found.added) == count
    assert fetches(scene) == before > 0


def test_the_next_commit_needs_no_fetch(scene):
    ids = History().push(scene)
    found = commit_range(clone(scene, SHALLOW), ids[-2], ids[-1])
    assert (found.added, fetches(scene)) == ((TitledCommit(ids[-1], "Change 39"),), 0)


@pytest.mark.parametrize("kind", ["full", "shallow"])
@pytest.mark.parametrize("is_old", [True, False])
def test_a_lost_commit_ends_the_search_early(scene, kind, is_old):
    history = History()
    history.main = history.line(history.main, 200)
    tip = history.push(scene)[-1]
    assert commit_range(clone(scene, *CLONES[kind]), *((LOST, tip) if is_old else (tip, LOST))) is None
    assert fetches(scene) <= 3


def test_a_shallow_clone_cannot_list_commits_offline(scene):
    ids = History().push(scene)
    assert commit_range(EmbeddedRemote(clone(scene, SHALLOW).repository), ids[-5], ids[-1]) is None


def test_records_in_another_format_are_fetched_again(scene):
    ids = History().push(scene)
    remote = clone(scene, SHALLOW)
    directory = remote.repository.common_dir / "nyl/commits"
    directory.mkdir(parents=True)
    (directory / "0.json").write_text(json.dumps({ids[n]: [n, [ids[n - 1]]] for n in range(30, 40)}))

    assert [each.title for each in commit_range(remote, ids[37], ids[39]).added] == ["Change 39", "Change 38"]


@table(
    "message, title, is_plain",
    {
        "a subject": (b"Add totals\n\nBecause.\n", "Add totals", True),
        "a subject of two lines": (b"Add\ntotals\n", "Add totals", True),
        "a pull request": (b"Merge pull request #7 from a/b\n\nAdd totals\n\nBecause.", "Add totals (#7)", False),
        "a title that starts with Merge": (b"Merge pull request #7 from a/b\n\nMerge x", "Merge x (#7)", False),
        "a pull request without a title": (b"Merge pull request #7 from a/b\n", "Merge pull request #7 from a/b", True),
        "a branch": (b"Merge branch 'b'\n\nAdd totals", "Merge branch 'b'", True),
        "no message": (b"", "", True),
        "not UTF-8": (b"Caf\xe9", "Caf\ufffd", True),
        "a long subject": (b"x" * 10_000, "x" * 119 + "…", True),
        "a long title": (b"x" * 10_000 + b" (#7)", "x" * 114 + "… (#7)", False),
    },
)
def test_a_merge_has_a_title(scene, message, title, is_plain):
    repository = scene.open()
    specs = [CommitSpec(b"Side", ME, 1), CommitSpec(message, ME, 2, (scene.first, Earlier(0)))]
    _, merge = CommitWriter(repository).write(specs)
    node = read_nodes(repository, [merge])[merge]
    assert (node.title, node.is_plain_merge) == (title, is_plain)
