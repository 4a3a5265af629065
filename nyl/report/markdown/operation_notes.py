"""Write the job summary of an operation that stops or restarts deployments, such as `freeze` in `nyl-operate`.

None of these operations deploys anything, so each summary names the workflow to run next:

    **`prod` is not frozen.** This run has deployed nothing. To deploy the changes that have waited, run the
    `nyl-reconcile` workflow.
"""

from nyl.core.sentences import CommandLine, command
from nyl.core.structs import replace
from nyl.project.resources import EnvironmentSource
from nyl.report.markdown.escape import code
from nyl.report.markdown.problems import linked_prose
from nyl.report.markdown.run_details import MarkdownContext
from nyl.report.markdown.workflow_choice import workflow_for


def hold_note(environment: str, unit: str, context: MarkdownContext) -> str:
    """Return the summary of the operation `hold`."""
    resume = _workflow(command("resume", environment, unit=unit), context)
    return f"**{code(unit)} is held in {code(environment)}.** To lift the hold, run {resume}."


def resume_note(environment: str, unit: str, source: EnvironmentSource, context: MarkdownContext) -> str:
    """Return the summary of the operation `resume`."""
    return f"**{code(unit)} is not held in {code(environment)}.** {_next_deployment(environment, source, context)}"


def freeze_note(environment: str, until: str, context: MarkdownContext) -> str:
    """Return the summary of the operation `freeze`. `until` is its input, such as `3d`, or ''."""
    end = f" ({code(f'until: {until}')})" if until else ""
    unfreeze = _workflow(command("unfreeze", environment), context)
    return f"**{code(environment)} is frozen{end}.** To end the freeze, run {unfreeze}."


def unfreeze_note(environment: str, source: EnvironmentSource, context: MarkdownContext) -> str:
    """Return the summary of the operation `unfreeze`."""
    return f"**{code(environment)} is not frozen.** {_next_deployment(environment, source, context)}"


def _next_deployment(environment: str, source: EnvironmentSource, context: MarkdownContext) -> str:
    if source.promotion_path:
        deploy = command("promote", path=source.promotion_path)
    else:
        deploy = command("reconcile", environment)
    # The operation runs from the default branch, but the environment may follow a release branch.
    workflow = _workflow(deploy, replace(context, branch=source.followed_name or context.branch))
    return f"This run has deployed nothing. To deploy the changes that have waited, run {workflow}."


def _workflow(line: CommandLine, context: MarkdownContext) -> str:
    return linked_prose(workflow_for(line, context))
