"""A ref store backed by the local repository."""

from collections.abc import Callable, Collection, Iterable, Sequence
from pathlib import Path

from nyl.git.checked_out import checked_out
from nyl.git.process import GitResult
from nyl.git.ref_files import list_refs
from nyl.git.repository import Repository
from nyl.git.updates import PushResult, RefStatus, RefUpdate, always, matching


class EmbeddedRemote:
    """Stores refs in the repository itself, for state without a remote."""

    def __init__(self, repository: Repository) -> None:
        self._repository = repository

    @property
    def repository(self) -> Repository:
        """The repository that contains the refs."""
        return self._repository

    @property
    def description(self) -> str:
        """The repository's directory."""
        return str(self._repository.root or self._repository.git_dir)

    def push(self, updates: Sequence[RefUpdate], go_on: Callable[[], bool] = always) -> PushResult:
        """Apply the updates atomically, without retries. Reject updates to checked-out branches."""
        busy = self.checked_out(update.ref for update in updates if update.new != update.expected)
        if busy:
            refused = {update.ref: RefStatus.REFUSED for update in updates}
            return PushResult(refused, {ref: f"it is checked out in {tree}" for ref, tree in busy.items()})
        null_oid = self._repository.null_oid
        lines = ["start", *(_line(update, null_oid) for update in updates), "prepare", "commit"]
        result = self._repository.git("update-ref", "--stdin", stdin="".join(f"{line}\n" for line in lines).encode())
        if result.code == 0:
            return PushResult({update.ref: _status(update) for update in updates})
        refused = {update.ref: RefStatus.REFUSED for update in updates}
        return PushResult(refused, {update.ref: _reason(result) for update in updates}, result.stderr)

    def checked_out(self, refs: Iterable[str]) -> dict[str, Path]:
        """Return the working tree of each given ref that is checked out."""
        branches = [ref for ref in refs if ref.startswith("refs/heads/")]
        trees = checked_out(self._repository) if branches else {}
        return {ref: trees[ref] for ref in branches if ref in trees}

    def fetch(self, *patterns: str) -> dict[str, str]:
        """Return the matching refs. A pattern is a full ref name or contains one `*`."""
        return self.list(*patterns)

    def deepen(self, amount: str, *patterns: str) -> dict[str, str]:
        """Return the matching refs. There is no remote to fetch more history from."""
        return self.list(*patterns)

    def fetch_depth(self, depth: int, *patterns: str) -> dict[str, str]:
        """Return the matching refs."""
        return self.fetch(*patterns)

    def fetch_tips(self, tips: Sequence[str], complete: Sequence[str] = ()) -> dict[str, str]:
        """Return the refs that match either group of patterns."""
        return self.fetch(*tips, *complete)

    def list(self, *patterns: str) -> dict[str, str]:
        """Return the matching refs."""
        prefixes = [
            pattern.partition("*")[0].rpartition("/")[0] if "*" in pattern else pattern
            for pattern in patterns
            if pattern != "HEAD"
        ]
        refs = matching(list_refs(self._repository, *prefixes), patterns)
        head = self._repository.resolve("HEAD") if "HEAD" in patterns else None
        return {**refs, "HEAD": head} if head else refs

    def fetch_commits(self, oids: Collection[str], depth: int | None = None) -> bool:
        """Check whether the commits exist locally."""
        return all(map(self.fetch_object, oids))

    def fetch_object(self, oid: str) -> bool:
        """Check whether the commit exists locally."""
        return self._repository.resolve(oid) is not None

    def default_branch(self) -> str | None:
        """Return the full name of the current branch, or None if HEAD is detached."""
        result = self._repository.git("symbolic-ref", "--quiet", "HEAD")
        return result.stdout.decode().strip() or None if result.code == 0 else None


def _line(update: RefUpdate, null_oid: str) -> str:
    expected = update.expected or null_oid
    if update.new is None:
        return f"delete {update.ref} {expected}" if update.expected else f"verify {update.ref} {null_oid}"
    return f"update {update.ref} {update.new} {expected}"


def _status(update: RefUpdate) -> RefStatus:
    return RefStatus.UNCHANGED if update.new == update.expected else RefStatus.MOVED


def _reason(result: GitResult) -> str:
    lines = result.stderr.splitlines()
    return lines[-1] if lines else "refused"
