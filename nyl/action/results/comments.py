"""Compose a step's comment and job summary, by adding alerts and next steps to its command's report."""

from collections.abc import Sequence

from nyl.action.github_run import approve_workflow_url, markdown_context, open_workspace
from nyl.action.inputs import (
    ActionInputs,
    Operation,
    planned_section,
    planned_units,
    step_key,
)
from nyl.action.results.outcomes import (
    StepReport,
    has_failed,
)
from nyl.core.codes import Code
from nyl.core.diagnostics import Severity
from nyl.core.exits import Exit
from nyl.core.streams import write_out
from nyl.core.structs import replace
from nyl.core.system import Surroundings
from nyl.core.text import enumerated
from nyl.github.actions import workflow_command
from nyl.github.comments import BODY_LIMIT, marker
from nyl.report.documents import Document
from nyl.report.markdown.budget import SUMMARY_LIMIT, joined, linked
from nyl.report.markdown.escape import clipped, code
from nyl.report.markdown.workflow_approvals import (
    WaitingUnit,
    approval_steps,
    digests_input,
    from_branch,
    paused_units,
    waiting_units,
    with_plans,
    workflow_name,
)

_LONGEST_OMISSIONS = 2_000


def step_comment(step: StepReport, number: int) -> str:
    """Return a pull request's comment. A compared plan is posted only if it differs or failed."""
    if step.comparison is None:
        return step.markdown
    own = step.comparison.requests.get(number, step.comparison)
    if own.differs or has_failed(step):
        return f"{own.markdown}\n\n{step.markdown}"
    return ""


def comment_limit(inputs: ActionInputs, process: Surroundings) -> int:
    """Return the space that a comment has after its marker."""
    return BODY_LIMIT - len(marker(step_key(inputs, process.environ))) - 1


def bare_summary(inputs: ActionInputs, exit: Exit) -> str:
    """Return the summary for a command that wrote no report."""
    subject = f"The operation `{inputs.operation_name}`" if inputs.operation_name else f"`nyl {inputs.operation}`"
    return f"{subject} exited with code {int(exit)}. See the step's log for details."


def with_undeployed(inputs: ActionInputs, step: StepReport, process: Surroundings, *, stops_job: bool) -> StepReport:
    """Name the environments and pipelines that this run does not deploy."""
    if stops_job and (alert := later_stages_alert(inputs, process)):
        step = with_alert(step, alert)
    if inputs.omitted_pipelines:
        note = clipped(inputs.omitted_pipelines, _LONGEST_OMISSIONS)
        step = replace(step, markdown=f"{step.markdown.rstrip()}\n\n> [!NOTE]\n> {note}\n")
    return step


def later_stages_alert(inputs: ActionInputs, process: Surroundings) -> str:
    """Return an alert with the environments that a failure of this step stops, or ''."""
    if not inputs.run_stages:
        return ""
    from nyl.action.results.bypasses import bypass_advice
    from nyl.action.stages.stage_rules import environments_after

    [environment] = inputs.environments
    later = environments_after(environment, inputs.run_stages)
    if not later:
        return ""
    names = enumerated(map(code, later))
    alert = f"> [!IMPORTANT]\n> **This run did not deploy {names},** because it stopped at {code(environment)}."
    return f"{alert} {bypass_advice(inputs, process)}".rstrip()


def reapply_note(operate_url: str) -> str:
    """Return the note for a manual deployment without work, which a person may start to deploy a new secret."""
    workflow = linked(code("nyl-operate"), operate_url)
    return (
        "> [!NOTE]\n> Changing a GitHub secret or variable runs no unit, so to deploy a new value, "
        f"start {workflow} with `operation: reapply` for each unit that uses it."
    )


def waiting_repairs_note(units: Sequence[str]) -> str:
    """Return the note for a stage that passes although the units' repairs wait."""
    names = enumerated(map(code, units))
    return (
        f"> [!NOTE]\n> **This commit is deployed.** Only the repair of drift in {names} is waiting, "
        "which does not stop the run."
    )


def with_alert(step: StepReport, alert: str) -> StepReport:
    """Put an alert under the heading of the comment and of the summary."""
    return replace(step, markdown=_after_heading(step.markdown, alert), summary=_after_heading(step.summary, alert))


