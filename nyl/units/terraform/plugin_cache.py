"""Share one cache of Terraform providers between all units on a machine.

The cache has a package, such as `registry.terraform.io/hashicorp/aws/5.0.0/linux_amd64`, for each provider, version
and platform. Concurrent `init` commands corrupt a cache, so each runs inside `plugin_cache_for_init`.
"""

import os
import re
import shutil
import tempfile
import time
from collections.abc import Iterator, Mapping
from contextlib import AbstractContextManager, contextmanager
from pathlib import Path

from nyl.core.system import file_lock
from nyl.git.worktree.scans import remove
from nyl.units.driver import ExecutionContext
from nyl.units.terraform.checksums import complete_lock_file, keeping_archives, read_lock_file
from nyl.units.terraform.error import TerraformError

LOCK_FILE = ".terraform.lock.hcl"
ARCHIVES = "archives"
"""The directory of the providers' zip files, from which nyl computes checksums that a lock file lacks.

It is beside the plugin cache, and each file is named after its SHA-256.
"""
_PROVIDER = re.compile(r'^\s*provider\s+"([^"]+)"', re.MULTILINE)
"""Matches `provider "registry.terraform.io/hashicorp/aws"` in a lock file."""


@contextmanager
def plugin_cache_for_init(
    context: ExecutionContext, module: Path, *, exclusive: bool, readonly: bool = False
) -> Iterator[Mapping[str, str]]:
    """Yield the environment variables that give an `init` safe use of the cache. Raises TerraformError or OSError.

    Usually `init` runs in parallel with others, on a *private* cache of symlinks to the shared packages. It keeps the
    shared cache locked instead in these cases:

    * It is expected to download providers, so other units should wait and reuse them. This includes the first `init`
      on a machine, and one whose lock file lists a provider that the cache cannot supply.
    * The unit sets one of the `cache_variables` itself, so its choice of cache is kept.
    * The caller passes `exclusive`, for example because the pg backend cannot create its schema concurrently.

    Unless `readonly`, the module's lock file gets the checksums that `init` needs to accept the cached packages.
    """
    cache = _shared_cache(context)
    lock_file = module / LOCK_FILE
    first_init_marker = cache.with_name("plugins-used")
    archives = cache.with_name(ARCHIVES)
    unit_configures_cache = not context.variables.keys().isdisjoint(cache_variables(context))
    # The unit's own cache, which may be relative to the module, or else the shared one.
    configured_cache = module / (context.variables.get("TF_PLUGIN_CACHE_DIR") or cache)
    with lock_plugin_cache(context):
        packages = _packages(cache)
        # A provider version is *mismatched* if it is cached, but the lock file does not accept the cached package.
        mismatched = complete_lock_file(lock_file, configured_cache, archives, readonly=readonly)
        cached_versions = set(map(_without_platform, packages))
        missing = {entry.name for entry in read_lock_file(lock_file)} - cached_versions
        needs_download = missing or mismatched
        is_first_init = not first_init_marker.exists()
        if exclusive or unit_configures_cache or needs_download or is_first_init:  # `init` runs with the lock held.
            private = None
            if mismatched and not unit_configures_cache:
                # `init` would overwrite a mismatched package that another unit may be running. Hide it from `init`.
                usable = {package for package in packages if _without_platform(package) not in mismatched}
                private = _private_cache(context, usable)
            with keeping_archives(lock_file, archives, Path(context.variables["TMPDIR"])):
                yield {"TF_PLUGIN_CACHE_DIR": str(private)} if private else {}
            if private:
                _copy_downloads(private, cache)
            first_init_marker.touch()
            return
    # No download is expected, so this `init` runs without the lock. If it downloads a package anyway, share that.
    private = _private_cache(context, packages)
    yield {"TF_PLUGIN_CACHE_DIR": str(private)}
    if _packages(private) - packages:
        with lock_plugin_cache(context):
            _copy_downloads(private, cache)


def locked_providers(module: Path) -> frozenset[str]:
    """Return the provider addresses in a module's lock file, if it has one."""
    return frozenset(_PROVIDER.findall(_lock_file_text(module)))


def cache_variables(context: ExecutionContext) -> Mapping[str, str]:
    """Return the environment variables that enable the shared plugin cache.

    By default `init` overwrites a cached provider that is not in the lock file, even while another unit runs it. The
    `MAY_BREAK` variable makes it reuse the provider. The lock file that this may break is discarded with the checkout.
    """
    return {"TF_PLUGIN_CACHE_DIR": str(_shared_cache(context)), "TF_PLUGIN_CACHE_MAY_BREAK_DEPENDENCY_LOCK_FILE": "1"}


@contextmanager
def lock_plugin_cache(context: ExecutionContext) -> Iterator[None]:
    """Lock the plugin cache. Raises TerraformError or OSError.

    An interrupted download can leave a truncated package, and a module without a lock file has no checksum to detect
    that. A journal therefore lists the packages from before the `with` block, and is deleted if the block succeeds.
    If the block raises or the process dies, the next caller finds the journal and deletes every unlisted package.
    """
    cache = _shared_cache(context)
    cache.mkdir(mode=0o700, parents=True, exist_ok=True)
    journal = cache.with_name("complete-plugins")
    with lock_cache_directory(cache.parent, context):
        packages = _packages(cache)
        if journal.exists():
            for package in packages.difference(journal.read_text("utf-8").splitlines()):
                remove(cache / package)
        else:
            draft = journal.with_suffix(".new")
            draft.write_text("\n".join(packages), "utf-8")
            draft.replace(journal)
        yield
        journal.unlink()


def lock_cache_directory(folder: Path, context: ExecutionContext) -> AbstractContextManager[None]:
    """Lock a cache, because concurrent `init` commands corrupt it. Raises TerraformError if interrupted."""
    return file_lock(folder / "lock", check=lambda: _raise_if_stopped(context))


def _lock_file_text(module: Path) -> str:
    file = module / LOCK_FILE
    return file.read_text("utf-8", "replace") if file.is_file() else ""


def _shared_cache(context: ExecutionContext) -> Path:
    return context.cache / "terraform" / "plugins"


def _packages(cache: Path) -> set[str]:
    """List a cache's packages as `host/namespace/type/version/platform`."""
    return {path.relative_to(cache).as_posix() for path in cache.glob("*/*/*/*/*") if path.is_dir()}


def _without_platform(package: str) -> str:
    return package.rpartition("/")[0]


def _private_cache(context: ExecutionContext, packages: set[str]) -> Path:
    """Create a private cache with links to packages of the shared one."""
    private = Path(tempfile.mkdtemp(prefix="plugins-", dir=context.temporary))
    for package in packages:
        (private / package).parent.mkdir(parents=True, exist_ok=True)
        (private / package).symlink_to(_shared_cache(context) / package)
    return private


def _copy_downloads(private: Path, cache: Path) -> None:
    for package in _packages(private):
        if not (private / package).is_symlink() and not os.path.lexists(cache / package):
            shutil.copytree(private / package, cache / package)


def _raise_if_stopped(context: ExecutionContext) -> None:
    if context.cancellation.cancelled:
        raise TerraformError(
            "the run was cancelled while waiting for another unit's `init` to release the plugin cache",
            interrupted=True,
        )
    if context.deadline is not None and time.monotonic() >= context.deadline:
        raise TerraformError(
            "the unit timed out while waiting for another unit's `init` to release the plugin cache", interrupted=True
        )
