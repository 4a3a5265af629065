"""Match a unit's input globs against the files of a commit.

Suppose that the project is in `deploy/`. A *glob*, as the spec has it, is relative to that directory unless it starts
with a slash. It is first expanded to *patterns*, which are relative to the repository root and have no braces:

    glob                pattern              MatchedFile.path     MatchedFile.name
    app/*.tf            deploy/app/*.tf      deploy/app/main.tf   app/main.tf
    /lib/{a,b}.sh       lib/a.sh, lib/b.sh   lib/a.sh, lib/b.sh   /lib/a.sh, /lib/b.sh
"""

import os
import posixpath
import re
from collections.abc import Callable, Iterable, Iterator, Sequence
from itertools import takewhile

from msgspec import Struct
lazy import bracex
lazy from pathspec import PathSpec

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
"""A unit can read several commits, and has a mapping with a `CommitContent` for each. This is the source commit's key.

A commit that a spec field selects has the field's JSON Pointer as its key, such as `/source`.
"""

_WILDCARDS = frozenset("*?[")
_GLOB_SYNTAX = _WILDCARDS | {"\\"}
_UNESCAPED_BRACKET = re.compile(r"(?<!\\)((?:\\\\)*)\[")
"""Matches `[` after an even number of backslashes, which the group captures."""
_MAX_ALTERNATIVES = 1000


class MatchedFile(Struct, frozen=True):
    """A matched file. The execution key uses `name`, which is relative to the project if the file is in it."""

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


