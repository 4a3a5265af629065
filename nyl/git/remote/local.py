"""Ref stores that work without a network. They have the same methods for pushes and fetches as `Remote`.

* `EmbeddedRemote` keeps nyl's state in the project's own repository, if the project has no remote.
* `LocalCopy` keeps the state that a command with `--local` writes, on top of the remote's last known state.
* `Offline` looks up a remote's branches and tags for `--local`, among the refs that the clone already has.
"""

import os
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from pathlib import Path

from nyl.core.structs import replace
from nyl.git.history import is_ancestor
from nyl.git.local_refs import checked_out, list_refs
from nyl.git.process import GitResult
from nyl.git.remote.namespaces import FETCHED
from nyl.git.remote.remotes import Remote
from nyl.git.repository import Repository
from nyl.git.updates import CommitFetch, PushResult, RefStatus, RefUpdate, always, matches, matching

_BRANCHES = "refs/heads/"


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

    def push(self, updates: Sequence[RefUpdate], should_continue: Callable[[], bool] = always) -> PushResult:
        """Apply the updates atomically, and reject those to checked-out branches. `should_continue` is unused."""
        tree_by_ref = self.checked_out(update.ref for update in updates if update.new != update.expected)
        if tree_by_ref:
            refused = {update.ref: RefStatus.REFUSED for update in updates}
            return PushResult(refused, {ref: f"it is checked out in {tree}" for ref, tree in tree_by_ref.items()})
        null_oid = self._repository.null_oid
        lines = ["start", *(_update_ref_command(update, null_oid) for update in updates), "prepare", "commit"]
        result = self._repository.git("update-ref", "--stdin", stdin="".join(f"{line}\n" for line in lines).encode())
        if result.code == 0:
            return PushResult({update.ref: _status_on_success(update) for update in updates})
        refused = {update.ref: RefStatus.REFUSED for update in updates}
        return PushResult(refused, {update.ref: _last_error_line(result) for update in updates}, result.stderr)

    def checked_out(self, refs: Iterable[str]) -> dict[str, Path]:
        """Return the working tree of each given ref that is checked out."""
        branches = [ref for ref in refs if ref.startswith("refs/heads/")]
        trees = checked_out(self._repository) if branches else {}
        return {ref: trees[ref] for ref in branches if ref in trees}

    def fetch(self, *patterns: str) -> dict[str, str]:
        """Return the matching refs. A pattern is a full ref name or contains one `*`."""
        return self.list(*patterns)

    def fetch_depth(self, depth: int, *patterns: str) -> dict[str, str]:
        """Return the matching refs."""
        return self.fetch(*patterns)

    def fetch_tips(self, tips: Sequence[str], complete: Sequence[str] = ()) -> dict[str, str]:
        """Return the refs that match either group of patterns."""
        return self.fetch(*tips, *complete)

    def list(self, *patterns: str) -> dict[str, str]:
        """Return the matching refs."""
        # Git lists whole directories of refs, so `refs/tags/v*` is looked up under `refs/tags` and then filtered.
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

    def request_commits(self, oids: Collection[str], depth: int) -> CommitFetch:
        """Report whether the commits exist locally."""
        return CommitFetch.FETCHED if self.fetch_commits(oids) else CommitFetch.MISSING

    def request_graph(self, oids: Collection[str], depth: int) -> CommitFetch:
        """Reject the request, because there is no remote to fetch more history from."""
        return CommitFetch.REJECTED

    def fetch_object(self, oid: str) -> bool:
        """Check whether the commit exists locally."""
        return self._repository.resolve(oid) is not None

    def default_branch(self) -> str | None:
        """Return the full name of the current branch, or None if HEAD is detached."""
        result = self._repository.git("symbolic-ref", "--quiet", "HEAD")
        if result.code != 0:
            return None
        return result.stdout.decode().strip() or None


