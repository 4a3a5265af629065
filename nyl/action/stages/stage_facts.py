"""Read the project, the states and the branch to apply the `stage_rules` to a workflow run.

When workflow runs overlap, a run waits for an older one and gives way to a newer one.
"""

import re
from collections.abc import Collection, Mapping, Sequence
from contextlib import suppress
from datetime import timedelta

from nyl._moved import offer_released_names
from nyl.action.github_run import open_workspace
from nyl.action.inputs import ActionInputs, Operation
from nyl.action.pipelines.pipeline_rules import unrelated_environments
from nyl.action.stages import stage_rules as rules
from nyl.core.clock import format_duration
from nyl.core.codes import Code
from nyl.core.diagnostics import Diagnostic, NylError, Severity
from nyl.core.exits import Exit
from nyl.core.sentences import REASON, Sentence, command
from nyl.core.streams import write_out
from nyl.core.system import Surroundings
from nyl.core.text import enumerated
from nyl.engine.model.requests import Selection, StatusRequest
from nyl.engine.prepare.remotes import SourceRemote, own_remote
from nyl.engine.prepare.states import environment_named, state_of
from nyl.engine.prepare.validation import ProjectCheck
from nyl.engine.prepare.workspace import Workspace
from nyl.engine.rules.stages import environment_pipelines
from nyl.github.actions import workflow_command
from nyl.github.context import ActionsContext
from nyl.project.scaffold.existing_workflows import generation_options
from nyl.project.scaffold.workflow_check import github_files
from nyl.report.terminal import one_line
from nyl.state.model.lease import LeaseAvailability, assess_lease
from nyl.state.storage.errors import NotInitialized

_STAGE_LIMIT = re.compile(rb"if: fromJSON\(steps\.\w+\.outputs\.stages[^)]*\)\[(\d+)\]")
"""The condition with which a generated workflow fails if the project has more stages than it has jobs."""
_BRANCHES = "refs/heads/"
_FIRST_PAUSE_SECONDS = 0.5
_LONGEST_PAUSE_SECONDS = 15.0


def merge_environments(
    names: Sequence[str], process: Surroundings, release_branches: Collection[str] = ()
) -> list[str] | None:
    """Return the environments that this run's branch deploys, or None if the working tree cannot be loaded."""
    try:
        environments = open_workspace(process).worktree.environments
    except NylError:
        return None  # `validate --at` succeeds without a valid working tree
    deployed = rules.deployed_by(_job_release_branch(release_branches, process), environments, release_branches)
    return [name for name in names if name in deployed or name not in environments]


def project_stages(lines: Sequence[str], names: Collection[str], process: Surroundings) -> list[list[str]]:
    """Return the stages of these environments in the current directory's project, which must be valid."""
    workspace = open_workspace(process)
    environments = workspace.worktree.environments
    producers = environment_producers(workspace)
    stages = rules.stages_of(names, lines, environments, producers)
    limits = (int(limit) for text in github_files(workspace.root).values() for limit in _STAGE_LIMIT.findall(text))
    limit = min(limits, default=len(stages))
    if len(stages) <= limit:
        return stages

    # A new remote state must not fail the workflow, so it orders its environments only if there is a stage to spare.
    declared = environment_producers(workspace, infers=False)
    accepted = rules.producers_within(limit, lines, environments, declared, with_inferred=producers)
    for name in sorted(producers):
        if omitted := sorted(producers[name] - accepted[name]):
            text = (
                f"{name} reads from {enumerated(omitted)}, but the workflows have too few stages to deploy it later. "
                "Run `nyl update github` and commit the result."
            )
            write_out(f"{workflow_command('warning', text, title=Code.WORKFLOW_OUTDATED.value)}\n")
    return rules.stages_of(names, lines, environments, accepted)


def environment_producers(workspace: Workspace, *, infers: bool = True) -> Mapping[str, frozenset[str]]:
    """Return the environments that each environment reads from. See `ProjectCheck` for `infers`."""
    check = ProjectCheck.of_worktree(workspace, infers=infers)
    for environment in workspace.worktree.environments.values():
        check.problems(environment)
    return check.dependencies()


def earlier_environments(
    workspace: Workspace, environment: str, branch: str | None, process: Surroundings
) -> list[str]:
    """Return the environments that a release branch, or for None the default branch, deploys before this one."""
    return rules.earlier_environments(environment, _stages_around(workspace, environment, branch, process))


def later_environments(workspace: Workspace, environment: str, process: Surroundings) -> list[str]:
    """Return the environments that this run's branch deploys after this one."""
    branch = _job_release_branch(_release_branches(workspace), process)
    return rules.environments_after(environment, _stages_around(workspace, environment, branch, process))


