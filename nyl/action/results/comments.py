"""Compose a workflow step's comment and job summary, by adding alerts and instructions to its command's report.

Suppose that a reconcile of `staging` stops for an approval. `with_undeployed` warns that `prod` was not deployed, and
`with_approval_steps` explains how to approve. `step_comment` then returns the text to post.

Each `with_*` function returns a changed `StepReport`. Its `markdown` is the pull request comment, its `summary` is the
job summary, and its `report` has the command's diagnostics. A `document` is the command's whole JSON report, with a
`section` for each environment. The *plan file* is the JSON report of an earlier plan step.

A step runs a command, such as `plan`. It may do so for an *operation* that a person has selected
in the `nyl-operate` workflow, such as `rollback` (`inputs.operation_name`).
"""

from collections.abc import Sequence

from nyl.action.github_run import open_workspace
from nyl.action.inputs import ActionInputs, Command
from nyl.action.plan_file import planned_section, planned_units
from nyl.action.report_context import approve_workflow_url, markdown_context
from nyl.action.results.comment_keys import step_key
from nyl.action.results.outcomes import StepReport, has_failed
from nyl.core.codes import Code
from nyl.core.diagnostics import Severity
from nyl.core.exits import Exit
from nyl.core.sentences import command
from nyl.core.streams import write_out
from nyl.core.structs import replace
from nyl.core.system import Surroundings
from nyl.core.text import enumerated
from nyl.engine.rules.plans.comment_approvals import Objection
from nyl.github.actions import workflow_command
from nyl.github.comments import text_limit
from nyl.report.documents import Document
from nyl.report.markdown.budget import SUMMARY_LIMIT, joined
from nyl.report.markdown.escape import clipped, code, linked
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
lazy from nyl.action.results.bypasses import bypass_advice
lazy from nyl.action.stages.shared_pauses import with_shared_pauses
lazy from nyl.action.stages.stage_rules import environments_after
lazy from nyl.report.markdown.deploy_steps import (
    duration_note,
    plan_note,
    result_steps,
    resume_steps,
)

_MAX_OMISSION_NOTE_LENGTH = 2_000
_MAX_OBJECTIONS = 3
"""The most reasons in a comment, and the most units in each. The job's log has all of them."""


def step_comment(step: StepReport, number: int) -> str:
    """Return the comment for pull request `number`, or '' for none.

    With the input `compare`, a step plans a merge commit and compares that plan with the merged pull request's. The
    pull request then gets a comment only if the plans differ or the step has failed.
    """
    if step.comparison is None:
        return step.markdown
    comparison_by_pull_request = step.comparison.requests
    # If the plans could not be compared, the pull request has no entry, and `step.comparison` itself says why.
    comparison = comparison_by_pull_request.get(number, step.comparison)
    if comparison.differs or has_failed(step):
        return f"{comparison.markdown}\n\n{step.markdown}"
    return ""


def comment_limit(inputs: ActionInputs, process: Surroundings) -> int:
    """Return the space that a comment has after the hidden first line that identifies it."""
    return text_limit(step_key(inputs, process.environ))


def bare_summary(inputs: ActionInputs, exit: Exit) -> str:
    """Return the summary for a command that wrote no report."""
    subject = f"The operation `{inputs.operation_name}`" if inputs.operation_name else f"`nyl {inputs.command}`"
    return f"{subject} exited with code {int(exit)}. See the step's log for details."


def with_undeployed(inputs: ActionInputs, step: StepReport, process: Surroundings, *, stops_job: bool) -> StepReport:
    """Name the environments that this run does not deploy. `stops_job` is whether the step fails its job."""
    if stops_job and (alert := later_stages_alert(inputs, process)):
        step = with_alert(step, alert)
    # `omitted_pipelines` is a note about the groups of environments that the run left out. It goes only into the
    # comment, because the step that selected the groups writes it to its own summary.
    if inputs.omitted_pipelines:
        note = clipped(inputs.omitted_pipelines, _MAX_OMISSION_NOTE_LENGTH)
        step = replace(step, markdown=f"{step.markdown.rstrip()}\n\n> [!NOTE]\n> {note}\n")
    return step


