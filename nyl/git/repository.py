"""Find a Git repository, and run commands in it.

    repository = Repository.discover(Path.cwd(), os.environ, clock)
    repository.checked("status", "--porcelain")

`open_bare` opens another Git directory, such as a *mirror*: nyl's bare copy of another repository. Every `Repository`
starts Git through a `Gateway`, which sets its environment variables.
"""

import os
import re
import shlex
import threading
from collections.abc import Callable, Mapping
from pathlib import Path

from msgspec import Struct

from nyl.core.clock import Clock
from nyl.core.codes import Code
from nyl.core.diagnostics import NylError
from nyl.core.structs import replace
from nyl.git.config import GitConfig, Identity, parse_config
from nyl.git.process import Gateway, GitCalls, GitResult, WaitNotice, command_failed
from nyl.git.signing import Signing

_ABSOLUTE_PATHS = "--path-format=absolute"
_SAFE_DIRECTORY = "safe.directory"
_OID = re.compile(r"[0-9a-f]{40}|[0-9a-f]{64}")


class _Layout(Struct, frozen=True):
    """A repository's directories and object format, as `git rev-parse` reports them."""

    git_dir: Path
    common_dir: Path
    object_format: str
    root: Path | None


class Repository:
    """A repository on disk. Safe to use from several threads."""

    def __init__(self, layout: _Layout, gateway: Gateway, clock: Clock, on_wait: WaitNotice) -> None:
        self._layout = layout
        self._config: GitConfig | None = None
        self._config_lock = threading.Lock()
        self.gateway = gateway
        self.clock = clock
        self.on_wait = on_wait
        self.signing = Signing(lambda: self.settings, self._cwd)

    @classmethod
    def discover(
        cls,
        start: Path,
        environ: Mapping[str, str],
        clock: Clock,
        on_wait: WaitNotice = lambda text: None,
        calls: GitCalls | None = None,
        is_cancelled: Callable[[], bool] = lambda: False,
    ) -> Repository:
        """Find the repository that contains `start`. Its slow transfers stop when `is_cancelled` returns True.

        Raises NYL-PROJECT-MISSING if there is none, or NYL-GIT-UNAVAILABLE if Git is missing, is older than 2.31 or
        distrusts the repository's owner.
        """
        if not start.is_dir():
            raise _no_repository(start)
        gateway = replace(Gateway.from_environ(environ, calls), is_cancelled=is_cancelled)
        # If another user owns the checkout, as in a container job, Git rejects it. Exempt only this repository.
        if root := _root_to_trust(start):
            gateway = gateway.with_config([(_SAFE_DIRECTORY, str(root))])
        return cls(_query_layout(start, gateway), gateway, clock, on_wait)

    @classmethod
    def open_bare(
        cls, git_dir: Path, object_format: str, gateway: Gateway, clock: Clock, on_wait: WaitNotice
    ) -> Repository:
        """Open a bare repository of a known format without starting Git."""
        return cls(_Layout(git_dir, git_dir, object_format, None), gateway, clock, on_wait)

    def with_deadline(self, deadline: float) -> Repository:
        """Return a copy whose network commands are not retried, and stop when `time.monotonic()` reaches `deadline`.

        The deadline also applies to the mirrors that are opened from the copy.
        """
        copy = Repository(self._layout, replace(self.gateway, deadline=deadline), self.clock, self.on_wait)
        copy.signing = self.signing
        return copy

    @property
    def root(self) -> Path | None:
        """The root of the working tree; None in a bare repository."""
        return self._layout.root

    @property
    def git_dir(self) -> Path:
        """The Git directory of this working tree."""
        return self._layout.git_dir

    @property
    def common_dir(self) -> Path:
        """The Git directory shared by all working trees."""
        return self._layout.common_dir

    @property
    def object_format(self) -> str:
        """`sha1` or `sha256`."""
        return self._layout.object_format

    @property
    def null_oid(self) -> str:
        """The all-zero object ID."""
        return "0" * (64 if self.object_format == "sha256" else 40)

    @property
    def is_shallow(self) -> bool:
        """Whether this is a shallow clone."""
        try:
            return (self.common_dir / "shallow").stat().st_size > 0
        except OSError:
            return False

    @property
    def may_be_partial(self) -> bool:
        """Whether this may be a partial clone. Rules out most clones without starting Git."""
        try:
            text = (self.common_dir / "config").read_bytes().lower()
        except OSError:
            return False
        return b"promisor" in text or b"partialclone" in text

    def would_fetch_history(self, revision: str) -> bool:
        """Check whether this is the ID of a commit that a shallow partial clone lacks.

        Looking it up would make Git fetch all of its ancestors and their trees, because lazy fetches have no depth.
        """
        if not (_OID.fullmatch(revision) and self.is_shallow and self.may_be_partial):
            return False
        # `--missing` disables lazy fetches.
        return not self.checked("rev-list", "--no-walk", "--ignore-missing", "--missing=allow-any", revision, "--")

    def git(
        self,
        *arguments: str,
        stdin: bytes = b"",
        timeout: float | None = None,
        cwd: Path | None = None,
        env: Mapping[str, str] | None = None,
    ) -> GitResult:
        """Run Git in the repository. `timeout` is in seconds; `env` adds environment variables."""
        return self.gateway.run(self.command(*arguments), cwd or self._cwd, stdin, timeout, env)

    def checked(
        self,
        *arguments: str,
        stdin: bytes = b"",
        timeout: float | None = None,
        cwd: Path | None = None,
        env: Mapping[str, str] | None = None,
    ) -> bytes:
        """Run Git and return its standard output. Raises NYL-GIT-FAILED on a non-zero exit code."""
        result = self.git(*arguments, stdin=stdin, timeout=timeout, cwd=cwd, env=env)
        if result.code != 0:
            raise command_failed(arguments, result)
        return result.stdout

    def command(self, *arguments: str) -> list[str]:
        """Prefix the arguments with options that select this repository from any working directory."""
        options = [f"--git-dir={self.git_dir}"]
        if self.root is not None:
            options.append(f"--work-tree={self.root}")
        return [*options, *arguments]

    def resolve(self, revision: str) -> str | None:
        """Resolve a revision to a commit ID. Return None for unknown or malformed revisions."""
        if not revision or revision.startswith("-") or "\0" in revision or self.would_fetch_history(revision):
            return None
        result = self.git("rev-parse", "--verify", "--quiet", "--end-of-options", revision + "^{commit}")
        return result.stdout.decode().strip() if result.code == 0 else None

    @property
    def settings(self) -> GitConfig:
        """The effective configuration, read once."""
        with self._config_lock:
            if self._config is None:
                self._config = parse_config(self.checked("config", "--list", "-z", "--show-scope", "--includes"))
            return self._config

    def config(self, name: str) -> str | None:
        """Return a setting such as `user.name`, or None."""
        return self.settings.get(name)

    def remote_url(self, name: str) -> str | None:
        """Return a remote's configured URL, or None."""
        return self.config(f"remote.{name}.url")

    def identity(self) -> Identity | None:
        """Return the author from author.* or user.* settings, or None. Unlike Git, never guess."""
        return self.settings.identity()

    @property
    def _cwd(self) -> Path:
        return self.root or self.git_dir


