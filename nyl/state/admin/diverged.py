"""Read local work that has diverged from the remote state, and write it to run refs for the remote to import."""

from collections.abc import Iterable, Mapping

from msgspec import Struct

from nyl.core.diagnostics import NylError
from nyl.core.structs import replace
from nyl.git.commits import CommitSpec
from nyl.git.updates import RefUpdate
from nyl.git.worktree.status import snapshot_of
from nyl.state.admin.local import LocalWork, check_no_local_run, commits_beyond, local_work, run_updates
from nyl.state.model import commit_message
from nyl.state.model.coordination import RunRecord, RunState, Signal, stored_location
from nyl.state.model.documents import Hold
from nyl.state.model.paths import signal_hold
from nyl.state.model.snapshot import Batch, LocalRun, RunRef, StateSnapshot
from nyl.state.storage import codec
from nyl.state.storage.access import StateAccess
from nyl.state.storage.coordination import RefTips, RunLayout
from nyl.state.storage.errors import push_refused, remote_moved
from nyl.state.storage.history import TransitionCommit, walk
from nyl.state.storage.writer import Committer

_LOCAL_COPY = "in the local copy"


class DivergedWork(Struct, frozen=True):
    """An environment's unpublished work, and the remote state that it is published to."""

    access: StateAccess
    tips: RefTips
    """The environment's refs on the remote."""
    remote: StateSnapshot
    work: LocalWork
    base: str
    """The last observed commit that both sides have."""
    runs: tuple[LocalRun, ...]
    """The runs that wrote a local transition, oldest first."""
    latest: StateSnapshot
    """The newest local state."""
    environments: frozenset[str]
    """Every environment that has local commits on these state refs."""

    @property
    def interrupted(self) -> dict[str, RunRef]:
        """The local runs without a transition. Those that read a local commit count as having read `base`."""
        local_commits = set(commits_beyond(self.access.repository, self.work.ahead, self.tips.commits))
        runs = dict(self.work.runs)
        for run, contents in self.work.runs.items():
            if contents.record.read_observed in local_commits:
                runs[run] = replace(contents, record=replace(contents.record, read_observed=self.base))
        return runs


def read_diverged(access: StateAccess) -> DivergedWork:
    """Fetch the remote state and read the local work that it lacks. `access` is the remote's.

    Raises NYL-STATE-UNPUBLISHED unless the local commits are transitions of the same state, and the errors of
    `check_no_local_run`.
    """
    refs = access.refs
    tips = access.look()
    remote_state = access.snapshot(tips)
    work = local_work(access, tips.commits)
    check_no_local_run(refs, work)

    commits_by_ref = {ref: _local_commits(access, work, tips, ref) for ref in refs.state}
    messages = [commit.record for commits in commits_by_ref.values() for commit in commits]
    # Commits that nyl did not write, or that create, move or delete a state, are not part of any run.
    if not all(commit_message.READ_OBSERVED in message.trailers and message.run for message in messages):
        raise _not_importable(access, work, tips)

    desired_commits = commits_by_ref[refs.desired]
    observed_commits = commits_by_ref[refs.observed]
    base = _parent(access, observed_commits[0]) if observed_commits else remote_state.observed_commit
    desired_by_run = _by_run(desired_commits, refs.environment)
    observed_by_run = _by_run(observed_commits, refs.environment)
    runs: list[LocalRun] = []
    try:
        for run in sorted({*desired_by_run, *observed_by_run}):
            runs.append(_local_run(access, run, desired_by_run.get(run, []), observed_by_run.get(run, []), base))
    except NylError as error:
        raise _not_importable(access, work, tips) from error
    is_other_state = any(run.after.record.initialized_at != remote_state.record.initialized_at for run in runs)
    if is_other_state:
        raise _not_importable(access, work, tips)

    latest = runs[-1].after if runs else remote_state
    environments = frozenset(message.trailers[commit_message.ENVIRONMENT] for message in messages)
    return DivergedWork(access, tips, remote_state, work, base, tuple(runs), latest, environments)


