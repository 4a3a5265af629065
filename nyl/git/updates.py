"""Ref updates, push results and the ref store interface."""

from collections.abc import Callable, Collection, Mapping, Sequence
from enum import Enum
from typing import Protocol

from msgspec import Struct

from nyl.git.repository import Repository


class RefUpdate(Struct, frozen=True):
    """A compare-and-swap update of a ref. None means that the ref is absent."""

    ref: str
    new: str | None
    expected: str | None


class RefStatus(Enum):
    """The outcome of one ref update."""

    MOVED = "moved"
    UNCHANGED = "unchanged"
    """The ref already had the new value, possibly from another writer."""
    REFUSED = "refused"
    """The remote rejected it because of an unexpected value, a rule, or another ref in the push."""
    OUTPACED = "outpaced"
    """Git sent no updates, because a ref in the push did not have its expected value."""
    UNKNOWN = "unknown"
    """The remote did not respond."""


class PushResult(Struct, frozen=True):
    """The result of an atomic push, as reported by Git.

    If `answered` is false or `tries` exceeds one, the updates may have been applied anyway. Read the refs to be sure.
    """

    statuses: Mapping[str, RefStatus]
    reasons: Mapping[str, str] = {}
    """The rejection reason of each ref. Never used to decide whether a ref moved."""
    text: str = ""
    """Git's error output, without credentials."""
    answered: bool = True
    tries: int = 1

    @property
    def output(self) -> str:
        """The rejection reasons and Git's error output."""
        return "\n".join((*self.reasons.values(), self.text))

    @property
    def lacks_history(self) -> bool:
        """Whether a shallow clone sent commits whose parents the remote does not have. Other refs may have moved."""
        return "shallow update not allowed" in self.output

    @property
    def outpaced(self) -> bool:
        """Whether Git detected a concurrent update before sending."""
        return RefStatus.OUTPACED in self.statuses.values()

    @property
    def accepted(self) -> bool:
        """Whether every ref is reported to have its new value."""
        return all(status in (RefStatus.MOVED, RefStatus.UNCHANGED) for status in self.statuses.values())

    def has_moved(self, ref: str) -> bool:
        """Return whether the push succeeded, and was the one that changed `ref`."""
        return self.accepted and self.statuses.get(ref) is RefStatus.MOVED


class CommitFetch(Enum):
    """The result of a request for commits by ID."""

    FETCHED = "fetched"
    MISSING = "missing"
    """The remote lacks one of the commits."""
    REJECTED = "rejected"
    """The remote may have the commits, but sends them only as part of a ref."""


def always() -> bool:
    """Allow every retry."""
    return True


class RefStore(Protocol):
    """A remote or local repository that stores refs."""

    @property
    def repository(self) -> Repository:
        """The local repository that receives fetched objects."""

    @property
    def description(self) -> str:
        """The name used in messages, without credentials."""

    def push(self, updates: Sequence[RefUpdate], should_continue: Callable[[], bool] = always) -> PushResult:
        """Apply the updates atomically. `should_continue` decides whether to retry a push that got no response."""

    def fetch(self, *patterns: str) -> dict[str, str]:
        """Fetch the matching refs and return their object IDs by full name."""

    def fetch_depth(self, depth: int, *patterns: str) -> dict[str, str]:
        """Fetch at least the last `depth` commits of the matching refs. A full clone stays full."""

    def fetch_tips(self, tips: Sequence[str], complete: Sequence[str] = ()) -> dict[str, str]:
        """Fetch the `tips` patterns without history, and the `complete` patterns like `fetch`."""

    def fetch_commits(self, oids: Collection[str], depth: int | None = None) -> bool:
        """Try once to fetch commits by ID, with at least `depth` commits of history. Return whether that succeeded."""

    def request_commits(self, oids: Collection[str], depth: int) -> CommitFetch:
        """Like `fetch_commits`, but retry, and raise NYL-REMOTE-UNAVAILABLE if the connection fails."""

    def request_graph(self, oids: Collection[str], depth: int) -> CommitFetch:
        """Like `request_commits`, but fetch no files, and add the commits only to the clone's `CommitGraph`."""

    def fetch_object(self, oid: str) -> bool:
        """Like `fetch_commits` for a single commit, without a `depth`."""

    def list(self, *patterns: str) -> dict[str, str]:
        """Return the object IDs of the matching refs without fetching."""

    def default_branch(self) -> str | None:
        """Return the full name of the default branch, or None when there is none."""


def matches(ref: str, pattern: str) -> bool:
    """Match a ref against a full name or a pattern with one `*`."""
    prefix, star, suffix = pattern.partition("*")
    return ref.startswith(prefix) and ref.endswith(suffix, len(prefix)) if star else ref == pattern


def matching(refs: Mapping[str, str], patterns: Sequence[str]) -> dict[str, str]:
    """Return the refs that match any of the patterns."""
    names = set(patterns)
    prefixes = tuple(pattern[:-1] for pattern in patterns if pattern.endswith("*"))
    inner_wildcards = [pattern for pattern in patterns if "*" in pattern[:-1]]
    return {
        ref: oid
        for ref, oid in refs.items()
        if ref in names or ref.startswith(prefixes) or any(matches(ref, pattern) for pattern in inner_wildcards)
    }
