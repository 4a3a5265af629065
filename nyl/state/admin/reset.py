"""`nyl state reset`: drop a clone's unpublished work, and keep a backup of it.

Suppose that `nyl reconcile --local` has committed to the clone's own state refs, the *local copy*, and that work is not
wanted. `drop` deletes those refs, and keeps their commits under `refs/nyl-dropped/ENVIRONMENT/ID`.
"""

import json
from collections.abc import Iterator, Mapping, Sequence

from msgspec import Struct

from nyl.core import faults
from nyl.core.ids import new_id
from nyl.git.config import Identity
from nyl.git.remote.local import EmbeddedRemote
from nyl.git.updates import RefUpdate
from nyl.state.admin.local import LocalWork, check_no_active_local_run, commits_beyond, local_work
from nyl.state.model.commit_message import (
    ENVIRONMENT,
    EVALUATED_AT,
    LOCAL,
    OPERATION,
    RUNNER,
    VERSION,
    TransitionRecord,
    format_transition,
    parse_transition,
)
from nyl.state.storage.access import StateAccess
from nyl.state.storage.errors import drops_other_work
from nyl.state.storage.push_errors import push_refused
from nyl.state.storage.writer import Committer

_BACKUPS = "refs/nyl-dropped"
_UNCHANGED_RESULTS = frozenset(
    {"current", "blocked", "held", "pending-teardown", "retained", "drifted", "awaiting-approval"}
)
"""The results in a transition commit's summary that mean that the run did not change the unit."""


class ResetRequest(Struct, frozen=True):
    """The author and reason of a reset. `others` are the environments reset by the same command."""

    identity: Identity
    runner: str
    reason: str
    version: str
    others: frozenset[str] = frozenset()


class Dropped(Struct, frozen=True):
    """The dropped commits and runs, and the units they changed. `kept` names the backup ref that preserves them."""

    kept: str | None = None
    commits: tuple[str, ...] = ()
    runs: tuple[str, ...] = ()
    units: tuple[str, ...] = ()


def drop(access: StateAccess, local: StateAccess, request: ResetRequest) -> Dropped:
    """Move local work to a backup ref in one transaction, without contacting the remote.

    Both arguments use the same clone. `access` remembers the remote's commits, and `local` those that --local has seen.

    Raises the errors of `check_no_active_local_run`, NYL-PUSH-REFUSED if a state ref is checked out, and
    NYL-STATE-IN-USE if another environment's work would be dropped too.
    """
    # Local work is whatever the clone has beyond the remote's tips, as last fetched by nyl or by `git fetch`.
    fetched_tips = access.seen.newest_known_tips()
    clone_refs = EmbeddedRemote(access.repository)  # Its `push` updates this clone's refs.
    work = local_work(access, fetched_tips)
    # Marker refs remember the commits that --local commands have seen. If they remained, the next one would report a
    # rewritten history. They are deleted even without work, because the user may have deleted the local refs with Git.
    marker_deletions = [RefUpdate(ref, new=None, expected=tip) for ref, tip in local.seen.marker_refs().items()]
    check_no_active_local_run(access.refs, work)
    if work.is_nothing:
        clone_refs.push(marker_deletions)
        return Dropped()

    local.check_movable()  # Raises if a state ref is checked out.
    unpublished_tips = work.ahead  # state ref -> tip, for the state refs that have unpublished commits
    commits = commits_beyond(access.repository, unpublished_tips, fetched_tips)
    transitions = [parse_transition(access.message(commit)) for commit in commits]
    _check_other_environments(access, work, transitions, request)

    # Back up and delete the environment's local refs, except for the state refs without unpublished commits.
    all_local_tips = work.tips.commits  # ref -> tip, including the lease and the run refs
    published_refs = {ref for ref in access.refs.state if ref not in unpublished_tips}
    dropped_tips = {ref: commit for ref, commit in all_local_tips.items() if ref not in published_refs}
    backup_ref = f"{_BACKUPS}/{access.refs.environment}/{new_id()}"
    backup = RefUpdate(backup_ref, new=_write_backup(access, request, dropped_tips), expected=None)
    work_deletions = [RefUpdate(ref, new=None, expected=commit) for ref, commit in dropped_tips.items()]
    faults.point("before push of reset")  # Tests can inject a crash at such a point.
    result = clone_refs.push([backup, *work_deletions, *marker_deletions])
    faults.point("after push of reset")
    if not result.accepted:
        raise push_refused(access.refs, result, local.remote.description)
    units = {*_changed_units(transitions), *_started_units(work)}
    return Dropped(backup_ref, tuple(commits), tuple(sorted(work.runs)), tuple(sorted(units)))


def _check_other_environments(
    access: StateAccess, work: LocalWork, records: Sequence[TransitionRecord], request: ResetRequest
) -> None:
    """Raise if the commits to drop include another environment's, as they can on a shared state ref."""
    environments = {record.trailers[ENVIRONMENT] for record in records if ENVIRONMENT in record.trailers}
    others = environments - {access.refs.environment} - request.others
    if others:
        raise drops_other_work(access.refs, tuple(work.ahead), tuple(sorted(others)))


def _write_backup(access: StateAccess, request: ResetRequest, dropped: Mapping[str, str]) -> str:
    """Write a commit that keeps the dropped refs reachable and records the author and reason."""
    now = access.clock.now()
    trailers = {
        OPERATION: "state-reset",
        ENVIRONMENT: access.refs.environment,
        RUNNER: request.runner,
        EVALUATED_AT: now.iso_seconds(),
        VERSION: request.version,
        LOCAL: "true",
    }
    message = format_transition(f"nyl: state reset {access.refs.environment}", {"reason": request.reason}, trailers)
    files = {"refs.json": (json.dumps(dict(sorted(dropped.items())), indent=2) + "\n").encode()}
    parents = tuple(dict.fromkeys(dropped.values()))
    (commit,) = access.writer.write([Committer(request.identity, now).spec(message, files, parents, from_nothing=True)])
    return commit


def _changed_units(records: Sequence[TransitionRecord]) -> Iterator[str]:
    for record in records:
        for unit, summary in record.units.items():
            if isinstance(summary, Mapping) and summary.get("result") not in _UNCHANGED_RESULTS:
                yield unit


def _started_units(work: LocalWork) -> Iterator[str]:
    for ref in work.runs.values():
        yield from (*ref.record.executing, *ref.checkpoints)
