"""Release a run's lease, and delete the run's other refs or leave them for the next run.

Suppose that a run has deployed `db` and pushed its transition commit. One more push deletes its lease, its run ref, and
its *signals ref*, to which `nyl hold` pushes holds during a run. The caller chooses a method of `LeaseRelease`:

    The run                              Method                            Run ref  Signals ref
    ends normally, or did nothing        release_and_delete_refs           deleted  deleted
    is cancelled after its transition    release_keeping_unrecorded_holds  deleted  kept if it has an unrecorded hold
    is cancelled with progress or holds  release_for_import                kept     kept if it has a hold

A *late hold* arrives after the run's last fetch. It moves the signals ref, so a push that would delete that ref fails.
If the method keeps a ref anyway, it pushes again and keeps the hold too. Otherwise, the lease is not released.

The transition commit records the holds that the run knows, and any other hold is *unrecorded*. The same push marks the
lease as *landed*. Other runs may replace a landed lease without waiting.
"""

from collections.abc import Mapping

from msgspec import Struct

from nyl.core.diagnostics import NylError
from nyl.git.updates import RefUpdate
from nyl.state.leasing.grants import Grant, Handover, write_lease_to_restore
from nyl.state.leasing.outage import check_refusals
from nyl.state.leasing.ref_cleanup import Consumed
from nyl.state.leasing.run_refs import OwnRefs
from nyl.state.model.documents import Hold
from nyl.state.storage.access import StateAccess
from nyl.state.storage.coordination import RefTips
from nyl.state.storage.push_errors import contended

_RELEASE_ATTEMPTS = 5
"""Push attempts while this run's refs keep moving."""


class Released(Struct, frozen=True):
    """The result of releasing a lease."""

    late_holds: Mapping[str, Hold] = {}
    """The holds that arrived after the run's last fetch, by unit."""
    error: NylError | None = None
    """Set by `Session` if the release failed after the transition commit. The remaining refs block no other run."""
    ended: bool = True
    """False if `late_holds` prevented the release. The run must then record those holds, and release again."""


