"""Bare mirrors of repositories other than the project's, such as a submodule or a separate repository for state.

`mirror` creates one in the cache, and returns a `Remote` that fetches into it. `offline_mirror` reads what was fetched
earlier, as for `--offline`. `persistent_mirror` stores the state that a command with `--local` has not yet pushed.

Mirrors are managed through GitPython's command API. Its `Repo` class is unsuitable because it reads the GIT_* variables
that Git sets for a hook, and its `Remote.fetch` depends on FETCH_HEAD, which concurrent fetches overwrite.
"""

import base64
import hashlib
import os
import re
import shutil
import tempfile
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path
from typing import TYPE_CHECKING

from nyl.core.structs import replace
from nyl.core.system import file_lock
from nyl.git.config import comparable_url
from nyl.git.local_refs import REF_FORMAT, parse_refs
from nyl.git.process import gitpython_commands, start_failed
from nyl.git.refs import check_url, is_local, without_credentials
from nyl.git.remote.network import NetworkCommand, run_network_command, succeeded, unavailable
from nyl.git.remote.remotes import FETCH_OPTIONS, Remote
from nyl.git.repository import Repository, project_url
from nyl.git.variables import DEFAULT_TIMEOUT

if TYPE_CHECKING:
    from git.cmd import Git

TOKEN_SECRET = "NYL_ACTION_GIT_TOKEN_SECRET"
"""The variable in which the Action passes `github.git_token`, the name of the secret that holds the token."""

_SHA256_DIGITS = 64

_BASIC_HEADER = re.compile(r"(?ai)authorization: basic ((?:[a-z\d+/]{4})*(?:[a-z\d+/]{2}[a-z\d+/=]=)?)")
"""Matches `AUTHORIZATION: basic <base64 of user:token>`."""
_TOKEN_VAR = "NYL_GIT_TOKEN"
_TOKEN_HELPER = f'!f() {{ [ "$1" != get ] || printf "username=x-access-token\\npassword=%s\\n" "${_TOKEN_VAR}"; }}; f'
"""A credential helper that reads the token from the environment, which keeps it out of arguments and files."""


def mirror(project: Repository, cache: Path, url: str, timeout: float = DEFAULT_TIMEOUT) -> Remote:
    """Return a remote that fetches into a dedicated repository under `cache`, creating it on first use.

    Relative paths start at the project root. Raises NYL-URL-REFUSED or NYL-REMOTE-UNAVAILABLE.
    """
    location = _absolute_url(project, check_url(url))
    git_dir = _persistent_path(project, location)
    if not (git_dir / "HEAD").exists():
        git_dir = _cache_path(cache, location)
    git_dir.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
    object_format = _format_if_exists(git_dir)
    if object_format is None:
        with file_lock(git_dir.with_suffix(".lock")):
            object_format = _format_if_exists(git_dir)  # Another process may have created the mirror first.
            if object_format is None:
                object_format = _remote_format(project, location, timeout)
                # A partly deleted cache can leave the mirror's directory behind, without its HEAD.
                shutil.rmtree(_cache_path(cache, location), ignore_errors=True)
                _create(project, location, git_dir, object_format)
    return _Mirror(_open(project, location, git_dir, object_format).with_gitpython(), location, timeout)


def offline_mirror(project: Repository, cache: Path, url: str) -> Remote:
    """Open a mirror offline, falling back to the project's repository if none exists. Raises NYL-URL-REFUSED."""
    location = _absolute_url(project, check_url(url))
    for git_dir in (_persistent_path(project, location), _cache_path(cache, location)):
        object_format = _format_if_exists(git_dir)
        if object_format is not None:
            return Remote(_open(project, location, git_dir, object_format), location)
    return Remote(project, location)


