"""Run a step of the Action that has a command, such as `command: plan` with `environment: dev`.

1. Wait for the environment's other runs, if the inputs request that.
2. Check that the step may start, and complete its inputs, for example with approvals.
3. Run `nyl plan --environment=dev` in this process. This *nested command* writes its report to temporary files.
4. `publish` those files as the job summary, annotations, outputs and a comment.

A reconcile is *superseded* if its branch has a newer commit that makes it unsafe to start. With the input
`skip-superseded`, step 3 is then skipped, and the newer commit's job deploys instead.

`process` is a snapshot of the environment variables, working directory and clock. The nested command takes a new
snapshot, so this module passes settings to it through `os.environ`.
"""

import os
from collections.abc import Mapping
from contextlib import AbstractContextManager, nullcontext
from dataclasses import replace
from pathlib import Path

from nyl.action.command_lines import ReportFiles, command_line
from nyl.action.inputs import WRITING, ActionInputs, Command
from nyl.action.results.outcomes import step_exit
from nyl.cli.action.publishing import publish, publish_failed_wait
from nyl.cli.action.step_preparation import check_and_complete, event_pull_request
from nyl.cli.shared.output import Form, emit
from nyl.cli.shared.step_context import StepContext
from nyl.core.codes import Code
from nyl.core.diagnostics import NylError
from nyl.core.exits import Exit
from nyl.core.streams import write_out
from nyl.core.system import Surroundings, surroundings
from nyl.engine.model.results import Report, ReportKind
from nyl.github.actions import workflow_command
lazy from nyl.action.plans.skipped_plans import skipped_plan
lazy from nyl.action.results.failures import unexplained_failure
lazy from nyl.action.stages.newer_commits import moved_branch_reason, wait_for_runs
lazy from nyl.cli.action.early_plans import plan_stages
lazy from nyl.cli.action.loss_review import LossReview
lazy from nyl.cli.action.pipelines import run_selection
lazy from nyl.cli.action.previews import run_preview
lazy from nyl.cli.action.providers import cached_providers
lazy from nyl.cli.main import run_command_line
lazy from nyl.cli.shared.reviewed_runs import SeenLookup
lazy from nyl.git.repository import Repository


def run_command_step(inputs: ActionInputs, directory: Path, process: Surroundings) -> Exit:
    """Run the step's command, with its report files in `directory`, and return the step's exit code."""
    try:
        is_new_environment = _wait_and_detect_missing_state(inputs, process)
    except NylError as error:
        # `publish_failed_wait` posts a comment that the change was not deployed. A pull request's plan deploys
        # nothing, and that comment would replace its previous plan, so only raise the error.
        if inputs.command is Command.PLAN and event_pull_request(process.environ) is not None:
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
    exit_code = _run_and_publish(inputs, files, process, is_new_environment=is_new_environment)
    return final_exit_code(inputs, files, exit_code)


def _wait_and_detect_missing_state(inputs: ActionInputs, process: Surroundings) -> bool:
    """If the input `wait-for-runs` is set, wait for the lease, and return whether the state was never initialized."""
    if not inputs.wait_for_runs:  # a time limit, such as `30m`, which `wait_if_newest` extends for the newest commit
        return False
    return wait_for_runs(inputs.environments[0], inputs.wait_for_runs, process, limit_if_newest=inputs.wait_if_newest)


def _run_and_publish(
    inputs: ActionInputs, files: ReportFiles, process: Surroundings, *, is_new_environment: bool
) -> Exit:
    if inputs.command is Command.PREVIEW:
        return run_preview(inputs, files, lambda completed: run_with_reports(completed, files, process), process)
    try:
        is_superseded = _is_superseded(inputs, process)
    except NylError as error:
        # Publish the error as the reconcile's report, so that the merged pull request gets a comment about it.
        report = Report(ReportKind.RECONCILE, diagnostics=error.diagnostics)
        exit_code = emit(report, Form.TEXT, files.targets, environ=process.environ, secrets=())
        return publish(inputs, files, exit_code, process)
    if is_superseded:
        return _publish_superseded(inputs, files, process)
    # A merge that adds an environment gets an empty plan for it instead of an error, so that later stages can start.
    # This applies to no other command, because only `plan` accepts both `wait-for-runs` and `skip-superseded`.
    if is_new_environment and inputs.skip_superseded:
        empty_plan = skipped_plan(inputs.environments[0], process)
        # If this is None, as when an earlier merge added the environment, the real plan reports the missing state.
        if empty_plan is not None:
            exit_code = emit(empty_plan, Form.TEXT, files.targets, environ=process.environ, secrets=())
            return publish(inputs, files, exit_code, process)
    if inputs.command is Command.RECONCILE and inputs.require_review is None:
        return _reconcile_seen_losses(inputs, files, process)
    return publish(inputs, files, run_with_reports(inputs, files, process), process)