def other_later_pipelines(inputs: ActionInputs, process: Surroundings) -> list[str]:
    """Return the pipelines of the run's later stages, other than that of the step's environment."""
    if not inputs.run_stages:
        return []
    [environment] = inputs.environments
    pipeline_of = environment_pipelines(open_workspace(process).worktree)
    later = rules.environments_after(environment, inputs.run_stages)
    later_pipelines = {pipeline_of[name] for name in later if name in pipeline_of}
    return sorted(later_pipelines - {pipeline_of.get(environment)})


def check_route(inputs: ActionInputs, process: Surroundings) -> None:
    """Raise NYL-ACTION-INPUT unless the skipped environments exist, and this run can deploy the required one."""
    try:
        environments = open_workspace(process).worktree.environments
    except NylError:
        return  # the command reports it
    branch = _job_release_branch(inputs.release_branches, process)
    rules.check_selection(
        environments, inputs.skip_environments, inputs.require_environment, branch, inputs.release_branches
    )


def checked_branch(workspace: Workspace, environment: str, process: Surroundings) -> str | None:
    """Return the run's release branch, if any. Raises NYL-ACTION-INPUT if another branch deploys the environment."""
    branches = _release_branches(workspace)
    branch = _job_release_branch(branches, process)
    rules.check_selection(workspace.worktree.environments, (), environment, branch, branches)
    return branch


def check_branch(inputs: ActionInputs, process: Surroundings) -> None:
    """Raise NYL-ACTION-INPUT if a former release branch would deploy an environment. The default branch decides."""
    context = ActionsContext.from_environ(process.environ)
    if context is None or not context.default_branch or context.ref == _BRANCHES + context.default_branch:
        return
    following = _environments_following_branch(inputs, context, process)
    if not following:
        return
    workspace = open_workspace(process)
    branch = context.ref.removeprefix(_BRANCHES)
    for tip in SourceRemote(workspace).tips(_BRANCHES + context.default_branch).values():
        for declared in workspace.environments_at(tip):
            if declared.name in following and declared.source.followed_name != branch:
                raise NylError(
                    Code.ACTION_INPUT,
                    f"Cannot deploy {declared.name} from {branch}: on {context.default_branch}, it has another source.",
                    f"set the same `spec.source` on both branches, or remove the workflows from {branch}",
                    environment=declared.name,
                )


def check_earlier_stages(environment: str, unit: str, process: Surroundings) -> None:
    """Raise NYL-ACTION-INPUT if an operation would deploy changes that have not passed the earlier stages.

    `unit` is the only one that the operation runs, or `*`.
    """
    from nyl.engine.commands.status import status

    workspace = open_workspace(process)
    branch = rules.release_branch(environment_named(workspace, environment).source, _release_branches(workspace))
    if earlier := earlier_environments(workspace, environment, branch, process):
        report = status(workspace, StatusRequest(Selection(names=(*earlier, environment))))
        rules.check_passed(environment, unit, report, branch)


def wait_for_runs(
    environment: str, limit: timedelta, process: Surroundings, *, if_newest: timedelta | None = None
) -> bool:
    """Wait until no run holds the environment's lease. Raises NYL-LEASE-HELD after `limit`, and state errors.

    Returns whether the environment has a state, or the traces of a lost one. `if_newest` extends the limit while the
    job's commit is the newest on its branch.

    A run records its results when it ends, so a plan made before then may miss them and skip the deployment. A run that
    starts later finds the newer commit on the branch, and stops if that commit undoes its work.
    """
    store = state_of(open_workspace(process), environment)
    clock = process.clock
    started = clock.now()
    longest_wait = if_newest or limit
    pause = _FIRST_PAUSE_SECONDS
    announced_run = ""
    while True:
        try:
            snapshot = store.read()
        except NylError as error:
            if error.diagnostic.code is Code.STATE_MISSING:
                return not isinstance(error, NotInitialized)  # the plan reports it
            raise
        lease = assess_lease(snapshot.lease, snapshot.runs, clock.now())
        if lease.status is not LeaseAvailability.HELD or lease.holder is None:
            return True
        run = one_line(f"run {lease.holder.run} ({lease.holder.operation}) by {lease.holder.runner}")
        waited = clock.now() - started
        if waited >= limit:
            # The branch is read each time, because a newer commit can arrive during the longer wait.
            has_newer_commit = if_newest is not None and _branch_moved(process)
            if has_newer_commit or waited >= longest_wait:
                message = (
                    f"{environment} is busy: {run} is still in progress after a wait of {format_duration(waited)}."
                )
                fix = _fix_after_waiting(environment, lease.holder.run, has_newer_commit=has_newer_commit)
                raise NylError(Code.LEASE_HELD, message, fix, environment=environment)
        if run != announced_run:
            write_out(f"Waiting for {run} in {environment}.\n")
        clock.sleep(pause)
        pause = min(2 * pause, _LONGEST_PAUSE_SECONDS)
        announced_run = run