def persistent_mirror(project: Repository, cache: Path, url: str) -> Remote:
    """Open a persistent mirror offline, in the project's Git directory. Raises NYL-URL-REFUSED.

    It stores unpublished work, which must survive clearing the cache. It starts as a copy of the cached mirror, and
    `mirror` returns it from then on.
    """
    location = _absolute_url(project, check_url(url))
    git_dir = _persistent_path(project, location)
    cached = _cache_path(cache, location)
    git_dir.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
    with file_lock(git_dir.with_suffix(".lock")):
        object_format = _format_if_exists(git_dir) or _format_if_exists(cached) or project.object_format
        if not (git_dir / "HEAD").exists():
            _create(project, location, git_dir, object_format, copy_from=cached)
    return Remote(_open(project, location, git_dir, object_format), location)


def is_dependabot_run(environ: Mapping[str, str]) -> bool:
    """Return whether Dependabot started this GitHub job, which then receives only Dependabot secrets."""
    return environ.get("GITHUB_ACTOR") == "dependabot[bot]"


class _Mirror(Remote):
    """A remote that fetches through GitPython. Unlike the user's clone, a mirror may always omit history."""

    @property
    def may_be_shallow(self) -> bool:
        return True

    def _fetch_refspecs(self, refspecs: Sequence[str], options: Sequence[str]) -> None:
        _gitpython(self._run_fetch).fetch(*FETCH_OPTIONS, *options, "--", self._address, *refspecs, prune=True)

    def _read_refs(self, namespace: str) -> dict[str, str]:
        return parse_refs(_gitpython(self.repository.checked).for_each_ref(namespace, format=REF_FORMAT))


def _create(project: Repository, url: str, git_dir: Path, object_format: str, copy_from: Path | None = None) -> None:
    """Create a bare repository atomically, with the refs of `copy_from` if that repository exists."""
    staging = Path(tempfile.mkdtemp(prefix=f"{git_dir.name}.", dir=git_dir.parent))
    try:
        git = _gitpython(_open(project, url, staging, object_format).with_gitpython().checked)
        # Ignore the user's template and ref format. nyl can remove a killed fetch's locks only if refs are files.
        git(c="init.defaultRefFormat=files").init(
            bare=True, template="", object_format=object_format, initial_branch="none"
        )
        if copy_from and (copy_from / "HEAD").exists():
            git.fetch("--", str(copy_from), "+refs/*:refs/*", quiet=True, no_tags=True, update_shallow=True)
        staging.rename(git_dir)
    finally:
        shutil.rmtree(staging, ignore_errors=True)


def _gitpython(run: Callable[..., object]) -> "Git":
    """Return GitPython's command API, in which `git.fetch("origin")` calls `run("fetch", "origin")`."""
    try:
        return gitpython_commands(run)
    except OSError as error:
        raise start_failed(error) from error


def _open(project: Repository, url: str, git_dir: Path, object_format: str) -> Repository:
    gateway = project.gateway.with_config(_transport_settings(project, url))
    repository = Repository.open_bare(git_dir, object_format, gateway, project.clock, project.on_wait)
    repository.signing = replace(project.signing, is_required=False)
    return repository


def _transport_settings(project: Repository, url: str) -> list[tuple[str, str]]:
    """Return the HTTP, SSH, credential and URL rewrite settings that a mirror inherits from the project's clone.

    actions/checkout stores its token in a header for the whole server, which overrides all other credentials. For
    another repository on that server:

    * If NYL_GIT_TOKEN is set, a credential helper with that token replaces the header.
    * Otherwise, a header with the job's own token is removed. nyl's Action provides that token's digest.
    * Otherwise, the header has a token that the user passed to actions/checkout, and is kept.
    """
    settings = list(project.settings.transport())
    server = _other_repository_server(project, url)
    if server is None:
        return settings
    environ = project.gateway.variables
    header = f"http.{server}/.extraheader"
    if not environ.get(_TOKEN_VAR):
        job_token_digest = environ.get("NYL_ACTION_JOB_TOKEN_SHA256", "")

        def has_job_token(name: str, value: str) -> bool:
            return name == header and _token_digest(value) == job_token_digest

        return [setting for setting in settings if not has_job_token(*setting)]

    def has_any_token(name: str, value: str) -> bool:
        return name == header and _token_digest(value) is not None

    without_tokens = [setting for setting in settings if not has_any_token(*setting)]
    return [*without_tokens, *_token_helper_settings(project, server)]


