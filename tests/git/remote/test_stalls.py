"""Only a stalled transfer times out, and an interrupted one leaves no lock."""

import signal
import sys
from random import Random

import pytest

from nyl.core.codes import Code
from nyl.core.diagnostics import NylError
from nyl.git.deepening import fetch_commit
from nyl.git.remote import network
from nyl.git.remote.mirrors import mirror
from nyl.git.remote.remotes import Remote
from nyl.git.repository import Repository
from nyl.git.updates import RefUpdate
from tests.git.building import LEASE, write_commit
from tests.support.servers.http_git import serve

MAIN = "refs/heads/main"

# Copies its input in pieces of 32 KiB, like a slow connection.
THROTTLE = "import os, time\nwhile data := os.read(0, 32768): os.write(1, data); time.sleep(len(data) / 327680)"


@pytest.fixture
def shallow(scene):
    return scene.clone("shallow", "--depth=1")


@pytest.fixture
def server(scene, shallow):
    scene.environ["no_proxy"] = "*"
    with serve(scene.folder, scene.environ) as server:
        scene.git("remote", "set-url", "origin", server.url("origin.git"), cwd=shallow)
        yield server


def large_commit(scene, size):
    scene.write("large", Random(1).randbytes(size))
    return scene.commit("Add a large file")


def hang(scene):
    """Make the server hang while the client holds `shallow.lock`. It keeps sending keepalive packets."""
    scene.git("config", "--global", "uploadpack.packObjectsHook", "sleep 60 #")
    scene.git("config", "--global", "uploadpack.keepAlive", "1")
    large_commit(scene, 1)
    scene.git("push", "-q", "origin", "main")


def locks(clone):
    return [path for path in (clone / ".git").rglob("*.lock") if path.parent.name != "nyl"]


@pytest.mark.slow
def test_a_fetch_over_http_may_take_longer_than_the_timeout_for_one_packet(scene, shallow, server):
    commit = large_commit(scene, 50_000)
    scene.git("push", "-q", "origin", "main")
    server.pace = (2000, 0.12)
    assert Remote(scene.open(shallow), "origin", timeout=2).fetch_tips([MAIN]) == {MAIN: commit}
    assert server.round_trips() == 1


@pytest.mark.long
def test_a_push_and_a_mirrors_fetch_may_take_longer_than_the_timeout(scene):
    throttle = scene.folder / "throttle.py"
    throttle.write_text(THROTTLE)
    ssh = scene.write("../ssh", f'#!/bin/sh\nslow="{sys.executable} {throttle}"\n$slow | sh -c "$2" | $slow\n', 0o755)
    repository = scene.open(extra={"GIT_SSH": str(ssh), "GIT_SSH_VARIANT": "simple"})
    remote = mirror(repository, scene.folder / "cache", f"localhost:{scene.origin}", timeout=3)
    commit = large_commit(scene, 1_500_000)
    pushed = Remote(repository, remote.description, timeout=3).push([RefUpdate(MAIN, commit, scene.first)])
    assert (pushed.accepted, pushed.tries, pushed.text) == (True, 1, "")
    assert remote.fetch(MAIN) == {MAIN: commit}
    assert not scene.clock.slept


@pytest.mark.long
def test_a_server_that_hangs_in_a_response_times_out(scene, shallow, server, monkeypatch):
    monkeypatch.setattr(network, "_ATTEMPTS", 1)
    commit = large_commit(scene, 50_000)
    scene.git("push", "-q", "origin", "main")
    server.pace = (20_000, 60)
    remote = Remote(scene.open(shallow), "origin", timeout=2)
    with pytest.raises(NylError, match="timed out"):
        fetch_commit(remote.repository, remote, commit)
    assert (server.round_trips(), locks(shallow)) == (1, [])


@pytest.mark.slow
def test_keepalives_do_not_prevent_a_timeout_which_leaves_no_lock(scene, shallow, monkeypatch):
    monkeypatch.setattr(network, "_ATTEMPTS", 1)
    hang(scene)
    with pytest.raises(NylError, match="timed out"):
        Remote(scene.open(shallow), "origin", timeout=1.5).fetch_tips([MAIN])
    assert locks(shallow) == []


@pytest.mark.slow
def test_an_interrupted_fetch_leaves_no_lock(scene, shallow):
    hang(scene)

    def interrupt():
        if locks(shallow):
            signal.raise_signal(signal.SIGINT)
        return False

    repository = Repository.discover(shallow, scene.environ, scene.clock, is_cancelled=interrupt)
    with pytest.raises(KeyboardInterrupt):
        Remote(repository, "origin").fetch_tips([MAIN])
    assert locks(shallow) == []


@pytest.mark.slow
def test_a_cancelled_run_stops_its_fetch_without_a_retry(scene, shallow, monkeypatch):
    monkeypatch.setattr(network, "_CANCEL_SECONDS", 0)
    hang(scene)
    seen = []

    def is_cancelled():
        seen.extend(locks(shallow))
        return bool(seen)

    repository = Repository.discover(shallow, scene.environ, scene.clock, is_cancelled=is_cancelled)
    with pytest.raises(NylError, match="did not finish") as caught:
        Remote(repository, "origin").fetch_tips([MAIN])
    assert [each.code for each in caught.value.diagnostics] == [Code.REMOTE_UNAVAILABLE, Code.RUN_CANCELLED]
    assert (scene.clock.slept, locks(shallow)) == ([], [])


@pytest.mark.slow
def test_a_push_that_must_not_continue_has_a_total_timeout(scene):
    scene.write("../origin.git/hooks/pre-receive", "#!/bin/sh\nwhile echo busy; do sleep 0.1; done\n", 0o755)
    repository = scene.open()
    update = RefUpdate(LEASE, write_commit(repository), None)
    result = Remote(repository, "origin", timeout=0.5).push([update], lambda: False)
    assert (result.answered, result.tries) == (False, 1)
