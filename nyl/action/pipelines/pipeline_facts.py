"""Read the facts with which `pipeline_rules` selects the pipelines of a workflow run.

A *pipeline* is a group of environments in `github.pipelines`, such as one team's staging and production. Suppose that
the team `search` merges a change. `changed_environments` finds its environments, and `read_progress` then checks each
other pipeline. If `payments` has work but a unit of it has failed, it has a *stall*, and the run leaves it out.

An error never excludes a pipeline from the run. It is logged here, and the pipeline's plan reports it if it persists.
"""

from collections.abc import Callable, Sequence
from contextlib import closing

from nyl.action.github_run import checked_out_proposal
from nyl.action.pipelines.pipeline_rules import PipelineProgress, Stall, StallCause, stall_cause
from nyl.core.codes import Code
from nyl.core.diagnostics import NylError
from nyl.core.streams import write_out
from nyl.core.structs import replace
from nyl.core.text import enumerated
from nyl.engine.discovery.changed_files import ChangedFiles
from nyl.engine.discovery.unplanned_roots import unplanned_root_warnings
from nyl.engine.model.requests import PlanRequest, Selection, SourceChoice
from nyl.engine.model.results import EnvironmentReport, Report, ReportKind
from nyl.engine.planning.affected_units import changes_setup
from nyl.engine.planning.planner import Planner
from nyl.engine.planning.promoted_changes import UnitChanges
from nyl.engine.prepare.environments.invocation import Invocation
from nyl.engine.prepare.environments.policies import PolicySet
from nyl.engine.prepare.repository.workspace import Workspace
from nyl.github.deployments import JobStatus
from nyl.project.loading.discovery import Project
from nyl.project.resources import Environment
from nyl.report.documents import report_document
from nyl.report.report_files import written_report
from nyl.report.terminal import one_line
from nyl.state.model.lease import assess_lease

LastJob = Callable[[str], JobStatus | None]
"""Returns the status of an environment's newest job on GitHub, unless it succeeded. Raises NylError."""

_JOB_STALLS = {
    JobStatus.WAITING: StallCause.IN_REVIEW,
    JobStatus.RUNNING: StallCause.DEPLOYING,
    JobStatus.FAILED: StallCause.STOPPED,
}


def changed_environments(workspace: Workspace, base: str | None) -> set[str]:
    """Return the environments that HEAD may have changed since commit `base`."""
    all_environments = set(workspace.worktree.environments)
    if base is None:
        write_out("Every pipeline is affected, because there is no commit to compare with.\n")
        return all_environments
    if reason := _reason_to_affect_all(workspace, base):
        write_out(f"Every pipeline is affected, because {reason}.\n")
        return all_environments
    invocation = Invocation.unrendered(workspace)
    with closing(invocation.sources):
        unit_changes = UnitChanges(invocation, base, str(workspace.head))
        changed = {name for name in sorted(all_environments) if _may_differ(workspace, unit_changes, name, base)}
    if changed:
        return changed
    is_pull_request = checked_out_proposal(workspace) is not None
    # Merging a change to a Terraform root module that no unit has deploys nothing. Only a plan's comment warns about
    # that, and without an affected environment, no plan would run.
    if is_pull_request and _changes_root_without_unit(workspace, base):
        write_out("Every pipeline is affected, because a changed Terraform root belongs to none.\n")
        return all_environments
    return set()


def read_progress(workspace: Workspace, names: Sequence[str], last_job: LastJob) -> PipelineProgress:
    """Return whether one pipeline, whose environments are `names`, is up to date or has a stall.

    This plans the environments without tools such as Terraform. It does run the units' `fingerprint` commands, whose
    output is part of their execution keys.
    """
    if not names:
        return PipelineProgress(is_up_to_date=True)
    source = SourceChoice(proposal=checked_out_proposal(workspace))
    request = PlanRequest(Selection(names=tuple(names)), source=source)
    try:
        planner = replace(Planner.open(workspace, request), runs_drivers=False)
        with closing(planner.invocation.sources):
            plans = planner.sections()
        behind = [plan.environment for plan in plans if not _is_up_to_date(workspace.worktree, plan)]
        stall = _first_stall(planner.invocation, plans, behind, last_job)
    except NylError as error:
        _log_assumption(f"Assuming that {enumerated(names)} can be deployed", error)
        return PipelineProgress(is_up_to_date=False, stall=None)
    return PipelineProgress(is_up_to_date=not behind and stall is None, stall=stall)


