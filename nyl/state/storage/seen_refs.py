"""Detect that a state branch was rewritten or deleted, and choose the error whose fix is safe.

Suppose that someone force-pushes the observed branch back by one commit. That drops recorded results, so their units
would run again. `SeenRefs` therefore *remembers* the tips of the desired and observed branches that this clone last
fetched or pushed. It stores each in a private *marker* ref, which also keeps its objects reachable:

    refs/nyl-seen/ENVIRONMENT/REMOTE_HASH/REF_HASH

Call `check` after a fetch, and `remember` after a push. If a branch lacks its remembered tip, `check` raises
NYL-STATE-DIVERGED in one of four forms:

    The branch                                    Error               Its fix
    is gone                                       branches_deleted    restores the branch
    was rewritten or squashed with all results    history_replaced    accepts the new history
    was reset, and has newer runs                 history_forked      lists the lost runs, and accepts the new history
    was reset, and has no newer runs              diverged            restores the lost commits with a force push

A new clone has no markers, so it trusts the tips that it fetches. If it finds the branch gone, it may still have
`origin/BRANCH`, or a marker of another environment on that branch. nyl then offers to restore the branch from such a
*known* tip, instead of suggesting `nyl state init`.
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
from nyl.state.storage import history_errors

_MARKERS = "refs/nyl-seen"
_REFLOG_ENTRIES = 5


class SeenRefs:
    """Remembers the state branches of one environment at one remote. Tips map a ref's name to its commit.

    `has_state` checks whether a commit contains the environment's state. If the remembered tip does not, because nyl
    had deleted or moved that state, the branch may be rewritten or deleted without an error.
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
        marked = () if refs.location.is_disposable else refs.state  # A preview's branches are deleted with it.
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
        start_of_search = dict.fromkeys(self._refs.state, commit)  # Search only from `commit`, and not from the tips.
        return bool(is_reachable(self._repository, self._remote, ancestor, self._refs.state, tips=start_of_search))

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
        """Apply the module's table. `dropped` has the remembered tips that are no longer on their branches."""
        refs = self._refs
        remote = self._remote
        rewritten = [ref for ref in dropped if ref in fetched]
        if not rewritten:
            return history_errors.branches_deleted(refs, remote, fetched, dropped)
        if self._repository.is_shallow:
            remote.fetch_depth(FULL_DEPTH, *refs.state)
        # The history may have been rewritten to remove a secret, as with `git filter-repo`. Restoring it would publish
        # the secret again, so the error only explains how to accept the new one.
        if all(ref in fetched and self._is_copy_or_squash(old, fetched[ref]) for ref, old in dropped.items()):
            return history_errors.history_replaced(refs, remote, dropped)
        # Restoring the old tip would erase the runs that were recorded since the reset.
        if any(self._runs_since(dropped[ref], fetched[ref]) for ref in rewritten):
            return history_errors.history_forked(refs, remote, dropped, fetched)
        ref = rewritten[0]
        return history_errors.diverged(
            refs, remote, ref, dropped[ref], fetched[ref], history_errors.restore_commands(remote, dropped, fetched)
        )

    def _is_copy_or_squash(self, old: str, new: str) -> bool:
        """Check whether a rewrite kept all results."""
        # `git filter-repo` changes commit IDs but keeps the messages, so a new commit names the run that wrote `old`.
        run_of_old = self._runs_in("--max-count=1", old)
        is_copy = bool(run_of_old & self._runs_since(old, new))
        return is_copy or self._is_squashed(old, new)

    def _is_squashed(self, old: str, new: str) -> bool:
        """Check whether a person has replaced the branch's history with a new first commit since `old`."""
        repository = self._repository
        log = repository.checked("log", "--first-parent", "--max-parents=0", "--format=%H %ct %B", new, "--")
        root, root_time, message = log.decode(errors="replace").split(" ", 2)
        # The first commit from `nyl state init` has this trailer, and a commit that a person squashed does not.
        was_written_by_nyl = OPERATION in parse_transition(message, with_summary=False).trailers
        if was_written_by_nyl or is_ancestor(repository, root, [old]):  # A root that `old` also has is not new.
            return False
        if not repository.is_shallow:
            return True
        # A shallow clone lacks the ancestors of `old`, so `is_ancestor` can miss a root that `old` has. Use the dates.
        return int(root_time) >= int(repository.checked("log", "-1", "--format=%ct", old))

    def _runs_since(self, old: str, new: str) -> set[str]:
        runs = self._runs_in(new, f"^{old}")
        if not self._repository.is_shallow:
            return runs
        # A shallow clone lacks the ancestors of `old`, so `^old` cannot exclude their runs. Run IDs sort by time.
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

    # Known tips, which also come from `git fetch` and from other environments' markers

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

    def lost_tips(self, fetched: Mapping[str, str]) -> dict[str, str]:
        """Return the known tips from which to restore the branches that the remote lacks, if they have the state."""
        absent = [ref for ref in self._refs.state if ref not in fetched]
        known = self.newest_known_tips() if absent else {}
        return {ref: known[ref] for ref in absent if ref in known and self._has_state(known[ref])}

    def new_refs(self) -> tuple[str, ...]:
        """Return the state refs with neither a known tip nor a local ref. Fetching them needs no history to compare."""
        unmarked = [
            ref for ref in self._refs.state if self._remembered_tip(ref) is None and self._objects.resolve(ref) is None
        ]
        known = self.newest_known_tips() if unmarked else {}
        return tuple(ref for ref in unmarked if ref not in known)

    def newest_known_tips(self) -> dict[str, str]:
        """Return the newest tips that this clone knows of without a fetch: the remembered ones, or newer ones."""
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
