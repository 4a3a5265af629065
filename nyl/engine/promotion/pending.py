"""Report the recorded and pending promotions of a target environment."""

from collections.abc import Sequence

from nyl.core.diagnostics import NylError
from nyl.core.structs import replace
from nyl.engine.context.states import States, environment_named
from nyl.engine.model.results import EnvironmentReport, PendingPromotion, PromotionStatus, PromotionSummary
from nyl.engine.promotion.decision import PromoteRequest, Search
from nyl.engine.promotion.states import SettledState, SettledStates
from nyl.engine.promotion.unsettled import unsettled_reason
from nyl.project.resources import Environment, PromotionPath
from nyl.state.model.promotions import PromotionRecord
from nyl.state.model.snapshot import StateSnapshot


def with_promotions(
    states: States, sections: Sequence[EnvironmentReport], revision: str | None
) -> tuple[EnvironmentReport, ...]:
    """Add the status of the paths that lead to each environment. This never changes the exit code."""
    paths = {section.environment: states.workspace.worktree.paths_to(section.environment) for section in sections}
    states.batch([*paths, *(path.from_environment for incoming in paths.values() for path in incoming)])
    return tuple(
        replace(section, promotions=tuple(_status(states, path, revision) for path in paths[section.environment]))
        for section in sections
    )


def _status(states: States, path: PromotionPath, revision: str | None) -> PromotionStatus:
    """Return a path's status, or only its record at a past `revision`. Read errors become its `detail`."""
    workspace, status = states.workspace, PromotionStatus(path.name, path.from_environment)
    try:
        environment = environment_named(workspace, path.to_environment)
        store, target = states.read(environment)
        target = store.read_at(revision) if revision else target
        if record := target.promotions.get(path.name):
            status = replace(status, record=_summary(record, is_applied(record, target, environment)))
        if revision:
            return status
        if status.record and not status.record.applied:
            status = replace(status, command=f"nyl reconcile -e {path.to_environment}")
            stored = target.environment_record
            if stored and record and record.sequence <= (stored.applied_promotion_sequence or 0):
                hotfix = f"A reconcile replaces commit {stored.source_commit[:12]}, deployed without a promotion."
                status = replace(status, warnings=(hotfix,))
        store, source = states.read(environment_named(workspace, path.from_environment))
        store.check_project(source)
        settled, declared = SettledStates(store, source), workspace.worktree.promotion_paths
        return _with_pending(
            status, Search(path, PromoteRequest(path.name), settled, target.promotions, workspace.clock.now(), declared)
        )
    except NylError as error:
        return replace(status, detail=f"Cannot check for pending promotions. {error.diagnostic.message}")


def is_applied(record: PromotionRecord, target: StateSnapshot, environment: Environment) -> bool:
    """Return whether a reconcile of the target has used a record, and no hotfix has replaced its source commit."""
    stored = target.environment_record
    if stored is None or record.sequence > (stored.applied_promotion_sequence or 0):
        return False
    return record.path != environment.source.promotion_path or record.source_commit == stored.source_commit


def _summary(record: PromotionRecord, applied: bool) -> PromotionSummary:
    return PromotionSummary(
        record.sequence,
        record.source_commit,
        record.state.desired_commit,
        applied,
        record.rollback,
        record.evidence.level,
        tuple(record.requested.get("by", ())),
        record.requested.get("at", ""),
        record.requested.get("reason", ""),
    )


def _with_pending(status: PromotionStatus, search: Search) -> PromotionStatus:
    if search.states.current is None:
        status = replace(status, detail=unsettled_reason(search.states))
    newest = search.newest
    if newest is None or search.is_promoted(newest):
        return status
    if search.previous and search.previous.rollback:
        # The version that was rolled back may still qualify, so never call it ready.
        waits_for = (*search.missing(newest), "after a rollback, `nyl promote` requires --revision and --reason")
        return replace(status, waiting=_pending(newest, waits_for))
    if missing := search.missing(newest):
        status = replace(status, waiting=_pending(newest, missing))
    ready = search.find()
    if ready is None:
        return status
    if warning := search.source_rollback(ready):
        status = replace(status, warnings=(*status.warnings, warning))
    return replace(status, ready=_pending(ready), command=f"nyl promote {status.path}")


def _pending(state: SettledState, waits_for: tuple[str, ...] = ()) -> PendingPromotion:
    return PendingPromotion(state.settled.source_commit, state.desired_commit, waits_for)
