"""Detect that a state branch was rewritten or deleted, and choose the error whose fix is safe.

Suppose that someone force-pushes the observed branch back by one commit. That drops recorded results, so their units
would run again. `SeenRefs` therefore remembers the last *tips*, or commits, that this clone has seen on the desired and
observed branches. It stores each in a private *marker* ref, which also keeps its objects reachable:

    refs/nyl-seen/ENVIRONMENT/REMOTE_HASH/REF_HASH

Call `check` after a fetch, and `remember` after a push. If a branch lacks its remembered tip, `check` raises an error:

    The branch                                    Error               Its fix
    is gone                                       branches_deleted    restores the branch
    was rewritten or squashed with all results    history_replaced    accepts the new history
    was reset, and has newer runs                 history_forked      lists the lost runs, and accepts the new history
    was reset, and has no newer runs              diverged            restores the lost commits with a force push

A clone may have seen a shared branch only for another environment, or with `git fetch`. The *known* tips therefore also
consider other environments' markers and Git's remote-tracking refs. They reveal a deleted branch.

A clone without markers trusts the tips that it fetches. A preview has none, because its branches are deleted with it.
"""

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
from nyl.state.storage.history_errors import (
    branches_deleted,
    diverged,
    history_forked,
    history_replaced,
    restore_commands,
)

_MARKERS = "refs/nyl-seen"
_REFLOG_ENTRIES = 5


