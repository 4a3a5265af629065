"""Tell the user what remains to be done after `nyl state publish` has pushed the results of --local runs.

If the remote state changed during the local work, the histories have *diverged*. The local runs are then pushed as run
refs, for the next reconcile to import. A unit with both a local and a remote result is a *conflict*. Suppose that `web`
was rolled back locally with --source, in a clone that is behind `main`. `remaining_steps` then advises:

1. Update the checkout (`_sync_commands`): `git pull --rebase --autostash origin main`.
2. Allow each conflict to run again, with `nyl recover --retry`.
3. Deploy the same version (`all_reconciles`): `nyl reconcile -e prod --source 2848f2ce93ff --no-destroy --unit web`.

If the histories have not diverged, only `missing_source_warnings` and `interrupted_run_warnings` apply.
"""

import shlex
from collections.abc import Mapping, Sequence

from msgspec import Struct

from nyl.core.codes import Code
from nyl.core.diagnostics import Diagnostic, NylError, Severity
from nyl.core.sentences import CommandLine, Sentence, command
from nyl.core.text import counted
from nyl.engine.prepare.repository.remotes import SourceRemote
from nyl.engine.prepare.repository.workspace import Workspace
from nyl.engine.rules.recovery.steps import retry_command
from nyl.engine.rules.rollbacks.pause_messages import source_step
from nyl.engine.rules.runs.local_runs import chosen_commits, stopped_using_source_option
from nyl.git.history import is_ancestor
from nyl.git.project_remote import remote_name
from nyl.project.resources import EnvironmentSource
from nyl.state.admin.diverged import DivergedWork
from nyl.state.admin.publish import Published
from nyl.state.model.commit_message import SOURCE_COMMIT, parse_transition
from nyl.state.model.documents import Hold
from nyl.state.model.snapshot import RunRef
from nyl.state.store import StateStore


class LocalRunImport(Struct, frozen=True):
    """An environment's diverged local runs, converted to run refs for the next run to import."""

    remote_store: StateStore
    local_store: StateStore
    diverged: DivergedWork
    """The local runs before their conversion. `diverged.remote` is a snapshot of the remote state."""
    runs: Mapping[str, RunRef]
    """Run ID -> the run ref to push."""
    holds: Mapping[str, Mapping[str, Hold]]
    """Run ID -> unit -> the hold that the run placed on the unit."""
    conflicts: Sequence[str]
    """The units that have both a local and a remote result."""
    skipped_operations: Sequence[str]
    """The commit subjects of the local operations that recorded neither a result nor a hold."""
    source: EnvironmentSource
    """Where the environment takes its source commit from, such as a branch or a promotion."""

    @property
    def revert_step(self) -> str:
        """The advice to revert a broken version in the environment's source, or "" if that is not needed.

        Suppose that the user rolled v2 back with --source, and then deployed a local fix without --source. The advised
        reconcile then has no --source either, and would deploy v2 from `main` again. So an earlier step reads: "merge a
        fix or a revert of any release that you rolled back (or the next step deploys it again)".
        """
        if not stopped_using_source_option(self.runs):
            return ""
        merge_or_promote_fix = source_step(self.source)
        return f"{merge_or_promote_fix} of any release that you rolled back (or the next step deploys it again)"

    @property
    def reconciles_with_source(self) -> list[CommandLine]:
        """One reconcile for each commit that a local rollback or hotfix deployed with --source.

        Its --unit options select the units that last ran from that commit, so that no other unit is deployed from it.
        """
        reconcile = command("reconcile", self.remote_store.refs.environment)
        units_by_commit = chosen_commits(self.runs, self.diverged.remote)
        return [
            reconcile.with_options(source=commit[:12], no_destroy=True, unit=units)
            for commit, units in units_by_commit.items()
        ]

    @property
    def _may_meet_own_pause(self) -> bool:
        """Whether importing these runs may pause the environment, and no one else's rollback has paused it."""
        may_have_rolled_back = self.diverged.latest.pause is not None or stopped_using_source_option(self.runs)
        return may_have_rolled_back and self.diverged.remote.pause is None

    @property
    def all_reconciles(self) -> list[CommandLine]:
        """The reconciles to advise: one per --source commit and one for the other conflicts, or else a plain one."""
        reconcile = command("reconcile", self.remote_store.refs.environment, end_rollback=self._may_meet_own_pause)
        with_source = self.reconciles_with_source
        if not with_source:
            return [reconcile]
        covered_units = {unit for line in with_source for unit in line.values("unit")}
        other_conflicts = [unit for unit in self.conflicts if unit not in covered_units]
        if not other_conflicts:
            return with_source
        # Without --unit, this reconcile would also replace the versions that were deployed with --source.
        return [*with_source, reconcile.with_options(unit=other_conflicts)]


