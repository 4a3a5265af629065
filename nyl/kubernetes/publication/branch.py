"""Read and update rendered manifests on a Git branch, without checking it out.

A DeploymentTarget (a "target") publishes its "tree" of files to one directory of a branch, its "prefix": for example,
`staging` on `deploy/staging`. An index file in that directory lists the files that nyl owns.

1. `read_head` fetches the branch and returns the directory as a `PublishedFolder`. `cached_head` works offline.
2. The caller compares that directory with a newly rendered tree.
3. `push_tree_changes` commits the differences, and pushes them only if the branch is still at the commit that was read.
"""

from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from functools import cached_property

from msgspec import Struct

from nyl.core.clock import NETWORK, attempts
from nyl.core.codes import Code
from nyl.core.diagnostics import NylError
from nyl.core.faults import point
from nyl.core.structs import replace
from nyl.core.text import counted
from nyl.git.commits import CommitSpec, CommitWriter
from nyl.git.config import Identity
from nyl.git.deepening import fetch_commit
from nyl.git.history import is_ancestor, search_history
from nyl.git.objects import ObjectReader
from nyl.git.remote.push_output import explain_push_failure
from nyl.git.remote.remotes import Remote
from nyl.git.trees import TreeEntry, TreeListing
from nyl.git.updates import PushResult, RefStatus, RefStore, RefUpdate, always
from nyl.kubernetes.model.index import Index, decode
from nyl.kubernetes.model.layout import INDEX_PATH
from nyl.kubernetes.model.tree import NOT_A_FILE, FileFacts, RenderedTree, TreeChanges
from nyl.project.files.paths import ancestor_directories

_FILE = "100644"
_PUSH_ATTEMPTS = 3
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


class CommitAuthor(Struct, frozen=True):
    """A commit's author and Unix timestamp."""

    identity: Identity
    seconds: int


class PublishedFolder:
    """A lazy view of a prefix at one commit. Paths are relative to it. A missing branch or directory is empty."""

    def __init__(
        self, place: BranchPlace, reader: ObjectReader, commit: str | None, *, is_cached: bool = False
    ) -> None:
        self.place = place
        self.commit = commit
        """None if the branch does not exist or is unknown locally."""
        self.is_cached = is_cached
        """Whether the commit comes from an earlier fetch. If so, `at` does not fetch other commits either."""
        self._reader = reader

    @cached_property
    def index(self) -> Index | None:
        """The ownership index, if any. Raises NYL-TREE-INDEX."""
        data = self.read(INDEX_PATH)
        return None if data is None else decode(data, f"{self._full(INDEX_PATH)} on {self.place}")

    @cached_property
    def entries(self) -> "FolderEntries":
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

    def at(self, commit: str) -> "PublishedFolder | None":
        """Return the same directory at another commit, or None if that commit is unavailable."""
        refs = self.place.refs
        if refs.repository.is_shallow and not self.is_cached:
            fetch_commit(refs.repository, refs, commit)
        resolved = self._reader.resolve(commit)
        return None if resolved is None else PublishedFolder(self.place, self._reader, resolved, is_cached=True)

    def other_trees(self) -> Iterator["PublishedFolder"]:
        """Yield the other directories of the same commit that have an index."""
        paths = self._reader.tree(self.commit) if self.commit else ()
        for prefix in (path.removesuffix(f"/{INDEX_PATH}") for path in paths if path.endswith(f"/{INDEX_PATH}")):
            if prefix != self.place.prefix:
                yield PublishedFolder(replace(self.place, prefix=prefix), self._reader, self.commit)

    def read_above(self, folder: str, name: str) -> bytes | None:
        """Read `folder/name` from the branch root instead of the prefix, or return None if it is missing."""
        path = f"{folder}/{name}" if folder else name
        oid = self._reader.resolve(f"{self.commit}:{path}", "") if self.commit else None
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
            oid = reader.resolve(f"{self.commit}:{folder}", "")
            if oid is None:
                return _NO_FILES
            if reader.resolve(oid, "^{tree}") is None:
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


def push_tree_changes(
    published: PublishedFolder,
    changes: Mapping[str, bytes | None],
    message: str,
    committer: CommitAuthor,
    go_on: Callable[[], bool] = always,
) -> str:
    """Commit and push changes under the prefix, and return the commit. A value of None removes the file.

    `go_on` is called before a failed push is retried, and returns False to give up, as after a cancellation.

    Raises NYL-PUBLISH-OUTPACED if the branch moved, NYL-PUSH-REFUSED or NYL-REMOTE-UNAVAILABLE. In these cases the
    commit was not published. Raises NYL-PUBLISH-UNKNOWN if it may have been.
    """
    place = published.place
    folder = f"{place.prefix}/" if place.prefix else ""
    parents = (published.commit,) if published.commit else ()
    files = {folder + path: content for path, content in changes.items()}
    spec = CommitSpec(message.encode(), committer.identity, committer.seconds, parents, files)
    signing = place.refs.repository.signing
    was_signing_required = signing.is_required
    commit = CommitWriter(place.refs.repository).write([spec])[0]
    point("after publication commit")  # Tests can inject a fault at each `point`.
    result = _push(place.refs, RefUpdate(place.ref, commit, published.commit), go_on)
    point("after publication push")
    # A push can succeed although its response is lost, and a retry is then rejected because the branch has moved.
    if not result.accepted and not _was_pushed(place, commit, result):
        # The rejection showed that the remote requires signatures, so the commit is written again with one.
        if signing.is_required and not was_signing_required and go_on():
            return push_tree_changes(published, changes, message, committer, go_on)
        raise _push_error(place, published.commit, result)
    remember_head(place, commit)
    return commit