def _reconcile_seen_losses(inputs: ActionInputs, files: ReportFiles, process: Surroundings) -> Exit:
    """Run and publish a reconcile that loses only the data that a person has seen in a plan."""
    review = LossReview(inputs, process)
    exit_code = run_with_reports(inputs, files, process, review.seen_plans)
    return publish(replace(inputs, objections=review.objections), files, exit_code, process)


def _publish_superseded(inputs: ActionInputs, files: ReportFiles, process: Surroundings) -> Exit:
    """Publish a superseded reconcile, which has not run and therefore has no report."""
    # `publish` checks the branch again. If it confirms the newer commit, it replaces ERROR with OK and a notice.
    return publish(inputs, files, Exit.ERROR, process)


def _is_superseded(inputs: ActionInputs, process: Surroundings) -> bool:
    """Return whether the step is a reconcile that must not start, because the job's branch has a newer commit.

    Raises NYL-REMOTE-UNAVAILABLE if the branch cannot be read, because the job could then deploy a reverted change.
    """
    # A plan changes nothing, so it always starts. `publish` looks for a newer commit afterwards.
    if not (inputs.skip_superseded and inputs.command is Command.RECONCILE):
        return False
    try:
        return moved_branch_reason(inputs, process) is not None
    except NylError as error:
        if error.diagnostic.code is Code.REMOTE_UNAVAILABLE:
            raise
        return False  # Other errors, such as a typo in the newer commit, must not block this commit's reconcile.


def run_with_reports(
    inputs: ActionInputs, files: ReportFiles, process: Surroundings, seen_lookup: SeenLookup | None = None
) -> Exit:
    """Run the command that the inputs describe. It writes its report to `files`."""
    export_token(inputs)
    with provider_cache(inputs, process):
        return run_nyl(
            command_line(inputs, files, _fallback_author(inputs, process)), StepContext(seen_lookup, inputs.restoration)
        )


def run_nyl(arguments: tuple[str, ...], step: StepContext | None = None) -> Exit:
    """Run a nested command, such as `("plan", "--environment=dev")`, in this process."""
    return Exit(run_command_line(arguments, step))


def final_exit_code(inputs: ActionInputs, files: ReportFiles, published_exit_code: Exit) -> Exit:
    """Apply the input `fail-on-waiting`, and annotate a failure that the report does not explain."""
    exit_code = step_exit(inputs, published_exit_code)
    if exit_code is not Exit.OK:
        _annotate_failure(inputs, files, exit_code)
    return exit_code


def _annotate_failure(inputs: ActionInputs, files: ReportFiles, exit_code: Exit) -> None:
    if text := unexplained_failure(inputs.command.value, files.document(), exit_code):
        write_out(f"{workflow_command('error', text, title='nyl')}\n")


def _plan_stages(inputs: ActionInputs, directory: Path, process: Surroundings) -> Exit:
    """Plan several stages before the first one starts. `plan_stages` publishes a report for each environment."""
    export_token(inputs)
    with provider_cache(inputs, process):
        plan_stages(inputs, directory, process)
    return Exit.OK


def _select_pipelines(inputs: ActionInputs) -> Exit:
    """Choose which of the `github.pipelines` in nyl.toml this workflow run deploys, and set the step's outputs."""
    export_token(inputs)
    # Take a new snapshot, because a unit's `spec.fingerprint` command may need the exported token.
    run_selection(inputs, surroundings())
    return Exit.OK


def provider_cache(inputs: ActionInputs, process: Surroundings) -> AbstractContextManager[None]:
    """Use the Terraform providers in GitHub's cache within the block, if the input `cache-providers` is set."""
    if not inputs.cache_providers:
        return nullcontext()
    return cached_providers(process)


def export_token(inputs: ActionInputs) -> None:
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
    try:
        return Repository.discover(Path.cwd(), process.environ, process.clock).identity() is not None
    except NylError:
        return True  # the nested command reports repository errors
