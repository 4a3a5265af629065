"""Read an environment's ended rollbacks from the history of nyl's state.

Suppose that `staging` was rolled back from v2, and has since deployed the fix v3. Its present state has no pause, but
an earlier commit of its desired ref does. A unit's rollback is in the commit before its `nyl resume`.
"""

from collections.abc import Iterator, Set
from itertools import islice

from nyl.engine.prepare.states.timeline import Revision, RevisionReader, Timeline
from nyl.engine.rules.executions.rollback_holds import is_rolled_back_unit, rollback_start
from nyl.engine.rules.rollbacks.pauses import Ancestry, contains
from nyl.engine.rules.rollbacks.stage_rollbacks import LaterStage, PausedStage, RolledBackUnit, StageRollback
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
            yield from _undone_units(stage, reader, timeline, held, run.edited)
        if record.override and record.override.pause:
            yield PausedStage(stage, record.override.pause)
        elif operation == "reconcile" and contains(run.commit, record.source_commit, ancestry):
            return


def _undone_units(
    stage: str, reader: RevisionReader, timeline: Timeline, held: Revision, units: Set[str]
) -> Iterator[RolledBackUnit]:
    """Yield those of `units` that are rolled back at the revision `held`, each with the commit that it ran before."""
    files = reader.files(held, units)[FileRole.DESIRED]
    for name, document in reader.read_many(codec.DESIRED_UNIT, files).items():
        if document.hold is None or not is_rolled_back_unit(document):
            continue
        revisions = islice(timeline, held.position, None)
        if start := rollback_start(
            reader.read(codec.DESIRED_UNIT, each, each.paths.desired(name)) for each in revisions
        ):
            _first_held, undone = start
            # A rollback that never started the unit has left its commit unchanged.
            restored = None if document.source_commit == undone.source_commit else document.source_commit
            yield RolledBackUnit(stage, name, document.hold, undone.source_commit, restored)
