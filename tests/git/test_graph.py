"""A shallow clone compares commits without fetching their files."""

from random import Random

import pytest

from nyl.git.commits import CommitSpec, CommitWriter, Earlier
from nyl.git.deepening import fetch_commit
from nyl.git.history import is_ancestor, precedes, search_history
from nyl.git.merges import fetch_merge_base
from nyl.git.remote.local import EmbeddedRemote
from nyl.git.remote.remotes import Remote
from tests.git.building import ME
from tests.support.servers.http_git import basic, serve

FILE_SIZE = 20_000
MISSING = "1" * 40


@pytest.fixture
def commits(scene):
    """Forty commits on main, each of which replaces a file. The branch `side` starts at the sixth."""
    random = Random(1)
    parents = [scene.first, *map(Earlier, range(39)), Earlier(5)]
    specs = [
        CommitSpec(b"Change", ME, time, (parent,), {"file": random.randbytes(FILE_SIZE)})
        for time, parent in enumerate(parents, start=1)
    ]
    written = CommitWriter(scene.open()).write(specs)
    scene.git("push", "-q", "origin", f"{written[39]}:main", f"{written[40]}:refs/heads/side")
    scene.git("config", "uploadpack.allowFilter", "true", cwd=scene.origin)
    return written


@pytest.fixture
def server(scene):
    scene.environ["no_proxy"] = "*"
    with serve(scene.folder, scene.environ, basic("job", "token")) as server:
        yield server


def shallow_remote(scene, server, *options):
    """Clone with the token in the clone's configuration, as in CI."""
    header = f"--config=http.extraHeader=Authorization: {server.authorization}"
    scene.git("clone", "-q", "--depth=1", header, *options, server.url("origin.git"), str(scene.folder / "ci"))
    server.reset()
    return Remote(scene.open(scene.folder / "ci"), "origin")


@pytest.mark.slow
@pytest.mark.parametrize("options", [(), ("--filter=blob:none",)])
def test_comparing_commits_fetches_no_files_and_does_not_change_the_clone(scene, server, commits, options):
    remote = shallow_remote(scene, server, *options)
    clone = remote.repository

    def contents():
        return [(clone.git_dir / name).read_text() for name in ("config", "shallow")], clone.checked("count-objects")

    before = contents()
    assert precedes(clone, remote, commits[0], commits[39], ()) is True
    assert precedes(clone, remote, commits[39], commits[0], ()) is False
    assert precedes(clone, remote, commits[10], commits[40], ()) is False
    assert server.bytes_sent() < FILE_SIZE
    assert contents() == before
    clone.checked("fsck")


@pytest.mark.slow
def test_the_result_is_known_offline_afterwards(scene, server, commits):
    remote = shallow_remote(scene, server)
    assert search_history(remote, commits[0], [commits[39]])
    clone = scene.open(remote.repository.root)
    assert is_ancestor(clone, commits[0], [commits[39]])
    assert precedes(clone, EmbeddedRemote(clone), commits[3], commits[20], ()) is True


@pytest.mark.slow
def test_a_missing_commit_is_not_ruled_out_offline(scene, server, commits):
    clone = shallow_remote(scene, server).repository
    assert precedes(clone, EmbeddedRemote(clone), commits[0], commits[39], ()) is None


@pytest.mark.slow
def test_only_the_files_of_a_merge_base_are_fetched(scene, server, commits):
    remote = shallow_remote(scene, server)
    assert fetch_merge_base(remote, commits[39], commits[40]) == commits[5]
    assert len(remote.repository.checked("show", f"{commits[5]}:file")) == FILE_SIZE
    assert server.bytes_sent() < 2 * FILE_SIZE


@pytest.mark.slow
@pytest.mark.parametrize(
    "setting", ["uploadpack.allowFilter=false", "uploadpackfilter.tree.allow=false", "protocol.version=0"]
)
def test_a_limited_server_still_works(scene, server, commits, setting):
    scene.git("config", "--unset", "uploadpack.allowFilter", cwd=scene.origin)
    scene.git("config", "--global", "uploadpack.allowFilter", "true")
    scene.git("config", "--global", *setting.split("="))
    remote = shallow_remote(scene, server)
    assert precedes(remote.repository, remote, commits[0], commits[20], ()) is True
    assert precedes(remote.repository, remote, commits[10], commits[40], ()) is False
    assert not remote.repository.may_be_partial
    remote.repository.checked("fsck")


@pytest.mark.slow
def test_a_missing_commit_fetches_no_branches(scene, server, commits):
    remote = shallow_remote(scene, server)
    assert not fetch_commit(remote.repository, remote, MISSING)
    assert precedes(remote.repository, remote, commits[39], MISSING, ()) is None
    assert precedes(remote.repository, remote, MISSING, commits[39], ()) is False
    assert server.bytes_sent() < FILE_SIZE


def test_a_server_that_serves_only_tips_by_id_may_still_have_the_commit(scene, commits):
    scene.git("config", "uploadpack.allowTipSHA1InWant", "true", cwd=scene.origin)
    clone = scene.open(scene.clone("tips", "--depth=1", "--config=protocol.version=0"))
    assert fetch_commit(clone, Remote(clone, "origin"), commits[20])


@pytest.mark.parametrize("allows_filter", ["true", "false"])
def test_changed_paths_leave_a_shallow_clone_as_it_was(scene, server, commits, allows_filter):
    scene.git("config", "uploadpack.allowFilter", allows_filter, cwd=scene.origin)
    remote = shallow_remote(scene, server)
    wanted = [commits[39], commits[38], commits[20]]
    assert remote.request_paths(wanted) == {commit: ["file"] for commit in wanted}
    assert remote.request_paths([MISSING]) is None
    assert (remote.repository.resolve(commits[38]), remote.repository.may_be_partial) == (None, False)
