"""Connect a step to GitHub's API, and keep its credentials from previews and unsupported workflows."""

from collections.abc import Sequence

from nyl.action.github_run import open_workspace, require_supported_workflow
from nyl.core.codes import Code
from nyl.core.diagnostics import NylError
from nyl.core.streams import write_out
from nyl.core.system import Surroundings
from nyl.core.text import is_name
from nyl.github.client import Access, GitHub, required_token
from nyl.github.context import ActionsContext
lazy from nyl.engine.prepare.states.states import States


def check_workflow(process: Surroundings) -> None:
    """Raise NYL-WORKFLOW-UNSUPPORTED if the step's generated workflow is too old to run safely."""
    try:
        workspace = open_workspace(process)
    except NylError:
        return  # the command reports the missing project
    require_supported_workflow(workspace)


def check_no_preview(environments: Sequence[str], process: Surroundings) -> None:
    """Raise NYL-ACTION-INPUT for a preview, whose unreviewed code must not get a deployment's secrets or cache.

    Anyone with write access can create a preview, and enter its name in a workflow of the default branch.
    """
    if not environments:
        return
    try:
        workspace = open_workspace(process)
        undeclared = [name for name in environments if name not in workspace.worktree.declared]
    except NylError:
        return  # the command reports the invalid project
    if name := next(filter(States(workspace).preview, filter(is_name, undeclared)), None):
        raise NylError(
            Code.ACTION_INPUT,
            f"{name} is a preview and runs unreviewed code, so only the action's `preview` command can use it.",
            "rerun the pull request's nyl-preview job, or run the command on a workstation",
        )


def api_client(token: str, context: ActionsContext, process: Surroundings) -> GitHub:
    """Return a client for the step's token, or else the job's. Raises NYL-GITHUB-CONTEXT if neither is set."""
    access = Access(context.api_url, token or required_token(process.environ))
    return GitHub(access, process.clock, lambda text: write_out(f"{text}\n"))
