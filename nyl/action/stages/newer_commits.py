"""Keep the jobs of different commits from undoing each other's deployments.

Suppose that commit B is merged while the job for commit A is still running. A job calls these functions in order:

1. `wait_for_runs` makes B's job wait, before it plans, until A's reconcile has released the lease.
2. `check_branch` fails a job whose branch no longer deploys the environment.
3. `moved_branch_reason` makes A's job skip a reconcile that B has made unsafe to start.
4. `superseded_reason` lets A's job pass if its command stopped with NYL-SOURCE-SUPERSEDED. B's job deploys instead.

An environment *follows* a branch if its `source.revision` names that branch. It then deploys the branch's tip.
"""

from collections.abc import Sequence
from contextlib import suppress
from datetime import timedelta

from nyl.action.github_run import open_workspace
from nyl.action.inputs import ActionInputs, Command
from nyl.core.clock import format_duration
from nyl.core.codes import Code
from nyl.core.diagnostics import Diagnostic, NylError, Severity
from nyl.core.exits import Exit
from nyl.core.sentences import REASON, Sentence, command
from nyl.core.streams import write_out
from nyl.core.system import Surroundings
from nyl.core.text import enumerated
from nyl.engine.prepare.repository.remotes import SourceRemote, own_remote
from nyl.engine.prepare.repository.workspace import Workspace
from nyl.engine.prepare.states.environment_lookup import state_of
from nyl.github.context import ActionsContext
from nyl.project.resources import Environment
from nyl.report.terminal import one_line
from nyl.state.model.lease import LeaseAvailability, assess_lease
from nyl.state.storage.errors import NotInitialized

_BRANCH_PREFIX = "refs/heads/"
_FIRST_POLL_SECONDS = 0.5
_LONGEST_POLL_SECONDS = 15.0


def wait_for_runs(
    environment: str, limit: timedelta, process: Surroundings, *, limit_if_newest: timedelta | None = None
) -> bool:
    """Wait until no run holds the environment's lease. Return whether the environment was never initialized.

    Suppose that B reverts A. A's run records its results only when it ends. If B were planned before then, the plan
    would be empty, and A would stay deployed. If A's run starts only after this wait, that run finds B and stops.

    Raises state errors, and NYL-LEASE-HELD after `limit`. A job can give up then if a newer commit will deploy its
    changes. If `limit_if_newest` is set and the branch has no newer commit, the job waits until that limit instead.
    """
    store = state_of(open_workspace(process), environment)
    clock = process.clock
    started = clock.now()
    poll_seconds = _FIRST_POLL_SECONDS
    announced_run = ""
    while True:
        try:
            snapshot = store.read()
        except NylError as error:
            if error.diagnostic.code is Code.STATE_MISSING:
                return isinstance(error, NotInitialized)  # False if a state existed and was lost.
            raise
        lease = assess_lease(snapshot.lease, snapshot.runs, clock.now())
        if lease.status is not LeaseAvailability.HELD or lease.holder is None:
            return False
        run = one_line(f"run {lease.holder.run} ({lease.holder.operation}) by {lease.holder.runner}")
        waited = clock.now() - started
        if waited >= limit:
            # The branch is read only for the longer wait, and on each poll, because a newer commit can arrive.
            found_newer_commit = limit_if_newest is not None and _is_known_to_have_other_tip(process)
            may_wait_longer = limit_if_newest is not None and not found_newer_commit and waited < limit_if_newest
            if not may_wait_longer:
                message = (
                    f"{environment} is busy: {run} is still in progress after a wait of {format_duration(waited)}."
                )
                fix = _fix_after_waiting(environment, lease.holder.run, has_newer_commit=found_newer_commit)
                raise NylError(Code.LEASE_HELD, message, fix, environment=environment)
        if run != announced_run:
            write_out(f"Waiting for {run} in {environment}.\n")
        clock.sleep(poll_seconds)
        poll_seconds = min(2 * poll_seconds, _LONGEST_POLL_SECONDS)
        announced_run = run


def _fix_after_waiting(environment: str, run: str, *, has_newer_commit: bool) -> Sentence:
    if has_newer_commit:
        # The newer commit may start no workflow, as with `[skip ci]`, or fail in an earlier stage.
        return Sentence(
            "wait for the branch's newer commit, which includes this change; if that is not deployed, re-run this job"
        )
    return Sentence(
        "re-run this job after that run has finished; if its runner is gone, first run ",
        command("lease break", environment, run=run, reason=REASON),
    )


def check_branch(inputs: ActionInputs, process: Surroundings) -> None:
    """Raise NYL-ACTION-INPUT if an environment follows the job's branch, but no longer does on the default branch.

    For example, `release` still declares `prod` with `revision: release`, while `main` has given it another source.
    """
    context = ActionsContext.from_environ(process.environ)
    if context is None or not context.default_branch or context.ref == _BRANCH_PREFIX + context.default_branch:
        return
    following_branch = _environments_following_branch(inputs, context, process)
    if not following_branch:
        return
    workspace = open_workspace(process)
    branch = context.ref.removeprefix(_BRANCH_PREFIX)
    for tip in SourceRemote(workspace).tips(_BRANCH_PREFIX + context.default_branch).values():  # at most one tip
        for declared in workspace.environments_at(tip):
            if declared.name in following_branch and declared.source.followed_name != branch:
                raise NylError(
                    Code.ACTION_INPUT,
                    f"Cannot deploy {declared.name} from {branch}: on {context.default_branch}, it has another source.",
                    f"set the same `spec.source` on both branches, or remove the workflows from {branch}",
                    environment=declared.name,
                )


