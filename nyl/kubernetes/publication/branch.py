"""Read rendered manifests from a Git branch, without checking it out.

A DeploymentTarget (a "target") publishes its "tree" of files to one directory of a branch, its "prefix": for example,
`staging` on `deploy/staging`. An index file in that directory lists the files that nyl owns.

`read_head` fetches the branch and returns the directory as a `PublishedFolder`. `cached_head` works offline.
"""

from collections.abc import Collection, Iterable, Iterator, Mapping
from functools import cached_property

from msgspec import Struct

from nyl.core.codes import Code
from nyl.core.diagnostics import NylError
from nyl.core.structs import replace
from nyl.git.deepening import fetch_commit
from nyl.git.history import is_ancestor
from nyl.git.objects import ObjectReader
from nyl.git.remote.remotes import Remote
from nyl.git.trees import TreeEntry, TreeListing
from nyl.git.updates import RefStore
from nyl.kubernetes.model.index import Index, decode
from nyl.kubernetes.model.layout import INDEX_PATH
from nyl.kubernetes.model.tree import NOT_A_FILE, FileFacts
from nyl.project.files.paths import ancestor_directories

_FILE = "100644"
_NO_FILES = TreeListing(b"")


class BranchPlace(Struct, frozen=True):
    """The repository, branch and directory of a published tree."""

    refs: RefStore
    ref: str
    """The full name of the branch."""
    prefix: str
    """Has no leading or trailing slash; '' is the branch root."""

    @property
    def branch(self) -> str:
        """The branch without `refs/heads/`."""
        return self.ref.removeprefix("refs/heads/")

    def fetch_head(self) -> str | None:
        """Fetch the branch and return its commit, or None if it does not exist."""
        refs = self.refs
        if isinstance(refs, Remote) and refs.repository.is_shallow:
            tracking = refs.tracking_ref(self.ref)
            # The user has fetched this branch too, and their `git pull` needs all new commits, not only the last.
            if tracking is not None and refs.repository.resolve(tracking) is not None:
                return refs.fetch(self.ref).get(self.ref)
        return refs.fetch_depth(1, self.ref).get(self.ref)

    def __str__(self) -> str:
        return f"{self.branch} of {self.refs.description}"


