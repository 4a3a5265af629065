"""Choose the outcome of one step of the GitHub Action: whether it passes, waits, fails or is superseded.

For example, a job waits for its reviewer while a newer commit is deployed. That commit *supersedes* the job, so its
reconcile fails. `skip_if_superseded` replaces the error with a notice, and the step passes.

`cli/action/publishing.py` puts the result of the step's command into a `StepReport`, and then:

1. Amends it with `with_stages`, `skip_if_superseded` and `with_error`. The first two also print annotations.
2. Derives the step's exit code from `StepReport.exit`, which is the command's unless `with_error` has replaced it.
   `deciding_exit` excuses a superseded step or a denied plan, and `step_exit` then applies the input `fail-on-waiting`.
3. Writes the outputs. `result` is `step_result` of `StepReport.exit`, without those corrections.
"""

from collections.abc import Mapping, Sequence
from enum import StrEnum

from msgspec import Struct

from nyl.action.inputs import ActionInputs, Command
from nyl.core.codes import Code
from nyl.core.diagnostics import Diagnostic, Severity
from nyl.core.exits import Exit
from nyl.core.streams import write_out
from nyl.core.structs import replace
from nyl.core.system import Surroundings
from nyl.core.text import enumerated
from nyl.github.actions import workflow_command
from nyl.github.context import PUSH, WORKFLOW_DISPATCH, ActionsContext
from nyl.report.markdown.escape import clipped, code, prose
from nyl.report.report_files import WrittenReport
lazy from nyl.action.plans.rotations import promotion_targets, rotated_environments
lazy from nyl.action.stages.newer_commits import moved_branch_reason_if_readable, superseded_reason
lazy from nyl.action.stages.release_branches import deployed_on_merge
lazy from nyl.action.stages.stage_facts import other_later_pipelines, project_stages
lazy from nyl.action.stages.stage_rules import staged_environments

_LONGEST_NOTE = 1_000


class StepResult(StrEnum):
    """The output `result`."""

    CLEAN = "clean"
    CHANGES = "changes"
    WAITING = "waiting"
    FAILED = "failed"
    UNCERTAIN = "uncertain"
    ERROR = "error"


class Comparison(Struct, frozen=True):
    """A note on whether a merge's plan `differs` from the plans that its pull requests showed."""

    markdown: str
    differs: bool = False
    requests: Mapping[int, Comparison] = {}
    """A separate note for each pull request, by number."""


class StepReport(Struct, frozen=True):
    """A step's outcome. `markdown` is its pull request comment, and `summary` is its job summary."""

    exit: Exit
    report: WrittenReport
    markdown: str
    summary: str
    stages: list[list[str]] | None = None
    """The groups of environments that deploy one after another. None unless the step is `validate`."""
    comments: bool = True
    """Whether the outcome is worth a comment."""
    merge_environments: list[str] | None = None
    """The environments to plan for a merge. None unless the step is `validate` and can load the working tree."""
    superseded: bool = False
    comparison: Comparison | None = None


_RESULTS = {
    Exit.OK: StepResult.CLEAN,
    Exit.ERROR: StepResult.ERROR,
    Exit.WAITING: StepResult.WAITING,
    Exit.FAILED: StepResult.FAILED,
    Exit.UNCERTAIN: StepResult.UNCERTAIN,
}


def step_result(exit: Exit, *, would_change: bool) -> StepResult:
    """Return the `result` output. `would_change` is true for a plan with changes."""
    return StepResult.CHANGES if exit is Exit.OK and would_change else _RESULTS[exit]


def step_exit(inputs: ActionInputs, exit: Exit) -> Exit:
    """Return the step's exit code. Waiting fails it if `fail-on-waiting` is true, the default except for plan."""
    fails_on_waiting = inputs.fail_on_waiting
    if fails_on_waiting is None:
        fails_on_waiting = inputs.command is not Command.PLAN
    return Exit.OK if exit is Exit.WAITING and not fails_on_waiting else exit


def has_failed(step: StepReport) -> bool:
    """Return whether the step has failed. Waiting is not a failure."""
    return step.exit not in (Exit.OK, Exit.WAITING)


def deciding_exit(inputs: ActionInputs, step: StepReport, environ: Mapping[str, str]) -> Exit:
    """Return the report's exit code, corrected for a superseded step and for a plan that policies have denied."""
    if step.superseded:
        return Exit.OK
    error_codes = {problem.code for problem in step.report.diagnostics if problem.severity is Severity.ERROR}
    # --fail-on-leaving fails a plan without an error diagnostic, so the denials may then not be the only cause.
    may_have_other_cause = "--fail-on-leaving" in inputs.arguments
    if error_codes == {Code.POLICY_DENIED} and _plans_deployment(inputs, environ) and not may_have_other_cause:
        return Exit.WAITING  # The reconcile must still start, to record the denials and to deploy the other units.
    return step.exit


def _plans_deployment(inputs: ActionInputs, environ: Mapping[str, str]) -> bool:
    """Return whether the step makes a plan that a later job applies, unlike the plan of a pull request."""
    context = ActionsContext.from_environ(environ)
    if context is None or context.event not in (PUSH, WORKFLOW_DISPATCH):
        return False
    # The input `plan-only` means that no job applies the plan.
    if inputs.command is not Command.PLAN or inputs.plan_only:
        return False
    # Other branches can deploy too. Their plans are recognized by `skip-superseded`, which only deployments set.
    return context.ref == f"refs/heads/{context.default_branch}" or inputs.skip_superseded


