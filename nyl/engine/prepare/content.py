"""Match a unit's input globs against the files of a commit."""

import os
import posixpath
import re
from collections.abc import Callable, Iterable, Iterator, Sequence
from itertools import takewhile

from msgspec import Struct

from nyl.core.cache import Cache
from nyl.core.codes import Code
from nyl.core.diagnostics import NylError
from nyl.git.attributes import FilteredFiles
from nyl.git.objects import ObjectReader
from nyl.git.repository import Repository
from nyl.git.trees import TreeListing
from nyl.git.worktree.clones import Clones
from nyl.units.inputs import literal_glob
from nyl.units.source_tree import SourceTree

IF_DELETED = (
    "if the unit is no longer needed, remove or disable it (its resources are kept only with `deletionPolicy: Retain`)"
)
"""Part of the fix for a unit whose files are missing."""
MAIN = ""
"""Identifies the source commit. Other sources are identified by the pointers of their fields."""

_WILDCARDS = frozenset("*?[")
_ESCAPE = "\\"
_BRACKET = re.compile(r"(?<!\\)((?:\\\\)*)\[")
"""Matches an opening bracket that is not escaped."""
_MAX_ALTERNATIVES = 1000


class MatchedFile(Struct, frozen=True):
    """A matched file. `path` is relative to the tree root; `name` is used in the execution key."""

    path: str
    name: str
    oid: str
    executable: bool
    symlink: bool = False
    submodule: bool = False


def rooted(folder: str, path: str) -> str:
    """Resolve a path against `folder`, or against the tree root if it starts with a slash.

    Raises NYL-PATH-REFUSED if the result is outside the tree.
    """
    joined = path.lstrip("/") if path.startswith("/") else posixpath.join(folder, path)
    normal = posixpath.normpath(joined)
    if normal == ".." or normal.startswith("../"):
        raise NylError(
            Code.PATH_REFUSED,
            f"The path {path} is outside the repository.",
            "use a path inside the repository; a leading slash refers to the repository root",
        )
    return "" if normal == "." else normal


