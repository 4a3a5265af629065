"""Choose the job summary of a successful operation that writes no report, such as `freeze`."""

from nyl.action.github_run import open_workspace
from nyl.action.inputs import ActionInputs
from nyl.action.report_context import markdown_context
from nyl.core.diagnostics import NylError
from nyl.core.system import Surroundings
from nyl.project.resources import EnvironmentSource
from nyl.report.markdown.operation_notes import freeze_note, hold_note, resume_note, unfreeze_note


def operation_summary(inputs: ActionInputs, process: Surroundings) -> str:
    """Return the summary, or '' if the operation has none."""
    [environment] = inputs.environments
    context = markdown_context(process.environ)
    match inputs.operation_name:
        case "hold":
            return hold_note(environment, inputs.unit, context)
        case "freeze":
            return freeze_note(environment, inputs.until, context)
        case "resume" if source := _declared_source(environment, process):
            return resume_note(environment, inputs.unit, source, context)
        case "unfreeze" if source := _declared_source(environment, process):
            return unfreeze_note(environment, source, context)
    return ""


def _declared_source(environment: str, process: Surroundings) -> EnvironmentSource | None:
    try:
        declared = open_workspace(process).worktree.environments.get(environment)
    except NylError:  # The operation has succeeded, so an invalid declaration must not fail its job.
        return None
    return declared.source if declared else None
