"""A read-only view of a repository's files, for drivers that analyze source before anything is checked out.

To find a Terraform unit's modules, for example, a driver lists a directory with `files` and passes the `.tf` files to
`parse`. Three methods cache results:

    parse       on disk, by each file's blob ID
    memoize     on disk, by commit
    remember    in memory, for the lifetime of the tree

A file is *filtered* if a clone has other content than Git stores, as with git-crypt or `eol=crlf`. Such content may be
a decrypted secret, so results that depend on it are never cached on disk.
"""

import json
import os
from collections.abc import Callable, Collection, Hashable, Iterable, Mapping
from contextvars import ContextVar
from dataclasses import dataclass
from typing import Any, cast

from nyl.core.cache import Cache, CacheTable
from nyl.core.canonical import digest
from nyl.git.attributes import FilteredFiles, UnavailableFile
from nyl.git.trees import TreeListing

_MAX_SYMLINKS = 40
_filtered_reads = ContextVar("filtered_reads", default=0)
"""Counts the reads of filtered files in this thread, so that `memoize` can detect them."""


@dataclass(frozen=True)
class ResolvedPath:
    """The result of following the symlinks in a path."""

    path: str | None
    """The final path, which need not exist. None if it is outside the repository or the symlinks form a loop."""
    symlinks: tuple[str, ...] = ()
    """The symlinks that were followed."""


