"""Release a run's lease."""

from collections.abc import Mapping

from msgspec import Struct

from nyl.core.diagnostics import NylError
from nyl.git.updates import RefUpdate
from nyl.state.leasing.grants import Consumed, Grant, Handover, Position, lease_after
from nyl.state.leasing.outage import check_refusals
from nyl.state.leasing.run_refs import OwnRefs
from nyl.state.model.documents import Hold
from nyl.state.storage.access import StateAccess
from nyl.state.storage.coordination import RefTips
from nyl.state.storage.errors import contended

_RELEASE_ATTEMPTS = 5
"""Push attempts while this run's refs keep moving."""


class Released(Struct, frozen=True):
    """The result of releasing a lease."""

    late_holds: Mapping[str, Hold] = {}
    """The holds that arrived after the run's last fetch, by unit."""
    error: NylError | None = None
    """Set by `Session.release` if it failed after the transition commit. The refs that remain block no other run."""
    ended: bool = True
    """False if `late_holds` prevented the release. The run must record them in a transition, and release again."""


class LeaseRelease:
    """Releases a run's lease. `Session` keeps the public attributes up to date, and chooses the method:

    leave      a normal end, or a cancelled run with nothing to import
    abandon    cancelled after the transition commit
    finish     cancelled before the transition commit, with progress or holds to import
    """

    def __init__(self, access: StateAccess, own: OwnRefs, grant: Grant) -> None:
        self._access = access
        self._own = own
        self._grant = grant
        self.landed = False
        """Whether the transition commit was pushed. From then on the lease blocks no other run."""
        self.consumed = Consumed()
        """The refs of imported runs, to delete together with this run's."""
        self.reported: Mapping[str, Hold] = {}
        """The holds that the run knew when it pushed the transition commit."""
        self.done = False
        """Whether the lease was released."""

    def leave(self, handover: Handover | None = None) -> Released:
        """Release the lease, and delete the run and signals refs. If new holds have arrived, change nothing.

        With `handover`, the same push can take the next environment's lease.
        """
        known_holds = dict(self._own.holds)
        ended = self._end(self._own.position, keep_run_ref=False, keep_signals=False, handover=handover)
        return Released(late_holds=_new_holds(known_holds, self._own.holds), ended=ended)

    def abandon(self) -> Released:
        """Like `leave`, but keep the signals ref if the run has read holds that the transition commit lacks."""
        unrecorded_holds = _new_holds(self.reported, self._own.holds)
        self._end(self._own.position, keep_run_ref=False, keep_signals=bool(unrecorded_holds))
        return Released()

    def finish(self) -> Released:
        """Release the lease, but keep the run ref, marked finished, and any holds for the next run to import."""
        finished = self._own.finish()
        self._end(finished, keep_run_ref=True, keep_signals=bool(self._own.holds))
        return Released()

    def _end(self, final: Position, keep_run_ref: bool, keep_signals: bool, handover: Handover | None = None) -> bool:
        new_run_commit = final.run_tip if keep_run_ref else None
        is_released = self._push_release(new_run_commit, keep_signals, handover)
        if is_released:
            self._own.adopt(final)
            self.done = True
        return is_released

    def _push_release(self, new_run_commit: str | None, keep_signals: bool, handover: Handover | None) -> bool:
        """Push the release, and retry after a failure. Return False if new holds prevented it.

        `new_run_commit` is the run ref's final commit, or None to delete that ref.
        """
        own = self._own
        refusals = 0
        tips = self._grant.tips
        known_holds = dict(own.holds)
        sent_lease_commits = set[str | None]()
        for _ in range(_RELEASE_ATTEMPTS):
            # Usually None, which deletes the lease. If this run took over a broken lease and has not recorded that in
            # the state, the result is a commit that restores the broken lease, so that the next run records it.
            new_lease_commit = lease_after(self._access, own.committer, own.position, self._grant.runs)
            sent_lease_commits.add(new_lease_commit)
            updates = self._own_updates(new_lease_commit, new_run_commit, keep_signals) + self.consumed.updates(tips)
            result = handover.release(self._access, updates) if handover else self._access.push(updates, "release")
            if own.proves(result):
                return True
            tips = self._access.look()
            if self._is_released(tips, new_run_commit, sent_lease_commits):
                return True
            have_refs_moved = own.catch_up(tips)
            if own.holds != known_holds and not keep_signals:
                # Deleting the signals ref now would lose the new holds. The run has to record them first, unless it
                # leaves its run ref for an import, which can then record the holds too.
                if new_run_commit is None:
                    return False
                keep_signals = True
            refusals = 0 if have_refs_moved else refusals + 1
            check_refusals(self._access, refusals, result)  # Raises if no other writer explains the failures.
        raise contended(self._access.refs, _RELEASE_ATTEMPTS)

    def _is_released(self, tips: RefTips, new_run_commit: str | None, sent_lease_commits: set[str | None]) -> bool:
        """Check whether the fetched `tips` show that the lease is released, although no response has said so."""
        position = self._own.position
        # After the transition commit, another run may take the lease. Any change of the ref then counts as a release.
        if self.landed and tips.lease != position.lease_commit:
            return True
        # Otherwise, the lease and the run ref must have the values that one of the attempts pushed.
        run_ref = self._access.refs.run(position.run.run)
        return tips.lease in sent_lease_commits and tips.at(run_ref) == new_run_commit

    def _own_updates(
        self, new_lease_commit: str | None, new_run_commit: str | None, keep_signals: bool
    ) -> list[RefUpdate]:
        refs = self._access.refs
        position = self._own.position
        run_id = position.run.run
        updates = [RefUpdate(refs.lease, new=new_lease_commit, expected=position.lease_commit)]
        if position.run_commit is not None or new_run_commit is not None:
            updates.append(RefUpdate(refs.run(run_id), new=new_run_commit, expected=position.run_commit))
        if position.signals_commit is not None and not keep_signals:
            updates.append(RefUpdate(refs.signals(run_id), new=None, expected=position.signals_commit))
        return updates


def _new_holds(known: Mapping[str, Hold], holds: Mapping[str, Hold]) -> dict[str, Hold]:
    return {unit: hold for unit, hold in holds.items() if known.get(unit) != hold}
