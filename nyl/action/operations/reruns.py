"""Limit the re-run of an operation, teardown, approval or manual promotion to finishing its earlier attempts' work.

Suppose that a run tears `db` down on Monday, and a merge creates it again on Tuesday. "Re-run all jobs" on Wednesday
would repeat Monday's form, and destroy the new `db`. It therefore stops if another run has changed the environment.

If the earlier attempts recorded nothing, the re-run counts as a new request. A first attempt reads no history.
"""

from collections.abc import Sequence
from dataclasses import replace

from nyl.action.github_run import open_workspace
from nyl.action.inputs import ActionInputs, Command
from nyl.action.operations.rerun_rules import Rerun
from nyl.core.codes import Code
from nyl.core.diagnostics import NylError
from nyl.core.system import Surroundings
from nyl.engine.prepare.states.environment_lookup import state_of
from nyl.git.shallow import FULL_DEPTH
from nyl.github.context import WORKFLOW_DISPATCH, ActionsContext
from nyl.state.model.commit_message import OPERATION, parse_transition
from nyl.state.model.snapshot import StateSnapshot
from nyl.state.storage.history import TransitionCommit, walk
from nyl.state.store import StateStore

_VERSION_OPTIONS = ("--revision", "--state-revision")


def check_operation(environment: str, process: Surroundings) -> None:
    """Raise NYL-SOURCE-SUPERSEDED if another run has changed the environment since an earlier attempt did."""
    context = ActionsContext.from_environ(process.environ)
    if context is None or context.attempt == 1:
        return
    store = state_of(open_workspace(process), environment)
    if snapshot := _read_state(store):
        _checked_attempts(store, snapshot, context)


def checked_step(inputs: ActionInputs, process: Surroundings) -> ActionInputs:
    """Check a step that has no operation, and return its inputs. Raises NYL-SOURCE-SUPERSEDED like an operation."""
    if inputs.command is Command.PROMOTE:
        return checked_promotion(inputs, process)
    context = ActionsContext.from_environ(process.environ)
    is_manual_run = context is not None and context.event == WORKFLOW_DISPATCH
    has_approvals = inputs.lists_approvals or inputs.approve_plan
    # Any other reconcile only follows its source, and the engine checks that the commit is not outdated.
    if inputs.command is Command.TEARDOWN or (is_manual_run and has_approvals):
        for environment in inputs.environments:
            check_operation(environment, process)
    return inputs


def checked_promotion(inputs: ActionInputs, process: Surroundings) -> ActionInputs:
    """Return inputs that select the version of an earlier attempt. Raises NYL-SOURCE-SUPERSEDED like an operation."""
    context = ActionsContext.from_environ(process.environ)
    # A scheduled promotion, for example, has no form that could be outdated.
    if context is None or context.attempt == 1 or context.event != WORKFLOW_DISPATCH:
        return inputs
    workspace = open_workspace(process)
    path = workspace.worktree.promotion_paths.get(inputs.path)
    if path is None:
        return inputs  # `nyl promote` reports the unknown path.
    store = state_of(workspace, path.to_environment)
    snapshot = _read_state(store)
    if snapshot is None:
        return inputs
    attempts = _checked_attempts(store, snapshot, context)
    record = snapshot.promotions.get(path.name)
    # The last job of `nyl-promote` passes the version that its first job has selected.
    is_selected = any(argument.partition("=")[0] in _VERSION_OPTIONS for argument in inputs.arguments)
    if record is None or is_selected or not _has_promoted(store, attempts, path.name):
        return inputs
    # The input `revision` can be a branch that has moved since.
    return replace(
        inputs, revision="", arguments=(f"--state-revision={record.state.desired_commit}", *inputs.arguments)
    )


def _read_state(store: StateStore) -> StateSnapshot | None:
    try:
        return store.read()
    except NylError as error:
        if error.diagnostic.code is Code.STATE_MISSING:  # as before the operation `state-init`
            return None
        raise


def _checked_attempts(store: StateStore, snapshot: StateSnapshot, context: ActionsContext) -> list[TransitionCommit]:
    """Return the commits of the run's earlier attempts. Raises NYL-SOURCE-SUPERSEDED if another change followed."""
    name = snapshot.environment
    desired = list(walk(store.access, snapshot.desired_commit, FULL_DEPTH, summaries=False))
    observed = list(walk(store.access, snapshot.observed_commit, FULL_DEPTH, summaries=False))
    rerun = Rerun(context.run_url, name, desired, observed)
    if change := rerun.superseding_change():
        raise NylError(
            Code.SOURCE_SUPERSEDED,
            f"Another run has changed {name} since this run's earlier attempt, and a re-run could undo that change: "
            f"`{change.record.headline}` by {change.author}.",
            "if you still want to do this, start a new run of the workflow",
            environment=name,
        )
    return rerun.earlier_attempts()


def _has_promoted(store: StateStore, attempts: Sequence[TransitionCommit], path: str) -> bool:
    """Return whether the earlier attempts have promoted along a path, or have deployed its existing promotion."""
    promotions = [each for each in attempts if each.record.trailers.get(OPERATION) == "promote"]
    if not promotions:
        return any(each.record.trailers.get(OPERATION) == "reconcile" for each in attempts)
    # One workflow can promote along several paths, and may have failed before this one.
    return any(parse_transition(store.access.message(each.commit)).summary.get("path") == path for each in promotions)
