"""Bare mirrors of repositories other than the project's, such as a submodule or a separate repository for state.

A mirror is *cached*, and may be deleted at any time, or *persistent*, in the project's Git directory. Each of these
functions returns a `Remote`, and uses the persistent mirror if there is one:

    function            purpose                                     without a persistent mirror
    mirror              fetching                                    opens or creates the cached mirror
    offline_mirror      reading earlier fetches, for `--offline`    opens the cached mirror, or the project's repository
    persistent_mirror   storing unpushed state, for `--local`       creates one, as a copy of the cached mirror
"""

import hashlib
import os
import shutil
import tempfile
from pathlib import Path

from nyl.core.structs import replace
from nyl.core.system import file_lock
from nyl.git.refs import check_url, is_local, without_credentials
from nyl.git.remote.mirror_credentials import token_fix, transport_settings
from nyl.git.remote.network import NetworkCommand, run_network_command, succeeded, unavailable
from nyl.git.remote.remotes import Remote
from nyl.git.repository import Repository
from nyl.git.variables import DEFAULT_TIMEOUT

_SHA256_DIGITS = 64


def mirror(project: Repository, cache: Path, url: str, timeout: float = DEFAULT_TIMEOUT) -> Remote:
    """Return a remote that fetches into a dedicated repository under `cache`, creating it on first use.

    Relative paths start at the project root. Raises NYL-URL-REFUSED or NYL-REMOTE-UNAVAILABLE.
    """
    url = _absolute_url(project, check_url(url))
    git_dir = _persistent_path(project, url)
    if not (git_dir / "HEAD").exists():
        git_dir = _cached_path(cache, url)
    git_dir.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
    object_format = _existing_object_format(git_dir)
    if object_format is None:
        with file_lock(git_dir.with_suffix(".lock")):
            object_format = _existing_object_format(git_dir)  # Another process may have created the mirror first.
            if object_format is None:
                object_format = _remote_object_format(project, url, timeout)
                # A partly deleted cache can leave the mirror's directory behind, without its HEAD.
                shutil.rmtree(_cached_path(cache, url), ignore_errors=True)
                _create(project, url, git_dir, object_format)
    return _Mirror(_open(project, url, git_dir, object_format), url, timeout)


def offline_mirror(project: Repository, cache: Path, url: str) -> Remote:
    """Open a mirror offline, falling back to the project's repository if none exists. Raises NYL-URL-REFUSED."""
    url = _absolute_url(project, check_url(url))
    for git_dir in (_persistent_path(project, url), _cached_path(cache, url)):
        object_format = _existing_object_format(git_dir)
        if object_format is not None:
            return Remote(_open(project, url, git_dir, object_format), url)
    return Remote(project, url)


def persistent_mirror(project: Repository, cache: Path, url: str) -> Remote:
    """Open a mirror offline for unpushed work, which must survive clearing the cache. Raises NYL-URL-REFUSED."""
    url = _absolute_url(project, check_url(url))
    git_dir = _persistent_path(project, url)
    cached = _cached_path(cache, url)
    git_dir.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
    with file_lock(git_dir.with_suffix(".lock")):
        object_format = _existing_object_format(git_dir) or _existing_object_format(cached) or project.object_format
        if not (git_dir / "HEAD").exists():
            _create(project, url, git_dir, object_format, copy_from=cached)
    return Remote(_open(project, url, git_dir, object_format), url)


class _Mirror(Remote):
    """A remote that fetches into a mirror. Unlike the user's clone, a mirror may always omit history."""

    @property
    def may_be_shallow(self) -> bool:
        return True


def _create(project: Repository, url: str, git_dir: Path, object_format: str, copy_from: Path | None = None) -> None:
    """Create a bare repository atomically, with the refs of `copy_from` if that repository exists."""
    staging = Path(tempfile.mkdtemp(prefix=f"{git_dir.name}.", dir=git_dir.parent))
    try:
        repository = _open(project, url, staging, object_format)
        # Ignore the user's template and ref format. nyl can remove a killed fetch's locks only if refs are files.
        options = ("--bare", "--template=", f"--object-format={object_format}", "--initial-branch=none")
        repository.checked("-c", "init.defaultRefFormat=files", "init", *options)
        if copy_from and (copy_from / "HEAD").exists():
            fetch = ("fetch", "--quiet", "--no-tags", "--update-shallow")
            repository.checked(*fetch, "--", str(copy_from), "+refs/*:refs/*")
        staging.rename(git_dir)
    finally:
        shutil.rmtree(staging, ignore_errors=True)


def _open(project: Repository, url: str, git_dir: Path, object_format: str) -> Repository:
    """Open a mirror with the project's network settings. Its commits do not have to be signed."""
    gateway = project.gateway.with_config(transport_settings(project, url))
    repository = Repository.open_bare(git_dir, object_format, gateway, project.clock, project.on_wait)
    repository.signing = replace(project.signing, is_required=False)
    return repository


def _persistent_path(project: Repository, url: str) -> Path:
    return project.common_dir / "nyl" / "repositories" / _directory_name(url)


def _cached_path(cache: Path, url: str) -> Path:
    return cache / "repositories" / _directory_name(url)


def _directory_name(url: str) -> str:
    return hashlib.sha256(url.encode()).hexdigest()[:32]


def _absolute_url(project: Repository, url: str) -> str:
    """Resolve a relative path, such as `../state.git`, from the project's root. Other URLs are unchanged."""
    if "://" in url or not is_local(url):
        return url
    return os.path.normpath((project.root or project.git_dir) / url)


def _existing_object_format(git_dir: Path) -> str | None:
    """Return a repository's hash algorithm, `sha1` or `sha256`, or None if the repository does not exist."""
    if not (git_dir / "HEAD").exists():
        return None
    return "sha256" if "objectformat = sha256" in (git_dir / "config").read_text() else "sha1"


def _remote_object_format(project: Repository, url: str, timeout: float) -> str:
    """Detect the hash algorithm. For an empty repository, Git shows it only in the protocol trace."""
    shown = without_credentials(url)
    with tempfile.TemporaryDirectory() as empty:
        command = NetworkCommand(["ls-remote", "--", url], f"list the refs of {shown}", timeout)
        # Run in an empty directory. In the project, Git would send its `http.extraHeader` token to this repository.
        outside = _open(project, url, Path(empty), project.object_format)
        result = run_network_command(outside, command).result
        if not succeeded(result):
            raise unavailable(shown, result, token_fix(project, url))
        first_id = result.stdout.partition(b"\t")[0]
        is_sha256 = len(first_id) == _SHA256_DIGITS if first_id else b" object-format=sha256" in result.packets
    return "sha256" if is_sha256 else "sha1"