def remaining_steps(
    workspace: Workspace, imports: Mapping[str, LocalRunImport], selected: LocalRunImport, backup_ref: str
) -> tuple[Diagnostic, ...]:
    """Return the warnings that explain how to finish the import.

    `imports` has the environment in -e, and those that were published with it because they share its state branches.
    `selected` is the entry for -e. Its commits cover the shared branches.
    `backup_ref` is the local ref that keeps the original commits for review.
    """
    # A later step may pass an unpushed commit's ID to --source. A rebase would change that ID, so advise a merge.
    must_keep_commit_ids = any(run_import.reconciles_with_source for run_import in imports.values())
    git_commands = _sync_commands(workspace, must_keep_commit_ids=must_keep_commit_ids)
    log_command = _log_command(workspace, selected.remote_store, backup_ref)
    warnings: list[Diagnostic] = []
    # `git_commands` already include any push that HEAD needs. Without them, warn about unpushed source commits.
    if not git_commands:
        warnings += missing_source_warnings(workspace, selected.remote_store, selected.diverged.local_commits)
    for name, run_import in imports.items():
        warnings += (_conflict_warning(name, unit, log_command) for unit in run_import.conflicts)
        if run_import.runs:
            warnings.append(_import_steps_warning(name, run_import, git_commands))
        if run_import.skipped_operations:
            warnings.append(_skipped_warning(name, run_import.skipped_operations, log_command))
    return tuple(warnings)


def missing_source_warnings(
    workspace: Workspace, store: StateStore, state_commits: Sequence[str]
) -> tuple[Diagnostic, ...]:
    """Warn about source commits that other clones cannot fetch. The messages of `state_commits` list them.

    Runs with --worktree are exempt, because the commit that nyl made of the working tree is published with the state.
    """
    records = [parse_transition(store.access.message(commit)) for commit in state_commits]
    source_commits = dict.fromkeys(
        record.trailers[SOURCE_COMMIT]
        for record in records
        if SOURCE_COMMIT in record.trailers and "worktreeSource" not in record.summary
    )
    remote = SourceRemote(workspace)
    if not source_commits or remote.reads_only_local_refs:
        return ()
    try:
        missing = [commit for commit in source_commits if not remote.search(commit, ["refs/heads/*"])]
    except NylError:
        return ()  # the state is already published, and this check is only advisory
    return tuple(
        Diagnostic(
            Code.SOURCE_UNREACHABLE,
            f"local runs of {store.refs.environment} used commit {commit}, which is not on any branch of "
            f"{remote.description}; other clones need it to tear down the units",
            f"push it with `git push {remote_name(workspace.repository)} {commit}:refs/heads/<branch>`, then merge "
            "that branch unless you rolled it back, or the next deployment undoes its changes; "
            "before you deploy that merge, revert any release that you rolled back",
            Severity.WARNING,
            store.refs.environment,
        )
        for commit in missing
    )


def interrupted_run_warnings(environment: str, published: Published) -> tuple[Diagnostic, ...]:
    """Warn about each local run that wrote no transition commit, so that only its run ref was pushed."""
    return tuple(
        Diagnostic(
            Code.RUN_UNIMPORTED,
            f"run {run} of {environment} was interrupted; its checkpoints were published but not imported",
            Sentence("import them with ", command("reconcile", environment), " or ", command("recover", environment)),
            Severity.WARNING,
            environment,
        )
        for run in published.runs
    )


def _log_command(workspace: Workspace, store: StateStore, ref: str) -> str:
    """Return the command that lists a ref's commits. A separate state repository has its own Git directory."""
    repository = store.access.repository
    options = [] if repository is workspace.repository else [f"--git-dir={repository.git_dir}"]
    return shlex.join(["git", *options, "log", ref])


