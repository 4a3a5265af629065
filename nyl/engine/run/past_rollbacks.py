"""Read an environment's ended rollbacks from the history of nyl's state.

Suppose that `staging` was rolled back from v2, and has since deployed the fix v3. Its present state has no pause, but
an earlier commit of its desired ref does. A unit's rollback is in the commit before its `nyl resume`.
"""

from collections.abc import Iterator

from nyl.engine.prepare.states.timeline import RevisionReader, Timeline
from nyl.engine.rules.executions.rollback_holds import rollback_start
from nyl.engine.rules.rollbacks.pauses import Ancestry, contains
from nyl.engine.rules.rollbacks.stage_rollbacks import LaterStage, PausedStage, StageRollback, rolled_back_units
from nyl.state.model.commit_message import OPERATION
from nyl.state.model.paths import FileRole
from nyl.state.model.snapshot import StateSnapshot
from nyl.state.storage import codec
from nyl.state.store import StateStore


def past_rollbacks(
    store: StateStore, snapshot: StateSnapshot, run: LaterStage, ancestry: Ancestry
) -> Iterator[StageRollback]:
    """Yield a stage's past rollbacks, back to its last ordinary deployment of the run's commit or an ancestor.

    A person had ended any earlier rollback by then, so the run's commit has its fix.
    """
    stage = snapshot.environment
    reader = RevisionReader(store.access)
    timeline = Timeline(store.access, snapshot.desired_commit, FileRole.DESIRED)
    for revision in timeline:
        record = reader.read(codec.ENVIRONMENT_RECORD, revision, revision.paths.environment)
        if record is None:
            return
        operation = revision.trailers.get(OPERATION)
        if operation == "resume" and (held := timeline.parent(revision)):
            documents = reader.read_many(codec.DESIRED_UNIT, reader.files(held, run.edited)[FileRole.DESIRED])
            yield from rolled_back_units(stage, documents, observed={})
        if record.override and record.override.pause:
            yield PausedStage(stage, record.override.pause)
        elif operation == "reconcile" and contains(run.commit, record.source_commit, ancestry):
            return


def undone_commit(store: StateStore, snapshot: StateSnapshot, unit: str) -> str | None:
    """Return the commit that a unit ran before its latest rollback, or None if that is unknown."""
    reader = RevisionReader(store.access)
    timeline = Timeline(store.access, snapshot.desired_commit, FileRole.DESIRED)
    start = rollback_start(reader.read(codec.DESIRED_UNIT, each, each.paths.desired(unit)) for each in timeline)
    if start is None:
        return None
    _held, undone = start
    return undone.source_commit
