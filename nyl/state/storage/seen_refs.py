"""Detect that a state branch was rewritten or deleted, and choose the error whose fix is safe.

Suppose that someone force-pushes the observed branch back by one commit. That drops recorded results, so their units
would run again. To notice this, `SeenRefs` stores the tip that nyl last fetched or pushed for each state branch. This
*remembered* tip is in a private *marker* ref, `refs/nyl-seen/ENVIRONMENT/REMOTE_HASH/REF_HASH`, which also keeps the
tip's objects reachable. Call `check` after a fetch, and `remember` after a push.

Suppose that a branch had the commits A-B-C, and C is remembered. If C is gone, `check` raises NYL-STATE-DIVERGED:

    The branch is now                     The suggested fix                                Function for the error
    deleted                               restore the branch                               branches_deleted
    A'-B'-C' (copied), or S (squashed)    accept the new history                           history_replaced
    A-B-D (reset, then a new run)         list the lost runs, and accept the new history   history_forked
    A-B (reset)                           restore C with a force push                      diverged

A new clone has no markers, so it trusts the tips that it fetches.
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
from nyl.state.model.refs import StateRefs
lazy from nyl.state.storage import history_errors

_MARKERS = "refs/nyl-seen"
_REFLOG_ENTRIES = 5


class SeenRefs:
    """Remembers the state branches of one environment at one remote. Tips are passed as `{ref name: commit}`.

    `has_state` checks whether a commit contains the environment's state. After `nyl state delete` or `nyl state move`,
    the remembered tip has no state to lose, so the branch may be rewritten or deleted without an error.
    """

    def __init__(
        self,
        repository: Repository,
        remote: RefStore,
        objects: ObjectReader,
        refs: StateRefs,
        has_state: Callable[[str], bool],
    ) -> None:
        self._has_state = has_state
        self._repository = repository
        self._remote = remote
        self._objects = objects
        self._refs = refs
        remote_hash = _short_hash(remote.description)
        marked = () if refs.location.is_disposable else refs.state  # Deleting a preview's branches is expected.
        self._markers = {ref: f"{_MARKERS}/{refs.environment}/{remote_hash}/{_short_hash(ref)}" for ref in marked}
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
        dropped = {ref: old for ref, old in remembered.items() if self._was_dropped(old, fetched.get(ref))}
        if dropped:
            raise self._divergence_error(dropped, fetched)
        return {ref: fetched[ref] for ref in self._refs.state if ref in fetched and fetched[ref] != remembered.get(ref)}

    def _was_dropped(self, old: str, new: str | None) -> bool:
        if new is not None and self.contains(new, old):
            return False
        return self._has_state(old)

    def contains(self, commit: str, ancestor: str) -> bool:
        """Check whether `ancestor` is in the history of `commit`, deepening a shallow clone if needed."""
        if commit == ancestor:
            return True
        # `is_reachable` searches the history of the refs' tips, so pass `commit` as the tip of every ref.
        assumed_tips = dict.fromkeys(self._refs.state, commit)
        return bool(is_reachable(self._repository, self._remote, ancestor, self._refs.state, tips=assumed_tips))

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

    # Choosing the error. `old` is a branch's remembered tip, and `new` is its fetched tip.

    def _divergence_error(self, dropped: Mapping[str, str], fetched: Mapping[str, str]) -> NylError:
        """Choose an error from the module's table. `dropped` has the remembered tips that their branches have lost."""
        refs = self._refs
        remote = self._remote
        rewritten = [ref for ref in dropped if ref in fetched]
        if not rewritten:
            return history_errors.branches_deleted(refs, remote, fetched, dropped)
        if self._repository.is_shallow:
            # This fetches only the new history. The history of `old` may stay shallow, which the checks must handle.
            remote.fetch_depth(FULL_DEPTH, *refs.state)
        # If the history was copied or squashed, the purpose may have been to remove a secret. Restoring the old history
        # would publish the secret again, so the error only explains how to accept the new history.
        if all(ref in fetched and self._is_copy_or_squash(old, fetched[ref]) for ref, old in dropped.items()):
            return history_errors.history_replaced(refs, remote, dropped)
        # If runs were recorded after the reset, do not offer to restore the old tip, because that would erase them.
        if any(self._runs_only_in_new(dropped[ref], fetched[ref]) for ref in rewritten):
            return history_errors.history_forked(refs, remote, dropped, fetched)
        ref = rewritten[0]
        return history_errors.diverged(
            refs, remote, ref, dropped[ref], fetched[ref], history_errors.restore_commands(remote, dropped, fetched)
        )

    def _is_copy_or_squash(self, old: str, new: str) -> bool:
        # `git filter-repo` copies commits with their messages, so the copy of `old` names the same run as `old`.
        runs_in_old_tip = self._runs_in("--max-count=1", old)
        is_copy = bool(runs_in_old_tip & self._runs_only_in_new(old, new))
        return is_copy or self._is_squashed(old, new)

    def _is_squashed(self, old: str, new: str) -> bool:
        """Check whether a person has given the branch a new root commit. nyl assumes that such a commit is a squash."""
        repository = self._repository
        log = repository.checked("log", "--first-parent", "--max-parents=0", "--format=%H %ct %B", new, "--")
        root, root_time, message = log.decode(errors="replace").split(" ", 2)
        # A root commit from `nyl state init` has this trailer. A root commit from a manual squash does not.
        was_written_by_nyl = OPERATION in parse_transition(message, with_summary=False).trailers
        if was_written_by_nyl or is_ancestor(repository, root, [old]):  # An ancestor of `old` is not a new root.
            return False
        if not repository.is_shallow:
            return True
        # A shallow clone may lack the ancestors of `old`, so `is_ancestor` is unreliable. Compare the dates instead.
        return int(root_time) >= int(repository.checked("log", "-1", "--format=%ct", old))

    def _runs_only_in_new(self, old: str, new: str) -> set[str]:
        """Return the runs that are named by the commits in `git log old..new`."""
        runs = self._runs_in(new, f"^{old}")
        if not self._repository.is_shallow:
            return runs
        # A shallow clone may lack the ancestors of `old`, so exclude the earlier runs by their IDs, which sort by time.
        # Keep the run of `old` itself, because `_is_copy_or_squash` looks for that run.
        run_of_old = max(self._runs_in("--max-count=1", old), default="")
        return {run for run in runs if run >= run_of_old}

    def _runs_in(self, *revisions: str) -> set[str]:
        """Return the IDs of the runs that the messages in `git log REVISIONS` name. `nyl state init` is left out."""
        log = self._repository.checked("log", "-z", "--format=%B", *revisions, "--").decode(errors="replace")
        runs = set()
        for message in log.split("\0"):
            trailers = parse_transition(message, with_summary=False).trailers
            if RUN_ID in trailers and trailers.get(OPERATION) not in (None, "state-init"):
                runs.add(trailers[RUN_ID])
        return runs

    # Finding a tip to restore a branch from. A tip is *known* if it is remembered, is in `origin/BRANCH`, or is in the
    # marker of another environment on the same branch.

    def tracked_descendant(self, ref: str, tip: str) -> str | None:
        """Find a descendant of `tip` in `origin/BRANCH` or its recent reflog, to undo a reset of `ref` to `tip`."""
        name = self._remote.tracking_ref(ref) if isinstance(self._remote, Remote) else None
        if not name:
            return None
        reflog = [f"{name}@{{{index}}}" for index in range(1, _REFLOG_ENTRIES)]
        for revision in (name, *reflog):
            commit = self._repository.resolve(revision)
            if commit and commit != tip and is_ancestor(self._repository, tip, [commit]):
                return commit
        return None

    def lost_tips(self, fetched: Mapping[str, str]) -> dict[str, str]:
        """Return the known tip of each branch that the remote lacks, omitting tips that do not contain the state."""
        absent = [ref for ref in self._refs.state if ref not in fetched]
        known = self.newest_known_tips() if absent else {}
        return {ref: known[ref] for ref in absent if ref in known and self._has_state(known[ref])}

    def new_refs(self) -> tuple[str, ...]:
        """Return the state refs without a known tip or local ref. nyl can fetch those without their history."""
        unmarked = [
            ref for ref in self._refs.state if self._remembered_tip(ref) is None and self._objects.resolve(ref) is None
        ]
        known = self.newest_known_tips() if unmarked else {}
        return tuple(ref for ref in unmarked if ref not in known)

    def newest_known_tips(self) -> dict[str, str]:
        """Return the newest known tip of each state branch, without fetching."""
        tips = self.remembered_tips()
        for other_tips in (*self._tips_of_other_environments(), self._tips_of_remote_tracking_branches()):
            if other_tips != tips and self._all_descend_from(other_tips, tips):
                tips.update(other_tips)
        return tips

    def _all_descend_from(self, newer: Mapping[str, str], older: Mapping[str, str]) -> bool:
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

    def _tips_of_remote_tracking_branches(self) -> dict[str, str]:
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
