"""The provider cache."""

import errno
import hashlib
import os
import shutil
import subprocess
from collections import Counter
from collections.abc import Sequence
from contextlib import chdir, contextmanager
from pathlib import Path

import pytest

from nyl.cli.action.providers import cached_providers
from nyl.core.clock import SystemClock
from nyl.core.system import Surroundings
from nyl.units.terraform.checksums import complete_lock_file, package_checksum
from tests.support.tools import tofu
from tests.support.worlds.world import World

AWS = "registry.terraform.io/hashicorp/aws"
TOFU_AWS = "registry.opentofu.org/hashicorp/aws"


@pytest.mark.tools
def test_only_locked_providers_are_saved_and_restored(world: World) -> None:
    world.environment().write("a/main.tf", 'resource "random_id" "a" { byte_length = 1 }\n')
    subprocess.run([tofu(), "init"], cwd=world.root / "a", env=world.environ, check=True, capture_output=True)
    plugins, entry = world.root / ".nyl/units/terraform/plugins", world.tmp / "nyl-providers"

    def job(event: str, *, downloads: bool = False) -> tuple[bool, bool]:
        """Return whether the job started with a provider, and whether it left an entry to save."""
        shutil.rmtree(plugins, ignore_errors=True)
        runner = {"RUNNER_TEMP": str(world.tmp), "GITHUB_EVENT_NAME": event, "GITHUB_OUTPUT": str(world.tmp / "out")}
        with chdir(world.root), cached_providers(Surroundings(world.environ | runner, world.root, SystemClock())):
            restored = any(plugins.glob("*/*/*/*/*"))
            if downloads:
                shutil.copytree(world.root / "a/.terraform/providers", plugins)
        return restored, entry.exists()

    assert job("pull_request", downloads=True) == (False, False)
    assert job("push", downloads=True) == (False, True)
    assert job("push") == (True, False)
    job("push", downloads=True)
    (next(entry.glob("*/*/*/*/*")) / "extra").touch()
    assert job("push") == (False, False)


def lock_on_another_platform(world: World) -> tuple[Path, str]:
    """Lock the provider in the directory `files` by its archive only. Return that archive and its checksum."""
    (world.tmp / "files").mkdir()
    (world.tmp / "files/program").write_text("genuine")
    archive = Path(shutil.make_archive(str(world.tmp / "archive"), "zip", world.tmp / "files"))
    checksum = hashlib.sha256(archive.read_bytes()).hexdigest()
    lock = f'provider "example.com/a/b" {{\n  version = "1.0.0"\n  hashes = ["zh:{checksum}"]\n}}\n'
    world.environment().write("a/.terraform.lock.hcl", lock)
    return archive, checksum


def test_a_lock_file_from_another_platform_restores_a_provider_with_its_archive(world: World) -> None:
    cache, entry = world.root / ".nyl/units/terraform", world.tmp / "nyl-providers"
    package = "example.com/a/b/1.0.0/linux_amd64"
    archive, checksum = lock_on_another_platform(world)

    def job(number: int) -> list[bool]:
        """Return whether the job started with the package and the archive. It downloads them otherwise."""
        shutil.rmtree(cache, ignore_errors=True)
        runner = {"RUNNER_TEMP": str(world.tmp / str(number)), "GITHUB_EVENT_NAME": "push"}
        runner["GITHUB_OUTPUT"] = str(world.tmp / "out")
        saved = world.tmp / str(number) / entry.name
        if entry.exists():
            shutil.copytree(entry, saved)
        with chdir(world.root), cached_providers(Surroundings(world.environ | runner, world.root, SystemClock())):
            restored = [(cache / path).exists() for path in (f"plugins/{package}", f"archives/{checksum}.zip")]
            if not any(restored):
                shutil.copytree(world.tmp / "files", cache / "plugins" / package)
                (cache / "archives").mkdir()
                shutil.copy(archive, cache / f"archives/{checksum}.zip")
        if saved.exists():
            shutil.copytree(saved, entry, dirs_exist_ok=True)
        return restored

    assert job(1) == [False, False]
    assert job(2) == [True, True]
    (entry / package / "program").write_text("altered")
    shutil.make_archive(str(entry / "archives" / checksum), "zip", entry / package)
    assert job(3) == [False, False]


