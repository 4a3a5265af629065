"""Run a step of the Action that has a command, such as `command: plan` with `environment: dev`.

`run_command_step` does the following. `inputs.command` is the command, here `Command.PLAN`.

1. Wait for the environment's other runs, if the inputs request that.
2. Check that the step may start, and complete its inputs, for example with approvals.
3. Run `nyl plan --environment=dev` in this process. This *nested command* writes its report to temporary files.
4. `publish` those files as the job summary, annotations, outputs and a comment.

`process` is a snapshot of the environment variables, working directory and clock. The nested command takes a new
snapshot, so this module passes settings to it through `os.environ`.
"""

import os
from collections.abc import Mapping
from contextlib import AbstractContextManager, nullcontext, suppress
from dataclasses import replace
from pathlib import Path

from nyl.action.command_lines import ReportFiles, command_line
from nyl.action.github_run import open_workspace
from nyl.action.inputs import WRITING, ActionInputs, Command, OnPause
from nyl.action.plan_file import plan_approvals
from nyl.action.results.outcomes import step_exit
from nyl.cli.action.publishing import publish, publish_failed_wait
from nyl.cli.shared.output import Form, emit
from nyl.core.codes import Code
from nyl.core.diagnostics import NylError
from nyl.core.exits import Exit
from nyl.core.streams import write_out
from nyl.core.system import Surroundings, surroundings
from nyl.engine.model.results import Report, ReportKind
from nyl.git.remote.mirror_credentials import is_dependabot_run
from nyl.github.actions import workflow_command
from nyl.github.context import ActionsContext, PullRequest
from nyl.project.github_settings import GitHubSettings

COPIED_DIGESTS = "NYL_COPIED_DIGESTS"
"""Lists the units whose approved digest was copied from a plan file. A digest that a person has entered also waives
the unit's failed `approval` policies, but a copied digest does not."""


def run_command_step(inputs: ActionInputs, directory: Path, process: Surroundings) -> Exit:
    """Run the step's command, with its report files in `directory`, and return the step's exit code."""
    try:
        may_have_state = _wait_for_other_runs(inputs, process)
    except NylError as error:
        # `publish_failed_wait` comments that the change was not deployed. A pull request's plan deploys nothing anyway,
        # and that comment would replace the one with the previous plan.
        if inputs.command is Command.PLAN and _pull_request(process.environ) is not None:
            raise
        return publish_failed_wait(inputs, error, process)
    inputs = check_and_complete(inputs, directory, process)
    if inputs.plan_stages is not None:
        return _plan_stages(inputs, directory, process)
    if inputs.command is Command.SELECT_PIPELINES:
        return _select_pipelines(inputs)
    if inputs.command is Command.WAIT:
        return Exit.OK
    files = ReportFiles.within(directory)
    exit_code = _run_and_publish(inputs, files, process, may_have_state=may_have_state)
    return final_exit_code(inputs, files, exit_code)


def _wait_for_other_runs(inputs: ActionInputs, process: Surroundings) -> bool:
    """Wait until the lease is free, and return whether the environment may have a state.

    Waiting reads the state, so it also detects a new environment. Without a wait, the result is always True.
    """
    if not inputs.wait_for_runs:
        return True
    from nyl.action.stages.newer_commits import wait_for_runs

    return wait_for_runs(inputs.environments[0], inputs.wait_for_runs, process, if_newest=inputs.wait_if_newest)


def check_and_complete(inputs: ActionInputs, directory: Path, process: Surroundings) -> ActionInputs:
    """Check that the step may start, and return its inputs with the defaults, limits and approvals that they imply."""
    narrows_stages = inputs.skip_environments or inputs.require_environment
    if inputs.require_stages_for or inputs.skip_superseded or narrows_stages:
        _check_stages(inputs, process)
    if inputs.command is Command.VALIDATE and not (inputs.stages or inputs.arguments):
        inputs = replace(inputs, stages=github_settings(process).stages)
    if inputs.command in (Command.PLAN, Command.VERIFY):
        inputs = _tolerate_withheld_variables(inputs, process)
    if inputs.require_review:
        from nyl.cli.action.review import with_review

        # Sets `is_reviewed` if a reviewer approved the run. Otherwise, it writes the changes that a person has seen,
        # for example in a plan comment, to `shown.json`. The reconcile may destroy only those.
        inputs = with_review(inputs, directory / "shown.json", process)
    if inputs.command is Command.RECONCILE and inputs.on_pause is not OnPause.WARN:
        from nyl.cli.action.pauses import with_pause_limit

        # Makes the reconcile stop at a pause, unless a person has approved a plan that showed it.
        inputs = with_pause_limit(inputs, process)
    # Copy the plan file's digests to `inputs.approve` last. Otherwise, `with_review` would take them for digests that a
    # person has entered after reading the plan.
    if inputs.approve_plan or (inputs.is_reviewed and inputs.plan_file):
        inputs = _approve_plan_file(inputs, process)
    return inputs


