"""Recognize a workflow run that nyl's own push triggered."""

from nyl.core.codes import Code
from nyl.core.diagnostics import Diagnostic, Severity
from nyl.core.system import Surroundings
lazy from nyl.github.checkout import is_own_push
lazy from nyl.github.context import ActionsContext


def own_push_notice(around: Surroundings) -> Diagnostic | None:
    """Return NYL-RUN-OWN-PUSH if nyl's own push triggered the workflow. Raises NYL-GITHUB-CONTEXT."""
    if "GITHUB_ACTIONS" not in around.environ:
        return None
    context = ActionsContext.from_environ(around.environ)
    if context is None or not is_own_push(context):
        return None
    return Diagnostic(
        Code.RUN_OWN_PUSH,
        f"Skipped this run because nyl's own push to {context.ref} triggered it.",
        "limit the workflow's `on.push.branches` to source branches",
        Severity.WARNING,
    )
