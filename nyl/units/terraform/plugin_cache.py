"""Share one cache of Terraform providers between all units on a machine.

The cache has a package, such as `registry.terraform.io/hashicorp/aws/5.0.0/linux_amd64`, for each provider, version
and platform. Concurrent `init` commands corrupt a cache, so each either locks the shared cache or gets a *private*
one, a temporary directory of symlinks to the shared packages.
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
    """Make the cache safe for one `init` of `module`. Raises TerraformError or OSError.

    The caller has already set the `cache_variables`. This yields the variables that override them, if any.

    Usually `init` runs in parallel with others. It keeps the shared cache locked instead in these cases:

    * It is expected to download providers, so other units should wait and reuse them.
    * The unit sets one of the `cache_variables` itself, so its choice of cache is kept.
    * The caller passes `exclusive`, for example because the pg backend cannot create its schema concurrently.
    """
    cache = _shared_cache(context)
    lock_file = module / LOCK_FILE
    first_init_marker = cache.with_name("plugins-used")  # Before the first `init`, the cache is empty.
    unit_configures_cache = not context.variables.keys().isdisjoint(cache_variables(context))
    # The unit's own cache, which may be relative to the module, or else the shared one.
    configured_cache = module / (context.variables.get("TF_PLUGIN_CACHE_DIR") or cache)
    with lock_plugin_cache(context):
        packages = _packages(cache)
        # Unless `readonly`, add checksums to `.terraform.lock.hcl`, so that it accepts the cached packages. The
        # provider versions whose packages it still rejects are returned.
        rejected = complete_lock_file(lock_file, configured_cache, cache.with_name(ARCHIVES), readonly=readonly)
        missing = {entry.name for entry in read_lock_file(lock_file)} - set(map(_without_platform, packages))
        expects_download = missing or rejected or not first_init_marker.exists()
        if exclusive or unit_configures_cache or expects_download:
            rejected_in_shared_cache = set() if unit_configures_cache else rejected
            yield from _locked_init(context, lock_file, packages, rejected_in_shared_cache)
            first_init_marker.touch()
            return
    yield from _parallel_init(context, packages)


def _locked_init(
    context: ExecutionContext, lock_file: Path, packages: set[str], rejected_versions: set[str]
) -> Iterator[Mapping[str, str]]:
    """Let `init` download providers while the caller has the cache locked.

    `init` would overwrite a package that `lock_file` rejects, although another unit may be running it. So if there are
    `rejected_versions`, `init` gets a private cache without them.
    """
    cache = _shared_cache(context)
    visible = {package for package in packages if _without_platform(package) not in rejected_versions}
    private = _private_cache(context, visible) if rejected_versions else None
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
