"""Keep a hold in a promotion's target for as long as the promotion relies on it.

Suppose that staging holds back a change to `mailer`. Its commit may be promoted only because prod holds `mailer` too.
After `nyl resume` in prod, a reconcile would deploy that change, which staging has rolled back or has never run.
"""

from collections.abc import Iterable

from nyl.core.codes import Code
from nyl.core.diagnostics import NylError
from nyl.core.sentences import Sentence, command
from nyl.core.text import enumerated
from nyl.engine.prepare.repository.workspace import Workspace
from nyl.engine.prepare.states.states import States
from nyl.engine.promotion.states import read_versions
from nyl.project.resources import Environment
from nyl.state.model.promotions import PromotionRecord
from nyl.state.model.snapshot import StateSnapshot


def check_resumable(
    workspace: Workspace, environment: Environment, snapshot: StateSnapshot, units: Iterable[str]
) -> None:
    """Raise NYL-UNIT-HELD if the promoted commit has a change to one of the units that its source has held back."""
    record = snapshot.promotions.get(environment.source.promotion_path or "")
    if record is None:
        return
    waiting = [unit for unit in units if _may_have_held_change(snapshot, record, unit)]
    held_back = _held_back(workspace, record, waiting) if waiting else ()
    if not held_back:
        return
    source = record.state.environment
    message = (
        f"Cannot resume {enumerated(held_back)} in {environment.name}: the promoted commit {record.source_commit[:12]} "
        f"has a change that {source} has held back, and a reconcile would deploy it."
    )
    promote = command("promote", path=record.path)
    fix = Sentence(
        f"once {source} has resumed and deployed {enumerated(held_back)}, run ", promote, ", and resume again"
    )
    raise NylError(Code.UNIT_HELD, message, fix, environment=environment.name)


def _may_have_held_change(snapshot: StateSnapshot, record: PromotionRecord, unit: str) -> bool:
    """Return whether a unit is held, and has a change from the promotion or has yet to be compared with it."""
    document = snapshot.desired.get(unit)
    if document is None or document.hold is None:
        return False
    applied = snapshot.environment_record.applied_promotion_sequence if snapshot.environment_record else None
    return bool(document.hold.pending or document.deletion) or record.sequence > (applied or 0)


def _held_back(workspace: Workspace, record: PromotionRecord, units: Iterable[str]) -> tuple[str, ...]:
    """Return the units whose change the promoted version lacked. A source that has been deleted holds nothing back."""
    source = workspace.worktree.environments.get(record.state.environment)
    if source is None:
        return ()
    try:
        version = read_versions(States(workspace), source).named(record.state.desired_commit)
    except NylError as error:
        if error.diagnostic.code is not Code.STATE_MISSING:
            raise
        return ()
    return version.held_changes(units) if version else ()
