"""Find the units that a rollback has not restored, for `nyl status`.

Suppose that the rollback from v2 to v1 fails before `app` starts. The branch still declares v2, which matches the
receipt of `app`, so the unit would seem current. The status therefore compares with v1 until the rollback has finished.
"""

from msgspec import Struct

from nyl.core.diagnostics import NylError
from nyl.engine.prepare.environments.invocation import Invocation
from nyl.engine.rules.rollbacks.unrestored_units import is_unrestored
from nyl.engine.run.recorded_survey import survey_recorded
from nyl.engine.run.survey import Survey
from nyl.engine.source_commit.positions import SourceAncestry
from nyl.state.model.snapshot import StateSnapshot


class UnfinishedRollback(Struct, frozen=True):
    """The result of `survey_recorded` for the restored commit, and the units that have yet to run that commit."""

    survey: Survey
    unevaluated: frozenset[str]
    unrestored: tuple[str, ...]


def unfinished_rollback(invocation: Invocation, snapshot: StateSnapshot) -> UnfinishedRollback | None:
    """Return the rollback that has paused an environment, unless it has restored every unit."""
    pause = snapshot.pause
    # After a hotfix, or a rollback with --unit, not all units are meant to run the restored commit.
    if pause is None or pause.current_commit != pause.restored_commit:
        return None
    try:
        prepared = invocation.prepare_at(snapshot.environment, pause.restored_commit)
        survey, unevaluated = survey_recorded(invocation, prepared, snapshot)
        ancestry = SourceAncestry(invocation.workspace, prepared.environment.source)
        unrestored = tuple(
            name
            for name, resolution in survey.resolutions.items()
            if not resolution.is_skipped
            and is_unrestored(name, resolution.key, survey.ledger, pause.restored_commit, ancestry)
        )
    except NylError:  # With --local, the commit may not have been fetched.
        return None
    return UnfinishedRollback(survey, unevaluated, unrestored) if unrestored else None
