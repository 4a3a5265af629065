"""Share one cache of Terraform providers between all units on a machine.

The cache has a *package*, such as `registry.terraform.io/hashicorp/aws/5.0.0/linux_amd64`, for each provider, version
and platform. Concurrent `init` commands corrupt a cache. So `init` runs while the shared cache is locked, or with a
*private* cache, or both. A private cache is a temporary directory of symlinks to the shared packages.

The *lock file* is unrelated to that lock. It is a module's `.terraform.lock.hcl`, which lists its providers' checksums.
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
"""The directory of the providers' zip files, from which nyl computes checksums that a lock file lacks."""
_PROVIDER = re.compile(r'^\s*provider\s+"([^"]+)"', re.MULTILINE)
"""Matches `provider "registry.terraform.io/hashicorp/aws"` in a lock file."""


@contextmanager
def plugin_cache_for_init(
    context: ExecutionContext, module: Path, *, exclusive: bool, readonly: bool = False
) -> Iterator[Mapping[str, str]]:
    """Make the cache safe for one `init` of `module`. Raises TerraformError or OSError.

    Run `init` in the `with` block, with the `cache_variables` and then the yielded variables, which override them.
    Unless `readonly` is set, this adds checksums to the module's lock file, so that it accepts the cached packages.

    Usually `init` runs in parallel with others. The shared cache stays locked instead in these cases:

    * `init` is expected to download providers, so other units should wait and reuse them.
    * The unit sets one of the `cache_variables` itself, so its choice of cache is kept.
    * The caller passes `exclusive`, for example because the pg backend cannot create its schema concurrently.
    """
    shared = _shared_cache(context)
    lock_file = module / LOCK_FILE
    first_init_marker = shared.with_name("plugins-used")  # Before the first `init`, the cache is empty.
    unit_configures_cache = not context.variables.keys().isdisjoint(cache_variables(context))
    cache_in_use = module / (context.variables.get("TF_PLUGIN_CACHE_DIR") or shared)  # It may be a relative path.
    with lock_plugin_cache(context):
        packages = _packages(shared)
        # `rejected` has the provider versions whose packages in `cache_in_use` match no checksum in the lock file.
        rejected = complete_lock_file(lock_file, cache_in_use, shared.with_name(ARCHIVES), readonly=readonly)
        missing = {entry.name for entry in read_lock_file(lock_file)} - set(map(_without_platform, packages))
        expects_download = missing or rejected or not first_init_marker.exists()
        if exclusive or unit_configures_cache or expects_download:
            # If the unit configures the cache, pass no rejected versions, because a private cache would override it.
            rejected_in_shared_cache = set() if unit_configures_cache else rejected
            yield from _locked_init(context, lock_file, packages, rejected_in_shared_cache)  # runs `init`, locked
            first_init_marker.touch()
            return
    yield from _parallel_init(context, packages)  # runs `init`, after the lock was released


def _locked_init(
    context: ExecutionContext, lock_file: Path, packages: set[str], rejected_versions: set[str]
) -> Iterator[Mapping[str, str]]:
    """Let `init` download providers while the caller has the cache locked.

    If there are `rejected_versions`, `init` gets a private cache without them, because it would overwrite a package
    that another unit may be running. Its downloads are shared afterwards, but never replace a shared package.
    """
    cache = _shared_cache(context)
    visible = {package for package in packages if _without_platform(package) not in rejected_versions}
    private = _private_cache(context, visible) if rejected_versions else None
    # `init` downloads zip files to TMPDIR, and deletes them after unpacking. Save them in `ARCHIVES` first.
    with keeping_archives(lock_file, cache.with_name(ARCHIVES), Path(context.variables["TMPDIR"])):
        yield {"TF_PLUGIN_CACHE_DIR": str(private)} if private else {}
    if private:
        _copy_downloads(private, cache)


def _parallel_init(context: ExecutionContext, packages: set[str]) -> Iterator[Mapping[str, str]]:
    """Give `init` a private cache, which needs no lock. If it downloads a package after all, share that."""
    private = _private_cache(context, packages)
    yield {"TF_PLUGIN_CACHE_DIR": str(private)}
    if _packages(private) - packages:
        with lock_plugin_cache(context):
            _copy_downloads(private, _shared_cache(context))


def locked_providers(module: Path) -> frozenset[str]:
    """Return the provider addresses in a module's lock file, if it has one."""
    file = module / LOCK_FILE
    text = file.read_text("utf-8", "replace") if file.is_file() else ""
    return frozenset(_PROVIDER.findall(text))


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
    waiting = "while waiting for another unit's `init` to release the plugin cache"
    if context.cancellation.cancelled:
        raise TerraformError(f"the run was cancelled {waiting}", interrupted=True)
    if context.deadline is not None and time.monotonic() >= context.deadline:
        raise TerraformError(f"the unit timed out {waiting}", interrupted=True)
