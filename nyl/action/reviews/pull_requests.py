"""Find the pull requests that a step reports to."""

from functools import partial

from nyl.action.github_run import open_workspace
from nyl.core.diagnostics import NylError
from nyl.core.streams import write_out
from nyl.core.structs import replace
from nyl.core.system import Surroundings
from nyl.github.actions import workflow_command
from nyl.github.client import GitHub
from nyl.github.comment_targets import CommentTarget, Nowhere, comment_target
from nyl.github.context import PUSH, WORKFLOW_DISPATCH, ActionsContext
from nyl.github.pull_requests import commit_pull_requests
lazy from nyl.action.reviews.merged_comments import merged_requests


def step_targets(github: GitHub, context: ActionsContext, process: Surroundings) -> list[CommentTarget] | Nowhere:
    """Return the event's pull requests, newest first. A merge queue lands several in one push. Raises client errors."""
    if context.event == WORKFLOW_DISPATCH:
        return _last_merged(github, context, process)
    last = comment_target(context, partial(commit_pull_requests, github))
    earlier = _merged_earlier(github, context, process)
    if isinstance(last, Nowhere):
        return earlier or last
    return [last, *earlier]


def _last_merged(github: GitHub, context: ActionsContext, process: Surroundings) -> list[CommentTarget] | Nowhere:
    """Return the pull request of a manual run's commit or, after a direct push, the one that was merged last."""
    own = comment_target(replace(context, event=PUSH), partial(commit_pull_requests, github))
    if isinstance(own, CommentTarget):
        return [own]
    request = next(merged_requests(open_workspace(process), github, context.repository), None)
    return own if request is None else [CommentTarget(request.repository, request.number)]


def _merged_earlier(github: GitHub, context: ActionsContext, process: Surroundings) -> list[CommentTarget]:
    """Return the pull requests that a push merged before its last commit. A failed lookup is only a warning."""
    commits = context.pushed_commits - {context.sha}
    if not commits:
        return []
    try:
        requests = list(merged_requests(open_workspace(process), github, context.repository, among=commits))
    except NylError as error:
        problem = error.diagnostic
        message = f"Could not look up the other pull requests of this push. {problem.message}\nfix: {problem.fix}"
        write_out(f"{workflow_command('warning', message, title=problem.code.value)}\n")
        return []
    # A rebase or fast-forward also pushes commits whose pull requests were merged into another branch.
    return [
        CommentTarget(request.repository, request.number)
        for request in requests
        if context.ref == f"refs/heads/{request.base_ref}"
    ]
