"""Skip an environment without a state in the merge that adds it.

Suppose that a pull request adds `staging`, and is merged before anyone runs `nyl state init staging`. `skipped_plan`
gives `staging` an empty plan with a warning, so that the other environments are still deployed.

A state that was never created looks like one whose branches were deleted. The push that adds the Environment is the
only evidence that it is new, so only that push's run may skip it.
"""

from contextlib import suppress

from nyl.action.github_run import open_workspace
from nyl.action.plans.new_environments import deployment_steps, update_workflows_prefix
from nyl.core.codes import Code
from nyl.core.diagnostics import Diagnostic, NylError, Severity
from nyl.core.sentences import Sentence
from nyl.core.system import Surroundings
from nyl.engine.model.results import EnvironmentReport, Report, ReportKind
from nyl.engine.prepare.repository.remotes import SourceRemote, own_remote
from nyl.engine.prepare.repository.workspace import Workspace
from nyl.engine.prepare.states.states import ReadState, States
from nyl.git.deepening import recent_commits
from nyl.github.context import ActionsContext

_SEARCHED_COMMITS = 100  # Without a limit, the search for an earlier declaration would fetch all history.


def skipped_plan(name: str, process: Surroundings) -> Report | None:
    """Return an empty plan if this run's push adds the environment. The caller has found no trace of its state."""
    with suppress(NylError):  # the caller then runs the real plan, which reports the error
        context = ActionsContext.from_environ(process.environ)
        # A re-run never skips, because a state may have been created and lost since the first attempt.
        if context is None or context.attempt != 1:
            return None
        workspace = open_workspace(process)
        if _push_adds(workspace, name, context.pushed_onto):
            message = f"Skipped {name}, because this merge adds it and it has no state. Later merges will stop at it."
            fix = Sentence(update_workflows_prefix(workspace, name), deployment_steps(name))
            warning = Diagnostic(Code.STATE_MISSING, message, fix, Severity.WARNING, name)
            return Report(ReportKind.PLAN, (EnvironmentReport(name, diagnostics=(warning,)),))
    return None


def _push_adds(workspace: Workspace, name: str, base: str) -> bool:
    """Return whether a push onto commit `base` adds a certainly new environment. Raises the errors of that commit."""
    if not base or not SourceRemote(workspace).has_commit(base):
        return False
    base_environments = workspace.project_at(base).environments
    states = States(workspace)
    history = recent_commits(own_remote(workspace), base, _SEARCHED_COMMITS)
    declared_before = (environment.name for commit in history for environment in workspace.environments_at(commit))
    removed_environments = [
        each for key, each in base_environments.items() if key not in workspace.worktree.environments
    ]
    removed_states = states.read_all(removed_environments).values()
    # If a recent commit declared the environment, the push only restores it, and its state may have been lost.
    if name in declared_before:
        return False
    # If the push also removes an environment that may have units, `name` may be its new name.
    return all(map(_is_known_to_be_empty, removed_states))


def _is_known_to_be_empty(state: ReadState | NylError) -> bool:
    if isinstance(state, NylError):
        return False
    _store, snapshot = state
    return not snapshot.desired  # the units
