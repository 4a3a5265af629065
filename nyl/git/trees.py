"""List the files of Git trees compactly, and detect Git LFS pointers among them."""

import re
from bisect import bisect_left
from collections.abc import Callable, Collection, ItemsView, Iterable, Iterator, Mapping, ValuesView
from dataclasses import dataclass
from functools import cached_property
from pathlib import PurePosixPath

_END = re.compile(b"\0")
_FOLDER = b"40000"
_SUBMODULE = b"160000 "
_LINKS = (b"120000 ", _SUBMODULE)
_GLOB_SYNTAX = re.compile(r"\[.*\]|[*?[\\]", re.DOTALL)

_VERSION = b"version https://git-lfs.github.com/spec/"


@dataclass(frozen=True, slots=True)
class TreeEntry:
    """A file's Git mode, such as `100644`, and its object ID."""

    mode: str
    oid: str

    @property
    def is_regular(self) -> bool:
        """Whether it is a regular file."""
        return self.mode in ("100644", "100755")

    @property
    def is_symlink(self) -> bool:
        """Whether it is a symbolic link."""
        return self.mode == "120000"

    @property
    def is_submodule(self) -> bool:
        """Whether it is a submodule."""
        return self.mode == "160000"

    @property
    def is_executable(self) -> bool:
        """Whether it is a file with the executable bit."""
        return self.mode == "100755"


class TreeListing(Mapping[str, TreeEntry]):
    """A tree's files by path, in Git's order.

    Entries are decoded on demand from sorted `<mode> <oid> TAB <path> NUL` records, so 50,000 files take about 5 MB.
    Names that are not UTF-8 use surrogate escapes, like `os.fsdecode`.
    """

    def __init__(self, listing: bytes, folder: str = "") -> None:
        self._listing = listing
        self._prefix = f"{folder}/" if folder else ""
        self._tab = listing.find(b"\t")
        self._starts = [0, *(match.end() for match in _END.finditer(listing))]
        self._starts.pop()
        self._globs: dict[str, tuple[str, ...]] = {}

    def __len__(self) -> int:
        return len(self._starts)

    def __iter__(self) -> Iterator[str]:
        return (self._path(start) for start in self._starts)

    def __getitem__(self, path: str) -> TreeEntry:
        entry = self.find(path)
        if entry is None:
            raise KeyError(path)
        return entry

    def __contains__(self, path: object) -> bool:
        return isinstance(path, str) and self._start(path) is not None

    def find(self, path: str) -> TreeEntry | None:
        """Return the entry of a path, or None."""
        start = self._start(path)
        return None if start is None else self._entry(start)

    @cached_property
    def has_links(self) -> bool:
        """Whether the tree contains a symbolic link or submodule."""
        return any(self._listing.startswith(mode) or b"\0" + mode in self._listing for mode in _LINKS)

    @cached_property
    def links(self) -> Mapping[str, TreeEntry]:
        """The symbolic links and submodules by path, in order."""
        starts = self._starts if self.has_links else ()
        return {self._path(start): self._entry(start) for start in starts if self._listing.startswith(_LINKS, start)}

    @cached_property
    def submodules(self) -> tuple[str, ...]:
        """The paths of the submodules, in order."""
        return tuple(path for path, entry in self.links.items() if entry.is_submodule)

    def items(self) -> ItemsView[str, TreeEntry]:
        """Return the paths and entries in one pass."""
        return _Items(self)

    def values(self) -> ValuesView[TreeEntry]:
        """Return the entries in one pass."""
        return _Values(self)

    def under(self, folder: str) -> Iterator[tuple[str, TreeEntry]]:
        """Yield the files under a directory, or all files if `folder` is empty."""
        return self.starting_with(f"{folder}/" if folder else "")

    def starting_with(self, prefix: str) -> Iterator[tuple[str, TreeEntry]]:
        """Yield the files whose paths have a prefix, without decoding other entries."""
        for position in range(self._find(prefix) if prefix else 0, len(self._starts)):
            path = self._path(self._starts[position])
            if not path.startswith(prefix):
                break
            yield path, self._entry(self._starts[position])

    def walk(self, folder: str, prunes: Callable[[str], bool]) -> Iterator[str]:
        """Yield the paths under a directory, relative to it. A pruned directory is yielded in place of its files."""
        prefix = f"{folder}/" if folder else ""

        def visit(directory: str, position: int) -> Iterator[str]:
            end = self._skip(prefix + directory, position)
            while position < end:
                path = self._path(self._starts[position]).removeprefix(prefix)
                slash = path.find("/", len(directory))
                if slash < 0:
                    yield path
                    position += 1
                    continue
                child = path[:slash]
                if prunes(child):
                    yield child
                else:
                    yield from visit(f"{child}/", position)
                position = self._skip(f"{prefix}{child}/", position)

        return visit("", self._find(prefix) if prefix else 0)

    def ending_with(self, suffixes: Iterable[str]) -> Iterator[tuple[str, TreeEntry]]:
        """Yield the files with any of the suffixes, unordered, without decoding other entries."""
        for suffix in suffixes:
            wanted = suffix.encode() + b"\0"
            position = self._listing.find(wanted)
            while position >= 0:
                start = self._listing.rfind(b"\0", 0, position) + 1
                yield self._path(start), self._entry(start)
                position = self._listing.find(wanted, position + 1)

    def glob(self, pattern: str) -> tuple[str, ...]:
        """Return the paths that match a .gitignore pattern anchored at the root. Each pattern is matched once."""
        if pattern not in self._globs:
            from pathspec import PathSpec

            spec = PathSpec.from_lines("gitignore", ["/" + pattern])
            self._globs[pattern] = tuple(filter(spec.match_file, self._glob_candidates(pattern)))
        return self._globs[pattern]

    def _glob_candidates(self, pattern: str) -> Iterator[str]:
        """Yield the paths that have the pattern's prefix and contain the rarest of its other literal parts.

        Searching the undecoded records for that part is far cheaper than matching every path.
        """
        prefix, *literals = _GLOB_SYNTAX.split(pattern)
        if self._prefix:
            yield from (path for path, _ in self.starting_with(prefix))
            return
        first = self._find(prefix)
        wanted = prefix.encode(errors="surrogateescape")
        last = bisect_left(self._starts, True, first, key=lambda start: not self._name(start).startswith(wanted))
        if first == last:
            return
        position = self._starts[first]
        end = self._listing.index(b"\0", self._starts[last - 1])
        # `**/` also matches no directory, and trailing spaces are ignored.
        parts = {literal.lstrip("/").rstrip().encode(errors="surrogateescape") for literal in literals}
        rarest = min(parts - {b""} or {b"\t"}, key=lambda part: self._listing.count(part, position, end))
        while (position := self._listing.find(rarest, position, end)) >= 0:
            yield self._path(self._listing.rfind(b"\0", 0, position) + 1)
            position = self._listing.index(b"\0", position) + 1

    def _start(self, path: str) -> int | None:
        if not path.startswith(self._prefix):
            return None
        return self._index.get(path[len(self._prefix) :].encode(errors="surrogateescape"))

    def _find(self, path: str) -> int:
        wanted = path.removeprefix(self._prefix).encode(errors="surrogateescape")
        if not path.startswith(self._prefix):
            return len(self._starts)
        return bisect_left(self._starts, wanted, key=self._name)

    def _skip(self, prefix: str, position: int) -> int:
        """Return the position after the files with a prefix, which start at `position`."""
        return bisect_left(self._starts, True, position, key=lambda start: not self._path(start).startswith(prefix))

    @cached_property
    def _index(self) -> dict[bytes, int]:
        skip = self._tab + 1
        names = (record[skip:] for record in self._listing.split(b"\0"))
        return dict(zip(names, self._starts, strict=False))

    def _name(self, start: int) -> bytes:
        # Modes and object IDs have fixed lengths, so the tab has the same offset in every record.
        return self._listing[start + self._tab + 1 : self._listing.index(b"\0", start)]

    def _path(self, start: int) -> str:
        return self._prefix + self._name(start).decode(errors="surrogateescape")

    def _entry(self, start: int) -> TreeEntry:
        mode, oid = self._listing[start : start + self._tab].decode().split(" ")
        return TreeEntry(mode, oid)