class LeaseRelease:
    """Releases a run's lease. The caller updates the public attributes when it pushes a transition commit.

    `own` tracks the run's holds, and the `position` at which it expects its refs. `grant` is from taking the lease.
    """

    def __init__(self, access: StateAccess, own: OwnRefs, grant: Grant) -> None:
        self._access = access
        self._own_refs = own
        self._grant = grant
        self.has_committed = False
        """Whether the transition commit was pushed, so that the lease has landed."""
        self.imported_refs = Consumed()
        """The refs of the dead runs that this run has imported, to delete together with its own."""
        self.committed_holds: Mapping[str, Hold] = {}
        """The holds that the transition commit records."""
        self.is_released = False

    def release_and_delete_refs(self, handover: Handover | None = None) -> Released:
        """Release the lease, and delete the run and signals refs. If late holds have arrived, only return them.

        If the command continues with another environment, `handover` adds that environment's lease to the same push.
        """
        known_holds = dict(self._own_refs.holds)
        is_released = self._release(keep_run_ref=False, keep_signals=False, handover=handover)
        return Released(late_holds=_new_holds(known_holds, self._own_refs.holds), ended=is_released)

    def release_keeping_unrecorded_holds(self) -> Released:
        """Release the lease and delete the run ref. Keep the signals ref if it has an unrecorded hold."""
        unrecorded_holds = _new_holds(self.committed_holds, self._own_refs.holds)
        # Report success even if a late hold prevents the release, because a landed lease blocks no other run.
        self._release(keep_run_ref=False, keep_signals=bool(unrecorded_holds))
        return Released()

    def release_for_import(self) -> Released:
        """Release the lease, but keep the run ref, marked finished, and any holds for the next run to import."""
        # `_release` never returns False here, because a late hold cannot prevent a release that keeps the run ref.
        self._release(keep_run_ref=True, keep_signals=bool(self._own_refs.holds))
        return Released()

    def _release(self, *, keep_run_ref: bool, keep_signals: bool, handover: Handover | None = None) -> bool:
        if keep_run_ref:
            final_position = self._own_refs.write_finished_run()
            new_run_commit = final_position.run_tip  # the commit that marks the run as finished, not yet pushed
        else:
            final_position = self._own_refs.position
            new_run_commit = None  # deletes the run ref
        if not self._push_release(new_run_commit, keep_signals, handover):
            return False
        self._own_refs.mark_pushed(final_position)
        self.is_released = True
        return True

    def _push_release(self, new_run_commit: str | None, keep_signals: bool, handover: Handover | None) -> bool:
        """Push until the lease is released, and return True. Return False if the push would lose a late hold."""
        own_refs = self._own_refs
        fetched = self._grant.tips
        known_holds = dict(own_refs.holds)
        sent_lease_commits = set[str | None]()
        unexplained_failures = 0
        for _ in range(_RELEASE_ATTEMPTS):
            # 1. Push. `new_lease` is usually None, which deletes the lease. But if this run has replaced a lease after
            # `nyl lease break`, and has not recorded the break, `new_lease` restores the broken one for the next run.
            new_lease = write_lease_to_restore(self._access, own_refs.committer, own_refs.position, self._grant.runs)
            sent_lease_commits.add(new_lease)
            updates = self._own_updates(new_lease, new_run_commit, keep_signals or own_refs.holds != known_holds)
            updates += self.imported_refs.updates(fetched)
            result = handover.release(self._access, updates) if handover else self._access.push(updates, "release")
            if own_refs.is_confirmed_by(result):
                return True
            # 2. Fetch, because the push may have succeeded although its response was lost.
            fetched = self._access.fetch_tips()
            if self._shows_release(fetched, new_run_commit, sent_lease_commits):
                return True
            # 3. Prepare the next attempt. It can keep a late hold only if the signals ref or the run ref is to stay.
            have_refs_moved = own_refs.catch_up(fetched)  # This also adds late holds to `own_refs.holds`.
            can_keep_holds = keep_signals or new_run_commit is not None
            if own_refs.holds != known_holds and not can_keep_holds:
                return False
            unexplained_failures = 0 if have_refs_moved else unexplained_failures + 1
            check_refusals(self._access, unexplained_failures, result)  # Raises if another attempt cannot help.
        raise contended(self._access.refs, _RELEASE_ATTEMPTS)

    def _shows_release(self, fetched: RefTips, new_run_commit: str | None, sent_lease_commits: set[str | None]) -> bool:
        """Return whether the fetched refs show that the lease is released."""
        position = self._own_refs.position
        # If the lease has landed, another run may have taken it. Any change of the ref then counts as a release.
        if self.has_committed and fetched.lease != position.lease_commit:
            return True
        # Otherwise, the lease and the run ref must have the values that one of the attempts pushed.
        run_ref = self._access.refs.run(position.run.run)  # `position.run` is the run's record, which has its ID.
        return fetched.lease in sent_lease_commits and fetched.at(run_ref) == new_run_commit

    def _own_updates(
        self, new_lease_commit: str | None, new_run_commit: str | None, keep_signals: bool
    ) -> list[RefUpdate]:
        refs = self._access.refs
        position = self._own_refs.position
        run_id = position.run.run
        updates = [RefUpdate(refs.lease, new=new_lease_commit, expected=position.lease_commit)]
        has_run_ref = position.run_commit is not None
        if has_run_ref or new_run_commit is not None:
            updates.append(RefUpdate(refs.run(run_id), new=new_run_commit, expected=position.run_commit))
        if position.signals_commit is not None and not keep_signals:
            updates.append(RefUpdate(refs.signals(run_id), new=None, expected=position.signals_commit))
        return updates


def _new_holds(known: Mapping[str, Hold], holds: Mapping[str, Hold]) -> dict[str, Hold]:
    return {unit: hold for unit, hold in holds.items() if known.get(unit) != hold}