class PublishedFolder:
    """A lazy view of a prefix at one commit. Paths are relative to it. A missing branch or directory is empty."""

    def __init__(
        self, place: BranchPlace, reader: ObjectReader, commit: str | None, *, is_cached: bool = False
    ) -> None:
        self.place = place
        self.commit = commit
        """None if the branch does not exist or is unknown locally."""
        self.is_cached = is_cached
        """Whether the commit may be behind the branch's head on the remote. If so, `at` fetches nothing."""
        self._reader = reader

    @cached_property
    def index(self) -> Index | None:
        """The ownership index, if any. Raises NYL-TREE-INDEX."""
        data = self.read(INDEX_PATH)
        return None if data is None else decode(data, f"{self._full(INDEX_PATH)} on {self.place}")

    @cached_property
    def entries(self) -> FolderEntries:
        """The files under the prefix. Raises NYL-PATH-REFUSED if part of the prefix is a file or symlink."""
        return FolderEntries(self._listing(), self.place.prefix)

    def read(self, path: str) -> bytes | None:
        """Read a file, or return None if it is missing. Raises NYL-PATH-REFUSED if it is not a regular file."""
        entry = self.entries.find(path)
        if entry is not None and entry.mode.startswith("100"):
            return self._reader.read(entry.oid)
        if entry is None and not any(file.startswith(f"{path}/") for file in self.entries):
            return None
        file_type = "a directory" if entry is None else "a symlink or a submodule"
        message = f"{self._full(path)} on {self.place} is {file_type}, not a regular file."
        raise NylError(Code.PATH_REFUSED, message, "replace it with a regular file")

    def read_many(self, paths: Iterable[str]) -> dict[str, bytes]:
        """Read the files that exist. A symlink's content is its target path."""
        entries = ((path, self.entries.find(path)) for path in paths)
        oids = {path: entry.oid for path, entry in entries if entry is not None and not entry.is_submodule}
        contents = self._reader.read_many(oids.values())
        return {path: contents[oid] for path, oid in oids.items()}

    def digests(self, paths: Collection[str], expected: Mapping[str, FileFacts]) -> dict[str, str]:
        """Return the SHA-256 of each path that exists, or `NOT_A_FILE` for a symlink or another unexpected mode.

        `expected` has known hashes by path. A file with the same Git blob ID as its entry there need not be read.
        """
        digests: dict[str, str] = {}
        unknown: dict[str, str] = {}
        for path in paths:
            entry = self.entries.find(path)
            if entry is None:
                continue
            if entry.mode != _FILE:
                digests[path] = NOT_A_FILE
            elif path in expected and entry.oid == expected[path].sha1_blob:
                digests[path] = expected[path].sha256
            else:
                unknown[path] = entry.oid
        facts = self._reader.sha256_many(unknown.values())
        return digests | {path: facts[oid].sha256 for path, oid in unknown.items()}

    def at(self, commit: str) -> PublishedFolder | None:
        """Return the same directory at another commit, or None if that commit is unavailable."""
        refs = self.place.refs
        if refs.repository.is_shallow and not self.is_cached:
            fetch_commit(refs.repository, refs, commit)
        resolved = self._reader.resolve(commit)
        return None if resolved is None else PublishedFolder(self.place, self._reader, resolved, is_cached=True)

    def other_trees(self) -> Iterator[PublishedFolder]:
        """Yield the other directories of the same commit that have an index."""
        paths = self._reader.tree(self.commit) if self.commit else ()
        for prefix in (path.removesuffix(f"/{INDEX_PATH}") for path in paths if path.endswith(f"/{INDEX_PATH}")):
            if prefix != self.place.prefix:
                yield PublishedFolder(replace(self.place, prefix=prefix), self._reader, self.commit)

    def read_above(self, folder: str, name: str) -> bytes | None:
        """Read `folder/name` from the branch root instead of the prefix, or return None if it is missing."""
        path = f"{folder}/{name}" if folder else name
        oid = self._reader.resolve(f"{self.commit}:{path}", peel="") if self.commit else None
        return self._reader.read(oid) if oid else None

    def _full(self, path: str) -> str:
        return f"{self.place.prefix}/{path}" if self.place.prefix else path

    def _listing(self) -> TreeListing:
        prefix = self.place.prefix
        reader = self._reader
        if self.commit is None:
            return _NO_FILES
        if not prefix:
            return reader.tree(self.commit)
        for folder in (*ancestor_directories(prefix), prefix):
            oid = reader.resolve(f"{self.commit}:{folder}", peel="")
            if oid is None:
                return _NO_FILES
            if reader.resolve(oid, peel="^{tree}") is None:
                raise self._not_a_directory(folder)
        return reader.tree(self.commit, prefix)

    def _not_a_directory(self, folder: str) -> NylError:
        return NylError(
            Code.PATH_REFUSED,
            f"Cannot publish under {self.place.prefix}: {folder} is not a directory on {self.place}.",
            f"remove {folder} from the branch, or correct the target's `spec.publication.pathPrefix`",
        )


class FolderEntries:
    """A tree listing with paths relative to a directory."""

    def __init__(self, listing: TreeListing, folder: str) -> None:
        self._listing = listing
        self._prefix = f"{folder}/" if folder else ""

    def __len__(self) -> int:
        return len(self._listing)

    def __iter__(self) -> Iterator[str]:
        skip = len(self._prefix)
        return (path[skip:] for path in self._listing)

    def find(self, path: str) -> TreeEntry | None:
        """Return the entry at a path, or None."""
        return self._listing.find(self._prefix + path)


def read_head(place: BranchPlace, reader: ObjectReader) -> PublishedFolder:
    """Fetch the current branch head. Raises NYL-REMOTE-UNAVAILABLE."""
    return PublishedFolder(place, reader, place.fetch_head())


def cached_head(place: BranchPlace, reader: ObjectReader) -> PublishedFolder:
    """Like `read_head`, but without contacting the remote: use the commit that nyl or the user last fetched."""
    if not isinstance(place.refs, Remote):
        return read_head(place, reader)
    tracking = place.refs.tracking_ref(place.ref)
    nyl_head = reader.resolve(place.refs.kept_ref(place.ref))
    user_head = reader.resolve(tracking) if tracking else None
    if nyl_head and user_head and is_ancestor(place.refs.repository, nyl_head, [user_head]):
        return PublishedFolder(place, reader, user_head, is_cached=True)
    return PublishedFolder(place, reader, nyl_head or user_head, is_cached=True)


def remember_head(place: BranchPlace, commit: str) -> None:
    """Record a published commit for `cached_head`."""
    if isinstance(place.refs, Remote):
        place.refs.repository.git("update-ref", place.refs.kept_ref(place.ref), commit)