def write_runs(
    diverged: DivergedWork, runs: Mapping[str, RunRef], holds: Mapping[str, Mapping[str, Hold]], committer: Committer
) -> list[RefUpdate]:
    """Write the commits of run refs and of their holds, and return the updates that publish them.

    Refs that the remote already has are skipped, so that an interrupted publication can be repeated.
    """
    refs = diverged.access.refs
    specs = {refs.run(run): _run_commit(contents, committer) for run, contents in runs.items()}
    for run, holds_by_unit in holds.items():
        specs[refs.signals(run)] = _holds_commit(refs.environment, holds_by_unit, committer)
    updates = {update.ref: update for update in run_updates(diverged.work)}
    new_commits = diverged.access.writer.write(list(specs.values()))
    for ref, commit in zip(specs, new_commits, strict=True):
        updates[ref] = RefUpdate(ref, new=commit, expected=None)
    return [update for ref, update in updates.items() if diverged.tips.at(ref) is None]


def push_runs(access: StateAccess, updates: list[RefUpdate]) -> None:
    """Push run refs atomically. Raises NYL-PUSH-REFUSED."""
    if not updates:
        return
    result = access.push(updates, "local work")
    if not result.accepted:
        raise push_refused(access.refs, result, access.remote.description)


def _local_commits(access: StateAccess, work: LocalWork, tips: RefTips, ref: str) -> list[TransitionCommit]:
    """Return a state ref's unpublished commits, oldest first."""
    if ref not in work.ahead:
        return []
    count = len(commits_beyond(access.repository, {ref: work.ahead[ref]}, tips.commits))
    history = walk(access, work.ahead[ref], summaries=False)
    newest_first = [next(history) for _ in range(count)]
    return newest_first[::-1]


def _by_run(commits: Iterable[TransitionCommit], environment: str) -> dict[str, list[TransitionCommit]]:
    """Group an environment's commits by run. A run writes a second transition for holds that arrive late."""
    runs: dict[str, list[TransitionCommit]] = {}
    for commit in commits:
        trailers = commit.record.trailers
        if trailers[commit_message.ENVIRONMENT] == environment:
            runs.setdefault(trailers[commit_message.RUN_ID], []).append(commit)
    return runs


def _local_run(
    access: StateAccess, run: str, desired: list[TransitionCommit], observed: list[TransitionCommit], base: str
) -> LocalRun:
    first = (desired or observed)[0]
    trailers = first.record.trailers
    desired_before, desired_after = _before_and_after(access, desired, trailers[commit_message.READ_DESIRED])
    observed_before, observed_after = _before_and_after(access, observed, trailers[commit_message.READ_OBSERVED])
    before = access.snapshot_at(desired_before, observed_before, where=_LOCAL_COPY)
    after = access.snapshot_at(desired_after, observed_after, where=_LOCAL_COPY)
    used_source_option = commit_message.has_source_override(access.message(first.commit))
    author_name = first.author.partition(" <")[0]
    record = RunRecord(
        environment=access.refs.environment,
        run=run,
        operation=trailers[commit_message.OPERATION],
        runner=trailers[commit_message.RUNNER],
        state=RunState.FINISHED,
        source_commit=trailers.get(commit_message.SOURCE_COMMIT, ""),
        started_at=first.at,
        deadline=first.at,
        read_observed=base,
        location=stored_location(access.refs.location),
        chosen_by=author_name if used_source_option else None,
    )
    return LocalRun(record, first.record.headline, before, after)


def _before_and_after(access: StateAccess, commits: list[TransitionCommit], read_commit: str) -> tuple[str, str]:
    if not commits:
        return read_commit, read_commit
    return _parent(access, commits[0]), commits[-1].commit


def _parent(access: StateAccess, child: TransitionCommit) -> str:
    return access.repository.checked("rev-parse", f"{child.commit}^").decode().strip()


def _run_commit(contents: RunRef, committer: Committer) -> CommitSpec:
    files = RunLayout().files(Batch(checkpoints=contents.checkpoints, starting=contents.desired))
    revisions = sorted({document.source_revision for document in contents.desired.values()})
    # The run ref keeps the worktree snapshots that the units ran from, until they are archived.
    worktree_commits = [commit for revision in revisions if (commit := snapshot_of(revision))]
    spec = committer.run(replace(contents.record, local=True), files, parents=worktree_commits)
    return replace(spec, from_nothing=True)


def _holds_commit(environment: str, holds: Mapping[str, Hold], committer: Committer) -> CommitSpec:
    files = {
        signal_hold(unit): codec.encode(codec.SIGNAL, Signal(environment, unit, hold)) for unit, hold in holds.items()
    }
    return committer.spec(f"nyl: holds of {environment}\n", files)


def _not_importable(access: StateAccess, work: LocalWork, tips: RefTips) -> NylError:
    ref = next(iter(work.ahead))
    return remote_moved(access.refs, ref, tips.commits[ref], access.remote.description)