def _check_stages(inputs: ActionInputs, process: Surroundings) -> None:
    """Raise NYL-ACTION-INPUT if the step would deploy from the wrong branch or out of order."""
    from nyl.action.stages import newer_commits, stage_facts

    if unit := inputs.require_stages_for:  # `*` means all units
        from nyl.cli.action.pauses import reapplied_commit

        # A unit that runs again from a rollback's or a hotfix's commit deploys no new change, so it needs no check.
        if unit == "*" or reapplied_commit(inputs, unit, process) is None:
            stage_facts.check_earlier_stages(inputs.environments[0], unit, process)
    if inputs.skip_superseded:
        # For example, the branch `release` must not deploy `prod` once `main` has given `prod` another source.
        newer_commits.check_branch(inputs, process)
    if inputs.skip_environments or inputs.require_environment:
        # These inputs leave environments out of `stages`, or require one there. Check their values.
        stage_facts.check_route(inputs, process)


def _tolerate_withheld_variables(inputs: ActionInputs, process: Surroundings) -> ActionInputs:
    """Keep a unit that cannot be planned from failing the step, if GitHub withholds credentials from this job."""
    withheld = _withheld_variables(inputs, process)
    if not withheld:
        return inputs
    os.environ["NYL_WITHHELD_VARIABLES"] = " ".join(withheld)  # noqa: TID251 -- for the nested command
    return replace(inputs, fail_on_unplanned=False)


def _withheld_variables(inputs: ActionInputs, process: Surroundings) -> list[str]:
    """Return the variables that GitHub does not give to this job, or `*` for a fork's or Dependabot's pull request.

    Only a job that has passed a GitHub environment's protection rules receives its secrets and variables.
    """
    environ = process.environ
    request = _pull_request(environ)
    if request is not None and (request.is_fork or is_dependabot_run(environ)):
        return ["*"]
    passed_by_workflow = environ.get("NYL_ACTION_PASSED", "").split()
    unset = {name for name in passed_by_workflow if not environ.get(name)}
    if not unset:
        return []
    settings = github_settings(process)
    # `unset` includes the variables of other environments, so keep those that nyl.toml lists for this step's.
    # For the name "", `settings.passed` returns the variables that all environments share.
    environments = inputs.environments or [""]
    expected = {name for environment in environments for name in settings.passed(environment)}
    return sorted(unset & expected)


def _approve_plan_file(inputs: ActionInputs, process: Surroundings) -> ActionInputs:
    approvals = plan_approvals(inputs)  # such as `dev/db=sha256:...`
    units = [approval.partition("=")[0] for approval in approvals]
    already_listed = process.environ.get(COPIED_DIGESTS, "")
    os.environ[COPIED_DIGESTS] = " ".join([already_listed, *units])  # noqa: TID251 -- for the nested command
    return replace(inputs, approve=inputs.approve + approvals)


def _run_and_publish(inputs: ActionInputs, files: ReportFiles, process: Surroundings, *, may_have_state: bool) -> Exit:
    if inputs.command is Command.PREVIEW:
        from nyl.cli.action.previews import run_preview

        # `run_preview` completes the inputs with the subcommand of `nyl preview` to run.
        return run_preview(inputs, files, lambda completed: run_with_reports(completed, files, process), process)
    try:
        yields_to_newer_commit = _must_yield_to_newer_commit(inputs, process)
    except NylError as error:
        # Publish the error as the reconcile's report, so that the merged pull request gets a comment about it.
        report = Report(ReportKind.RECONCILE, diagnostics=error.diagnostics)
        exit_code = emit(report, Form.TEXT, files.targets, environ=process.environ)
        return publish(inputs, files, exit_code, process)
    if yields_to_newer_commit:
        # Skip the reconcile. `publish` finds the newer commit too, and ends the step with a notice instead of an error.
        return publish(inputs, files, Exit.ERROR, process)
    if not may_have_state:
        skipped_exit_code = _skip_new_environment(inputs, files, process)
        if skipped_exit_code is not None:
            return publish(inputs, files, skipped_exit_code, process)
    return publish(inputs, files, run_with_reports(inputs, files, process), process)


def _must_yield_to_newer_commit(inputs: ActionInputs, process: Surroundings) -> bool:
    """Return whether a reconcile must not start, because the job's branch has a newer commit.

    A plan always starts. `publish` checks it afterwards, when the planned commit can no longer change.

    Raises NYL-REMOTE-UNAVAILABLE if the branch cannot be read. The reconcile does not repeat this check, so it could
    otherwise deploy a tag that a newer commit has withdrawn.
    """
    if not (inputs.skip_superseded and inputs.command is Command.RECONCILE):
        return False
    from nyl.action.stages.newer_commits import read_moved_branch_reason

    try:
        return read_moved_branch_reason(inputs, process) is not None
    except NylError as error:
        if error.diagnostic.code is Code.REMOTE_UNAVAILABLE:
            raise
        return False  # An invalid newer commit supersedes nothing, and the reconcile reports an invalid project.