class CommitContent(Struct, frozen=True):
    """A commit's files.

    Methods take globs and paths as a spec has them, relative to `folder`, and return paths from the repository root.
    Their `submodules` parameter is a flag: whether a submodule is allowed as an input.
    """

    repository: Repository
    commit: str
    """Empty for the working tree."""
    folder: str
    """The project directory, or empty for the root of another repository."""
    entries: TreeListing
    clones: Clones | None = None
    """Provides Git metadata and submodules for checkouts. None for the working tree."""

    @property
    def description(self) -> str:
        """The tree's name in messages."""
        return f"commit {self.commit}" if self.commit else "the working tree"

    def rooted(self, path: str) -> str:
        """Convert a spec's path to one from the repository root. Raises NYL-PATH-REFUSED if it is outside the tree."""
        return rooted(self.folder, path)

    def name_of(self, path: str) -> str:
        """Convert a path from the repository root to one for a spec."""
        is_in_folder = not self.folder or path.startswith(self.folder + "/")
        return path[len(self.folder) :].lstrip("/") if is_in_folder else "/" + path

    def source_tree(self, objects: ObjectReader, cache: Cache) -> SourceTree:
        """Return the commit's files as drivers see them. `objects` reads this content's repository."""
        filtered = FilteredFiles(self.repository, objects, self.entries)
        return SourceTree(self.entries, objects.read_many, cache, self.commit, filtered)

    def match(self, glob: str, *, submodules: bool = False) -> tuple[MatchedFile, ...]:
        """Return the sorted files that match a glob. A directory matches all files under it.

        Raises NYL-SOURCE-INPUT if there is no match, or if the path passes through a symlink. A path in a submodule
        selects the whole submodule if `submodules` is set, and is an error otherwise.
        """
        return self.entries.remember(("match", self.folder, glob, submodules), lambda: self._match(glob, submodules))

    def _match(self, glob: str, submodules: bool) -> tuple[MatchedFile, ...]:
        paths: set[str] = set()
        for pattern in self._expand_braces(glob):
            self._check_segments(glob, pattern, submodules)
            paths.update(self._paths_or_submodules(pattern) if submodules else self._matching_paths(pattern))
        if not paths:
            raise _input_error(
                f"No files in {self.description} match {glob}.",
                f"correct the path, or commit the missing files; {IF_DELETED}",
            )
        return tuple(self._matched_file(path, glob, submodules) for path in sorted(paths))

    def excluded_by(self, glob: str) -> frozenset[str] | None:
        """Return the paths that a glob such as `!docs/**` excludes, or None if the glob is not an exclusion.

        The `!` is literal if the glob matches as written, as for an existing file named `!notes`.
        """
        if not glob.startswith("!") or glob == "!":
            return None
        return self.entries.remember(("excluded", self.folder, glob), lambda: self._excluded_by(glob))

    def _excluded_by(self, glob: str) -> frozenset[str] | None:
        if any(self._matching_paths(self.rooted(glob))):
            return None
        patterns = self._expand_braces(glob[1:])
        # The listing has no files inside a submodule, so `!vendor/**` has to exclude the submodule `vendor` itself.
        directories = {pattern.removesuffix("/**") for pattern in patterns}
        excluded = directories.intersection(self.entries.submodules)
        for pattern in patterns:
            excluded.update(self._matching_paths(pattern))
        return frozenset(excluded)

    def excluded_paths(self, globs: Iterable[str]) -> frozenset[str]:
        """Return the paths that any of the `!` globs in a list excludes."""
        exclusions = tuple(glob for glob in globs if glob.startswith("!"))

        def union() -> frozenset[str]:
            return frozenset[str]().union(*filter(None, map(self.excluded_by, exclusions)))

        return self.entries.remember(("all-excluded", self.folder, exclusions), union)

    def selected_paths(self, globs: Iterable[str]) -> frozenset[str]:
        """Return the files and submodules that a list of globs selects, without checking them."""
        listed = tuple(globs)
        return self.entries.remember(("selected", self.folder, listed), lambda: self._selected_paths(listed))

    def _selected_paths(self, globs: Iterable[str]) -> frozenset[str]:
        selected: set[str] = set()
        for glob in globs:
            excluded = self.excluded_by(glob)
            if excluded is None:
                selected.update(*map(self._paths_or_submodules, self._expand_braces(glob)))
            else:
                selected -= excluded
        return frozenset(selected)

    def match_through_symlinks(self, glob: str, tree: SourceTree, submodules: bool) -> tuple[MatchedFile, ...]:
        """Like `match`, but for drivers that allow symlinks before the glob's first wildcard.

        The result has those symlinks, followed by the matches in their target.
        """
        segments = self.rooted(glob).split("/")
        literal_segments = list(takewhile(_WILDCARDS.isdisjoint, segments))
        resolved = tree.resolve("/".join(literal_segments))
        if resolved.path is None or not resolved.symlinks:
            return self.match(glob, submodules=submodules)
        remaining_segments = segments[len(literal_segments) :]
        glob_from_root = "/" + "/".join((literal_glob(resolved.path), *remaining_segments))
        return (*map(self.file, resolved.symlinks), *self.match(glob_from_root, submodules=submodules))

    def file(self, path: str, submodules: bool = False) -> MatchedFile:
        """Return an existing file by its path from the root. Raises NYL-SOURCE-INPUT like `match`."""
        return self._matched_file(path, glob=path, submodules=submodules)

    def reached_submodules(self, glob: str) -> tuple[str, ...]:
        """Return the submodules that could contain matches for a glob."""
        patterns = self._expand_braces(glob)
        return tuple(sorted({path for pattern in patterns for path in self._submodules_reached_by(pattern)}))

    def below(
        self,
        folder: str,
        ignores: Callable[[str], bool],
        submodules: bool = False,
        prunes: Callable[[str], bool] = lambda _: False,
    ) -> tuple[MatchedFile, ...]:
        """Return the files under a spec's directory, such as an image's build context. Its name is not a glob.

        `ignores` selects the files to omit, and `prunes` the ignored directories that need not be listed. Both receive
        paths relative to that directory. Raises NYL-SOURCE-INPUT if the directory is missing or passes through a
        symlink. For a directory in a submodule, the result is the whole submodule, as in `match`.
        """
        directory = self.rooted(folder)
        self._check_segments(folder, directory, submodules)
        for submodule in self.entries.submodules:
            is_in_submodule = f"{directory}/".startswith(f"{submodule}/")
            if is_in_submodule:
                return (self._matched_file(submodule, folder, submodules),)
        if not any(self.entries.under(directory)):
            raise _input_error(
                f"Directory {folder} was not found in {self.description}.", "correct the path, or commit the directory"
            )
        prefix = f"{directory}/" if directory else ""
        paths = self.entries.walk(directory, prunes)
        return tuple(self._matched_file(prefix + path, folder, submodules) for path in paths if not ignores(path))

    def first_file(self, paths: Iterable[str]) -> MatchedFile | None:
        """Return the first file that exists. Raises NYL-SOURCE-INPUT for a symlink or submodule."""
        for path in paths:
            rooted_path = self.rooted(path)
            if self.entries.find(rooted_path) is not None:
                self._check_segments(path, rooted_path)
                return self._matched_file(rooted_path, path)
        return None

    def _expand_braces(self, glob: str) -> list[str]:
        """Return a glob's patterns. Braces are literal if the glob matches as written, as for a directory `{a,b}`."""
        if "{" not in glob or any(self._matching_paths(self.rooted(glob))):
            return [self.rooted(glob)]
        try:
            alternatives = bracex.expand(glob, keep_escapes=True, limit=_MAX_ALTERNATIVES)
        except bracex.ExpansionLimitException:
            message = f"The input path {glob} has more than {_MAX_ALTERNATIVES} alternatives."
            raise _input_error(message, "use a wildcard instead of braces") from None
        return [self.rooted(alternative) for alternative in alternatives if alternative]

    def _submodules_reached_by(self, pattern: str) -> list[str]:
        return [path for path in self.entries.submodules if _may_match_inside(pattern.split("/"), path.split("/"))]

    def _paths_or_submodules(self, pattern: str) -> list[str]:
        return list(self._matching_paths(pattern)) or self._submodules_reached_by(pattern)

    def _matching_paths(self, pattern: str) -> Iterator[str]:
        """Search for a pattern. The listing has `pages/[id].ts` unescaped, so a file's exact path is not escaped."""
        escaped = self._escape_literal_brackets(pattern)
        is_exact_file_path = pattern in self.entries
        return self._search_listing(pattern if is_exact_file_path else escaped)

    def _escape_literal_brackets(self, pattern: str) -> str:
        """Escape the brackets in each segment that exists as written, as in `pages/[id]`."""
        segments: list[str] = []
        for segment in pattern.split("/"):
            escaped = _UNESCAPED_BRACKET.sub(r"\1\\[", segment)
            is_literal = escaped != segment and any(self._search_listing("/".join((*segments, escaped))))
            segments.append(escaped if is_literal else segment)
        return "/".join(segments)

    def _search_listing(self, pattern: str) -> Iterator[str]:
        """Yield the file that a pattern names, the files in the directory that it names, or its wildcards' matches."""
        prefix = pattern.removesuffix("**")
        if pattern in self.entries:
            yield pattern
        elif _WILDCARDS.isdisjoint(pattern):
            yield from (path for path, _ in self.entries.under(pattern))
        elif pattern.endswith("/**") and _GLOB_SYNTAX.isdisjoint(prefix):
            # A shortcut that compiles no pattern. Terraform units select their modules with `DIRECTORY/**`.
            yield from (path for path, _ in self.entries.starting_with(prefix))
        else:
            yield from self.entries.glob(pattern)

    def _check_segments(self, glob: str, pattern: str, submodules: bool = False) -> None:
        """Raise NYL-SOURCE-INPUT if the pattern passes through a symlink, or a submodule without `submodules`."""
        if not self.entries.has_links:
            return
        parts = pattern.split("/")
        for path in ("/".join(parts[:count]) for count in range(1, len(parts) + 1)):
            entry = self.entries.find(path)
            if entry is not None and entry.is_submodule and not submodules:
                raise _submodule_error(glob, path)
            if entry is not None and entry.is_symlink:
                raise _input_error(
                    f"The input path {glob} passes through the symlink {path}.", "use the path of the symlink's target"
                )

    def _matched_file(self, path: str, glob: str, submodules: bool = False) -> MatchedFile:
        entry = self.entries[path]
        if entry.is_submodule and not submodules:
            raise _submodule_error(glob, path)
        if not _is_utf8(path):
            raise _input_error(
                f"The input path {glob} matches {_display_path(path)}, whose name is not UTF-8.", "rename the file"
            )
        return MatchedFile(
            path, self.name_of(path), entry.oid, entry.is_executable, entry.is_symlink, entry.is_submodule
        )


def _may_match_inside(pattern: Sequence[str], folder: Sequence[str]) -> bool:
    """Return whether a pattern can match a path inside a directory. Both are given as segments.

    `modules/*/main.tf` can match inside `modules/vpc`, because a segment remains after those of the directory.
    """
    if not pattern:
        return False
    if not folder:
        return True
    if pattern[0] == "**":
        return _may_match_inside(pattern[1:], folder) or _may_match_inside(pattern, folder[1:])
    # Patterns have .gitignore syntax. This compares only the first segments.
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
