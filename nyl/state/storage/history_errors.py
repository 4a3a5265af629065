"""Build the NYL-STATE-DIVERGED errors, for a state whose desired or observed branch has lost commits.

Suppose that a person force-pushes the observed branch. The fix depends on what was lost, and must not lose more:

    diverged             the branch was reset               push the lost commits again
    history_forked       it was reset, and has new runs     accept the new history, and hold the affected units
    history_replaced     it was rewritten with all runs     accept the new history
    branches_deleted     it was deleted                     restore it, or start a new state
    branches_disagree    it is behind the other branch      restore it, or reset the other one too

`seen` is a ref's commit when this clone last saw it, and `fetched` its commit on the remote. Where several refs are
involved, both are mappings by ref, and `fetched` omits the deleted refs.
"""

import shlex
from collections.abc import Mapping

from nyl.core.codes import Code
from nyl.core.diagnostics import Diagnostic, NylError, Severity
from nyl.core.manual import MOVE_OR_REWRITE
from nyl.core.sentences import Sentence, command
from nyl.git.updates import RefStore
from nyl.state.model.refs import StateRefs
from nyl.state.storage.agreement import Disagreement
from nyl.state.storage.coordination import move_command


def diverged(
    refs: StateRefs, remote: RefStore, ref: str, seen: str, fetched: str | None, restore: str | None = None
) -> NylError:
    """Return the error for a state ref that lost commits, or that was deleted if `fetched` is None.

    The fix restores only `ref`. To restore several refs instead, pass the result of `restore_commands` as `restore`.
    """
    fate = f"is now at {fetched}, which does not contain that commit" if fetched else "has been deleted"
    restore = restore or restore_commands(remote, {ref: seen}, {ref: fetched} if fetched else {})
    return NylError(
        Code.STATE_DIVERGED,
        f"The state history of {refs.environment} was rewritten. This clone last saw {ref} at {seen}, but it {fate}.",
        f"restore the lost commits with {restore}; if the rewrite was intentional, accept it with "
        f"`{_accept_command(refs, remote)}`",
        environment=refs.environment,
    )


def history_forked(refs: StateRefs, remote: RefStore, seen: Mapping[str, str], fetched: Mapping[str, str]) -> NylError:
    """Return the error for state refs that lost runs, and have recorded new runs since.

    The fix offers no force push, because restoring the old commits would erase the new runs.
    """
    current_tips = [fetched[ref] for ref in refs.state if ref in fetched]
    lost_range = " ".join([*seen.values(), "--not", *current_tips])
    return NylError(
        Code.STATE_DIVERGED,
        f"The state history of {refs.environment} was rewritten. It lacks runs that this clone has seen, but restoring "
        "them would erase runs that it has recorded since.",
        f"list the lost runs with `{_git(remote)} log {lost_range}`, accept the new history with "
        f"`{_accept_command(refs, remote)}`, and hold any unit of those runs that must not run again",
        environment=refs.environment,
    )


def history_replaced(refs: StateRefs, remote: RefStore, seen: Mapping[str, str]) -> NylError:
    """Return the error for a rewrite that lost no run. The old history may contain a secret, so it is not offered."""
    last_seen = " and ".join(f"{ref} at {commit}" for ref, commit in seen.items())
    return NylError(
        Code.STATE_DIVERGED,
        f"The state history of {refs.environment} was replaced with a squashed or rewritten copy, for example to "
        f"remove a secret. This clone last saw {last_seen}.",
        f"confirm that this was intentional, then use a new clone or accept it with `{_accept_command(refs, remote)}`; "
        f"see {MOVE_OR_REWRITE}",
        environment=refs.environment,
    )


