"""Find the pull requests that a step reports to."""

from collections.abc import Iterator
from functools import partial

from nyl.cli.action.session import open_workspace
from nyl.cli.shared.surroundings import Surroundings
from nyl.cli.streams import write_out
from nyl.core.diagnostics import NylError
from nyl.github.actions import workflow_command
from nyl.github.client import GitHub
from nyl.github.comment_targets import CommentTarget, Nowhere, comment_target
from nyl.github.comments import commit_pull_requests, has_marker, own_comments
from nyl.github.context import ActionsContext
from nyl.report.markdown.result_record import read_result


def step_targets(github: GitHub, context: ActionsContext, process: Surroundings) -> list[CommentTarget] | Nowhere:
    """Return the event's pull requests, newest first. A merge queue lands several in one push. Raises client errors."""
    last = comment_target(context, partial(commit_pull_requests, github))
    earlier = _merged_earlier(github, context, process)
    if isinstance(last, Nowhere):
        return earlier or last
    return [last, *earlier]


def outdated_results(
    github: GitHub, context: ActionsContext, key: str, process: Surroundings
) -> Iterator[CommentTarget]:
    """Yield the pull requests whose result a manual run replaces. Raises client and remote errors.

    These results describe the run's commit, or report waiting units. The branch may have moved since a unit began to
    wait, so they can be on any recently merged pull request.
    """
    from nyl.cli.action.review import merged_requests

    for request in merged_requests(open_workspace(process), github, context.repository):
        target = CommentTarget(request.repository, request.number)
        body = next((each.body for each in own_comments(github, target) if has_marker(each.body, key)), "")
        result = read_result(body)
        if result.waits or result.commit == context.sha:
            yield target
        elif result.is_clean and request.merge_sha != context.sha:
            return  # nothing waited after that merge


def _merged_earlier(github: GitHub, context: ActionsContext, process: Surroundings) -> list[CommentTarget]:
    """Return the pull requests that a push merged before its last commit. A failed lookup is only a warning."""
    commits = context.pushed_commits - {context.sha}
    if not commits:
        return []
    from nyl.cli.action.review import merged_requests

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