class SeenRefs:
    """Remembers the state branches of one environment at one remote. Tips map a ref's name to its commit.

    `has_state` checks whether a commit contains the environment's state. Losing a commit in which that state is deleted
    or moved is no error.
    """

    def __init__(
        self,
        repository: Repository,
        remote: RefStore,
        objects: ObjectReader,
        refs: StateRefs,
        has_state: Callable[[str], bool] = lambda commit: True,
    ) -> None:
        self._has_state = has_state
        self._repository = repository
        self._remote = remote
        self._objects = objects
        self._refs = refs
        remote_hash = _short_hash(remote.description)
        protected = () if refs.location.is_disposable else refs.state
        self._markers = {ref: f"{_MARKERS}/{refs.environment}/{remote_hash}/{_short_hash(ref)}" for ref in protected}
        """The name of each state ref's marker."""
        self._remembered_by_ref: dict[str, str | None] = {}

    # Remembered tips

    def check(self, fetched: Mapping[str, str]) -> None:
        """Compare the fetched tips with the remembered tips, and remember the new ones.

        Raises NYL-STATE-DIVERGED if a ref was deleted or lost commits.
        """
        self.remember(self.compare(fetched))

    def compare(self, fetched: Mapping[str, str]) -> dict[str, str]:
        """Like `check`, but return the new tips without remembering them."""
        remembered = self.remembered_tips()
        lost = {ref: seen for ref, seen in remembered.items() if self._is_lost(seen, fetched.get(ref))}
        if lost:
            raise self._loss_error(lost, fetched)
        return {ref: fetched[ref] for ref in self._refs.state if ref in fetched and fetched[ref] != remembered.get(ref)}

    def _is_lost(self, seen: str, tip: str | None) -> bool:
        if tip is not None and self.contains(tip, seen):
            return False
        return self._has_state(seen)

    def contains(self, commit: str, ancestor: str) -> bool:
        """Check whether `ancestor` is in the history of `commit`, deepening a shallow clone if needed."""
        if commit == ancestor:
            return True
        # Start the search at `commit`. Without `tips`, `is_reachable` would fetch the refs and start there.
        tips = dict.fromkeys(self._refs.state, commit)
        return bool(is_reachable(self._repository, self._remote, ancestor, self._refs.state, tips))

    def remember(self, commits: Mapping[str, str]) -> None:
        """Record state tips that were fetched or pushed."""
        lines = [f"update {self._markers[ref]} {commit}\n" for ref, commit in commits.items() if ref in self._markers]
        if not lines:
            return
        # Ignore failures, so that read-only commands work in a read-only repository.
        self._repository.git("update-ref", "--stdin", stdin="".join(lines).encode())
        self._remembered_by_ref.update(commits)

    def remembered_tips(self) -> dict[str, str]:
        """Return the tips that nyl last fetched or pushed for this environment, omitting refs that it never saw."""
        tips = {ref: self._remembered_tip(ref) for ref in self._refs.state}
        return {ref: commit for ref, commit in tips.items() if commit is not None}

    def _remembered_tip(self, ref: str) -> str | None:
        if ref not in self._remembered_by_ref and ref in self._markers:
            self._remembered_by_ref[ref] = self._objects.resolve(self._markers[ref])
        return self._remembered_by_ref.get(ref)

    # Choosing the error for a lost commit

    def _loss_error(self, lost: Mapping[str, str], fetched: Mapping[str, str]) -> NylError:
        """Apply the module's table. `lost` has the remembered tips that `fetched` lacks."""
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
        # Restoring the old tip would erase the runs that were recorded since the reset.
        if any(self._runs_since(lost[ref], fetched[ref]) for ref in rewritten):
            return history_forked(refs, remote, lost, fetched)
        ref = rewritten[0]
        return diverged(refs, remote, ref, lost[ref], fetched[ref], restore_commands(remote, lost, fetched))

    def _is_copy_or_squash(self, seen: str, tip: str) -> bool:
        """Check whether a rewrite lost no result: `tip` has a copy of the last run seen, or a squashed history."""
        last_run_seen = self._runs_in("--max-count=1", seen)
        is_copy = bool(last_run_seen & self._runs_since(seen, tip))
        return is_copy or self._is_squashed(seen, tip)

    def _is_squashed(self, seen: str, tip: str) -> bool:
        """Check whether a person has given the branch a new first commit since `seen`."""
        repository = self._repository
        log = repository.checked("log", "--first-parent", "--max-parents=0", "--format=%H %ct %B", tip, "--")
        root, root_time, message = log.decode(errors="replace").split(" ", 2)
        # The first commit from `nyl state init` has this trailer, and a commit that a person squashed does not.
        was_written_by_nyl = OPERATION in parse_transition(message, with_summary=False).trailers
        if was_written_by_nyl or is_ancestor(repository, root, [seen]):
            return False
        if not repository.is_shallow:
            return True
        # A shallow clone lacks the ancestors of `seen`, so only the dates show whether the squash came before it.
        return int(root_time) >= int(repository.checked("log", "-1", "--format=%ct", seen))

    def _runs_since(self, seen: str, tip: str) -> set[str]:
        """Return the runs whose commits would be lost if the branch were moved from `tip` to `seen`."""
        runs = self._runs_in(tip, f"^{seen}")
        if not self._repository.is_shallow:
            return runs
        # In a shallow clone, `^seen` fails to exclude the older runs. Drop them by their IDs, which sort by time.
        last_seen = max(self._runs_in("--max-count=1", seen), default="")
        return {run for run in runs if run >= last_seen}

    def _runs_in(self, *revisions: str) -> set[str]:
        """Return the IDs of the runs that the messages in `git log REVISIONS` name. `nyl state init` is left out."""
        log = self._repository.checked("log", "-z", "--format=%B", *revisions, "--").decode(errors="replace")
        runs = set()
        for message in log.split("\0"):
            trailers = parse_transition(message, with_summary=False).trailers
            if RUN_ID in trailers and trailers.get(OPERATION) not in (None, "state-init"):
                runs.add(trailers[RUN_ID])
        return runs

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

    # Known tips

    def lost_tips(self, fetched: Mapping[str, str]) -> dict[str, str]:
        """Find the deleted refs. Return the known tip of each ref that `fetched` lacks, if it contains the state."""
        absent = [ref for ref in self._refs.state if ref not in fetched]
        known = self.newest_known_tips() if absent else {}
        return {ref: known[ref] for ref in absent if ref in known and self._has_state(known[ref])}

    def new_refs(self) -> tuple[str, ...]:
        """Return the state refs that are new to this clone: they have neither a known tip nor a local ref."""
        unseen = [
            ref for ref in self._refs.state if self._remembered_tip(ref) is None and self._objects.resolve(ref) is None
        ]
        known = self.newest_known_tips() if unseen else {}
        return tuple(ref for ref in unseen if ref not in known)

    def newest_known_tips(self) -> dict[str, str]:
        """Return the newest of the known tips, without contacting the remote."""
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
            environment, _remote_hash, ref_hash = marker.removeprefix(f"{_MARKERS}/").split("/")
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
        """Return the commit of each marker, for every environment that shares the state branches."""
        # Match REMOTE_HASH/REF_HASH, whatever the environment.
        own_prefix = f"{_MARKERS}/{self._refs.environment}/"
        suffixes = {marker.removeprefix(own_prefix) for marker in self._markers.values()}
        markers = refs_below(self._repository, _MARKERS)
        return {f"{_MARKERS}/{name}": commit for name, commit in markers.items() if name.partition("/")[2] in suffixes}


def _short_hash(text: str) -> str:
    return hashlib.sha256(text.encode()).hexdigest()[:12]