def _fix_after_waiting(environment: str, run: str, *, has_newer_commit: bool) -> Sentence:
    if has_newer_commit:
        # The newer commit may start no workflow, as with `[skip ci]`, or fail in an earlier stage.
        return Sentence(
            "wait for the branch's newer commit, which includes this change; if that is not deployed, re-run this job"
        )
    return Sentence(
        "re-run this job after that run has finished; if its runner is gone, first run ",
        command("lease break", environment, run=run, reason=REASON),
    )


def superseded_reason(
    operation: Operation, exit: Exit, diagnostics: Sequence[Diagnostic], process: Surroundings
) -> str | None:
    """Return why the command left its work to a newer commit's run, or None if it did not or also failed.

    A plan that is superseded only in part is still applied, so that frequent merges cannot prevent deployments.
    """
    errors = [diagnostic for diagnostic in diagnostics if diagnostic.severity is Severity.ERROR]
    is_superseded = exit is Exit.ERROR and all(error.code is Code.SOURCE_SUPERSEDED for error in errors)
    may_be_superseded_in_part = exit is Exit.WAITING and operation is Operation.RECONCILE and not errors
    if is_superseded:
        causes = errors
    elif may_be_superseded_in_part:
        causes = [diagnostic for diagnostic in diagnostics if diagnostic.code is Code.SOURCE_SUPERSEDED]
    else:
        return None
    return causes[0].message if causes and _branch_moved(process) else None


def moved_branch_reason(inputs: ActionInputs, process: Surroundings) -> str | None:
    """Return why a job must not deploy an environment with `source.revision`, if the job's branch has moved.

    An environment that follows this branch runs from its tip, which has not passed the earlier stages of this run. Any
    other revision may have been reverted, and the revert's run then starts no job.
    """
    with suppress(NylError):  # the command reports it
        context = ActionsContext.from_environ(process.environ)
        if context is None:
            return None
        branch = context.ref.removeprefix(_BRANCHES)
        following = _environments_following_branch(inputs, context, process)
        if following and _branch_moved(process):
            return f"{enumerated(following)} would run from the tip of {branch}."
        if changed := _environments_with_new_source(inputs, context, process):
            return f"{branch} has changed `spec.source` of {enumerated(changed)}."
    return None


def _stages_around(
    workspace: Workspace, environment: str, branch: str | None, process: Surroundings
) -> list[list[str]]:
    """Return the stages that an environment's changes go through, or none if the branch does not deploy it."""
    project = workspace.worktree
    staged = set(rules.deployed_by(branch, project.environments, _release_branches(workspace)))
    if environment not in staged:
        return []
    if project.config.github.pipelines:
        staged -= unrelated_environments(project, environment_producers(workspace), environment)
    return project_stages(project.config.github.stages, staged, process)


def _release_branches(workspace: Workspace) -> Collection[str]:
    return generation_options(github_files(workspace.root)).release_branches


def _environments_following_branch(inputs: ActionInputs, context: ActionsContext, process: Surroundings) -> list[str]:
    """Return the step's environments whose `source.revision` is the run's branch."""
    try:
        environments = open_workspace(process).worktree.environments
    except NylError:
        return []  # the command reports it
    branch = context.ref.removeprefix(_BRANCHES)
    return [
        name
        for name, each in environments.items()
        if name in inputs.environments and each.source.followed_name == branch
    ]


def _environments_with_new_source(inputs: ActionInputs, context: ActionsContext, process: Surroundings) -> list[str]:
    """Return the step's environments whose `source.revision` the branch's tip has replaced. The engine checks pins."""
    workspace = open_workspace(process)
    sources = {name: each.source for name, each in workspace.worktree.declared.items() if name in inputs.environments}
    revision_sources = {name: source for name, source in sources.items() if source.revision and not source.commit}
    if not revision_sources or not context.ref.startswith(_BRANCHES):
        return []
    tips = SourceRemote(workspace).tips(context.ref).values()
    at_new_tip = (each for tip in tips if tip != context.sha for each in workspace.environments_at(tip))
    return [each.name for each in at_new_tip if each.name in revision_sources and each.source != sources[each.name]]


def _job_release_branch(release_branches: Collection[str], process: Surroundings) -> str | None:
    """Return the release branch that this run deploys or plans for, or None for any other branch."""
    context = ActionsContext.from_environ(process.environ) if release_branches else None
    return context.branch if context and context.branch in release_branches else None


def _branch_moved(process: Surroundings) -> bool:
    """After a force push, the tip itself can be older than the deployed commit, and no newer run follows."""
    with suppress(NylError):
        if context := ActionsContext.from_environ(process.environ):
            tips = own_remote(open_workspace(process)).list(context.ref)
            return context.ref in tips and tips[context.ref] != context.sha
    return False


offer_released_names(__name__)
