"""Repositories that nyl fetches other repositories into."""

from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from nyl.git.remote.mirrors import mirror, persistent_mirror
from nyl.git.remote.remotes import Remote
from tests.git.building import Scene


def fetched(scene: Scene, cache: Path, url: str) -> Remote:
    remote = mirror(scene.open(), cache, url)
    assert remote.fetch("refs/heads/main")["refs/heads/main"] == scene.first
    return remote


def test_a_url_has_one_bare_repository_and_another_url_another(scene: Scene, tmp_path: Path) -> None:
    cache, urls = tmp_path / "cache", (str(scene.origin), f"file://{scene.origin}")
    first, again, other = (fetched(scene, cache, url) for url in (urls[0], urls[0], urls[1]))
    assert first.repository.git_dir == again.repository.git_dir != other.repository.git_dir
    assert first.repository.root is None
    assert first.repository.git_dir.is_relative_to(cache)


def test_many_may_create_and_use_one_concurrently(scene: Scene, tmp_path: Path) -> None:
    with ThreadPoolExecutor(4) as pool:
        found = list(pool.map(lambda _: fetched(scene, tmp_path / "cache", str(scene.origin)), range(4)))
    assert len({each.repository.git_dir for each in found}) == 1


def test_the_projects_repository_stays_as_it_is(scene: Scene, tmp_path: Path) -> None:
    before = scene.git("for-each-ref")
    fetched(scene, tmp_path / "cache", f"file://{scene.origin}")
    assert scene.git("for-each-ref") == before


def test_a_persistent_mirror_starts_as_a_copy_of_the_cached_one(scene: Scene, tmp_path: Path) -> None:
    project, cache, url = scene.open(), tmp_path / "cache", str(scene.origin)

    mirror(project, cache, url).fetch("refs/heads/main")

    assert persistent_mirror(project, cache, url).repository.checked("cat-file", "-t", scene.first).strip() == b"commit"


def test_the_process_environment_does_not_redirect_a_mirror(
    scene: Scene, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    for name in ("GIT_DIR", "GIT_COMMON_DIR", "GIT_OBJECT_DIRECTORY"):
        monkeypatch.setenv(name, str(tmp_path / "elsewhere"))
    fetched(scene, tmp_path / "$GIT_DIR", str(scene.origin))
    assert not (tmp_path / "elsewhere").exists()


def test_a_partly_deleted_mirror_is_recreated(scene: Scene, tmp_path: Path) -> None:
    (fetched(scene, tmp_path / "cache", str(scene.origin)).repository.git_dir / "HEAD").unlink()
    fetched(scene, tmp_path / "cache", str(scene.origin))


def test_a_mirror_keeps_the_object_format_of_its_remote(scene: Scene, tmp_path: Path) -> None:
    url = str(tmp_path / "sha256")
    scene.git("init", "--object-format=sha256", "--initial-branch=main", url)
    scene.git("-C", url, "commit", "--allow-empty", "-m", "First")
    assert len(mirror(scene.open(), tmp_path / "cache", url).fetch("refs/heads/main")["refs/heads/main"]) == 64
    assert mirror(scene.open(), tmp_path / "cache", url).repository.object_format == "sha256"


@pytest.mark.parametrize("object_format", ["sha1", "sha256"])
def test_a_mirror_of_an_empty_repository_has_its_hash_algorithm(
    scene: Scene, tmp_path: Path, object_format: str
) -> None:
    url = str(tmp_path / "empty")
    scene.git("init", "--bare", f"--object-format={object_format}", url)
    assert mirror(scene.open(), tmp_path / "cache", url).repository.object_format == object_format