def _is_up_to_date(project: Project, plan: EnvironmentReport) -> bool:
    """Return whether an environment's plan succeeded, and leaves a reconcile nothing to run or record.

    Two kinds of work are ignored, because they would include the pipeline in every other team's merge:

    * A drift repair that waits, such as for an approval. The pipeline's own team should start it.
    * Recording the new commit, which an environment that is promoted from must do even if only other pipelines changed.
    """
    is_promotion_source = any(path.from_environment == plan.environment for path in project.promotion_paths.values())
    if is_promotion_source:
        plan = replace(plan, state_changes=False)
    # Remove the waiting repairs, and `exit_hints`, which would still report them as exit code 2. Other waiting units
    # stay in the plan, so they still count.
    plan = replace(plan.without_waiting_repairs(), exit_hints=())
    # Decide in the same way as the Action's output `up-to-date`, which is derived from the JSON report.
    json_report = report_document(Report(ReportKind.PLAN, environments=(plan,)))
    step_outputs = written_report(json_report)
    return step_outputs.up_to_date


def _first_stall(
    invocation: Invocation, plans: Sequence[EnvironmentReport], behind: Sequence[str], last_job: LastJob
) -> Stall | None:
    """Return a stall from the states, or else from GitHub. `behind` are the environments that are not up to date."""
    for plan in plans:
        if cause := _stall_in_state(invocation, plan, is_behind=plan.environment in behind):
            return Stall(plan.environment, cause)
    # The state does not show a wait for a review or an approval, but the last job does. Only environments with work
    # count, because a job stays failed even if a revert has since removed its work.
    for name in behind:
        if status := last_job(name):
            return Stall(name, _JOB_STALLS[status])
    return None


def _stall_in_state(invocation: Invocation, plan: EnvironmentReport, *, is_behind: bool) -> StallCause | None:
    workspace = invocation.workspace
    try:
        _, snapshot = invocation.states.read(workspace.worktree.environments[plan.environment])
    except NylError as error:
        if error.diagnostic.code is Code.STATE_MISSING:
            return StallCause.NO_STATE
        raise
    lease = assess_lease(snapshot.lease, snapshot.runs, workspace.clock.now())
    is_superseded = any(each.code is Code.SOURCE_SUPERSEDED for each in plan.diagnostics)
    return stall_cause(snapshot, lease, is_behind=is_behind, is_superseded=is_superseded)


def _reason_to_affect_all(workspace: Workspace, base: str) -> str | None:
    if changes_setup(workspace, base):
        return "nyl.toml, the workflows or the setup action may have changed"
    try:
        removed = workspace.project_at(base).environments.keys() - workspace.worktree.environments.keys()
        if removed:
            return "an environment was removed"
        policies_against_base = PolicySet(workspace, str(workspace.head), base_branch=None, default_tip=base)
        if policies_against_base.changes:
            return "a Policy changed"
    except NylError:
        return f"the project at commit {base[:12]} is invalid"
    return None


def _changes_root_without_unit(workspace: Workspace, base: str) -> bool:
    changes = ChangedFiles(workspace, base, str(workspace.head))
    try:
        return any(unplanned_root_warnings(changes, planned_environments=workspace.worktree.environments))
    except NylError:
        return True


def _may_differ(workspace: Workspace, unit_changes: UnitChanges, name: str, base: str) -> bool:
    before = workspace.project_at(base).environments.get(name)
    after = workspace.worktree.environments[name]
    if before is None or _settings_differ(before, after):
        write_out(f"Environment {name} changed.\n")
        return True
    try:
        # With `running=()`, producers in other environments do not count. `pipeline_rules` handles those.
        units = unit_changes.affected_units(name, running=())
    except NylError as error:
        _log_assumption(f"Assuming that {name} changed", error)
        return True
    if units:
        write_out(f"Affected units in {name}: {enumerated(sorted(units))}.\n")
    return bool(units)


def _settings_differ(before: Environment, after: Environment) -> bool:
    """Return whether an Environment's settings have changed, apart from its location and its data for templates.

    That data, `values` and `document`, matters only if it changes a unit.
    """
    comparable = replace(before, location=after.location, values=after.values, document=after.document)
    # `attestations` is a setting, but it is read from the `document` that was just replaced.
    return comparable != after or before.attestations != after.attestations


def _log_assumption(assumption: str, error: NylError) -> None:
    write_out(f"{assumption}: {one_line(error.diagnostic.message)}\n")
