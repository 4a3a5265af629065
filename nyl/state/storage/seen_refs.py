"""Detect a rewritten or deleted state branch."""

import hashlib
from collections.abc import Callable, Mapping

from nyl.core.diagnostics import NylError
from nyl.git.history import is_ancestor, is_reachable
from nyl.git.local_refs import refs_below
from nyl.git.objects import ObjectReader
from nyl.git.remote.remotes import Remote
from nyl.git.repository import Repository
from nyl.git.shallow import FULL_DEPTH
from nyl.git.updates import RefStore
from nyl.state.model.commit_message import OPERATION, RUN_ID, parse_transition
from nyl.state.model.paths import StateRefs
from nyl.state.storage.errors import (
    branches_deleted,
    diverged,
    history_forked,
    history_replaced,
    restore_commands,
)

_SEEN = "refs/nyl-seen"
_REFLOG_ENTRIES = 5


class SeenRefs:
    """Remembers the state refs of one environment at one remote. Tips are mappings from a ref's name to its commit.

    `check` compares `now`, the tips that were just fetched, with the *remembered* tips in this environment's markers.
    A clone may have seen a shared ref only for another environment, or with `git fetch`. The *known* tips therefore
    also consider the markers of other environments and Git's remote-tracking refs. They reveal a deleted ref.

    `is_live` checks whether a commit contains the state. Losing a commit in which the state is deleted or moved is no
    error. A preview's state is *disposable*: its refs are deleted with the preview, so it has no markers.
    """

    def __init__(
        self,
        repository: Repository,
        remote: RefStore,
        objects: ObjectReader,
        refs: StateRefs,
        is_live: Callable[[str], bool] = lambda commit: True,
    ) -> None:
        self._is_live = is_live
        self._repository = repository
        self._remote = remote
        self._objects = objects
        self._refs = refs
        remote_hash = hashlib.sha256(remote.description.encode()).hexdigest()[:12]
        protected = () if refs.location.is_disposable else refs.state
        self._markers = {ref: f"{_SEEN}/{refs.environment}/{remote_hash}/{_short_hash(ref)}" for ref in protected}
        """State ref -> the name of its marker."""
        self._marker_cache: dict[str, str | None] = {}

    def check(self, now: Mapping[str, str]) -> None:
        """Compare the fetched tips `now` with the remembered tips, and remember the new ones.

        Raises NYL-STATE-DIVERGED if a ref was deleted or lost commits.
        """
        self.remember(self.compare(now))

    def compare(self, now: Mapping[str, str]) -> dict[str, str]:
        """Like `check`, but return the new tips instead of recording them."""
        remembered = self.remembered_tips()
        lost = {ref: seen for ref, seen in remembered.items() if self._is_lost(seen, now.get(ref))}
        if lost:
            raise self._loss_error(lost, now)
        return {ref: now[ref] for ref in self._refs.state if ref in now and now[ref] != remembered.get(ref)}

    def _is_lost(self, seen: str, tip: str | None) -> bool:
        if tip is not None and self.contains(tip, seen):
            return False
        return self._is_live(seen)

    def _loss_error(self, lost: Mapping[str, str], fetched: Mapping[str, str]) -> NylError:
        """Return the error whose fix is safe for this loss. `lost` has the remembered tips that `fetched` lacks."""
        refs = self._refs
        remote = self._remote
        rewritten = [ref for ref in lost if ref in fetched]
        if not rewritten:
            return branches_deleted(refs, remote, fetched, lost)
        if self._repository.is_shallow:
            remote.fetch_depth(FULL_DEPTH, *refs.state)
        # The history may have been rewritten to remove a secret, as with `git filter-repo`. Restoring it would publish
        # the secret again, so the error only explains how to accept the new one.
        if all(ref in fetched and self._is_copy_or_squash(seen, fetched[ref]) for ref, seen in lost.items()):
            return history_replaced(refs, remote, lost)
        # A branch was reset, and other runs have been recorded since. Restoring the old tip would erase those.
        if any(self._runs_since(lost[ref], fetched[ref]) for ref in rewritten):
            return history_forked(refs, remote, lost, fetched)
        # No run would be erased, so the error offers the force push that restores the lost commits.
        ref = rewritten[0]
        return diverged(refs, remote, ref, lost[ref], fetched[ref], restore_commands(remote, lost, fetched))

    def _is_copy_or_squash(self, seen: str, tip: str) -> bool:
        """Check whether a rewrite lost no result: `tip` has a copy of the last run seen, or a squashed history."""
        last_run_seen = self._runs_in("-1", seen)
        is_copy = bool(last_run_seen & self._runs_since(seen, tip))
        return is_copy or self._is_squashed(seen, tip)

    def _runs_since(self, seen: str, tip: str) -> set[str]:
        """Return the runs whose commits would be lost if the branch were moved from `tip` to `seen`."""
        runs = self._runs_in(tip, f"^{seen}")
        if not self._repository.is_shallow:
            return runs
        # In a shallow clone, `^seen` fails to exclude the older runs. Drop them by their IDs, which sort by time.
        last_seen = max(self._runs_in("-1", seen), default="")
        return {run for run in runs if run >= last_seen}

    def _runs_in(self, *revisions: str) -> set[str]:
        """Return the IDs of the runs in a range of commits. Creating or squashing a state is not a run."""
        log = self._repository.checked("log", "-z", "--format=%B", *revisions, "--").decode(errors="replace")
        runs = set()
        for message in log.split("\0"):
            trailers = parse_transition(message, with_summary=False).trailers
            if RUN_ID in trailers and trailers.get(OPERATION) not in (None, "state-init"):
                runs.add(trailers[RUN_ID])
        return runs

    def _is_squashed(self, seen: str, tip: str) -> bool:
        """Check whether a person has given the branch a new first commit since `seen`."""
        repository = self._repository
        log = repository.checked("log", "--first-parent", "--max-parents=0", "--format=%H %ct %B", tip, "--")
        root, root_time, message = log.decode(errors="replace").split(" ", 2)
        # The first commit from `nyl state init` has this trailer. The squash that the manual describes does not.
        was_written_by_nyl = OPERATION in parse_transition(message, with_summary=False).trailers
        if was_written_by_nyl or is_ancestor(repository, root, [seen]):
            return False
        if not repository.is_shallow:
            return True
        # A shallow clone lacks the ancestors of `seen`, so only the dates show whether the squash came before it.
        return int(root_time) >= int(repository.checked("log", "-1", "--format=%ct", seen))

    def contains(self, commit: str, ancestor: str) -> bool:
        """Check whether `ancestor` is in the history of `commit`, deepening a shallow clone if needed."""
        if commit == ancestor:
            return True
        # Passing `tips` makes the search start at `commit`, instead of at freshly fetched refs.
        tips = dict.fromkeys(self._refs.state, commit)
        return bool(is_reachable(self._repository, self._remote, ancestor, self._refs.state, tips))

    def remember(self, commits: Mapping[str, str]) -> None:
        """Record state tips that were fetched or pushed."""
        lines = [f"update {self._markers[ref]} {commit}\n" for ref, commit in commits.items() if ref in self._markers]
        if not lines:
            return
        # Ignore failures, so that read-only commands work in a read-only repository.
        self._repository.git("update-ref", "--stdin", stdin="".join(lines).encode())
        self._marker_cache.update(commits)

    def remembered_tips(self) -> dict[str, str]:
        """Return the tips that nyl last fetched or pushed for this environment, omitting refs that it never saw."""
        tips = {ref: self._remembered_tip(ref) for ref in self._refs.state}
        return {ref: commit for ref, commit in tips.items() if commit is not None}

    def _remembered_tip(self, ref: str) -> str | None:
        if ref not in self._marker_cache and ref in self._markers:
            self._marker_cache[ref] = self._objects.resolve(self._markers[ref])
        return self._marker_cache.get(ref)

    def newest_known_tips(self) -> dict[str, str]:
        """Return the newest tips known without contacting the remote.

        Considers the tips seen for every environment that shares the refs, and Git's remote-tracking refs.
        """
        tips = self.remembered_tips()
        for candidate in (*self._tips_of_other_environments(), self._tracking_tips()):
            if candidate != tips and self._descends_from(candidate, tips):
                tips.update(candidate)
        return tips

    def _descends_from(self, newer: Mapping[str, str], older: Mapping[str, str]) -> bool:
        return all(
            ref not in older or is_ancestor(self._repository, older[ref], [commit]) for ref, commit in newer.items()
        )

    def _tips_of_other_environments(self) -> list[dict[str, str]]:
        refs_by_hash = {marker.rpartition("/")[2]: ref for ref, marker in self._markers.items()}
        tips: dict[str, dict[str, str]] = {}
        for marker, commit in self.marker_refs().items():
            environment, _remote_hash, ref_hash = marker.removeprefix(f"{_SEEN}/").split("/")
            if environment != self._refs.environment:
                tips.setdefault(environment, {})[refs_by_hash[ref_hash]] = commit
        return list(tips.values())

    def _tracking_tips(self) -> dict[str, str]:
        if not isinstance(self._remote, Remote):
            return {}
        names = {ref: self._remote.tracking_ref(ref) for ref in self._refs.state}
        tips = {ref: self._objects.resolve(name) for ref, name in names.items() if name}
        return {ref: commit for ref, commit in tips.items() if commit is not None}

    def marker_refs(self) -> dict[str, str]:
        """Return the private refs that store the remembered tips, for every environment that shares the state refs."""
        # Match REMOTE_HASH/REF_HASH, whatever the environment.
        suffixes = {name.partition(f"{_SEEN}/{self._refs.environment}/")[2] for name in self._markers.values()}
        markers = refs_below(self._repository, _SEEN)
        return {f"{_SEEN}/{name}": commit for name, commit in markers.items() if name.partition("/")[2] in suffixes}

    def lost_tips(self, now: Mapping[str, str]) -> dict[str, str]:
        """Find the deleted state refs. Return the known tip of each ref that `now` lacks, if it contains the state."""
        absent = [ref for ref in self._refs.state if ref not in now]
        known = self.newest_known_tips() if absent else {}
        return {ref: known[ref] for ref in absent if ref in known and self._is_live(known[ref])}

    def tracked_descendant(self, ref: str, tip: str) -> str | None:
        """Find a commit from which to restore a ref that was reset to `tip`, or return None.

        The result is a descendant of `tip` from the remote-tracking branch or its recent reflog.
        """
        name = self._remote.tracking_ref(ref) if isinstance(self._remote, Remote) else None
        if not name:
            return None
        reflog = [f"{name}@{{{index}}}" for index in range(1, _REFLOG_ENTRIES)]
        for revision in (name, *reflog):
            commit = self._repository.resolve(revision)
            if commit and commit != tip and is_ancestor(self._repository, tip, [commit]):
                return commit
        return None

    def unknown(self) -> tuple[str, ...]:
        """Return the state refs that are new to this clone: they have neither a known tip nor a local ref."""
        unseen = [
            ref for ref in self._refs.state if self._remembered_tip(ref) is None and self._objects.resolve(ref) is None
        ]
        known = self.newest_known_tips() if unseen else {}
        return tuple(ref for ref in unseen if ref not in known)


def _short_hash(ref: str) -> str:
    return hashlib.sha256(ref.encode()).hexdigest()[:12]