@pytest.mark.parametrize(
    ("platform", "is_complete", "is_advised"),
    [
        pytest.param("linux_arm64", False, True, id="incomplete"),
        pytest.param("linux_arm64", True, False, id="complete"),
        pytest.param("linux\n::error::forged", False, False, id="workflow command"),
    ],
)
def test_a_plain_log_line_explains_how_to_complete_a_lock_file(
    world: World, capsys: pytest.CaptureFixture[str], platform: str, is_complete: bool, is_advised: bool
) -> None:
    archive, checksum = lock_on_another_platform(world)
    entry = world.tmp / "nyl-providers"
    package = shutil.copytree(world.tmp / "files", entry / "example.com/a/b/1.0.0" / platform)
    (entry / "archives").mkdir()
    shutil.copy(archive, entry / f"archives/{checksum}.zip")
    if is_complete:
        lock = world.root / "a/.terraform.lock.hcl"
        lock.write_text(lock.read_text().replace("[", f'["{package_checksum(package)}", '))

    process = Surroundings(world.environ | {"RUNNER_TEMP": str(world.tmp)}, world.root, SystemClock())
    with chdir(world.root), cached_providers(process):
        assert providers_in(world.root / ".nyl/units/terraform/plugins") == {"example.com/a/b/1.0.0"}
    advice = (
        "A lock file lacks the linux_arm64 checksum of example.com/a/b 1.0.0, which slows down every job. Run "
        "`terraform providers lock -platform=linux_arm64`, or the same with `tofu`, in each root module that uses this "
        "provider, and commit the lock files.\n"
    )
    assert capsys.readouterr().out == (advice if is_advised else "")


def lock_roots(world: World, providers: Sequence[str]) -> None:
    """Give each `ADDRESS/VERSION` a root that locks it, and a package in the directory `registry`."""
    world.environment()
    for number, name in enumerate(providers):
        package = world.tmp / "registry" / name / "linux_amd64"
        package.mkdir(parents=True, exist_ok=True)
        (package / "program").write_text(name)
        address, _, version = name.rpartition("/")
        lock = f'provider "{address}" {{\n  version = "{version}"\n  hashes = ["{package_checksum(package)}"]\n}}\n'
        world.write(f"root{number}/.terraform.lock.hcl", lock)


def push_job(world: World) -> tuple[set[str], set[str]]:
    """Run a job that needs the whole registry. Return the providers that it restores, and those that it saves."""
    plugins = world.root / ".nyl/units/terraform/plugins"
    shutil.rmtree(plugins, ignore_errors=True)
    runner = {"RUNNER_TEMP": str(world.tmp), "GITHUB_EVENT_NAME": "push", "GITHUB_OUTPUT": str(world.tmp / "out")}
    with chdir(world.root), cached_providers(Surroundings(world.environ | runner, world.root, SystemClock())):
        restored = providers_in(plugins)
        shutil.copytree(world.tmp / "registry", plugins, dirs_exist_ok=True)
    return restored, providers_in(world.tmp / "nyl-providers")


def providers_in(directory: Path) -> set[str]:
    return {path.relative_to(directory).as_posix() for path in directory.glob("*/*/*/*")}


@pytest.mark.parametrize(
    ("locked", "cached"),
    [
        pytest.param([f"{AWS}/5.0.0", f"{AWS}/6.0.0", f"{AWS}/5.0.0"], {f"{AWS}/5.0.0"}, id="most used"),
        pytest.param([f"{AWS}/5.99.0", f"{AWS}/5.100.0", f"{AWS}/5.9.0"], {f"{AWS}/5.100.0"}, id="highest in a tie"),
        pytest.param([f"{AWS}/5.0.0", f"{TOFU_AWS}/6.0.0"], {f"{AWS}/5.0.0", f"{TOFU_AWS}/6.0.0"}, id="per registry"),
    ],
)
def test_one_version_of_each_provider_is_saved_once(world: World, locked: list[str], cached: set[str]) -> None:
    lock_roots(world, locked)
    assert push_job(world) == (set(), cached)
    assert push_job(world) == (cached, set())