def with_stages(inputs: ActionInputs, step: StepReport, process: Surroundings) -> StepReport:
    """Add `merge_environments` and `stages` to the report of `validate`. Prints a notice about skipped environments."""
    environments = deployed_on_merge(step.report.environments, process, inputs.release_branches)
    staged = staged_environments(environments or (), inputs.skip_environments, inputs.require_environment)
    if inputs.skip_environments:
        text = f"Skipping {enumerated(inputs.skip_environments)}."
        text += "" if staged else " No environment is left to deploy."
        write_out(f"{workflow_command('notice', text, title='nyl')}\n")
    stages = project_stages(inputs.stages, staged, process) if inputs.stages else None
    if environments is not None:
        # A pull request also plans environments that deploy by promotion, such as prod. They belong to no stage, so
        # they are added only after `stages` is computed.
        planned_as_if_promoted = promotion_targets(environments, process)
        with_changed_secrets = rotated_environments(process)
        environments.extend(dict.fromkeys([*planned_as_if_promoted, *with_changed_secrets]))
    return replace(step, merge_environments=environments, stages=stages)


def skip_if_superseded(inputs: ActionInputs, step: StepReport, process: Surroundings) -> StepReport:
    """If a newer commit supersedes the step, replace NYL-SOURCE-SUPERSEDED with a notice.

    A step that has deployed nothing then posts no comment, unless it must warn about other teams' environments.
    """
    reason = superseded_reason(inputs.command, step.exit, step.report.diagnostics, process)
    # A new commit on the job's branch can also supersede a step that has no error. That applies to a plan, and to a
    # reconcile that was not started because of the commit, and so reports no environments.
    has_deployed_nothing = inputs.command is Command.PLAN or not step.report.environments
    if reason is None and has_deployed_nothing:
        reason = moved_branch_reason_if_readable(inputs, process)
    if reason is None:
        return step

    text = f"A newer commit supersedes this run, and its run continues the deployment: {reason}"
    write_out(f"{workflow_command('notice', text, title=Code.SOURCE_SUPERSEDED.value)}\n")
    note = f"> [!NOTE]\n> {prose(clipped(text, _LONGEST_NOTE))}\n"
    # A pipeline is one team's environments. This run now skips its later stages, which may belong to other teams, and
    # the newer run may not deploy those.
    if stopped_pipelines := other_later_pipelines(inputs, process):
        advice = _restart_advice(stopped_pipelines)
        warn(advice)
        note += f"\n> [!WARNING]\n> {advice}\n"

    # A reconcile that ends waiting was superseded only in part. It may have deployed other units, so its report stays.
    keeps_report = step.exit is Exit.WAITING and inputs.command is Command.RECONCILE
    remaining = tuple(problem for problem in step.report.diagnostics if problem.code is not Code.SOURCE_SUPERSEDED)
    return replace(
        step,
        report=replace(step.report, diagnostics=remaining),
        markdown=f"{note}\n{step.markdown}" if keeps_report else note,
        summary=f"{note}\n{step.summary}" if keeps_report else note,
        comments=keeps_report or bool(stopped_pipelines),
        superseded=True,
    )


def _restart_advice(pipelines: Sequence[str]) -> str:
    workflow_input = code(f"pipelines: {' '.join(pipelines)}")
    return (
        f"This run does not start the later stages of {enumerated(map(code, pipelines))}. If the newer run left them "
        f"out, wait for the next merge, or run the `nyl-reconcile` workflow with {workflow_input}."
    )


def unplanned_error(units: Sequence[str], environ: Mapping[str, str]) -> Diagnostic | None:
    """Return the error for the `units` that could not be planned. None if there are none, or no pull request."""
    context = ActionsContext.from_environ(environ) if units else None
    if context is None or context.pull_request is None:
        return None
    return incomplete_plan(units, "set `fail-on-unplanned: false`; the units' warnings have further fixes")


def incomplete_plan(units: Sequence[str], alternative: str) -> Diagnostic:
    """Return the error for a plan that lacks `units`. `alternative` is a second fix."""
    return Diagnostic(
        Code.PLAN_FAILED,
        f"The plan is incomplete: {enumerated(units)} could not be planned, or a policy was skipped.",
        f"provide read-only credentials to the plan job, or {alternative}",
    )


def with_error(step: StepReport, error: Diagnostic) -> StepReport:
    """Fail the step, and put the reason above its report."""
    alert = f"> [!WARNING]\n> **{error.code.value}**: {prose(clipped(error.message, _LONGEST_NOTE))}"
    alert += f"<br>Fix: {prose(error.fix)}\n\n"
    report = replace(step.report, diagnostics=(*step.report.diagnostics, error))
    return replace(step, exit=Exit.ERROR, report=report, markdown=alert + step.markdown, summary=alert + step.summary)


def warn(text: str) -> None:
    """Add a warning annotation to the step."""
    write_out(f"{workflow_command('warning', text, title='nyl')}\n")
