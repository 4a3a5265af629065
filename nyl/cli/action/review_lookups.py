"""Look up on GitHub who approved a run, and which destructions the merged pull requests have approved.

If a lookup fails, the step warns and continues. The changes then count as unseen, so their units wait.
"""

from collections.abc import Mapping
from functools import partial

from nyl.action.github_run import open_workspace
from nyl.action.inputs import CommentObjection
from nyl.action.reviews.merged_comments import MergedPlans
from nyl.action.session import api_client
from nyl.cli.shared.diagnosis import diagnose
from nyl.core.streams import write_out
from nyl.core.system import Surroundings
from nyl.engine.rules.plans.comment_approvals import CommentApproval, Destruction
from nyl.github.actions import workflow_command
from nyl.github.context import ActionsContext
from nyl.github.reviews import Review, review_history
from nyl.report.terminal import one_line


def run_reviews(token: str, process: Surroundings) -> list[Review] | None:
    """Return the run's reviews, or None if they are unknown."""
    try:
        context = ActionsContext.from_environ(process.environ)
        if context is None:
            return None
        return review_history(api_client(token, context, process), context)
    except Exception as error:
        _warn_of_failed_lookup("whether a reviewer approved this run", error)
        return None


def comment_approvals(
    token: str, environment: str, unseen: Mapping[str, Destruction], process: Surroundings
) -> dict[str, CommentApproval]:
    """Return which of each unit's `unseen` destructions the merged pull requests have approved."""
    approvals: dict[str, CommentApproval] = {}
    try:
        context = ActionsContext.from_environ(process.environ)
        if context is None:
            return {}
        github = api_client(token, context, process)
        workspace = open_workspace(process)
        warn = partial(_warn_of_failed_lookup, "how a pull request was merged")
        plans = MergedPlans(workspace, environment, github, context.repository, warn)
        for unit, approval in plans.approvals(unseen):
            approvals[unit] = approval
            _log_comments(unit, approval)
    except Exception as error:
        _warn_of_failed_lookup("the plans of the merged pull requests", error)
    return approvals


def objections_in(approvals: Mapping[str, CommentApproval]) -> tuple[CommentObjection, ...]:
    """Return the reasons why comments did not count. `approvals` is the result of `comment_approvals`."""
    return tuple(CommentObjection(unit, *each) for unit, approval in approvals.items() for each in approval.objections)


def _warn_of_failed_lookup(subject: str, error: Exception) -> None:
    problem = diagnose(error)[0]
    message = f"Could not look up {subject}, so some units may wait. {problem.message}\nfix: {problem.fix}"
    write_out(f"{workflow_command('warning', message, title=problem.code.value)}\n")


def _log_comments(unit: str, approval: CommentApproval) -> None:
    for number in approval.counted:
        write_out(f"The plan comment of #{number} showed destructive changes to {one_line(unit)}.\n")
    for number, objection in approval.objections:
        write_out(f"The plan comment of #{number} does not count for {one_line(unit)}: {objection}.\n")
