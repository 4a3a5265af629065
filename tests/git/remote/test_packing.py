"""nyl packs its refs once there are many, without disturbing another process."""

import threading
from concurrent.futures import ThreadPoolExecutor
from itertools import cycle

import pytest

from nyl.git.local_refs import list_refs
from nyl.git.remote.local import EmbeddedRemote
from nyl.git.remote.packing import pack_refs_if_many
from nyl.git.remote.remotes import Remote
from nyl.git.repository import Repository
from nyl.git.updates import RefUpdate
from tests.git.building import LEASE, Scene, push_lease, write_commit

MAIN = "refs/heads/main"


def add_refs(repository: Repository, commit: str, count: int) -> None:
    directory = repository.common_dir / "refs" / "nyl-seen"
    directory.mkdir(exist_ok=True)
    for number in range(count):
        (directory / str(number)).write_text(f"{commit}\n")


@pytest.mark.parametrize(("count", "is_packed"), [(150, False), (201, True)])
def test_a_fetch_packs_many_refs_and_keeps_their_values(scene: Scene, count: int, is_packed: bool) -> None:
    repository = scene.open()
    add_refs(repository, scene.first, count)
    before = list_refs(repository, "refs")
    assert Remote(repository, "origin").fetch(MAIN) == {MAIN: scene.first}
    assert before.items() <= list_refs(repository, "refs").items()
    assert (repository.common_dir / "refs/nyl-seen/0").exists() is not is_packed


def test_a_fetch_succeeds_while_another_process_packs(scene: Scene) -> None:
    repository = scene.open()
    add_refs(repository, scene.first, 201)
    lock = repository.common_dir / "packed-refs.lock"
    lock.touch()
    assert Remote(repository, "origin").fetch(MAIN) == {MAIN: scene.first}
    assert lock.exists()


@pytest.mark.slow
@pytest.mark.parametrize(("lock", "seconds"), [("packed-refs.lock", 1.5), (f"{LEASE}.lock", 0.3)])
def test_releasing_a_lease_outwaits_a_slow_packing(scene: Scene, lock: str, seconds: float) -> None:
    repository = scene.open()
    local, lease = EmbeddedRemote(repository), write_commit(repository)
    assert local.push([RefUpdate(LEASE, lease, None)]).accepted
    file = repository.common_dir / lock
    file.touch()
    threading.Timer(seconds, file.unlink).start()
    assert local.push([RefUpdate(LEASE, None, lease)]).accepted


@pytest.mark.slow
def test_fetches_and_leases_are_right_during_repeated_packing(scene: Scene) -> None:
    repository, packer = scene.open(), scene.open()
    remote, local = Remote(repository, "origin"), EmbeddedRemote(repository)
    done = threading.Event()

    def pack() -> None:
        while not done.is_set():
            markers = "".join(f"update refs/nyl-seen/{number} {next(commits)}\n" for number in range(201))
            packer.checked("update-ref", "--stdin", stdin=markers.encode())
            pack_refs_if_many(packer)

    commits = cycle((scene.first, write_commit(packer)))
    with ThreadPoolExecutor(1) as pool:
        packing = pool.submit(pack)
        try:
            for round_number in range(8):
                lease = write_commit(repository, f"lease {round_number}")
                assert push_lease(remote, lease)
                assert local.push([RefUpdate(LEASE, lease, None)]).accepted
                assert remote.fetch(LEASE) == local.fetch(LEASE) == {LEASE: lease}
                assert all(each.push([RefUpdate(LEASE, None, lease)]).accepted for each in (remote, local))
                assert remote.fetch(LEASE) == local.fetch(LEASE) == {}
        finally:
            done.set()
        packing.result()
    assert (repository.common_dir / "packed-refs").read_text().count("refs/nyl-seen/") == 201
