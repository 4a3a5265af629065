"""Read what an environment's last run has left behind: its state, and its units' results."""

from contextlib import suppress

from msgspec import Struct

from nyl.core.diagnostics import NylError
from nyl.engine.rules.runs.deployment import Results, lagging_units
from nyl.git.shallow import stored_parents
from nyl.state.model.commit_message import ENVIRONMENT, SOURCE_COMMIT, parse_transition, unit_results
from nyl.state.model.snapshot import StateSnapshot
from nyl.state.storage.snapshot_reader import read_at_commits
from nyl.state.store import StateStore


class CommitProgress(Struct, frozen=True):
    """How far an environment's commit is deployed. A unit that --unit has not selected may be in neither set."""

    current: frozenset[str]
    lagging: frozenset[str]


def progress_of(store: StateStore, snapshot: StateSnapshot) -> CommitProgress:
    """Return the units that are up to date at the environment's commit, and those that have yet to deploy it."""
    record = snapshot.environment_record
    if record is None:
        return CommitProgress(frozenset(), frozenset())
    after_run = after_last_run(store, snapshot)
    # An environment can settle without a held unit's change, and stays settled when that unit is resumed.
    held = {unit for unit, document in after_run.desired.items() if document.hold}
    if snapshot.settled and not held:
        return CommitProgress(frozenset(record.ownership), frozenset())
    results = last_results(store, after_run)
    lagging = frozenset(lagging_units(after_run, record, results))
    checked = record.ownership if snapshot.settled else results
    return CommitProgress(frozenset(record.ownership).intersection(checked) - lagging - held, lagging)


def after_last_run(store: StateStore, snapshot: StateSnapshot) -> StateSnapshot:
    """Undo later commits, such as holds and promotions. They hide its results, and a resume drops a pending change."""
    access = store.access
    with suppress(NylError):
        while not _is_written_by_run(store, snapshot.desired_commit):
            tip = snapshot.desired_commit
            parents = stored_parents(access.repository, [tip])[tip]
            if not parents:
                break
            access.fetch_earlier(parents[:1])
            snapshot = read_at_commits(access, parents[0], snapshot.observed_commit, f"at {parents[0]}")
    return snapshot


def _is_written_by_run(store: StateStore, commit: str) -> bool:
    return SOURCE_COMMIT in parse_transition(store.access.message(commit), with_summary=False).trailers


def last_results(store: StateStore, snapshot: StateSnapshot) -> Results:
    """Return the results in the desired ref's newest commit. A shallow clone would have to fetch older ones."""
    message = store.access.message(snapshot.desired_commit)
    # Environments can share a ref.
    is_own = parse_transition(message, with_summary=False).trailers.get(ENVIRONMENT) == snapshot.environment
    return unit_results(message) if is_own else {}
