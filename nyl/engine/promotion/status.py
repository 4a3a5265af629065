"""Report the promotions into an environment, for `nyl status`.

For each PromotionPath, such as one from dev to prod, the status has the last promotion (its *record*), the versions of
dev that are `ready` or still `waiting`, and the next `command`: a reconcile of prod, or another promotion. Promotions
into an environment are numbered by their `sequence`.

A `ready` version can still fail `nyl promote`'s validation of the target, as when its units read a value that the path
no longer has. Finding that out would mean fetching and rendering the version's commit. Missing values are therefore
checked only if the path promotes no commit, because the target's units are then those that the status already has.
"""

from collections.abc import Callable, Sequence
from contextlib import suppress
from functools import partial

from nyl.core.diagnostics import NylError, Severity
from nyl.core.sentences import Sentence, command
from nyl.core.structs import replace
from nyl.core.text import enumerated
from nyl.engine.model.results import EnvironmentReport, PendingPromotion, PromotionStatus, PromotionSummary
from nyl.engine.prepare.environments.environment import PreparedEnvironment
from nyl.engine.prepare.states.environment_lookup import declared_environment
from nyl.engine.prepare.states.states import States
from nyl.engine.promotion.decision import is_applied
from nyl.engine.promotion.refusals import rejection_notice
from nyl.engine.promotion.search import PromoteRequest, Search
from nyl.engine.promotion.stages import Stages
from nyl.engine.promotion.states import SettledVersion, read_versions
from nyl.engine.promotion.unsettled import unsettled_reason
from nyl.engine.promotion.values import lacking_values
from nyl.engine.rules.runs.deployment import deployment_problem
from nyl.project.resources import Environment, PromotionPath
from nyl.state.model.promotions import PromotionRecord
from nyl.state.model.snapshot import StateSnapshot

Prepare = Callable[[str], PreparedEnvironment]
"""Given an environment's name, returns its validated units at its source commit. Raises NylError."""


def with_promotions(
    states: States, sections: Sequence[EnvironmentReport], revision: str | None, prepare: Prepare
) -> tuple[EnvironmentReport, ...]:
    """Add the status of the paths that lead to each environment. This never changes the exit code."""
    paths = {section.environment: states.workspace.worktree.paths_to(section.environment) for section in sections}
    sources = [path.from_environment for incoming in paths.values() for path in incoming]
    states.set_batch([*paths, *sources])  # fetch their states together
    status_of = partial(_status, states, revision=revision, prepare=prepare)
    return tuple(replace(each, promotions=tuple(map(status_of, paths[each.environment]))) for each in sections)


def _status(states: States, path: PromotionPath, revision: str | None, prepare: Prepare | None) -> PromotionStatus:
    """Return a path's status, or only its record at `revision`, a past state commit. Errors become its `detail`."""
    status = PromotionStatus(path.name, path.from_environment)
    try:
        environment = declared_environment(states.workspace, path.to_environment)
        store, snapshot = states.read(environment)
        snapshot = store.read_at(revision) if revision else snapshot
        if record := snapshot.promotions.get(path.name):
            status = replace(status, record=summarize_record(record, snapshot, environment))
        if revision:
            return status
        is_paused = _is_paused_since_last_promotion(snapshot)
        if record and not is_paused and not is_applied(record, snapshot, environment):
            status = _advise_reconcile(status, path, record, snapshot)
        search = _search(states, path, snapshot)
        advises_reconcile = bool(status.command)
        if record and advises_reconcile:
            status = _warn_if_rejected(status, search, record)
        promotes_commit = environment.source.promotion_path == path.name
        return _with_pending(status, search, None if promotes_commit else prepare, is_paused=is_paused)
    except NylError as error:
        return replace(status, detail=f"Cannot check for pending promotions. {error.diagnostic.message}")


def _is_paused_since_last_promotion(target: StateSnapshot) -> bool:
    return target.pause is not None and target.promotion_sequence <= target.pause.promotion_sequence