def publication_message(tree: RenderedTree, changes: TreeChanges, version: str) -> str:
    """Build the commit message for a publication."""
    target = tree.target.name
    source = tree.commit or "none"
    counts = {
        "added": len(changes.added),
        "changed": len(changes.changed),
        "removed": len(changes.removed),
        "restored": len(changes.edits),
    }
    summary = ", ".join(f"{count} {action}" for action, count in counts.items() if count) or "only the index changed"
    trailers = {"Nyl-Target": target, "Nyl-Source-Commit": source, "Nyl-Version": version}
    headline = f"nyl: publish {target} at {source[:12]}"
    body = f"{counted(len(changes.files), 'file')} of {counted(tree.releases, 'Release')}: {summary}"
    return with_trailers([headline, "", body], trailers)


def with_trailers(lines: Sequence[str], trailers: Mapping[str, str]) -> str:
    """Build a commit message from lines and trailers."""
    return "\n".join([*lines, "", *(f"{name}: {value}" for name, value in trailers.items())]) + "\n"


def _push(refs: RefStore, update: RefUpdate, go_on: Callable[[], bool]) -> PushResult:
    """Push, and retry a rejection that has no known cause. Git hosts report some internal errors as rejections."""
    for attempt in attempts(refs.repository.clock.sleep, _PUSH_ATTEMPTS, NETWORK):
        if attempt > 1 and not go_on():  # The run may have been cancelled during the pause.
            break
        result = refs.push([update], go_on)
        # If `push` itself had to retry, its first try may have succeeded. The caller checks that, so stop here.
        is_rejected = result.statuses[update.ref] is RefStatus.REFUSED and result.tries == 1
        if not is_rejected or explain_push_failure(result):
            break
    return result


def _was_pushed(place: BranchPlace, commit: str, result: PushResult) -> bool:
    try:
        tip = place.fetch_head()
        # The history is searched because another writer may already have pushed on top of the commit.
        return tip is not None and bool(search_history(place.refs, commit, [tip], [place.ref]))
    except NylError as error:
        # If the remote rejected the only attempt, the commit is known not to be on the branch.
        if result.answered and result.tries == 1:
            raise
        raise _unknown_outcome(place, commit, error) from error


def _unknown_outcome(place: BranchPlace, commit: str, error: NylError) -> NylError:
    return NylError(
        Code.PUBLISH_UNKNOWN,
        f"Cannot determine whether commit {commit} was pushed to {place}, because the remote stopped responding: "
        f"{error.diagnostic.message}",
        f"{error.diagnostic.fix}; then run the command again to continue from the current branch head",
    )


def _push_error(place: BranchPlace, expected: str | None, result: PushResult) -> NylError:
    head = place.fetch_head()
    # Git hosts word their rejections differently, so a race is recognized by the branch having moved.
    if head != expected:
        return NylError(
            Code.PUBLISH_OUTPACED,
            f"A concurrent push moved {place} from {expected or '(none)'} to {head or '(none)'}; nothing was "
            "published.",
            "run the command again to render from the new branch head",
        )
    cause = explain_push_failure(result)
    if not result.answered and cause is None:
        return NylError(
            Code.REMOTE_UNAVAILABLE,
            f"{place.refs.description} did not respond to the push, and branch {place.branch} is unchanged: "
            f"{result.text}",
            "check the network and the credentials, then run the command again",
        )
    response = "; ".join(
        dict.fromkeys(line for line in _response_lines(place.ref, result.reasons, result.text) if line)
    )
    quoted_response = f": {response}" if response else ""
    message = f"{place.refs.description} rejected the push to {place.ref}{quoted_response}. Nothing was published."
    if cause:
        alternative = "repository" if cause.of_repository else "branch or repository"
        return NylError(
            Code.PUSH_REFUSED, f"{message} {cause.why}", f"{cause.fix}, or publish to another {alternative}"
        )
    return NylError(
        Code.PUSH_REFUSED,
        message,
        f"allow this runner to push to {place.ref} (add a branch rule bypass, or `contents: write` in GitHub Actions)",
    )


def _response_lines(ref: str, reasons: Mapping[str, str], text: str) -> Iterator[str]:
    yield reasons.get(ref, "").rstrip(".")
    yield from (line.strip().rstrip(".") for line in text.splitlines())