def _after_heading(markdown: str, block: str) -> str:
    heading, _, rest = markdown.partition("\n\n")
    return f"{heading}\n\n{block}\n\n{rest}"


def with_approval_steps(
    inputs: ActionInputs, step: StepReport, document: Document, process: Surroundings
) -> StepReport:
    """Add the digests of the waiting units, and the plans that only the plan file contains."""
    if not any(any(waiting_units(section["units"], {})) for section in document["environments"].values()):
        return step
    url = approve_workflow_url(process.environ)
    context = markdown_context(process.environ)
    origin = from_branch(context, url, context.branch)
    planned = planned_units(inputs, texts=True) if inputs.plan_file else {}
    steps = list[str]()
    units = list[WaitingUnit]()
    for environment, section in document["environments"].items():
        if waiting := list(waiting_units(section["units"], planned.get(environment, {}))):
            steps.append(approval_steps(url, environment, waiting, origin))
            units += waiting
            digests = digests_input(waiting)
            text = f"Review the plans in the job summary, then run {workflow_name(url)}{origin} for {environment}"
            text += f" with the digests {digests}" if digests else "."
            write_out(f"{workflow_command('notice', text, title=Code.APPROVAL_MISSING.value)}\n")
    return _with_steps_and_plans(inputs, step, "\n\n".join(steps), units, process)


def with_resume_steps(inputs: ActionInputs, step: StepReport, process: Surroundings) -> StepReport:
    """Add the approval that ends a pause, with the digests that the deployment may need."""
    from nyl.report.markdown.deploy_steps import resume_steps

    [environment] = inputs.environments
    # An approval would deploy the promotion that was rolled back.
    if open_workspace(process).worktree.environments[environment].source.promotion_path:
        return step
    units = list[WaitingUnit]()
    # The digests in a plan from before the rollback are outdated.
    if inputs.plan_file and planned_section(inputs).pause is not None:
        units += paused_units(planned_units(inputs, texts=True)[environment])
    steps = resume_steps(environment, units, markdown_context(process.environ))
    return _with_steps_and_plans(inputs, step, steps, units, process)


def _with_steps_and_plans(
    inputs: ActionInputs, step: StepReport, steps: str, units: Sequence[WaitingUnit], process: Surroundings
) -> StepReport:
    added = f"\n{steps}"
    return replace(
        step,
        markdown=with_plans(step.markdown + added, units, comment_limit(inputs, process)),
        summary=with_plans(step.summary + added, units, SUMMARY_LIMIT),
    )


def has_pause_alert(step: StepReport, severity: Severity) -> bool:
    """Return whether the report has NYL-ENVIRONMENT-PAUSED with this severity."""
    return any(each.code is Code.ENVIRONMENT_PAUSED and each.severity is severity for each in step.report.diagnostics)


def with_deploy_steps(inputs: ActionInputs, step: StepReport, document: Document, process: Surroundings) -> StepReport:
    """Explain in the summary how the operation `deploy` or `rollback` continues, and how long its commit stays."""
    from nyl.action.stages.stage_facts import later_environments
    from nyl.report.markdown.deploy_steps import duration_note, later_stages_note, plan_note, result_steps

    [environment] = inputs.environments
    section = document["environments"].get(environment)
    if section is None or not section.get("source"):
        return step
    workspace = open_workspace(process)
    context = markdown_context(process.environ)
    # A rollback that stops before its first change has no pause yet, but the run that continues it starts one.
    is_unfinished = inputs.operation is not Operation.PLAN and document["exit"] != Exit.OK
    may_pause = is_unfinished or has_pause_alert(step, Severity.WARNING)
    duration = duration_note(workspace.worktree.environments[environment], context, may_pause=may_pause)
    if inputs.operation is Operation.PLAN or inputs.is_rollback or "pause" in section:
        duration = joined([duration, later_stages_note(later_environments(workspace, environment, process))])
    if inputs.operation is Operation.PLAN:
        note = plan_note(section["source"], context, is_plan_only=inputs.plan_only)
        return replace(step, summary=f"{step.summary}\n{note} {duration}\n")
    planned = planned_units(inputs, texts=True).get(environment, {})
    waiting = list(waiting_units(section["units"], planned))
    steps = result_steps(environment, section, waiting, context, planned)
    return replace(step, summary=with_plans(f"{step.summary}\n{joined([steps, duration])}", waiting, SUMMARY_LIMIT))
