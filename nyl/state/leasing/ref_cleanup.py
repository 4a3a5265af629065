"""Build the updates with which a lease's holder deletes the refs of earlier runs.

Suppose that run A died while it deployed `db`, and that run B takes over. `grants.py` lists the refs involved.

1. The push in which B takes the lease also deletes the `Leftovers`: refs that have nothing to import.
2. When B has recorded A's results, it deletes the refs that it has `Consumed`. If `db` may still need A's checkpoints,
   B "retires" A, which turns the run ref into an evidence ref.

An earlier run's ref is deleted only if it has not moved since it was read, because a run that lost its lease can still
push results.
"""

from collections.abc import Iterable, Mapping

from msgspec import Struct

from nyl.git.updates import RefUpdate
from nyl.state.leasing.grants import Grant
from nyl.state.model.coordination import Lease
from nyl.state.model.lease import LeaseAssessment, recorded_runs
from nyl.state.model.refs import RunRefKind
from nyl.state.model.snapshot import Consumption
from nyl.state.storage.coordination import RefTips


class Leftovers(Struct, frozen=True):
    """The lease that a new holder replaces, and the refs it deletes in the same push."""

    commit: str | None = None
    """The tip of the lease ref, if there is one."""
    lease: Lease | None = None
    tidying: tuple[RefUpdate, ...] = ()
    """The updates that remove the run and signals refs that have nothing left to import."""


class Consumed(Struct, frozen=True):
    """The refs to delete when a run has recorded their contents.

    Each mapping leads from a run ID to the commit that was read. A ref that has moved remains for the next import.
    """

    runs: Mapping[str, str] = {}
    retired: frozenset[str] = frozenset()
    """The subset of `runs` whose run refs become evidence refs."""
    signals: Mapping[str, str] = {}
    evidence: Mapping[str, str] = {}
    """Evidence refs that are no longer needed."""

    @classmethod
    def of(cls, grant: Grant, consumption: Consumption) -> Consumed:
        """Look up the commits of the runs that `consumption` lists by ID.

        Also include the signals refs of the dead runs that left only holds.
        """
        signals_tips = grant.tips.of_runs(RunRefKind.SIGNALS)
        evidence_tips = grant.tips.of_runs(RunRefKind.EVIDENCE)
        runs = {run: grant.runs[run].commit for run in sorted(consumption.runs) if run in grant.runs}
        runs_with_only_holds = grant.holds.keys() - grant.runs.keys()
        signals = {run: signals_tips[run] for run in sorted({*runs, *runs_with_only_holds}) if run in signals_tips}
        evidence = {run: evidence_tips[run] for run in sorted(consumption.evidence) if run in evidence_tips}
        return cls(runs=runs, retired=consumption.retired & runs.keys(), signals=signals, evidence=evidence)

    def __or__(self, other: Consumed) -> Consumed:
        return Consumed(
            {**self.runs, **other.runs},
            self.retired | other.retired,
            {**self.signals, **other.signals},
            {**self.evidence, **other.evidence},
        )

    def updates(self, fetched: RefTips) -> list[RefUpdate]:
        """Return the updates that remove these refs. Skip a ref if it has moved since it was read."""
        refs = fetched.refs
        updates: list[RefUpdate] = []
        for run, commit in self.runs.items():
            if fetched.at(refs.run(run)) == commit:
                updates += _run_ref_removal(fetched, run, commit, retired=run in self.retired)
        refs_to_delete = {refs.signals(run): commit for run, commit in self.signals.items()}
        for run, commit in self.evidence.items():
            # A run that pushed late results can be retired again. Its evidence ref is then updated above instead.
            if run not in self.retired:
                refs_to_delete[refs.evidence(run)] = commit
        for ref, commit in refs_to_delete.items():
            if fetched.at(ref) == commit:
                updates.append(RefUpdate(ref, new=None, expected=commit))
        return updates


def leftovers(
    fetched: RefTips, lease: Lease | None, assessment: LeaseAssessment, runs_with_holds: Iterable[str]
) -> Leftovers:
    """Return the lease that a new holder replaces, and the updates that remove the refs with nothing to import.

    The `runs_with_holds` keep their signals refs, because no transition has recorded those holds.
    """
    signals_tips = fetched.of_runs(RunRefKind.SIGNALS)
    runs_with_holds = set(runs_with_holds)
    run_tips = fetched.of_runs(RunRefKind.RUNS)
    # A run is stale if it left nothing to import, or if a transition commit has already recorded it.
    stale_tips = {run: run_tips[run] for run in assessment.stale_runs}
    # The previous holder may have died between its transition commit and its release. Its lease then lists the runs
    # that it had yet to retire. `recorded_runs` excludes those that have pushed more results since.
    retired: set[str] = set()
    if lease:
        retired = set(lease.retired) & recorded_runs(lease, stale_tips)
    updates: list[RefUpdate] = []
    for run, commit in stale_tips.items():
        updates += _run_ref_removal(fetched, run, commit, retired=run in retired)
    runs_without_run_ref = signals_tips.keys() - run_tips.keys()
    for run in (*stale_tips, *runs_without_run_ref):
        if run in signals_tips and run not in runs_with_holds:
            updates.append(RefUpdate(fetched.refs.signals(run), new=None, expected=signals_tips[run]))
    return Leftovers(commit=fetched.lease, lease=lease, tidying=tuple(updates))


def _run_ref_removal(fetched: RefTips, run: str, commit: str, retired: bool) -> list[RefUpdate]:
    """Return the updates that delete a run ref or, if `retired`, turn it into an evidence ref."""
    deletion = RefUpdate(fetched.refs.run(run), new=None, expected=commit)
    if not retired:
        return [deletion]
    evidence_ref = fetched.refs.evidence(run)
    return [RefUpdate(evidence_ref, new=commit, expected=fetched.at(evidence_ref)), deletion]