def list_tree(tree: str, read_many: Callable[[Iterable[str]], Mapping[str, bytes]], oid_size: int) -> bytes:
    """Build a TreeListing's records, reading one directory level per batch. `oid_size` is in bytes."""
    entry = re.compile(rb"([0-7]+) ([^\0]+)\0(.{%d})" % oid_size, re.DOTALL)
    folders: dict[str, bytes] = {}
    level = {tree}
    while level:
        read = read_many(level)
        folders.update(read)
        subtrees = {child[2].hex() for data in read.values() for child in entry.findall(data) if child[0] == _FOLDER}
        level = subtrees - folders.keys()
    return b"".join(_files(tree, b"", folders, entry))


def paths_under(files: Collection[str], paths: Iterable[str]) -> list[str]:
    """Return the files that are among the paths or under one of them."""
    wanted = set(paths) if files else set()
    return [file for file in files if file in wanted or not wanted.isdisjoint(map(str, PurePosixPath(file).parents))]


def is_pointer(content: bytes) -> bool:
    """Check whether the content starts like an LFS pointer."""
    return content.startswith(_VERSION)


class _Items(ItemsView[str, TreeEntry]):
    _mapping: TreeListing

    def __iter__(self) -> Iterator[tuple[str, TreeEntry]]:
        return self._mapping.under("")


class _Values(ValuesView[TreeEntry]):
    _mapping: TreeListing

    def __iter__(self) -> Iterator[TreeEntry]:
        return (entry for _, entry in self._mapping.under(""))


def _files(tree: str, prefix: bytes, folders: Mapping[str, bytes], entry: re.Pattern[bytes]) -> Iterator[bytes]:
    for mode, name, oid in entry.findall(folders[tree]):
        if mode == _FOLDER:
            yield from _files(oid.hex(), prefix + name + b"/", folders, entry)
        else:
            yield b"%b %b\t%b%b\0" % (mode, oid.hex().encode(), prefix, name)
