"""Find the units of a version that its own stage has since rolled back.

Suppose that staging has settled on v2, and then runs `nyl rollback --unit mailer`. Promoting v2 would take the broken
`mailer` to prod. The rollback's hold is in the state's history, so v2 stays rejected after the unit is resumed.
"""

from collections.abc import Iterator
from itertools import takewhile

from nyl.engine.prepare.states.timeline import Revision
from nyl.engine.promotion.states import SettledVersion, SettledVersions
from nyl.engine.rules.executions.rollback_holds import is_rolled_back_unit, restored_commit
from nyl.state.model.commit_message import OPERATION
from nyl.state.model.documents import DesiredUnit
from nyl.state.storage import codec


def rolled_back_units(stage: SettledVersions, version: SettledVersion) -> Iterator[str]:
    """Yield the units that a later rollback has returned to an earlier version than the one in `version`."""
    later = list(takewhile(lambda revision: revision.commit != version.desired_commit, stage.desired))
    later_commits = {revision.commit for revision in later}
    for revision in later:
        if revision.trailers.get(OPERATION) != "hold":
            continue
        for unit in version.record.ownership:
            held = _document(stage, revision, unit)
            # If the rollback returned to a later state, the broken release came after `version`.
            if not is_rolled_back_unit(held) or restored_commit(held) in later_commits:
                continue
            origin = next((each for each in stage.desired if each.commit == restored_commit(held)), None)
            restored = _document(stage, origin, unit) if origin else None
            promoted = version.desired(unit)
            if restored is None or promoted is None or restored.execution_key != promoted.execution_key:
                yield unit


def _document(stage: SettledVersions, revision: Revision, unit: str) -> DesiredUnit | None:
    return stage.reader.read(codec.DESIRED_UNIT, revision, revision.paths.desired(unit))
