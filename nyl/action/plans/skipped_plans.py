"""Skip an environment without a state in the merge that adds it."""

from collections.abc import Collection, Iterable
from contextlib import suppress

from nyl.action.github_run import open_workspace
from nyl.action.plans.new_environments import deployment_steps, update_workflows_prefix
from nyl.core.codes import Code
from nyl.core.diagnostics import Diagnostic, NylError, Severity
from nyl.core.sentences import Sentence
from nyl.core.system import Surroundings
from nyl.engine.model.results import EnvironmentReport, Report, ReportKind
from nyl.engine.prepare.remotes import SourceRemote, own_remote
from nyl.engine.prepare.states import ReadState, States
from nyl.engine.prepare.workspace import Workspace
from nyl.git.deepening import recent_commits
from nyl.github.context import ActionsContext

_SEARCHED_COMMITS = 100
"""How far `_push_adds` looks back for a declaration. Without a limit, a new environment would fetch all history."""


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
    """Return whether a push onto commit `base` adds an environment that cannot have had a state.

    It may have had one if a recent commit declares it, or if it is the new name of an environment that the push removes
    and whose state has units. Raises the errors of the project at `base`.
    """
    if not base or not SourceRemote(workspace).has_commit(base):
        return False
    base_environments = workspace.project_at(base).environments
    states = States(workspace)
    history = recent_commits(own_remote(workspace), base, _SEARCHED_COMMITS)
    declared_before = (environment.name for commit in history for environment in workspace.environments_at(commit))
    removed_environments = [
        each for key, each in base_environments.items() if key not in workspace.worktree.environments
    ]
    their_units = map(_recorded_units, states.read_all(removed_environments).values())
    return is_added(name, declared_before, their_units)


def _recorded_units(state: ReadState | NylError) -> Collection[str] | None:
    if isinstance(state, NylError):
        return None
    _store, snapshot = state
    return snapshot.desired


def is_added(name: str, declared_before: Iterable[str], removed_units: Iterable[Collection[str] | None]) -> bool:
    """Return whether a push adds an environment that is certainly new, so that its missing state is no error.

    `declared_before` are the environments of recent commits. `removed_units` has an entry for each environment that the
    push removes: the units in its state, or None if that is unreadable.
    """
    # The push restores the environment, whose state may have been lost.
    if name in declared_before:
        return False
    # It may be a removed environment under a new name, unless all of those are known to have no units.
    return all(units is not None and not units for units in removed_units)
