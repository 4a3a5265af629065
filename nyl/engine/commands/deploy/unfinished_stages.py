"""Find the earlier stage that keeps one `nyl reconcile` from deploying a later one.

Suppose that `nyl reconcile -e staging -e prod` runs `staging`, where a test fails or a change waits. `prod` would then
deploy a commit that `staging` has not tested. Drift or a pending teardown in `staging` stops nothing. A hold stops
`prod` only if that environment would deploy the held change, as
`engine/rules/promotions/overtaking.py` describes.
"""

from collections.abc import Mapping

from nyl.core.diagnostics import NylError
from nyl.core.exits import Exit
from nyl.core.structs import replace
from nyl.engine.model.results import EnvironmentReport, Result
from nyl.engine.prepare.environments.invocation import Invocation
from nyl.engine.rules.promotions.overtaking import overtaken_holds
from nyl.engine.rules.promotions.stages import earlier_stages


def unfinished_stage(invocation: Invocation, name: str, reports: Mapping[str, EnvironmentReport]) -> str | None:
    """Return the first stage that stops an environment. `reports` has the environments that have already run."""
    unsuccessful = [stage for stage, report in reports.items() if report.exit is not Exit.OK]
    if not unsuccessful:
        return None
    earlier = earlier_stages(invocation.workspace.worktree, name, invocation.producers)
    for stage in unsuccessful:
        if stage not in earlier or not _share_release(invocation, stage, name):
            continue
        if _has_unfinished_change(reports[stage]) or _would_overtake_hold(invocation, reports[stage], name):
            return stage
    return None


def _share_release(invocation: Invocation, stage: str, name: str) -> bool:
    """Return whether two environments deploy the same merge. A promoted one, or one on another branch, does not."""
    environments = [invocation.workspace.worktree.environments[each] for each in (stage, name)]
    if any(each.is_preview or each.source.promotion_path for each in environments):
        return False
    # A stage that could not be rendered has no commit, and counts.
    commits = {invocation.rendered[each].source.commit for each in (stage, name) if each in invocation.rendered}
    return len(commits) <= 1


def _has_unfinished_change(report: EnvironmentReport) -> bool:
    remaining = report.without_waiting_repairs().without_holds()
    # A teardown comes after every test, and needs consent in each environment. That of `shared/db` may even have to
    # wait until `prod` has stopped using it.
    pending = {row.unit for row in remaining.units if row.verdict is Result.PENDING_TEARDOWN}
    rows = tuple(row for row in remaining.units if row.unit not in pending)
    diagnostics = tuple(each for each in remaining.diagnostics if each.unit not in pending)
    return replace(remaining, units=rows, diagnostics=diagnostics).exit is not Exit.OK


def _would_overtake_hold(invocation: Invocation, report: EnvironmentReport, name: str) -> bool:
    # `hold_exits.py` has set the exit code of a rolled-back unit whose change no environment has yet to deploy.
    pending = [row.unit for row in report.units if row.hold and row.hold.is_pending and row.exit is not Exit.OK]
    if not pending:
        return False
    project = invocation.workspace.worktree
    try:
        states = invocation.states.snapshots(project.environments[each] for each in invocation.order)
    except NylError:
        return True
    # Another selected environment may be the only one that knows a unit.
    others = {each: states.get(each) for each in invocation.order if each != report.environment}
    return bool(overtaken_holds(pending, report.environment, project, others, later=[name]))