def _skip_new_environment(inputs: ActionInputs, files: ReportFiles, process: Surroundings) -> Exit | None:
    """Write an empty plan if the push that started this deployment adds the environment. Otherwise, return None.

    The new environment has no state yet. Skipping it allows the later stages to start. Only a step with the input
    `skip-superseded` is skipped.
    """
    from nyl.action.plans.skipped_plans import skipped_plan

    if not inputs.skip_superseded:
        return None
    report = skipped_plan(inputs.environments[0], process)
    if report is None:
        return None
    return emit(report, Form.TEXT, files.targets, environ=process.environ)


def run_with_reports(inputs: ActionInputs, files: ReportFiles, process: Surroundings) -> Exit:
    """Run the command that the inputs describe. It writes its report to `files`."""
    _export_token(inputs)
    with provider_cache(inputs, process):
        return run_nyl(command_line(inputs, files, _fallback_author(inputs, process)))


def run_nyl(arguments: tuple[str, ...]) -> Exit:
    """Run nyl in this process."""
    from nyl.cli.main import main

    return Exit(main(arguments))


def final_exit_code(inputs: ActionInputs, files: ReportFiles, published_exit_code: Exit) -> Exit:
    """Apply the input `fail-on-waiting`, and annotate a failure that the report does not explain."""
    exit_code = step_exit(inputs, published_exit_code)
    if exit_code is not Exit.OK:
        _annotate_failure(inputs, files, exit_code)
    return exit_code


def _annotate_failure(inputs: ActionInputs, files: ReportFiles, exit_code: Exit) -> None:
    from nyl.action.results.failures import unexplained_failure

    if text := unexplained_failure(inputs.command.value, files.document(), exit_code):
        write_out(f"{workflow_command('error', text, title='nyl')}\n")


def _plan_stages(inputs: ActionInputs, directory: Path, process: Surroundings) -> Exit:
    """Plan several stages before the first one starts. `plan_stages` publishes a report for each environment."""
    from nyl.cli.action.early_plans import plan_stages

    _export_token(inputs)
    with provider_cache(inputs, process):
        plan_stages(inputs, directory, process)
    return Exit.OK


def _select_pipelines(inputs: ActionInputs) -> Exit:
    """Choose which of the `github.pipelines` in nyl.toml this workflow run deploys, and set the step's outputs."""
    from nyl.cli.action.pipelines import run_selection

    _export_token(inputs)
    # Take a new snapshot, because a unit's `spec.fingerprint` command may need the exported token.
    run_selection(inputs, surroundings())
    return Exit.OK


def github_settings(process: Surroundings) -> GitHubSettings:
    """Return the [github] section of nyl.toml, or its defaults if the project cannot be opened."""
    with suppress(NylError):  # the nested command reports it
        return open_workspace(process).config.github
    return GitHubSettings()


def _pull_request(environ: Mapping[str, str]) -> PullRequest | None:
    with suppress(NylError):  # the nested command reports it
        context = ActionsContext.from_environ(environ)
        return context.pull_request if context else None
    return None


def provider_cache(inputs: ActionInputs, process: Surroundings) -> AbstractContextManager[None]:
    """Use the Terraform providers in GitHub's cache within the block, if the input `cache-providers` is set."""
    if not inputs.cache_providers:
        return nullcontext()
    from nyl.cli.action.providers import cached_providers

    return cached_providers(process)


def _export_token(inputs: ActionInputs) -> None:
    """Export the Action's token unless the job provides one."""
    variables = os.environ  # noqa: TID251 -- the nested command reads the environment again
    if inputs.token and not (variables.get("GITHUB_TOKEN") or variables.get("GH_TOKEN")):
        variables["GITHUB_TOKEN"] = inputs.token


def _fallback_author(inputs: ActionInputs, process: Surroundings) -> str | None:
    """Return the workflow's actor as the commit author if Git has no identity."""
    may_commit = inputs.command in WRITING
    if not may_commit or _has_git_identity(process):
        return None
    return workflow_actor(process.environ)


def workflow_actor(environ: Mapping[str, str]) -> str | None:
    """Return the name and address of the person who started the workflow."""
    actor = environ.get("GITHUB_ACTOR")
    actor_id = environ.get("GITHUB_ACTOR_ID")
    if not actor or not actor_id:
        return None
    host = (environ.get("GITHUB_SERVER_URL") or "https://github.com").partition("://")[2].rstrip("/")
    return f"{actor} <{actor_id}+{actor}@users.noreply.{host}>"


def _has_git_identity(process: Surroundings) -> bool:
    from nyl.git.repository import Repository

    try:
        return Repository.discover(Path.cwd(), process.environ, process.clock).identity() is not None
    except NylError:
        return True  # the nested command reports repository errors