class LocalCopy(EmbeddedRemote):
    """A local copy of an environment's state, which follows the remote until it has unpublished commits.

    `original` is the remote's name in messages. `followed` are the state's refs, and `seen` returns the commits that
    they last had on the remote. The remote is never contacted.

    Suppose that a local ref is at commit A, and the remote was last seen at its descendant B. `list` then reports B,
    although the ref stays at A until the next `push`. If any followed ref has a commit that the remote lacks, `list`
    reports the local commits of all of them.
    """

    def __init__(
        self, repository: Repository, original: str, followed: Sequence[str], seen: Callable[[], Mapping[str, str]]
    ) -> None:
        super().__init__(repository)
        self._original = original
        self._followed = tuple(followed)
        self._seen = seen
        self._substitutions: dict[str, tuple[str, str | None]] = {}
        """Ref -> (B, A), if `list` reported the remote's commit B although the local ref is at A."""

    @property
    def description(self) -> str:
        """The repository's directory and the remote it copies."""
        return f"{super().description} (the local copy of {self._original})"

    def push(self, updates: Sequence[RefUpdate], should_continue: Callable[[], bool] = always) -> PushResult:
        """Apply the updates atomically. An update may expect the commit that `list` reported for its ref."""
        return super().push([self._expect_actual(update) for update in updates], should_continue)

    def list(self, *patterns: str) -> dict[str, str]:
        """Return the matching refs, with the remote's commits for the followed ones while nothing is unpublished."""
        refs = super().list(*patterns)
        followed = {ref: refs.get(ref) for ref in self._followed if any(matches(ref, pattern) for pattern in patterns)}
        reported = self._reported_commits(followed)
        for ref, commit in followed.items():
            self._substitutions.pop(ref, None)
            if ref in reported and reported[ref] != commit:
                self._substitutions[ref] = (reported[ref], commit)
        return {**refs, **reported}

    def _expect_actual(self, update: RefUpdate) -> RefUpdate:
        reported, local = self._substitutions.get(update.ref, (None, None))
        if reported is not None and update.expected == reported:
            return replace(update, expected=local)
        return update

    def _reported_commits(self, local: Mapping[str, str | None]) -> dict[str, str]:
        """Prefer the remote's commits if it contains every local one. Otherwise, prefer the local commits."""
        on_remote = {ref: commit for ref, commit in self._seen().items() if ref in local}
        own = {ref: commit for ref, commit in local.items() if commit is not None}
        is_published = all(ref in on_remote and self._tip_contains(on_remote[ref], own[ref]) for ref in own)
        if is_published:
            return own | on_remote
        return on_remote | own

    def _tip_contains(self, tip: str, commit: str) -> bool:
        return tip == commit or is_ancestor(self.repository, commit, [tip])


class Offline(EmbeddedRemote):
    """An offline view of the refs of the remote `original`.

    For `refs/heads/main`, it prefers the local branch, then `refs/remotes/origin/main`, and then a copy that nyl
    fetched under `refs/nyl-fetched`. A mirror, which is nyl's bare clone of another repository, has no branches of the
    user, so its local refs are ignored.
    """

    def __init__(self, original: Remote, *, is_mirror: bool) -> None:
        super().__init__(original.repository)
        self._original = original
        self._is_mirror = is_mirror

    @property
    def description(self) -> str:
        """The remote's URL, marked as an offline view."""
        return f"the offline copy of {self._original.description}"

    def list(self, *patterns: str) -> dict[str, str]:
        """Return the matching refs that are known locally."""
        own, tracked, fetched = self._known_refs(patterns)
        return fetched | tracked | own

    def tips(self, patterns: Sequence[str]) -> Sequence[str]:
        """Return every known commit of the matching refs, both local and fetched."""
        own, tracked, fetched = self._known_refs(patterns)
        return tuple(dict.fromkeys([*(fetched | tracked | own).values(), *tracked.values(), *fetched.values()]))

    def remote_default(self) -> str | None:
        """Return the full name of the remote's default branch, as recorded by `git clone`."""
        tracked = self._original.tracking_ref(f"{_BRANCHES}HEAD")
        if tracked is None:
            return None
        result = self.repository.git("symbolic-ref", "--quiet", tracked)
        branch = os.fsdecode(result.stdout).strip().removeprefix(tracked.removesuffix("HEAD"))
        return _BRANCHES + branch if result.code == 0 else None

    def _known_refs(self, patterns: Sequence[str]) -> tuple[dict[str, str], dict[str, str], dict[str, str]]:
        """Return the matching local, remote-tracking and fetched refs, by their names on the remote."""
        tracking = self._original.tracking_ref(_BRANCHES) or ""  # such as `refs/remotes/origin/`
        tracked = {}
        fetched = {}
        for ref, commit in list_refs(self.repository, *filter(None, (f"{FETCHED}/", tracking))).items():
            if ref.startswith(FETCHED):
                _namespace, _, name = ref.removeprefix(f"{FETCHED}/").partition("/")
                # Several fetches may have a copy, such as `refs/nyl-fetched/<namespace>/refs/heads/main`. Prefer
                # `kept_ref`, the copy from a fetch of only this ref.
                if name not in fetched or ref == self._original.kept_ref(name):
                    fetched[name] = commit
            elif ref != f"{tracking}HEAD":
                tracked[_BRANCHES + ref.removeprefix(tracking)] = commit
        own = {} if self._is_mirror else super().list(*patterns)
        return own, matching(tracked, patterns), matching(fetched, patterns)


def _update_ref_command(update: RefUpdate, null_oid: str) -> str:
    """Return a line for `git update-ref --stdin`, in which the all-zero `null_oid` requires an absent ref."""
    expected = update.expected or null_oid
    if update.new is None:
        return f"delete {update.ref} {expected}" if update.expected else f"verify {update.ref} {null_oid}"
    return f"update {update.ref} {update.new} {expected}"


def _status_on_success(update: RefUpdate) -> RefStatus:
    return RefStatus.UNCHANGED if update.new == update.expected else RefStatus.MOVED


def _last_error_line(result: GitResult) -> str:
    lines = result.stderr.splitlines()
    return lines[-1] if lines else "refused"
