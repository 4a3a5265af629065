"""The refs that change hands with a lease: those of the new holder, and those that earlier runs left behind.

A holder that recorded nothing can withdraw its refs, or hand over to the run of the next environment. The refs of
finished and imported runs are deleted only if they have not moved since they were read, because a run that lost its
lease can still push results.
"""

from collections.abc import Callable, Iterable, Mapping, Sequence

from msgspec import Struct

from nyl._moved import renamed
from nyl.core.diagnostics import NylError
from nyl.core.ids import new_nonce
from nyl.core.structs import replace
from nyl.git.updates import PushResult, RefUpdate
from nyl.state.model.coordination import Lease, RunRecord
from nyl.state.model.documents import Hold
from nyl.state.model.lease import LeaseAssessment, holder_of, recorded_runs, restore_broken_lease
from nyl.state.model.paths import RunRefKind
from nyl.state.model.snapshot import Consumption, RunRef
from nyl.state.storage.access import StateAccess
from nyl.state.storage.coordination import RefTips
from nyl.state.storage.writer import Committer


class Position(Struct, frozen=True):
    """The commits of a run's refs after a push; None for an absent ref."""

    lease: Lease
    run: RunRecord
    lease_commit: str
    run_tip: str
    """The run's last commit, which is the parent of its next one even if the ref was deleted."""
    run_commit: str | None
    signals_commit: str | None = None


class LeasePush(Struct, frozen=True):
    """The ref updates that take a lease, and the position that they lead to."""

    access: StateAccess
    committer: Committer
    position: Position
    updates: tuple[RefUpdate, ...]
    result: PushResult | None = None
    """Set if the remote has already accepted the updates."""


class Grant(Struct, frozen=True):
    """An acquired lease and the result of the fetch that confirmed it."""

    position: Position
    tips: RefTips
    runs: Mapping[str, RunRef]
    """Dead runs with something to import."""
    holds: Mapping[str, Mapping[str, Hold]] = {}
    """Dead run -> its unrecorded holds."""
    replaced: Lease | None = None
    """The previous lease."""


class Handover(Struct):
    """Takes the next environment's lease in the push that releases the current one, which saves a round trip.

    The next run still confirms its lease with a fetch. If the combined push fails, each run repeats its own part.
    Call `withdraw` after the last run.
    """

    prepare_next: Callable[[], LeasePush | None] | None = None
    """Returns the lease push of the next run, which must use the same remote. Called at most once."""
    _sent: LeasePush | None = None

    def release(self, access: StateAccess, updates: Sequence[RefUpdate]) -> PushResult:
        """Push the updates that release a lease, together with the next lease if there is one."""
        prepare = self.prepare_next
        self.prepare_next = None
        next_push = prepare() if prepare else None
        if next_push is None:
            return access.push(updates, "release")
        # Remember the lease before pushing it: if the response is lost, it must still be confirmed or withdrawn.
        self._sent = next_push
        result = access.push([*updates, *next_push.updates], "release")
        if result.accepted:
            self._sent = replace(next_push, result=result)
        elif result.answered and result.tries == 1:
            # The push is atomic, so neither part took effect. After several tries, an earlier one might have.
            self._sent = None
            return access.push(updates, "release")
        return result

    def claim(self, run: str) -> LeasePush | None:
        """Return the push that was sent for a run, if any. The caller becomes responsible for its refs."""
        sent_for = self._sent.position.run.run if self._sent is not None else None
        if sent_for != run:
            self.withdraw()
        sent = self._sent
        self._sent = None
        return sent

    def withdraw(self) -> None:
        """Release a lease that was taken for a run that did not start."""
        sent = self._sent
        self._sent = None
        if sent is not None:
            withdraw_quietly(sent.access, sent.committer, sent.position, runs={})


class Leftovers(Struct, frozen=True):
    """The lease that a new holder replaces, and the refs it deletes in the same push."""

    commit: str | None = None
    """The tip of the lease ref, if there is one."""
    lease: Lease | None = None
    tidying: tuple[RefUpdate, ...] = ()
    """Deletions of run refs that have nothing left to import."""