def branches_deleted(
    refs: StateRefs, remote: RefStore, fetched: Mapping[str, str], seen: Mapping[str, str]
) -> NylError:
    """Return the error for a state whose refs were deleted. `seen` has any commits that can restore them, by ref."""
    environment = refs.environment
    absent = [ref for ref in refs.state if ref not in fetched]
    last_seen = " and ".join(f"{ref} at {commit}" for ref, commit in seen.items())
    present = [ref for ref in refs.state if ref in fetched]
    proof_of_state = f"this clone last saw {last_seen}" if seen else f"{present[0]} still exists"
    restore = f"restore it with {restore_commands(remote, seen, fetched)}" if seen else _restore_elsewhere(refs)
    remove = "".join(f"delete {ref} and " for ref in present)
    return NylError(
        Code.STATE_DIVERGED,
        f"The state of {environment} was deleted from {remote.description}: it has no {' and no '.join(absent)}, but "
        f"{proof_of_state}.",
        Sentence(
            restore,
            f"; to start over and run every unit again, {remove}run ",
            command("state init", environment, fresh=True),
        ),
        environment=environment,
    )


def branches_disagree(
    refs: StateRefs, remote: RefStore, disagreement: Disagreement, fetched: Mapping[str, str], lost_tip: str | None
) -> NylError:
    """Return the error for a state ref that is behind the other. `lost_tip` is a local commit that restores it."""
    if lost_tip:
        fix = f"restore it with {restore_commands(remote, {disagreement.behind: lost_tip}, fetched)}"
    else:
        fix = _restore_elsewhere(refs)
    # Without the lost commits, the branches agree again if the other one is reset to its `matching` commit.
    if disagreement.matching and not lost_tip:
        fix = Sentence(
            fix,
            "; if no copy exists, discard the later commits on the other branch too with ",
            restore_commands(remote, {disagreement.ahead: disagreement.matching}, fetched),
            ", and hold any unit that must not run again",
        )
    return NylError(
        Code.STATE_DIVERGED,
        f"The state branches of {refs.environment} disagree: {disagreement.behind} has lost commits that "
        f"{disagreement.ahead} refers to in run {disagreement.run}.",
        fix,
        environment=refs.environment,
    )


def started_over(refs: StateRefs, run: str) -> Diagnostic:
    """Return the warning of `nyl state init` if the branches were deleted, but the ref of an earlier `run` remains."""
    return Diagnostic(
        Code.STATE_DIVERGED,
        f"{refs.environment} had an earlier state: its run {run} left results, but its branches no longer exist. Units "
        "without a result in that run will run again.",
        Sentence(
            "before you reconcile, ",
            _restore_elsewhere(refs),
            "; to continue with the new state, hold any unit that must not run again",
        ),
        Severity.WARNING,
        refs.environment,
    )


def restore_commands(remote: RefStore, commits: Mapping[str, str], fetched: Mapping[str, str]) -> str:
    """Return the quoted commands that move refs from their positions in `fetched` to `commits`."""
    quoted = []
    for ref, commit in commits.items():
        line = move_command(remote, ref, new=commit, old=fetched.get(ref))
        # The push must run in the repository that has the commits.
        line = line.replace("git push", f"{_git(remote)} push", 1)
        quoted.append(f"`{line}`")
    return " and ".join(quoted)


def _restore_elsewhere(refs: StateRefs) -> str:
    return Sentence(
        "restore it from a backup, or run ",
        command("state check", refs.environment),
        " in a full clone that has the lost commits, and then the push that it prints",
    )


def _accept_command(refs: StateRefs, remote: RefStore) -> str:
    """Return the command that makes this clone forget the tips that it has seen, so that it trusts the next fetch."""
    git = _git(remote)
    return (
        f"{git} for-each-ref --format='delete %(refname)' refs/nyl-seen/{refs.environment}/ | {git} update-ref --stdin"
    )


def _git(remote: RefStore) -> str:
    """Return `git`, with `--git-dir` if the state's commits are in a bare repository, such as nyl's mirror."""
    repository = remote.repository
    has_working_tree = bool(repository.root)
    return "git" if has_working_tree else shlex.join(["git", f"--git-dir={repository.git_dir}"])