def test_the_cached_version_is_replaced_when_most_roots_have_upgraded(world: World) -> None:
    old = f"{AWS}/5.0.0"
    new = f"{AWS}/6.0.0"
    lock_roots(world, [old, old, new])
    push_job(world)
    lock_roots(world, [old, new, new])
    assert push_job(world) == (set(), {new})


PACKAGE = "example.com/a/b/1.0.0/linux_amd64"


@pytest.fixture
def reads(monkeypatch):
    """Count how often each file is hashed, by its content."""
    counts = Counter()
    file_digest = hashlib.file_digest

    def counted(file, algorithm):
        digest = file_digest(file, algorithm)
        counts[digest.hexdigest()] += 1
        return digest

    monkeypatch.setattr(hashlib, "file_digest", counted)
    return counts


@contextmanager
def saving_job(world):
    """Yield the plugin cache of a job that may save an entry."""
    runner = {"RUNNER_TEMP": str(world.tmp), "GITHUB_EVENT_NAME": "push", "GITHUB_OUTPUT": str(world.tmp / "out")}
    with chdir(world.root), cached_providers(Surroundings(world.environ | runner, world.root, SystemClock())):
        yield world.root / ".nyl/units/terraform/plugins"


def rejected_by_unit(world, plugins, root):
    lock_file = Path(shutil.copy(world.root / root / ".terraform.lock.hcl", world.tmp / "lock.hcl"))
    return complete_lock_file(lock_file, plugins, plugins.with_name("archives"), readonly=False)


@pytest.mark.parametrize("runner", ["hosted", "with two file systems", "self-hosted"])
def test_a_job_hashes_each_provider_once(world, reads, monkeypatch, runner):
    restored, downloaded = "example.com/a/b/1.0.0", f"{AWS}/6.0.0"
    lock_roots(world, [restored, restored, downloaded])
    shutil.copytree(world.tmp / "registry" / PACKAGE, world.tmp / "nyl-providers" / PACKAGE)
    if runner == "self-hosted":
        shutil.copytree(world.tmp / "registry" / PACKAGE, world.root / ".nyl/units/terraform/plugins" / PACKAGE)
    if runner == "with two file systems":
        rename = os.rename

        def rename_within_workspace(source, target):
            if not Path(source).is_relative_to(world.root):
                raise OSError(errno.EXDEV, "Invalid cross-device link")
            rename(source, target)

        monkeypatch.setattr(os, "rename", rename_within_workspace)
    reads.clear()

    with saving_job(world) as plugins:
        assert providers_in(plugins) == {restored}
        shutil.copytree(world.tmp / "registry" / downloaded, plugins / downloaded)
        assert not any(rejected_by_unit(world, plugins, root) for root in ("root0", "root1", "root2", "root2"))
    assert providers_in(world.tmp / "nyl-providers") == {restored, downloaded}
    assert list(reads.values()) == [1, 1]


def test_a_job_hashes_a_restored_archive_once(world, reads):
    archive, checksum = lock_on_another_platform(world)
    shutil.copytree(world.tmp / "files", world.tmp / "nyl-providers" / PACKAGE)
    (world.tmp / "nyl-providers/archives").mkdir()
    shutil.copy(archive, world.tmp / f"nyl-providers/archives/{checksum}.zip")
    with saving_job(world) as plugins:
        assert (plugins / PACKAGE).exists()
        assert not rejected_by_unit(world, plugins, "a")
    assert reads[checksum] == 1


@pytest.mark.parametrize("change", ["overwritten", "replaced", "extended"])
def test_a_provider_that_changes_after_it_was_hashed_is_rejected_and_not_saved(world, change):
    lock_roots(world, ["example.com/a/b/1.0.0"])
    with saving_job(world) as plugins:
        program = shutil.copytree(world.tmp / "registry", plugins) / PACKAGE / "program"
        assert not rejected_by_unit(world, plugins, "root0")
        before = program.stat()
        if change == "replaced":
            program.unlink()
        changed = program.with_name("extra") if change == "extended" else program
        changed.write_bytes(b"x" * before.st_size)
        os.utime(changed, ns=(before.st_atime_ns, before.st_mtime_ns))
        assert rejected_by_unit(world, plugins, "root0") == {"example.com/a/b/1.0.0"}
    assert not (world.tmp / "nyl-providers").exists()
