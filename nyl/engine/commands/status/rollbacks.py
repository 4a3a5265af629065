"""Decide whether `nyl status` should offer a rollback.

Suppose that `db` fails in v2. `with_rollback_commands` adds the commands that restore v1. Finding v1 in the state's
history needs a fetch, so it searches only if the deployment failed or a rollback may be unfinished.
"""

from nyl.core.clock import Instant
from nyl.core.exits import Exit
from nyl.engine.model.results import EnvironmentReport
from nyl.engine.prepare.environments.invocation import Invocation
from nyl.engine.prepare.states.dead_runs import interrupted_commit
from nyl.engine.rules.runs.deployment import failed_executions, is_failed_deployment, units_with_unfinished_attempts
from nyl.engine.run.survey import Survey
from nyl.state.model.commit_message import has_source_override
from nyl.state.model.documents import SourceOverride
from nyl.state.storage.access import StateAccess
lazy from nyl.engine.commands.incidents.incidents import with_incident


def with_rollback_commands(
    invocation: Invocation,
    survey: Survey,
    report: EnvironmentReport,
    override: SourceOverride | None,
    now: Instant,
    *,
    needs_import: bool,
) -> EnvironmentReport:
    """Add the commands that undo a failed deployment, or that finish a rollback.

    `override` is set if --source chose the deployed commit. `needs_import` means that a dead run is not imported yet.
    """
    store = invocation.states.store(invocation.workspace.worktree.environments[report.environment])
    has_failed = _has_failed(survey, report)
    if not (has_failed or _may_be_rolling_back(survey, report.exit, override, store.access)):
        return report
    dead_run_commit = interrupted_commit(survey.snapshot, now)
    prepared, ledger = survey.prepared, survey.ledger
    return with_incident(
        invocation, prepared, ledger, report, dead_run_commit, needs_import=needs_import, has_failed=has_failed
    )


def _has_failed(survey: Survey, report: EnvironmentReport) -> bool:
    """Return whether the latest deployment failed."""
    record = survey.snapshot.environment_record
    units = {*survey.prepared.units, *(record.ownership if record else ())}
    # Check the ledger as well as the report, which lists a failed unit as `blocked` if its producer has changed.
    return bool(failed_executions(survey.ledger, units)) or is_failed_deployment(report.units, units, report.exit)


def _may_be_rolling_back(survey: Survey, exit_code: Exit, override: SourceOverride | None, access: StateAccess) -> bool:
    """Return whether work remains, and the state shows one of four signs that a rollback may have begun."""
    record = survey.snapshot.environment_record
    if record is None or exit_code is Exit.OK:
        return False
    # 1. A rollback has paused the environment.
    if override is not None and override.pause is not None:
        return True
    # 2. `nyl recover --retry` has cleared the failure of `db`, as a step before the rollback, and `db` has not
    #    succeeded since.
    if units_with_unfinished_attempts(survey.ledger, record.ownership):
        return True
    # 3. An earlier version was promoted, and some units are not deployed yet.
    if record.undeployed_units and any(promotion.rollback for promotion in survey.snapshot.promotions.values()):
        return True
    # 4. `reconcile --source` has deployed another commit without a pause. Only its transition's message shows that.
    is_at_other_commit = record.source_commit != survey.prepared.source.commit
    return is_at_other_commit and has_source_override(access.message(survey.snapshot.desired_commit))
