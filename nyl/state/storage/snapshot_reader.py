"""Read an environment's state into a `StateSnapshot`, or explain why there is none.

    snapshot = read_snapshot(access, access.fetch_tips())

The *state refs* are the desired and observed branches. `dev` and `prod` can share them, each with its own directory,
which has a state.yaml on both. If the state cannot be read, the error depends on the reason:

    A state ref was deleted, or has lost commits          NYL-STATE-DIVERGED
    Only one state ref has state.yaml                     NYL-STATE-CORRUPT
    The environment certainly never had a state           `NotInitialized`, which suggests `nyl state init`
    state.yaml says that the state was moved              NYL-STATE-MOVED
    Any other reason                                      NYL-STATE-MISSING
"""

from collections.abc import Iterable, Mapping

from nyl.core.codes import Code
from nyl.core.diagnostics import NylError
from nyl.core.structs import replace
from nyl.git.worktree.snapshots import worktree_commit_of
from nyl.state.model.documents import Hold
from nyl.state.model.lease import dead_runs
from nyl.state.model.refs import RunRefKind
from nyl.state.model.renaming import with_stored_names
from nyl.state.model.snapshot import EvidenceRefs, RunRef, StateSnapshot
from nyl.state.storage.access import StateAccess
from nyl.state.storage.agreement import RECENT_COMMITS, BranchComparison
from nyl.state.storage.codec import Origin, corrupt
from nyl.state.storage.coordination import RefTips
lazy from nyl.state.storage.errors import NotInitialized, not_copied, state_missing, state_moved
lazy from nyl.state.storage.history_errors import branches_deleted, branches_disagree


def read_snapshot(access: StateAccess, fetched: RefTips) -> StateSnapshot:
    """Return the fetched state with its lease and runs.

    Raises NYL-STATE-MISSING, NYL-STATE-DIVERGED, NYL-STATE-CORRUPT and NYL-STATE-VERSION.
    """
    state = read_without_runs(access, fetched)
    lease = access.lease(fetched)
    runs = access.coordination.runs(fetched, known={})
    live_runs = runs.keys() - dead_runs(lease, runs, access.clock.now())
    # Collect the holds that `nyl hold` sent to runs that died before recording them. A live run records its own.
    holds = access.coordination.unrecorded_holds(fetched.of_runs(RunRefKind.SIGNALS), lease, live_runs)
    snapshot = replace(
        state,
        lease=lease,
        lease_commit=fetched.lease,
        runs=runs,
        commits_with_same_results=commits_with_same_results(access, state.observed_commit, runs.values()),
        dead_holds=merge_holds(holds),
    )
    access.on_snapshot(snapshot)
    return snapshot


def commits_with_same_results(access: StateAccess, observed_commit: str, runs: Iterable[RunRef]) -> frozenset[str]:
    """Return the earlier commits that the runs read, and that have the same results as `observed_commit`.

    The observed ref can move without a new result: another environment may share it, and so may the desired state,
    to which `nyl freeze` writes during a run.
    """
    earlier = {commit for ref in runs if (commit := ref.record.read_observed) and commit != observed_commit}
    if not earlier:
        return frozenset()
    access.fetch_earlier(earlier)
    return frozenset(commit for commit in earlier if not access.documents.changed_since(commit, observed_commit))


def read_without_runs(access: StateAccess, fetched: RefTips, own_run: str | None = None) -> StateSnapshot:
    """Return the fetched state without its lease and runs. Raises the errors of `read_snapshot`.

    A lease or a run ref suggests that a missing state once existed. A caller that has just taken a free lease
    passes its run's ID as `own_run`, so that its own refs do not count.
    """
    directory = f", directory {access.paths.path}" if access.paths.path else ""
    where = f"on {' and '.join(access.refs.state)}{directory} of {access.remote.description}"
    try:
        state = read_at_commits(access, *checked_state_commits(access, fetched), where)
    except NylError as error:
        if error.diagnostic.code is Code.STATE_MISSING and _never_had_state(access, fetched, own_run):
            raise NotInitialized(access.refs.environment, where) from None
        raise
    _check_desired_documents(access, state)
    # `nyl reconcile --worktree` deploys commits that only the state's history keeps, so a shallow clone may lack them.
    revisions = {desired.source_revision for desired in state.desired.values()}
    access.fetch_earlier({commit for revision in revisions if (commit := worktree_commit_of(revision))})
    # EvidenceRefs is the run ref of an imported run, kept while an uncertain unit may need its checkpoints.
    evidence_refs = access.coordination.evidence(fetched)

    def read_evidence(run: str) -> RunRef:
        # EvidenceRefs is read only on demand. Its units may have been renamed since that run.
        renamed_runs = with_stored_names({run: evidence_refs[run]}, state)
        return renamed_runs[run]

    return replace(state, evidence_refs=EvidenceRefs(read_evidence, runs=evidence_refs))