def _query_layout(start: Path, gateway: Gateway) -> _Layout:
    result = gateway.run(
        [
            "rev-parse",
            _ABSOLUTE_PATHS,
            "--git-dir",
            "--git-common-dir",
            "--show-object-format",
            "--is-inside-work-tree",
            "--show-toplevel",
        ],
        start,
    )
    lines = os.fsdecode(result.stdout).split("\n")
    if lines[0] == _ABSOLUTE_PATHS:  # Git before 2.31 does not know this option, and echoes it.
        raise NylError(
            Code.GIT_UNAVAILABLE,
            "The installed Git is too old.",
            "install Git 2.31 or newer; `git version` shows yours",
        )
    if len(lines) < 4:
        raise _unusable(start, result)
    git_dir, common_dir, object_format, inside = lines[:4]
    # In a bare repository, `--show-toplevel` fails after the first four lines are printed.
    root = Path(lines[4]) if inside == "true" and result.code == 0 else None
    return _Layout(Path(git_dir), Path(common_dir), object_format, root)


def _unusable(start: Path, result: GitResult) -> NylError:
    root = _repository_root(start.resolve())
    if root is None:
        return _no_repository(start)
    if _SAFE_DIRECTORY in result.stderr:  # Git names this setting in every language.
        trust = shlex.join(["git", "config", "--global", "--add", _SAFE_DIRECTORY, str(root)])
        return NylError(
            Code.GIT_UNAVAILABLE,
            f"The repository at {root} belongs to another user, whose scripts nyl would run with your credentials.",
            f"if you trust its owner, run `{trust}`",
        )
    return NylError(
        Code.GIT_UNAVAILABLE,
        f"Git cannot use the repository at {root}: {result.stderr}",
        f"fix the error reported by `git -C {shlex.quote(str(start))} status`",
    )


def _no_repository(start: Path) -> NylError:
    return NylError(
        Code.PROJECT_MISSING,
        f"{start} is not a directory in a Git repository.",
        "change to a repository, or create one with `git init` or `nyl init`",
    )


def _root_to_trust(start: Path) -> Path | None:
    """Return the repository's root if Git would reject its owner, although the user has chosen to work in it."""
    root = _repository_root(start.resolve())
    if root is None:
        return None
    marker = root / ".git" if (root / ".git").exists() else root / "HEAD"
    creator = marker.lstat().st_uid
    user = os.geteuid()
    # Anyone can create a repository in a shared parent such as /tmp.
    if creator not in (user, start.stat().st_uid):
        return None
    is_trusted_by_git = creator == user and root.lstat().st_uid == user
    return None if is_trusted_by_git else root


def _repository_root(start: Path) -> Path | None:
    for folder in (start, *start.absolute().parents):
        if (folder / ".git").exists() or ((folder / "HEAD").is_file() and (folder / "objects").is_dir()):
            return folder
    return None