def later_stages_alert(inputs: ActionInputs, process: Surroundings) -> str:
    """Return an alert with the environments that would have followed the step's only environment, or ''."""
    if not inputs.run_stages:
        return ""
    [environment] = inputs.environments
    later = environments_after(environment, inputs.run_stages)
    if not later:
        return ""
    names = enumerated(map(code, later))
    alert = f"> [!IMPORTANT]\n> **This run did not deploy {names},** because it stopped at {code(environment)}."
    return f"{alert} {bypass_advice(inputs, process)}".rstrip()


def reapply_note(operate_url: str) -> str:
    """Return the note for a manually started run that finds no work. A person may expect it to deploy a secret."""
    workflow = linked(code("nyl-operate"), operate_url)
    return (
        "> [!NOTE]\n> Changing a GitHub secret runs no unit, and neither does a variable that no Terraform plan "
        "shows. To deploy a new value, "
        f"start {workflow} with `operation: reapply` for each unit that uses it."
    )


def waiting_repairs_note(units: Sequence[str]) -> str:
    """Return the note for a job that passes although the repair of these units' drift is waiting."""
    names = enumerated(map(code, units))
    return (
        f"> [!NOTE]\n> **This commit is deployed.** Only the repair of drift in {names} is waiting, "
        "which does not stop the run."
    )


def with_objections(inputs: ActionInputs, step: StepReport, document: Document) -> StepReport:
    """Explain why the merged pull requests did not approve the units that wait."""
    if not inputs.objections:
        return step
    sections = document["environments"].values()
    waiting = {unit.name for section in sections for unit in waiting_units(section["units"], planned={})}
    alert = objections_alert([(unit, number, why) for unit, number, why in inputs.objections if unit in waiting])
    return with_alert(step, alert) if alert else step


def objections_alert(objections: Sequence[tuple[str, int, str]]) -> str:
    """Return an alert with a sentence per pull request and reason, or ''. See `CommentObjection`."""
    units_by_reason: dict[tuple[int, str], list[str]] = {}
    for unit, number, why in objections:
        units_by_reason.setdefault((number, why), []).append(code(unit))
    if not units_by_reason:
        return ""
    # Each later merge lists a waiting loss as pending. Those reasons must not displace the one that began the wait.
    reasons = sorted(units_by_reason, key=lambda reason: reason[1] in (Objection.ON_BASE, Objection.PENDING))
    lines = []
    for number, why in reasons[:_MAX_OBJECTIONS]:
        units = enumerated(units_by_reason[number, why], _MAX_OBJECTIONS)
        lines.append(f"> The plan comment of #{number} does not count for {units}: {why}.")
    if len(reasons) > _MAX_OBJECTIONS:
        lines.append("> The job's log has the other reasons.")
    return "> [!NOTE]\n" + "\n>\n".join(lines)


def with_alert(step: StepReport, alert: str) -> StepReport:
    """Put an alert under the heading of the comment and of the summary."""
    return replace(step, markdown=_after_heading(step.markdown, alert), summary=_after_heading(step.summary, alert))


def _after_heading(markdown: str, block: str) -> str:
    heading, _, rest = markdown.partition("\n\n")
    return f"{heading}\n\n{block}\n\n{rest}"


def with_approval_steps(
    inputs: ActionInputs, step: StepReport, document: Document, process: Surroundings
) -> StepReport:
    """Explain how to approve the waiting units, and print a workflow notice for each environment that has some.

    Also add the units' plans that the report lacks, from the plan file.
    """
    if not _has_waiting_units(document):
        return step
    url = approve_workflow_url(process.environ)
    context = markdown_context(process.environ)
    branch_hint = from_branch(context, url, context.branch)
    planned = planned_units(inputs, with_plan_texts=True) if inputs.plan_file else {}
    stops = inputs.approved_stops.entries
    instructions = list[str]()
    all_waiting = list[WaitingUnit]()
    for environment, section in document["environments"].items():
        if waiting := list(waiting_units(section["units"], planned.get(environment, {}))):
            instructions.append(approval_steps(url, environment, waiting, branch_hint, stops))
            all_waiting += waiting
            _print_approval_notice(url, environment, waiting, branch_hint, stops)
    return _with_instructions_and_plans(inputs, step, "\n\n".join(instructions), all_waiting, process)


def _has_waiting_units(document: Document) -> bool:
    sections = document["environments"].values()
    return any(unit for section in sections for unit in waiting_units(section["units"], planned={}))