def _token_helper_settings(project: Repository, server: str) -> list[tuple[str, str]]:
    """Return the settings with which Git uses NYL_GIT_TOKEN for a server."""
    helper = f"credential.{server}.helper"
    narrower = re.compile(rf"credential\.{re.escape(server)}/.+\.helper")
    kept = [(setting.name, setting.value) for setting in project.settings.settings if narrower.fullmatch(setting.name)]
    # The empty value disables all helpers so far, which would store the token on the runner. Those that are specific to
    # one owner or repository are added again, and take precedence over nyl's.
    return [(helper, ""), *kept, (helper, _TOKEN_HELPER)]


def _other_repository_server(project: Repository, url: str) -> str | None:
    """In GitHub Actions, return the server's URL if `url` is on it and is not the project's or the job's repository."""
    environ = project.gateway.variables
    server = environ.get("GITHUB_SERVER_URL", "").rstrip("/")
    if not server:
        return None

    def key(address: str) -> str:
        return comparable_url(project.settings.rewrite(address)).lower()  # GitHub ignores case

    own = (project_url(project) or "", f"{server}/{environ.get('GITHUB_REPOSITORY', '')}")
    is_on_server = key(url).startswith(comparable_url(server))
    return server if is_on_server and key(url) not in map(key, own) else None


def _token_digest(header: str) -> str | None:
    """Return the SHA-256 of the password in a basic authorization header, or None for any other header."""
    found = _BASIC_HEADER.fullmatch(header)
    return hashlib.sha256(base64.b64decode(found[1]).partition(b":")[2]).hexdigest() if found else None


def _persistent_path(project: Repository, location: str) -> Path:
    return project.common_dir / "nyl" / "repositories" / _directory_name(location)


def _cache_path(cache: Path, location: str) -> Path:
    return cache / "repositories" / _directory_name(location)


def _directory_name(location: str) -> str:
    return hashlib.sha256(location.encode()).hexdigest()[:32]


def _absolute_url(project: Repository, url: str) -> str:
    if "://" in url or not is_local(url):
        return url
    return os.path.normpath((project.root or project.git_dir) / url)


def _format_if_exists(git_dir: Path) -> str | None:
    """Return a repository's hash algorithm, or None if the repository does not exist."""
    if not (git_dir / "HEAD").exists():
        return None
    return "sha256" if "objectformat = sha256" in (git_dir / "config").read_text() else "sha1"


def _remote_format(project: Repository, url: str, timeout: float) -> str:
    """Detect the hash algorithm. For an empty repository, Git shows it only in the protocol trace."""
    shown = without_credentials(url)
    with tempfile.TemporaryDirectory() as empty:
        command = NetworkCommand(["ls-remote", "--", url], f"list the refs of {shown}", timeout)
        # Run outside the project's repository, where Git would also send the headers that a mirror must not get.
        outside = _open(project, url, Path(empty), project.object_format)
        result = run_network_command(outside.with_gitpython(), command).result
        if not succeeded(result):
            raise unavailable(shown, result, _token_fix(project, url))
        first_id = result.stdout.partition(b"\t")[0]
        is_sha256 = len(first_id) == _SHA256_DIGITS if first_id else b" object-format=sha256" in result.packets
    return "sha256" if is_sha256 else "sha1"


def _token_fix(project: Repository, url: str) -> str | None:
    """Return advice for a GitHub job that cannot access another repository over HTTP, or None in any other case."""
    if _other_repository_server(project, url) is None or not project.settings.rewrite(url).startswith("http"):
        return None
    environ = project.gateway.variables
    if is_dependabot_run(environ):
        secret = environ.get(TOKEN_SECRET)
        how = f"run `gh secret set {secret} --app dependabot`" if secret else "pass it with `github.git_token`"
        return f"store a valid read-only token as a Dependabot secret, because this run receives no others; {how}"
    if environ.get(_TOKEN_VAR):
        return f"check the URL, and that the token in `github.git_token` or {_TOKEN_VAR} has access and has not expired"
    return (
        "check the URL; for a private repository, store a token as a repository secret, set `github.git_token` in "
        "nyl.toml to its name, and run `nyl update github`"
    )