def _advise_reconcile(
    status: PromotionStatus, path: PromotionPath, record: PromotionRecord, snapshot: StateSnapshot
) -> PromotionStatus:
    status = replace(status, command=Sentence(command("reconcile", path.to_environment, no_destroy=record.rollback)))
    deployed = snapshot.environment_record
    # If a reconcile has already used the record, a hotfix has replaced its commit.
    if deployed and record.sequence <= (deployed.applied_promotion_sequence or 0):
        hotfix = f"A reconcile stops at or replaces commit {deployed.source_commit[:12]}, deployed without a promotion."
        return replace(status, warnings=(hotfix, "To keep that hotfix, merge and promote it first."))
    return status


def _search(states: States, path: PromotionPath, target: StateSnapshot) -> Search:
    """Return the search for a version that `nyl promote` would perform without options."""
    workspace = states.workspace
    stages = Stages(workspace, partial(read_versions, states))
    declared_paths = workspace.worktree.promotion_paths
    versions = stages.log(declared_environment(workspace, path.from_environment).name).states
    request = PromoteRequest(path.name)
    return Search(path, request, versions, target.promotions, workspace.clock.now(), declared_paths, stages)


def _warn_if_rejected(status: PromotionStatus, search: Search, record: PromotionRecord) -> PromotionStatus:
    """Remove the advice to reconcile if a later failure or rollback would stop that reconcile."""
    notices = rejection_notice(search, record, Severity.WARNING)  # at most one
    for notice in notices:
        advice = f"{notice.fix[0].upper()}{notice.fix[1:]}."
        status = replace(status, command="", warnings=(*status.warnings, notice.message, advice))
    return status


def summarize_record(record: PromotionRecord, target: StateSnapshot, environment: Environment) -> PromotionSummary:
    """Describe a record and the result of its deployment."""
    is_used = is_applied(record, target, environment)
    problem = deployment_problem(target) if is_used else None
    return PromotionSummary(
        sequence=record.sequence,
        source_commit=record.source_commit,
        state_revision=record.state.desired_commit,
        applied=is_used and problem is None,
        rollback=record.rollback,
        evidence=record.evidence.level,
        by=tuple(record.requested.get("by", ())),
        at=record.requested.get("at", ""),
        reason=record.requested.get("reason", ""),
        problem=problem,
    )


def _with_pending(
    status: PromotionStatus, search: Search, prepare: Prepare | None, *, is_paused: bool
) -> PromotionStatus:
    """Add the source's unpromoted versions. The newest can be `waiting` while an older one is `ready`.

    With `prepare`, a version is not ready if it lacks a value that the target reads.
    """
    source_versions = search.source_versions
    if source_versions.current is None:
        status = replace(status, detail=unsettled_reason(source_versions))
    newest = search.newest_candidate
    if newest is None or search.is_promoted(newest):
        return status
    # After a rollback, a newer commit may still contain the change that was rolled back, so never call it ready.
    if (
        search.last_promotion and search.last_promotion.undoes_deployment
    ):  # the last promotion was a rollback of a deployed version
        waits_for = (*search.obstacles(newest), "`nyl promote` requires --revision and --reason after a rollback")
        return replace(status, waiting=_pending(newest, waits_for))
    if is_paused:  # the environment is paused by another rollback, such as one with --source
        waits_for = (*search.obstacles(newest), "after a rollback, promote it only if it has a fix or a revert")
        return replace(status, waiting=_pending(newest, waits_for))
    if missing := search.obstacles(newest):
        status = replace(status, waiting=_pending(newest, missing))
    ready = search.find()
    if ready is None:
        return status
    if prepare and (values := _lacking_values_in_use(search.path, ready, prepare)):
        reason = f"it has no value for {enumerated(values)}, which {search.path.to_environment} reads"
        return replace(status, waiting=status.waiting or _pending(ready, (reason,)))
    return replace(status, ready=_pending(ready), command=Sentence(command("promote", path=status.path)))


def _lacking_values_in_use(path: PromotionPath, version: SettledVersion, prepare: Prepare) -> list[str]:
    """Return the names of the values that the target's units read from a path, and that a version lacks."""
    lacking = lacking_values(path, version)
    if not lacking:
        return []
    with suppress(NylError):  # The environment's own section reports this error.
        references = (each for unit in prepare(path.to_environment).units.values() for each in unit.promotions)
        return sorted({each.value for each in references if each.path == path.name and each.value in lacking})
    return []


def _pending(version: SettledVersion, waits_for: tuple[str, ...] = ()) -> PendingPromotion:
    return PendingPromotion(version.settled.source_commit, version.desired_commit, waits_for)