class SourceTree:
    """The files of a commit or working tree. All paths are relative to the repository root, which is ''.

    `filtered` reads filtered files as a clone has them. If a filter is unavailable and the stored content is unusable,
    the file appears empty here. Checkouts lack that file, so a unit that reads it fails before it starts.

    `private_blobs` has the IDs of uncommitted files that may contain decrypted secrets. Like filtered files, they are
    kept out of the disk cache.
    """

    def __init__(
        self,
        entries: TreeListing,
        read_blobs: Callable[[Iterable[str]], Mapping[str, bytes]],
        cache: Cache,
        commit: str = "",
        filtered: FilteredFiles | None = None,
        private_blobs: Collection[str] = (),
    ) -> None:
        self.entries = entries
        self.commit = commit
        """Empty for a working tree."""
        self.filtered = filtered
        self.read_blobs = read_blobs
        self._cache = cache
        self._private_blobs = private_blobs
        self._remembered: dict[Hashable, Any] = {}
        self._parsed: dict[str, dict[str, Any]] = {}
        self._parsed_filtered: dict[tuple[str, str], Any] = {}
        self._resolved: dict[str, ResolvedPath] = {}

    def with_entries(
        self, entries: TreeListing, read_blobs: Callable[[Iterable[str]], Mapping[str, bytes]]
    ) -> SourceTree:
        """Return a tree with other entries and the same cache. Its `commit` is empty."""
        return SourceTree(entries, read_blobs, self._cache, "", self.filtered, self._private_blobs)

    def files(self, directory: str = "", *, recursive: bool = True) -> list[str]:
        """List the files, symlinks and submodules in a directory, without following symlinks."""
        start = len(directory) + 1 if directory else 0
        return [path for path, _ in self.entries.under(directory) if recursive or "/" not in path[start:]]

    def mode(self, path: str) -> str | None:
        """Return the Git mode of a file, symlink or submodule, without following symlinks."""
        entry = self.entries.find(path)
        return None if entry is None else entry.mode

    def modes(self, directory: str) -> list[tuple[str, str]]:
        """List the paths under a directory with their Git modes, without following symlinks."""
        return [(path, entry.mode) for path, entry in self.entries.under(directory)]

    def submodules_above(self, path: str) -> list[str]:
        """Return the submodules that contain a resolved path."""
        return [root for root in self.entries.submodules if path.startswith(f"{root}/")]

    def content_id(self, path: str) -> str | None:
        """Return a file's blob ID for use as a cache key, following symlinks, or None if the path is not a file.

        The result is '' for a filtered or private file, whose content must not be cached on disk.
        """
        oid = self._blob_id(path)
        if oid is None:
            return None
        if oid in self._private_blobs or self._is_filtered(path):
            return ""
        return oid

    def is_directory(self, path: str) -> bool:
        """Return whether a resolved path is a directory."""
        return any(self.entries.under(path))

    def is_file(self, path: str) -> bool:
        """Return whether a path is a regular file or a symlink to one."""
        return self._blob_id(path) is not None

    def resolve(self, path: str) -> ResolvedPath:
        """Resolve symlinks, `.` and `..` as the operating system does in a clone."""
        if path not in self._resolved:
            self._resolved[path] = self._resolve(path)
        return self._resolved[path]

    def _resolve(self, path: str) -> ResolvedPath:
        pending = path.split("/")[::-1]
        parts: list[str] = []
        symlinks: list[str] = []
        while pending:
            part = pending.pop()
            if part == "..":
                if not parts:
                    return ResolvedPath(None, tuple(symlinks))
                parts.pop()
            elif part not in ("", "."):
                current = "/".join((*parts, part))
                entry = self.entries.links.get(current)
                if entry is None or not entry.is_symlink:
                    parts.append(part)
                    continue
                symlinks.append(current)
                target = self._parse_blobs("symlink/1", [entry.oid], os.fsdecode)[entry.oid]
                if target.startswith("/") or len(symlinks) > _MAX_SYMLINKS:
                    return ResolvedPath(None, tuple(symlinks))
                pending += target.split("/")[::-1]
        return ResolvedPath("/".join(parts), tuple(symlinks))

    def read(self, path: str) -> bytes | None:
        """Read a file, following symlinks. Returns None if the path is not a file."""
        oid = self._blob_id(path)
        content = self._filtered_content(path)
        if content is not None:
            return content
        return None if oid is None else self.read_blobs([oid])[oid]

    def parse(self, namespace: str, paths: Iterable[str], parser: Callable[[bytes], Any]) -> dict[str, Any]:
        """Return `parser(content)` for each path that is a file, cached on disk by blob id.

        Results pass through JSON and must not be modified. Change `namespace` whenever the parser's output changes.
        """
        blobs = {path: oid for path in paths if (oid := self._blob_id(path)) is not None}
        # Filtered files are cached only in memory, by path. The others go through the disk cache, by blob ID.
        by_path = self._parsed_filtered
        for path in blobs:
            content = self._filtered_content(path)
            if content is not None and (namespace, path) not in by_path:
                by_path[namespace, path] = json.loads(json.dumps(parser(content)))
        unfiltered = {path: oid for path, oid in blobs.items() if (namespace, path) not in by_path}
        by_oid = self._parse_blobs(namespace, unfiltered.values(), parser)
        return {path: by_oid[oid] if path in unfiltered else by_path[namespace, path] for path, oid in blobs.items()}

    def remember[T](self, key: Hashable, compute: Callable[[SourceTree], T]) -> T:
        """Return `compute(self)`, kept in memory by `key`. All callers share the result."""
        if key not in self._remembered:
            self._remembered.setdefault(key, compute(self))
        return cast(T, self._remembered[key])

    def memoize(self, namespace: str, key: Any, compute: Callable[[], Any]) -> Any:
        """Return `compute()`, cached on disk by commit and `key`. The key and the result must be JSON data."""
        if not self.commit:
            return compute()
        table = self.table(namespace)
        name = digest([self.commit, key])
        data = table.get(name)
        if data is None:
            # Store the result only if `compute` reads no filtered file. The counter covers all trees, because the
            # analysis of a remote module also reads the project's variable files.
            reads_before = _filtered_reads.get()
            data = json.dumps(compute()).encode()
            if _filtered_reads.get() == reads_before:
                table.put(name, data)
        return json.loads(data)

    def table(self, namespace: str) -> CacheTable[bytes]:
        """Return a table of the disk cache. Nothing in it may depend on a file whose `content_id` is ''."""
        # Rows contain JSON, because msgpack cannot represent HCL's large integers or non-UTF-8 file names.
        return CacheTable(self._cache, namespace, "json", bytes)

    def _is_filtered(self, path: str) -> bool:
        if self.filtered is None or not self.filtered.filters:
            return False
        resolved = self.resolve(path).path or ""
        # A file that changed in the working tree is read from disk, where it is already filtered.
        return resolved in self.filtered.filters and self.entries.find(resolved) == self.filtered.listing[resolved]

    def _filtered_content(self, path: str) -> bytes | None:
        """Return a file's filtered content, or None if the stored content applies."""
        if self.filtered is None or not self._is_filtered(path):
            return None
        _filtered_reads.set(_filtered_reads.get() + 1)
        content = self.filtered.read(self.resolve(path).path or "")
        if isinstance(content, UnavailableFile):
            return None if content.uses_stored_content else b""
        return content

    def _parse_blobs(self, namespace: str, oids: Iterable[str], parser: Callable[[bytes], Any]) -> Mapping[str, Any]:
        parsed = self._parsed.setdefault(namespace, {})
        wanted = {oid for oid in oids if oid not in parsed}
        if not wanted:
            return parsed
        table = self.table(namespace)
        stored = table.get_many(wanted)
        if missing := wanted - stored.keys():
            fresh = {oid: json.dumps(parser(data)).encode() for oid, data in self.read_blobs(missing).items()}
            table.put_many({oid: data for oid, data in fresh.items() if oid not in self._private_blobs})
            stored |= fresh
        parsed.update({oid: json.loads(data) for oid, data in stored.items()})
        return parsed

    def _blob_id(self, path: str) -> str | None:
        resolved = self.resolve(path).path
        entry = None if resolved is None else self.entries.find(resolved)
        return entry.oid if entry is not None and entry.is_regular else None


def submodule_of(tree: SourceTree, path: str) -> str | None:
    """Return the submodule that is or contains a resolved path."""
    for module in tree.entries.submodules:
        if f"{path}/".startswith(f"{module}/"):
            return module
    return None