def checked_state_commits(access: StateAccess, fetched: RefTips, limit: int | None = RECENT_COMMITS) -> tuple[str, str]:
    """Check the commits of the desired and observed refs, remember them, and return them.

    Raises NYL-STATE-MISSING, or NYL-STATE-DIVERGED if a ref lacks a commit that this clone remembers or that the
    other ref refers to. If other environments share the refs, `limit` is the number of commits to search for this
    environment's last transition.
    """
    to_remember = access.seen.compare(fetched.commits)  # Raises if a remembered commit is gone.
    desired = fetched.at(access.refs.desired)
    observed = fetched.at(access.refs.observed)
    if desired is None or observed is None:
        if access.is_local:
            raise not_copied(access.refs, access.remote.description)
        check_not_deleted(access, fetched)
        raise state_missing(access.refs, _describe_missing(access, fetched))
    comparison = BranchComparison(access.repository, access.documents, access.refs, access.paths)
    mismatch = comparison.disagreement(desired, observed, lambda: _fetch_if_shallow(access, desired, observed), limit)
    if mismatch:  # The ref `mismatch.behind` was reset. An earlier `git fetch` may have kept its commits.
        restorable_tip = access.seen.tracked_descendant(mismatch.behind, fetched.commits[mismatch.behind])
        raise branches_disagree(access.refs, access.remote, mismatch, fetched.commits, restorable_tip)
    # Remember them only now, so that a rejected state never becomes the baseline for the next check.
    access.seen.remember(to_remember)
    return desired, observed


def _fetch_if_shallow(access: StateAccess, *commits: str) -> bool:
    """Fetch the history of these commits, and return whether any was missing."""
    lacked_history = access.lacks_history(commits)
    if lacked_history:
        access.fetch_history(*commits)
    return lacked_history


def read_at_commits(access: StateAccess, desired: str, observed: str, where: str) -> StateSnapshot:
    """Return only the documents in two commits. `where` completes "was not found" in NYL-STATE-MISSING."""
    documents = access.documents.state(desired, observed)
    if documents.record is None:  # the contents of state.yaml
        _check_state_file(access, desired, observed)
        raise state_missing(access.refs, f"was not found {where}")
    if documents.record.moved is not None:
        raise state_moved(access.refs, documents.record.moved)
    return StateSnapshot(
        environment=access.refs.environment,
        desired_commit=desired,
        observed_commit=observed,
        record=documents.record,
        environment_record=documents.environment_record,
        desired=documents.desired,
        observed=documents.observed,
        observations=documents.observations,
        attestations=documents.attestations,
        promotions=documents.promotions,
    )


def check_not_deleted(access: StateAccess, fetched: RefTips) -> None:
    """Raise NYL-STATE-DIVERGED if a state ref is absent, although this clone or the other ref has the state."""
    deleted = access.seen.lost_tips(fetched.commits)
    is_ref_absent = len(fetched.state) < len(access.refs.state)
    has_half_of_state = is_ref_absent and any(map(access.documents.has_state, fetched.state))  # on the other ref
    if deleted or has_half_of_state:
        raise branches_deleted(access.refs, access.remote, fetched.commits, deleted)


def _never_had_state(access: StateAccess, fetched: RefTips, own_run: str | None) -> bool:
    """Return whether the environment certainly never had a state. With `--local`, the remote may have one."""
    has_other_lease = fetched.lease is not None and own_run is None
    has_other_runs = any(run != own_run for kind in RunRefKind for run in fetched.of_runs(kind))
    if access.is_local or has_other_lease or has_other_runs:
        return False
    if not fetched.state:  # neither state ref exists
        return True
    # An earlier state cannot be ruled out if one of the refs, or a part of their history, is missing.
    if len(fetched.state) < len(access.refs.state) or access.lacks_history(fetched.state):
        return False
    # The refs exist, but may belong only to other environments. Search their history for this state.yaml.
    last_change = access.repository.checked(
        "rev-list", "-1", *fetched.state, "--", f":(top,literal){access.paths.state}"
    )
    return not last_change


def _check_state_file(access: StateAccess, desired: str, observed: str) -> None:
    without_file = [
        commit for commit in (desired, observed) if access.documents.object_id(commit, access.paths.state) is None
    ]
    if len(without_file) == 1:
        raise corrupt(
            Origin(without_file[0], access.paths.state), "the file is missing, but it exists on the other state ref"
        )


def _check_desired_documents(access: StateAccess, state: StateSnapshot) -> None:
    """Raise NYL-STATE-CORRUPT for a unit without a desired document, whose removal would go unnoticed."""
    if only_observed := state.observed.keys() - state.desired.keys():
        unit = min(only_observed)
        origin = Origin(state.desired_commit, access.paths.desired(unit))
        raise corrupt(origin, f"the file is missing, but {access.paths.observed(unit)} still exists")


def _describe_missing(access: StateAccess, fetched: RefTips) -> str:
    absent = [ref for ref in access.refs.state if fetched.at(ref) is None]
    if len(absent) == len(access.refs.state):
        return f"was not found at {access.remote.description}: it has no {' and no '.join(absent)}"
    return f"is incomplete at {access.remote.description}: {absent[0]} is missing"


def merge_holds(holds: Mapping[str, Mapping[str, Hold]]) -> dict[str, Hold]:
    """Merge holds that are keyed by run and then by unit, keeping each unit's latest."""
    entries = [entry for holds_by_unit in holds.values() for entry in holds_by_unit.items()]
    return dict(sorted(entries, key=lambda entry: entry[1].at))