def _print_approval_notice(
    url: str, environment: str, waiting: Sequence[WaitingUnit], branch_hint: str, stops: Sequence[str]
) -> None:
    digests = digests_input(waiting)
    text = f"Review the plans in the job summary, then run {workflow_name(url)}{branch_hint} for {environment}"
    text += f" with the digests {' '.join([*stops, digests])}" if digests else "."
    write_out(f"{workflow_command('notice', text, title=Code.APPROVAL_MISSING.value)}\n")


def with_resume_steps(
    inputs: ActionInputs, step: StepReport, document: Document, environment: str, process: Surroundings
) -> StepReport:
    """Explain how to end an environment's pause, and which change digests to approve with it."""
    receives_promotions = bool(open_workspace(process).worktree.environments[environment].source.promotion_path)
    # The instructions suggest `nyl-approve`, which here would deploy the rolled-back promotion again. Omit them.
    if receives_promotions:
        return step
    units = list[WaitingUnit]()
    # A plan file without the pause was made before the rollback. Its digests are outdated, so they are left out.
    if inputs.plan_file and planned_section(inputs, environment).pause is not None:
        units += paused_units(planned_units(inputs, with_plan_texts=True)[environment])
    reconcile = replace(
        command("reconcile", environment, end_rollback=True),
        ended_pause=document["environments"][environment]["pause"]["run"],
        digests=inputs.approved_stops.entries,  # Without this run's entries, the next run would stop at them again.
    )
    context = with_shared_pauses(markdown_context(process.environ), [reconcile])
    instructions = resume_steps(reconcile, units, context)
    return _with_instructions_and_plans(inputs, step, instructions, units, process)


def _with_instructions_and_plans(
    inputs: ActionInputs, step: StepReport, instructions: str, units: Sequence[WaitingUnit], process: Surroundings
) -> StepReport:
    added = f"\n{instructions}"
    return replace(
        step,
        markdown=with_plans(step.markdown + added, units, comment_limit(inputs, process)),
        summary=with_plans(step.summary + added, units, SUMMARY_LIMIT),
    )


def paused_environments(step: StepReport, severity: Severity) -> list[str]:
    """Return the environments for which the report has NYL-ENVIRONMENT-PAUSED with this severity."""
    alerts = (each for each in step.report.diagnostics if each.code is Code.ENVIRONMENT_PAUSED)
    return [each.environment for each in alerts if each.environment and each.severity is severity]


def with_deploy_steps(inputs: ActionInputs, step: StepReport, document: Document, process: Surroundings) -> StepReport:
    """Extend the summary of the operation `deploy` or `rollback`, which deploys a chosen commit to one environment.

    The operation has two steps. The plan's summary tells the reviewers what they approve, and the reconcile's explains
    how to approve waiting units. Both can end with a note on the commit's lifetime.
    """
    [environment] = inputs.environments
    section = document["environments"].get(environment)
    if section is None or not section.get("source"):  # the note below needs the source commit
        return step
    workspace = open_workspace(process)
    context = markdown_context(process.environ)
    is_plan = inputs.command is Command.PLAN

    # The note says how long the commit stays deployed, such as until the next merge. That warning is omitted if a pause
    # may keep the commit deployed: either the report announces a pause, or the reconcile is unfinished. A cancelled
    # rollback may have no pause yet, but the run that continues it starts one.
    is_unfinished_reconcile = not is_plan and document["exit"] != Exit.OK
    may_pause = is_unfinished_reconcile or bool(paused_environments(step, Severity.WARNING))
    closing_note = duration_note(workspace.worktree.environments[environment], context, may_pause=may_pause)

    if is_plan:
        note_for_reviewers = plan_note(section["source"], context, is_plan_only=inputs.plan_only)
        return replace(step, summary=f"{step.summary}\n{note_for_reviewers} {closing_note}\n")
    planned = planned_units(inputs, with_plan_texts=True).get(environment, {})
    waiting = list(waiting_units(section["units"], planned))
    instructions = result_steps(environment, section, waiting, context, planned)
    summary = f"{step.summary}\n{joined([instructions, closing_note])}"
    return replace(step, summary=with_plans(summary, waiting, SUMMARY_LIMIT))
