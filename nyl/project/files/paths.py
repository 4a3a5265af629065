"""Resolve and check local paths, and identify generated directories.

A local path is relative to the directory of nyl.toml, or to the repository root if it starts with `/`. It must stay
inside the repository.
"""

import posixpath
from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import Protocol

from nyl.core.codes import Code
from nyl.core.diagnostics import Location, NylError
from nyl.git.trees import TreeEntry
from nyl.project.config import ProjectConfig

INDEX = "_nyl/index.json"
"""The file that marks a directory as rendered output."""


class TreeEntries(Protocol):
    """The part of `WholeTree` that looks up entries."""

    name: str

    def entry(self, path: str) -> TreeEntry | None:
        """Return the file, symlink or submodule at a path; None for a directory or a missing path."""


def local_path(path: str, project_folder: str, location: Location | None = None) -> str:
    """Return the path relative to the repository root, without outer slashes; '' is the root.

    Raises NYL-PATH-REFUSED if it is invalid or outside the repository. Does not check existence or symlinks.
    """
    if "\0" in path or "\\" in path:
        raise _path_error(path, "contains a backslash or NUL character", location)
    parts = [] if path.startswith("/") else [part for part in project_folder.split("/") if part]
    for part in path.split("/"):
        if part in ("", "."):
            continue
        if part == "..":
            if not parts:
                raise _path_error(path, "is outside the repository", location)
            parts = parts[:-1]
        else:
            parts = [*parts, part]
    if any(part.casefold() == ".git" for part in parts):
        raise _path_error(path, "is inside a .git directory", location)
    return "/".join(parts)


def _path_error(path: str, reason: str, location: Location | None) -> NylError:
    start = f"{location}: the" if location else "The"
    return NylError(
        Code.PATH_REFUSED,
        f"{start} path {path!r} {reason}.",
        "use a path relative to the directory of nyl.toml, or start it with `/` for the repository root",
        location=location,
    )


def local_file(tree: TreeEntries, folder: str, path: str, vendor_folder: str | None = None) -> str:
    """Resolve a path like `regular_file`, but raise NYL-PATH-REFUSED for rendered and vendored files."""
    resolved = regular_file(tree, folder, path)
    generated = generated_folder(tree, folder, resolved, vendor_folder)
    if generated is not None:
        message = f"The path {path} is inside the generated directory {generated}."
        raise NylError(Code.PATH_REFUSED, message, "use a source file outside that directory")
    return resolved


def regular_file(tree: TreeEntries, folder: str, path: str) -> str:
    """Resolve a local path to a regular file. `folder` is the project directory.

    Raises NYL-PATH-REFUSED if the path leaves the repository or crosses a symlink or submodule, and NYL-SOURCE-INPUT if
    the file is missing or ignored.
    """
    resolved = local_path(path, folder)
    for prefix in (*ancestor_directories(resolved), resolved):
        entry = tree.entry(prefix)
        if entry is not None and not entry.is_regular:
            kind = "symlink" if entry.is_symlink else "submodule"
            fix = "use the symlink's target path" if entry.is_symlink else "copy the file into this repository"
            raise NylError(Code.PATH_REFUSED, f"The path {path} passes through the {kind} {prefix}.", fix)
    if tree.entry(resolved) is None:
        message = f"File {path} was not found in {tree.name}: it is missing, ignored by Git or a directory."
        raise NylError(Code.SOURCE_INPUT, message, "correct the path, or add the file to Git")
    return resolved


def check_no_symlink(root: Path, name: str | Path, fix: str) -> None:
    """Raise NYL-PATH-REFUSED if the path is a symlink, or leaves `root` through one."""
    path = root / name
    if path.is_symlink() or not path.parent.resolve().is_relative_to(root.resolve()):
        message = f"Cannot write {name}: its path contains a symlink."
        raise NylError(Code.PATH_REFUSED, message, fix, location=Location(str(name)))


def excluded_directories(files: Iterable[str], project_folder: str, config: ProjectConfig) -> tuple[str, ...]:
    """Return the directories that discovery skips, with trailing slashes: cache, vendor and rendered output."""
    configured = [_directory_prefix(project_folder, path) for path in (config.cache_dir, config.vendor.path)]
    return (*configured, *output_folders(files, project_folder))


def output_folders(files: Iterable[str], project_folder: str) -> tuple[str, ...]:
    """Return the rendered output directories, with trailing slashes.

    For a tree rendered into the project directory only `_nyl/` counts, so that it does not hide the project.
    """
    outputs = [file.removesuffix(INDEX) for file in files if file.endswith(f"/{INDEX}") or file == INDEX]
    project = f"{project_folder}/" if project_folder else ""
    return tuple(f"{project}_nyl/" if folder == project else folder for folder in outputs)


def _directory_prefix(project_folder: str, path: str) -> str:
    return posixpath.normpath(posixpath.join(project_folder, path)) + "/"


def generated_folder(tree: TreeEntries, folder: str, path: str, vendor_folder: str | None) -> str | None:
    """Return the rendered output or vendor directory that contains a path, if any.

    A tree that is rendered into the project directory or above it contains the project's own files too, so only its
    `_nyl` counts as generated. `output_folders` makes this exception for the project directory alone.
    """
    if vendor_folder and path.startswith(f"{vendor_folder}/"):
        return vendor_folder
    project_and_parents = {"", folder, *ancestor_directories(folder)}
    for parent in ("", *ancestor_directories(path)):
        if tree.entry(posixpath.join(parent, INDEX)) is None:
            continue
        generated = posixpath.join(parent, "_nyl") if parent in project_and_parents else parent
        if path.startswith(f"{generated}/"):
            return generated
    return None


def ancestor_directories(path: str) -> Iterator[str]:
    """Yield a path's parent directories, outermost first, excluding the root."""
    parts = path.split("/")
    return ("/".join(parts[:count]) for count in range(1, len(parts)))
