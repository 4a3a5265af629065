"""Read a rendered tree's files on demand. A Release's files are stored as one byte string, and are cut out by size."""

from collections.abc import Callable, Collection, Mapping

from msgspec import Struct

from nyl.kubernetes.model.layout import RenderedRelease


class ReleaseBytes(Struct, frozen=True):
    """A Release's directory and a reader for its concatenated file contents."""

    folder: str
    release: RenderedRelease
    read: Callable[[], bytes]


class CompiledContents:
    """Reads the files of a rendered tree."""

    def __init__(self, others: Mapping[str, bytes], releases: Collection[ReleaseBytes]) -> None:
        """`others` has the contents of the files that no Release renders, by path."""
        self._others = others
        self._releases = {release.folder: release for release in releases}

    def read_many(self, paths: Collection[str]) -> Mapping[str, bytes]:
        """Return file contents. Raises KeyError for a path that is not in the tree."""
        contents: dict[str, bytes] = {}
        paths_by_folder: dict[str, list[str]] = {}
        for path in paths:
            if path in self._others:
                contents[path] = self._others[path]
            else:
                paths_by_folder.setdefault(self._folder_of(path), []).append(path)
        for folder, release_paths in paths_by_folder.items():
            contents.update(self._read_release(self._releases[folder], release_paths))
        return contents

    def _folder_of(self, path: str) -> str:
        folder = path
        while folder := folder.rpartition("/")[0]:
            if folder in self._releases:
                return folder
        raise KeyError(path)

    @staticmethod
    def _read_release(source: ReleaseBytes, paths: Collection[str]) -> dict[str, bytes]:
        data = source.read()
        offset = 0
        ranges = {}
        for path, size in zip(source.release.files, source.release.sizes, strict=True):
            ranges[f"{source.folder}/{path}"] = slice(offset, offset + size)
            offset += size
        return {path: data[ranges[path]] for path in paths}