def _sync_commands(workspace: Workspace, *, must_keep_commit_ids: bool) -> list[str]:
    """Return the `git pull` and `git push` that bring the checkout and its remote branch to the same commit.

    The user must run these first, because a reconcile accepts a local result as a receipt only if it deploys the same
    inputs as the local run.
    """
    remote = SourceRemote(workspace)
    branch = remote.attached_branch
    head = workspace.head
    if remote.reads_only_local_refs or branch is None or head is None:
        return []  # no remote is in use, HEAD is detached, or there is no commit
    try:
        remote_tips = remote.current_tips(branch)
        is_pushed = remote.search(head, [branch])
    except NylError:
        return []  # the state is already published, and this is only advice
    remote_and_branch = shlex.join([remote_name(workspace.repository) or "", branch.removeprefix("refs/heads/")])
    if not remote_tips:
        return []  # the remote lacks the branch
    commands = []
    is_up_to_date = is_ancestor(workspace.repository, remote_tips[0], [head])
    if not is_up_to_date:
        strategy = "--no-rebase --no-edit" if must_keep_commit_ids and not is_pushed else "--rebase"
        commands.append(f"git pull {strategy} --autostash {remote_and_branch}")
    if not is_pushed:
        commands.append(f"git push {remote_and_branch}")
    return commands


def _join_steps(before: Sequence[str | CommandLine], manual_step: str, after: Sequence[CommandLine]) -> str:
    """Return "run `a`, then <manual_step>, then run `b`". `before` and `manual_step` may be empty."""
    if not manual_step:
        return _run_each([*before, *after])
    ending = Sentence(manual_step, ", then ", _run_each(after))
    return Sentence(_run_each(before), ", then ", ending) if before else ending


def _run_each(lines: Sequence[str | CommandLine]) -> str:
    return Sentence("run ", lines[0], *(Sentence(", then ", line) for line in lines[1:]))


def _import_steps_warning(environment: str, run_import: LocalRunImport, git_commands: Sequence[str]) -> Diagnostic:
    """List the steps in order: the Git commands, a manual revert if needed, the retries and the reconciles."""
    before_revert: list[str | CommandLine] = [f"`{line}`" for line in git_commands]
    # If the environment receives promotions, the revert is a promotion, and that needs the runs to be imported first.
    # Advise `nyl recover`, which only imports them. A reconcile would also deploy the broken version again.
    if run_import.revert_step and run_import.source.promotion_path:
        before_revert.append(command("recover", environment))
    # Retry the conflicts only after the revert, because any job could otherwise run them with the broken version.
    retries = [retry_command(environment, unit) for unit in run_import.conflicts]
    after_revert = [*retries, *run_import.all_reconciles]
    fix = _join_steps(before_revert, run_import.revert_step, after_revert)
    if run_import.reconciles_with_source:
        fix = Sentence(
            "to keep the version that you deployed with --source, ",
            fix,
            "; if a fix has been released since, deploy that instead",
        )
    return Diagnostic(
        Code.RUN_UNIMPORTED,
        f"the remote state has changed since the local work on {environment} began, so that work was published as "
        f"{counted(len(run_import.runs), 'run')}, which the next reconcile imports",
        fix,
        Severity.WARNING,
        environment,
    )


def _conflict_warning(environment: str, unit: str, log_command: str) -> Diagnostic:
    return Diagnostic(
        Code.RUN_SUPERSEDED,
        f"unit {unit} of {environment} has both a local and a remote result, so its deployed version is unknown",
        f"review the local result with `{log_command}` and check the unit's resources before you follow the fix for "
        f"{Code.RUN_UNIMPORTED.value}, which deploys it again",
        Severity.WARNING,
        environment,
        unit,
    )


def _skipped_warning(environment: str, headlines: Sequence[str], log_command: str) -> Diagnostic:
    return Diagnostic(
        Code.STATE_UNPUBLISHED,
        f"only results and holds can be imported, so these local operations were not published: {'; '.join(headlines)}",
        f"review them with `{log_command}`, and repeat those that still apply after the import",
        Severity.WARNING,
        environment,
    )