class Content(Struct, frozen=True):
    """A commit's files. Paths are relative to `folder`: the project directory, or another repository's root."""

    repository: Repository
    commit: str
    """Empty for the working tree."""
    folder: str
    entries: TreeListing
    clones: Clones | None = None
    """Provides Git metadata and submodules for checkouts. None for the working tree."""

    @property
    def description(self) -> str:
        """The tree's name in messages."""
        return f"commit {self.commit}" if self.commit else "the working tree"

    def rooted(self, path: str) -> str:
        """Resolve a declared path from the tree root. Raises NYL-PATH-REFUSED if it is outside the tree."""
        return rooted(self.folder, path)

    def source_tree(self, objects: ObjectReader, cache: Cache) -> SourceTree:
        """Return the commit's files as drivers see them. `objects` reads this content's repository."""
        filtered = FilteredFiles(self.repository, objects, self.entries)
        return SourceTree(self.entries, objects.read_many, cache, self.commit, filtered)

    def match(self, glob: str, *, submodules: bool = False) -> tuple[MatchedFile, ...]:
        """Return the sorted files that match a glob. A directory matches all files under it.

        Raises NYL-SOURCE-INPUT if there is no match, or if the path passes through a symlink. A path in a submodule
        selects the whole submodule if `submodules` is set, and is an error otherwise.
        """
        paths: set[str] = set()
        for pattern in self._patterns(glob):
            self._reject_links(glob, pattern, submodules)
            paths.update(self._candidates_or_submodules(pattern) if submodules else self._candidates(pattern))
        if not paths:
            raise _input_error(
                f"No files in {self.description} match {glob}.",
                f"correct the path, or commit the missing files; {IF_DELETED}",
            )
        return tuple(self._matched(path, glob, submodules) for path in sorted(paths))

    def excluded_by(self, glob: str) -> frozenset[str] | None:
        """Return the paths that a `!` glob excludes, or None for other globs, including names that start with `!`."""
        if not glob.startswith("!") or glob == "!" or any(self._candidates(self.rooted(glob))):
            return None
        patterns = self._patterns(glob[1:])
        whole = {pattern.removesuffix("/**") for pattern in patterns}.intersection(self.entries.submodules)
        return frozenset(whole).union(*map(self._candidates, patterns))

    def selected_paths(self, globs: Iterable[str]) -> set[str]:
        """Return the files and submodules that a list of globs selects, without checking them."""
        selected: set[str] = set()
        for glob in globs:
            excluded = self.excluded_by(glob)
            if excluded is None:
                selected.update(*map(self._candidates_or_submodules, self._patterns(glob)))
            else:
                selected -= excluded
        return selected

    def match_through_symlinks(self, glob: str, tree: SourceTree, submodules: bool = False) -> tuple[MatchedFile, ...]:
        """Like `match`, but follows and includes the symlinks that precede the first wildcard."""
        parts = self.rooted(glob).split("/")
        fixed = list(takewhile(_WILDCARDS.isdisjoint, parts))
        resolved = tree.resolve("/".join(fixed))
        if resolved.path is None or not resolved.symlinks:
            return self.match(glob, submodules=submodules)
        target = "/".join(("", literal_glob(resolved.path), *parts[len(fixed) :]))
        return (*map(self.file, resolved.symlinks), *self.match(target, submodules=submodules))

    def file(self, path: str, submodules: bool = False) -> MatchedFile:
        """Return an existing file by its path from the root. Raises NYL-SOURCE-INPUT like `match`."""
        return self._matched(path, path, submodules)

    def reached_submodules(self, glob: str) -> tuple[str, ...]:
        """Return the submodules that could contain matches for a glob."""
        return tuple(sorted({path for pattern in self._patterns(glob) for path in self._reached(pattern)}))

    def below(
        self,
        folder: str,
        ignores: Callable[[str], bool],
        submodules: bool = False,
        prunes: Callable[[str], bool] = lambda _: False,
    ) -> tuple[MatchedFile, ...]:
        """Return the files under a literal directory, except those whose relative path is ignored.

        `prunes` selects the ignored directories that need not be listed.
        Raises NYL-SOURCE-INPUT if the directory is missing or passes through a symlink. Submodules are as in `match`.
        """
        root = self.rooted(folder)
        self._reject_links(folder, root, submodules)
        for submodule in self.entries.submodules:
            if f"{root}/".startswith(f"{submodule}/"):
                return (self._matched(submodule, folder, submodules),)
        if not any(self.entries.under(root)):
            raise _input_error(
                f"Directory {folder} was not found in {self.description}.",
                "correct the path, or commit the directory",
            )
        prefix = f"{root}/" if root else ""
        paths = self.entries.walk(root, prunes)
        return tuple(self._matched(prefix + path, folder, submodules) for path in paths if not ignores(path))

    def first_file(self, paths: Iterable[str]) -> MatchedFile | None:
        """Return the first file that exists. Raises NYL-SOURCE-INPUT for a symlink or submodule."""
        for path in paths:
            rooted_path = self.rooted(path)
            if self.entries.find(rooted_path) is not None:
                self._reject_links(path, rooted_path)
                return self._matched(rooted_path, path)
        return None

    def _patterns(self, glob: str) -> list[str]:
        """Expand braces, unless the glob matches as written, as for a directory named `{a,b}`."""
        if "{" not in glob or any(self._candidates(self.rooted(glob))):
            return [self.rooted(glob)]
        import bracex

        try:
            alternatives = bracex.expand(glob, keep_escapes=True, limit=_MAX_ALTERNATIVES)
        except bracex.ExpansionLimitException:
            message = f"The input path {glob} has more than {_MAX_ALTERNATIVES} alternatives."
            raise _input_error(message, "use a wildcard instead of braces") from None
        return [self.rooted(alternative) for alternative in alternatives if alternative]

    def _reached(self, pattern: str) -> list[str]:
        return [path for path in self.entries.submodules if _may_match_inside(pattern.split("/"), path.split("/"))]

    def _candidates_or_submodules(self, pattern: str) -> list[str]:
        return list(self._candidates(pattern)) or self._reached(pattern)

    def _candidates(self, pattern: str) -> Iterator[str]:
        """Match a pattern. Brackets are literal in each segment that exists as written, as in `pages/[id]`."""
        parts = pattern.split("/")
        for index, part in enumerate(parts):
            escaped = _BRACKET.sub(r"\1\\[", part)
            if escaped != part and any(self._expand("/".join((*parts[:index], escaped)))):
                parts[index] = escaped
        return self._expand(pattern if pattern in self.entries else "/".join(parts))

    def _expand(self, pattern: str) -> Iterator[str]:
        prefix = "".join(takewhile(_WILDCARDS.union(_ESCAPE).isdisjoint, pattern))
        if pattern in self.entries:
            yield pattern
        elif _WILDCARDS.isdisjoint(pattern):
            yield from (path for path, _ in self.entries.under(pattern))
        elif prefix.endswith("/") and pattern == f"{prefix}**":
            yield from (path for path, _ in self.entries.starting_with(prefix))
        else:
            yield from self.entries.glob(pattern)

    def _reject_links(self, glob: str, pattern: str, submodules: bool = False) -> None:
        if not self.entries.has_links:
            return
        parts = pattern.split("/")
        for path in ("/".join(parts[:count]) for count in range(1, len(parts) + 1)):
            entry = self.entries.find(path)
            if entry is not None and entry.is_submodule and not submodules:
                raise _submodule_error(glob, path)
            if entry is not None and entry.is_symlink:
                raise _input_error(
                    f"The input path {glob} passes through the symlink {path}.",
                    "use the path of the symlink's target",
                )

    def _matched(self, path: str, glob: str, submodules: bool = False) -> MatchedFile:
        entry = self.entries[path]
        if entry.is_submodule and not submodules:
            raise _submodule_error(glob, path)
        if not _is_utf8(path):
            raise _input_error(
                f"The input path {glob} matches {_display_path(path)}, whose name is not UTF-8.",
                "rename the file",
            )
        inside = not self.folder or path.startswith(self.folder + "/")
        name = path[len(self.folder) :].lstrip("/") if inside else "/" + path
        return MatchedFile(path, name, entry.oid, entry.is_executable, entry.is_symlink, entry.is_submodule)


def _may_match_inside(pattern: Sequence[str], folder: Sequence[str]) -> bool:
    if not folder or not pattern:
        return bool(pattern)
    if pattern[0] == "**":
        return _may_match_inside(pattern[1:], folder) or _may_match_inside(pattern, folder[1:])
    from pathspec import PathSpec

    matches = PathSpec.from_lines("gitignore", ["/" + pattern[0]]).match_file(folder[0])
    return matches and _may_match_inside(pattern[1:], folder[1:])


def _input_error(message: str, fix: str) -> NylError:
    return NylError(Code.SOURCE_INPUT, message, fix)


def _submodule_error(glob: str, path: str) -> NylError:
    return _input_error(
        f"The input path {glob} needs the submodule {path}, which cannot be an input with --worktree or "
        "for a driver without submodule support.",
        "commit your changes and run without --worktree, or commit the submodule's files directly to this repository",
    )


def _is_utf8(path: str) -> bool:
    """Detect surrogate escapes, which occur because Git allows arbitrary bytes in names."""
    try:
        path.encode()
    except UnicodeEncodeError:
        return False
    return True


def _display_path(path: str) -> str:
    return os.fsencode(path).decode(errors="backslashreplace")
