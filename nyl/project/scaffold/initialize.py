"""Write a starter project: an environment with two units, a Kubernetes target with one Release, or only settings."""

import os
from collections.abc import Mapping, Sequence
from pathlib import Path

from msgspec import Struct
lazy from git import GitError, Repo  # noqa: TID251 -- only `nyl init --kubernetes` loads it

from nyl.core.codes import Code
from nyl.core.diagnostics import Location, NylError, NylErrors
from nyl.core.structs import replace
from nyl.git.process import Gateway
from nyl.project.config import FILE_NAME
from nyl.project.files.paths import check_no_symlink

_TEMPLATES = Path(__file__).parent / "templates"
_KUBERNETES = Path(__file__).parent / "kubernetes/templates"
_TEMPLATE_SUFFIXES = (".yaml", ".toml", ".txt")
_LOCAL_PUBLICATION = (
    b"    repository: {repoURL: .}  # This repository has no remote. Remove the line after adding one.\n"
)
_TARGET = "targets/dev.yaml"
_IGNORE = ".gitignore"
_CACHE = ".nyl/"


class Initialized(Struct, frozen=True):
    """The result of `initialize`. Paths are relative to `folder`."""

    folder: Path
    written: tuple[str, ...]
    repository_created: bool
    ignored: tuple[str, ...] = ()
    """Written files that a global or parent ignore rule matches. Adding them requires `git add --force`."""
    is_kubernetes: bool = False
    is_empty: bool = False
    """Whether the project was created without examples."""


def initialize(folder: Path, environ: Mapping[str, str]) -> Initialized:
    """Write a starter project, add the cache to .gitignore, and run `git init` if needed.

    Raises NYL-FILE-EXISTS or, for a symlink, NYL-PATH-REFUSED before writing any file.
    """
    return _write_project(folder, _template_files(_TEMPLATES), environ)


def initialize_empty(folder: Path, environ: Mapping[str, str]) -> Initialized:
    """Like `initialize`, but write no examples."""
    return replace(_write_project(folder, _settings_file(), environ), is_empty=True)


def initialize_kubernetes(folder: Path, environ: Mapping[str, str]) -> Initialized:
    """Like `initialize`, but write a target, a group and a Release. An existing nyl.toml is kept."""
    files = _template_files(_KUBERNETES)
    if not (folder / FILE_NAME).is_file():
        files |= _settings_file()
    if not _has_remote(folder, environ):
        files[_TARGET] += _LOCAL_PUBLICATION  # The file ends with the target's `spec.publication`.
    return replace(_write_project(folder, files, environ), is_kubernetes=True)


def with_written(project: Initialized, names: Sequence[str], environ: Mapping[str, str]) -> Initialized:
    """Add files that a later step wrote to the result."""
    ignored = (*project.ignored, *_ignored(project.folder, names, environ))
    return replace(project, written=(*project.written, *names), ignored=ignored)


def _write_project(folder: Path, files: Mapping[str, bytes], environ: Mapping[str, str]) -> Initialized:
    _reject_existing(folder, files)
    for name in (*files, _IGNORE):
        check_no_symlink(folder, name, "remove the symlink, or use another directory: nyl init DIR")
    folder.mkdir(parents=True, exist_ok=True)
    created = _init_repository(folder, environ)
    for name, data in files.items():
        _write_new(folder / name, data)
    changed_gitignore = _ignore_cache(folder / _IGNORE)
    written = (*sorted(files), *((_IGNORE,) if changed_gitignore else ()))
    return Initialized(folder, written, created, _ignored(folder, written, environ))


def _settings_file() -> dict[str, bytes]:
    return {FILE_NAME: (_TEMPLATES / FILE_NAME).read_bytes()}


def _template_files(directory: Path) -> dict[str, bytes]:
    paths = sorted(path for path in directory.rglob("*") if path.is_file() and path.suffix in _TEMPLATE_SUFFIXES)
    return {path.relative_to(directory).as_posix(): path.read_bytes() for path in paths}


def _reject_existing(folder: Path, files: Mapping[str, bytes]) -> None:
    paths = [folder / name for name in sorted(files)]
    parents = dict.fromkeys(parent for path in paths for parent in path.parents)
    existing = [path for path in paths if os.path.lexists(path)]
    blocked = [path for path in parents if os.path.lexists(path) and not path.is_dir()]
    problems = [
        NylError(
            Code.FILE_EXISTS,
            f"{conflict} already exists, and `nyl init` does not overwrite files.",
            "use another directory: nyl init DIR",
            location=Location(str(conflict)),
        )
        for conflict in (*blocked, *existing)
    ]
    if problems:
        raise NylErrors(problems)


def _is_in_repository(folder: Path, environ: Mapping[str, str]) -> bool:
    return Gateway.from_environ(environ).run(["rev-parse", "--git-dir"], folder).code == 0


def _has_remote(folder: Path, environ: Mapping[str, str]) -> bool:
    """Return whether `folder`, which need not exist yet, is in a repository with a remote."""
    existing_folder = next(path for path in (folder, *folder.parents) if path.is_dir())
    if not _is_in_repository(existing_folder, environ):
        return False
    try:
        with Repo(existing_folder.resolve(), search_parent_directories=True) as repository:
            # `Repo.remotes` runs `git config list`, which Git 2.39 lacks.
            return bool(repository.git.remote())
    except GitError as error:
        fix = "run `git remote` in that directory to diagnose the error"
        raise NylError(Code.GIT_FAILED, f"Cannot list the remotes of {existing_folder}: {error}", fix) from error


def _init_repository(folder: Path, environ: Mapping[str, str]) -> bool:
    if _is_in_repository(folder, environ):
        return False
    result = Gateway.from_environ(environ).run(["init", "--quiet"], folder)
    if result.code != 0:
        fix = "run `git init` in that directory to diagnose the error"
        raise NylError(Code.GIT_FAILED, f"git init in {folder} failed: {result.stderr}", fix)
    return True


def _ignored(folder: Path, names: Sequence[str], environ: Mapping[str, str]) -> tuple[str, ...]:
    stdin = "\0".join(names).encode()
    result = Gateway.from_environ(environ).run(["check-ignore", "-z", "--stdin"], folder, stdin)
    ignored = os.fsdecode(result.stdout).split("\0")
    return tuple(name for name in names if name in ignored)


def _write_new(path: Path, data: bytes) -> None:
    path.parent.mkdir(parents=True, exist_ok=True)
    try:
        with path.open("xb") as file:
            file.write(data)
    except FileExistsError:
        fix = "wait for the other process to finish, or use another directory: nyl init DIR"
        message = f"Another process created {path} during `nyl init`. The file was not overwritten."
        raise NylError(Code.FILE_EXISTS, message, fix, location=Location(str(path))) from None


def _ignore_cache(path: Path) -> bool:
    """Append the cache directory to .gitignore. Return False if it is already listed."""
    text = path.read_bytes() if path.exists() else b""
    if _CACHE.encode() in (line.strip().lstrip(b"/") for line in text.splitlines()):
        return False
    separator = b"" if not text or text.endswith(b"\n") else b"\n"
    with path.open("ab") as file:
        file.write(separator + _CACHE.encode() + b"\n")
    return True