def moved_branch_reason(inputs: ActionInputs, process: Surroundings) -> str | None:
    """Return why the job must not deploy now that its branch has moved, or None. Raises NylError if a read fails."""
    context = ActionsContext.from_environ(process.environ)
    if context is None:
        return None
    branch = context.ref.removeprefix(_BRANCH_PREFIX)
    # An environment that follows the branch would deploy B, although the earlier stages have only tested A.
    following = _environments_following_branch(inputs, context, process)
    if following and _has_other_tip(context, process):
        return f"{enumerated(following)} would run from the tip of {branch}."
    # Suppose that A changes `source.revision` from the tag `v1` to `v2`, and B changes it back. B's plan is empty while
    # `v1` is deployed, and an empty plan starts no reconcile. If A's job then deployed `v2`, that would stay deployed.
    if changed := _environments_with_new_source(inputs, context, process):
        return f"{branch} has changed `spec.source` of {enumerated(changed)}."
    return None


def moved_branch_reason_if_readable(inputs: ActionInputs, process: Surroundings) -> str | None:
    """Like `moved_branch_reason`, but return None if the branch cannot be read. For steps that deploy nothing."""
    with suppress(NylError):
        return moved_branch_reason(inputs, process)
    return None


def superseded_reason(
    step_command: Command, exit: Exit, diagnostics: Sequence[Diagnostic], process: Surroundings
) -> str | None:
    """Return the message of NYL-SOURCE-SUPERSEDED if the step can leave its work to a newer commit's job, or None."""
    errors = [diagnostic for diagnostic in diagnostics if diagnostic.severity is Severity.ERROR]
    is_superseded = exit is Exit.ERROR and all(error.code is Code.SOURCE_SUPERSEDED for error in errors)
    # If a newer commit supersedes only some units, the command exits as waiting. A reconcile may then pass, because it
    # has deployed the other units. A plan does not count as superseded, because the workflow would skip the reconcile,
    # and frequent merges could then prevent every deployment.
    may_be_superseded_in_part = exit is Exit.WAITING and step_command is Command.RECONCILE and not errors
    if is_superseded:
        causes = errors
    elif may_be_superseded_in_part:
        causes = [diagnostic for diagnostic in diagnostics if diagnostic.code is Code.SOURCE_SUPERSEDED]
    else:
        return None
    # If the job's commit is still the tip, as after a force push, return None, because no newer job will deploy.
    return causes[0].message if causes and _is_known_to_have_other_tip(process) else None


def _environments_following_branch(inputs: ActionInputs, context: ActionsContext, process: Surroundings) -> list[str]:
    """Return the step's environments whose `source.revision` is the job's branch."""
    try:
        environments = open_workspace(process).worktree.environments
    except NylError:
        return []  # the step's command reports the invalid project
    branch = context.ref.removeprefix(_BRANCH_PREFIX)
    return [
        name
        for name, each in environments.items()
        if name in inputs.environments and each.source.followed_name == branch
    ]


def _environments_with_new_source(inputs: ActionInputs, context: ActionsContext, process: Surroundings) -> list[str]:
    """Return the step's environments that set `source.revision`, and have another `source` at the branch's tip."""
    workspace = open_workspace(process)
    sources = {name: each.source for name, each in workspace.worktree.declared.items() if name in inputs.environments}
    # If an environment sets `source.commit`, skip it, because `nyl reconcile` makes this check for that field.
    revision_sources = {name: source for name, source in sources.items() if source.revision and not source.commit}
    if not revision_sources or not context.ref.startswith(_BRANCH_PREFIX):
        return []
    try:
        tips = SourceRemote(workspace).tips(context.ref).values()  # one tip, or none if the branch was deleted
    except NylError:
        if all(_deploys_without_remote(workspace, workspace.worktree.declared[name]) for name in revision_sources):
            return []  # The reconcile does not need the remote, so the job may have no credentials for it.
        raise
    at_new_tip = (each for tip in tips if tip != context.sha for each in workspace.environments_at(tip))
    return [each.name for each in at_new_tip if each.name in revision_sources and each.source != sources[each.name]]


def _deploys_without_remote(workspace: Workspace, environment: Environment) -> bool:
    """Return whether a reconcile can read both its source commit and its state without the project's remote."""
    revision = environment.source.revision
    is_local_commit_id = revision is not None and workspace.objects.resolve(revision) == revision
    return is_local_commit_id and environment.allow_unprotected_source and environment.state.repository is not None


def _is_known_to_have_other_tip(process: Surroundings) -> bool:
    """Like `_has_other_tip`, but return False if the branch cannot be read."""
    with suppress(NylError):
        if context := ActionsContext.from_environ(process.environ):
            return _has_other_tip(context, process)
    return False


def _has_other_tip(context: ActionsContext, process: Surroundings) -> bool:
    """Return whether the job's branch exists, and its tip differs from the job's commit. Raises NylError."""
    tips = own_remote(open_workspace(process)).list(context.ref)
    return context.ref in tips and tips[context.ref] != context.sha
