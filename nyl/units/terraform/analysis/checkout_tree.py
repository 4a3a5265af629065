"""Let the evaluator read a unit's checkout, which also has the files that `spec.prepare` has generated."""

import os
from collections.abc import Callable, Iterable
from pathlib import Path
from typing import Any

from nyl.units.source_tree import ResolvedPath, SourceTree
from nyl.units.terraform.analysis.file_reads import SYMLINK


class CheckoutTree(SourceTree):
    """The files of a checkout, as far as evaluating a configuration needs them."""

    def __init__(self, root: Path) -> None:
        self._root = root
        self._remembered = {}

    def files(self, directory: str = "", *, recursive: bool = True) -> list[str]:
        """List the files in a directory."""
        if recursive:
            return sorted(path for path, _ in self.modes(directory))
        entries = (self._root / directory).iterdir() if self.is_directory(directory) else ()
        return sorted(str(path.relative_to(self._root)) for path in entries if path.is_symlink() or path.is_file())

    def is_directory(self, path: str) -> bool:
        """Return whether a path is a directory, following symlinks."""
        return os.path.isdir(self._root / path)  # noqa: PTH112 (Path raises if the name is too long)

    def is_file(self, path: str) -> bool:
        """Return whether a path is a file, following symlinks."""
        return os.path.isfile(self._root / path)  # noqa: PTH113

    def mode(self, path: str) -> str | None:
        """Return a regular file's mode for any file."""
        return "100644" if self.is_file(path) else None

    def modes(self, directory: str) -> list[tuple[str, str]]:
        """List the files and symlinks under a directory with their modes."""
        entries = (self._root / directory).rglob("*") if self.is_directory(directory) else ()
        found = (path for path in entries if path.is_symlink() or path.is_file())
        return [(str(path.relative_to(self._root)), SYMLINK if path.is_symlink() else "100644") for path in found]

    def submodules_above(self, path: str) -> list[str]:
        """Return nothing, because a checked-out submodule is an ordinary directory."""
        return []

    def resolve(self, path: str) -> ResolvedPath:
        """Resolve a path, without reporting the symlinks on the way."""
        real = os.path.relpath(os.path.realpath(self._root / path), self._root)
        is_outside = real.split("/")[0] == ".."
        if is_outside:
            return ResolvedPath(None, ())
        return ResolvedPath("" if real == "." else real, ())

    def parse(self, namespace: str, paths: Iterable[str], parser: Callable[[bytes], Any]) -> dict[str, Any]:
        """Return `parser(content)` for each path that is a file, without a cache."""
        return {path: parser((self._root / path).read_bytes()) for path in paths if self.is_file(path)}