class Consumed(Struct, frozen=True):
    """Refs to delete, with their expected commits. A ref that has moved remains for the next importer."""

    runs: Mapping[str, str] = {}
    retired: frozenset[str] = frozenset()
    """The subset of `runs` kept as evidence refs."""
    signals: Mapping[str, str] = {}
    evidence: Mapping[str, str] = {}
    """Evidence refs that are no longer needed."""

    @classmethod
    def of(cls, grant: Grant, consumption: Consumption) -> "Consumed":
        """Select the refs of the imported runs, and the signals refs of runs that left only holds."""
        signals_tips = grant.tips.of_runs(RunRefKind.SIGNALS)
        evidence_tips = grant.tips.of_runs(RunRefKind.EVIDENCE)
        runs = {run: grant.runs[run].commit for run in sorted(consumption.runs) if run in grant.runs}
        runs_with_only_holds = grant.holds.keys() - grant.runs.keys()
        signals = {run: signals_tips[run] for run in sorted({*runs, *runs_with_only_holds}) if run in signals_tips}
        evidence = {run: evidence_tips[run] for run in sorted(consumption.evidence) if run in evidence_tips}
        return cls(runs=runs, retired=consumption.retired & runs.keys(), signals=signals, evidence=evidence)

    def __or__(self, other: "Consumed") -> "Consumed":
        return Consumed(
            {**self.runs, **other.runs},
            self.retired | other.retired,
            {**self.signals, **other.signals},
            {**self.evidence, **other.evidence},
        )

    @renamed(sighting="tips")
    def updates(self, tips: RefTips) -> list[RefUpdate]:
        """Return the updates for the refs that are still at their expected commits."""
        refs = tips.refs
        updates: list[RefUpdate] = []
        for run, commit in self.runs.items():
            if tips.at(refs.run(run)) == commit:
                updates += _run_ref_removal(tips, run, commit, retired=run in self.retired)
        refs_to_delete = {refs.signals(run): commit for run, commit in self.signals.items()}
        for run, commit in self.evidence.items():
            if run not in self.retired:
                refs_to_delete[refs.evidence(run)] = commit
        for ref, commit in refs_to_delete.items():
            if tips.at(ref) == commit:
                updates.append(RefUpdate(ref, new=None, expected=commit))
        return updates


def withdraw_quietly(access: StateAccess, committer: Committer, position: Position, runs: Mapping[str, RunRef]) -> None:
    """Withdraw and ignore failures, so that the caller can report its original error."""
    try:
        withdraw(access, committer, position, runs)
    except NylError:
        return


def withdraw(access: StateAccess, committer: Committer, position: Position, runs: Mapping[str, RunRef]) -> None:
    """Remove this run's unused refs. A failed push is retried once without the signals ref."""
    refs = access.refs
    run_id = position.run.run
    new_lease_commit = lease_after(access, committer, position, runs)
    updates = [RefUpdate(refs.lease, new=new_lease_commit, expected=position.lease_commit)]
    if position.run_commit is not None:
        updates.append(RefUpdate(refs.run(run_id), new=None, expected=position.run_commit))
    if position.signals_commit:
        signals_deletion = RefUpdate(refs.signals(run_id), new=None, expected=position.signals_commit)
        if access.push([*updates, signals_deletion], "withdrawal").accepted:
            return
        # A hold that was sent in the meantime moves the signals ref, which then has to stay for the next run.
    access.push(updates, "withdrawal")


def lease_after(
    access: StateAccess, committer: Committer, position: Position, runs: Mapping[str, RunRef]
) -> str | None:
    """Return the lease ref's next commit when its holder exits without a transition; None to delete the ref.

    A broken lease that was taken over is restored, because the break is still unrecorded. The records of the dead
    `runs` identify its original holder.
    """
    lease = position.lease
    if not lease.taken_over:
        return None
    last_break = lease.taken_over[-1]
    broken_run = runs.get(last_break.run)
    original_holder = holder_of(broken_run.record) if broken_run else None
    restored = restore_broken_lease(lease, original_holder, new_nonce())
    (commit,) = access.writer.write([committer.lease(restored, (position.lease_commit,))])
    return commit


@renamed(sighting="tips")
def leftovers(tips: RefTips, lease: Lease | None, found: LeaseAssessment, signalled: Iterable[str]) -> Leftovers:
    """Return the refs to replace and delete. Runs in `signalled` have unrecorded holds and keep their signals ref."""
    signals_tips = tips.of_runs(RunRefKind.SIGNALS)
    runs_with_holds = set(signalled)
    run_tips = tips.of_runs(RunRefKind.RUNS)
    stale_tips = {run: run_tips[run] for run in found.stale_runs}
    retired: set[str] = set()
    if lease:
        retired = set(lease.retired) & recorded_runs(lease, stale_tips)
    updates: list[RefUpdate] = []
    for run, commit in stale_tips.items():
        updates += _run_ref_removal(tips, run, commit, retired=run in retired)
    runs_without_run_ref = signals_tips.keys() - run_tips.keys()
    for run in (*stale_tips, *runs_without_run_ref):
        if run in signals_tips and run not in runs_with_holds:
            updates.append(RefUpdate(tips.refs.signals(run), new=None, expected=signals_tips[run]))
    return Leftovers(commit=tips.lease, lease=lease, tidying=tuple(updates))


@renamed(sighting="tips")
def _run_ref_removal(tips: RefTips, run: str, commit: str, retired: bool) -> list[RefUpdate]:
    """Return the updates that delete a run ref or, if `retired`, turn it into an evidence ref."""
    deletion = RefUpdate(tips.refs.run(run), new=None, expected=commit)
    if not retired:
        return [deletion]
    evidence_ref = tips.refs.evidence(run)
    return [RefUpdate(evidence_ref, new=commit, expected=tips.at(evidence_ref)), deletion]
