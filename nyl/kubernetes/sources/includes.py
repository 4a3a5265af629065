"""Match a Release's `spec.include` globs, and find uncommitted changes that affect rendering."""

import posixpath
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence

lazy from pathspec import PathSpec

from nyl.core.codes import Code
from nyl.core.diagnostics import Location, NylError, Problems
from nyl.git.worktree.status import Changed, ChangeKind
from nyl.project.files.paths import output_folders
from nyl.project.files.trees import WholeTree

SUFFIXES = (".yaml", ".yml", ".json")
_WILD = frozenset("*?[")


class IncludeGlobs:
    """Matches one Release's include globs."""

    def __init__(self, tree: WholeTree, entry_file: str, left_out: Sequence[str] = ()) -> None:
        """`left_out` lists excluded directories, such as rendered output and vendored files."""
        self._tree = tree
        self._entry_file = entry_file
        self._folder = posixpath.dirname(entry_file)
        self._left_out = tuple(f"{folder}/" for folder in left_out)

    def matched(self, globs: Iterable[str], location: Location) -> dict[str, tuple[str, ...]]:
        """Return each glob's sorted matches. Raises NYL-INCLUDE-INVALID for globs without a match."""
        problems = Problems()
        matches = {}
        for glob in globs:
            matches[glob] = self.files(glob)
            if not matches[glob]:
                problems.add(self._no_match_error(glob, location))
        problems.raise_any()
        return matches

    def files(self, glob: str) -> tuple[str, ...]:
        """Return the sorted matches except the entry file.

        A glob is relative to the Release's directory, or to the repository root if it starts with `/`. It has no
        matches if it leaves that directory.
        """
        pattern = posixpath.normpath(glob.lstrip("/"))
        if pattern == ".." or pattern.startswith("../"):
            return ()
        return tuple(path for path in self._matching(self._base(glob), pattern) if self._is_source(path))

    def _base(self, glob: str) -> str:
        return "" if glob.startswith("/") else self._folder

    def _matching(self, folder: str, pattern: str) -> Iterator[str]:
        if not _WILD.intersection(pattern):
            path = posixpath.join(folder, pattern)
            return iter([path] if self._is_regular(path) else [])
        literal = []
        for part in pattern.split("/")[:-1]:
            if _WILD.intersection(part):
                break
            literal.append(part)
        spec = PathSpec.from_lines("gitignore", ["/" + pattern])
        skip = len(folder) + 1 if folder else 0
        entries = self._tree.under(posixpath.join(folder, *literal))
        return (path for path, entry in entries if entry.is_regular and spec.match_file(path[skip:]))

    def _is_regular(self, path: str) -> bool:
        entry = self._tree.entry(path)
        return entry is not None and entry.is_regular

    def _is_source(self, path: str) -> bool:
        return path.endswith(SUFFIXES) and path != self._entry_file and not path.startswith(self._left_out)

    def _no_match_error(self, glob: str, location: Location) -> NylError:
        return NylError(
            Code.INCLUDE_INVALID,
            f"{location}: `spec.include` pattern {glob!r} matches no .yaml, .yml or .json file under "
            f"{self._base(glob) or 'the root'} in {self._tree.name}.",
            "correct the glob, which is relative to the Release's directory, or to the repository root if it starts "
            "with `/`; symlinks and ignored files are skipped",
            location=location,
        )


def source_changes(changes: Mapping[str, Changed], carried: Collection[str], project_folder: str) -> list[str]:
    """Return the sorted changed paths, excluding untracked carry files and untracked rendered output."""
    untracked = {path for path, change in changes.items() if change.kind is ChangeKind.UNTRACKED}
    rendered = output_folders(untracked, project_folder)
    generated = {path for path in untracked if path in carried or path.startswith(rendered)}
    return sorted(changes.keys() - generated)
