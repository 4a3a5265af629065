"""Check that a source commit is on a *protected ref*, which keeps unreviewed code out of an environment.

Those refs are `spec.protectedRefs`, or else the default branch. The check has two steps, to save a round trip:

1. `require_reachable` accepts a commit that the clone's own `origin/main` contains, and notes it in the workspace's
   `unconfirmed`. If the clone's refs lack the commit, it asks the remote at once.
2. After the next fetch, `confirm_reachable` checks the noted commits again, because a force push may have removed one.

A *pattern* is a full ref, a glob such as `refs/heads/release/*`, or `HEAD` for the remote's default branch. If a spec
pins a commit with `commit` and `revision`, that revision counts like a protected ref, and is passed in `revisions`.
"""

import shlex
from collections.abc import Sequence

from nyl.core.codes import Code
from nyl.core.diagnostics import NylError
from nyl.core.sentences import Sentence, command
from nyl.core.text import enumerated
from nyl.engine.prepare.repository.remotes import SourceRemote
from nyl.engine.prepare.repository.workspace import Workspace
from nyl.git.history import fetch_nearby, is_ancestor
from nyl.git.remote.local import Offline
from nyl.project.resources import Environment, EnvironmentSource
lazy from nyl.core.manual import IF_REWRITTEN
lazy from nyl.engine.prepare.repository.state_commits import reject_state_commit


def require_reachable(remote: SourceRemote, environment: Environment, commit: str, revisions: Sequence[str]) -> None:
    """Raise NYL-SOURCE-UNREACHABLE unless a protected ref or one of `revisions` contains the commit."""
    patterns = _allowed_patterns(remote, environment, revisions)
    tips_in_clone = remote.presumed_tips(patterns)
    if is_ancestor(remote.repository, commit, tips_in_clone):
        remote.confirm_later(environment.name, commit, revisions, patterns)
    else:
        _require_reachable_on_remote(remote, environment, commit, revisions)


def confirm_reachable(workspace: Workspace, environment: Environment) -> None:
    """Check the noted commits again, usually with refs fetched along with the state. Raises NYL-SOURCE-UNREACHABLE."""
    for commit, revisions in sorted(workspace.unconfirmed.pop(environment.name, ())):
        remote = SourceRemote(workspace)
        fetched_tips = remote.fetched_tips(_allowed_patterns(remote, environment, revisions))
        if not is_ancestor(remote.repository, commit, fetched_tips):
            _require_reachable_on_remote(remote, environment, commit, revisions)


def check_allowed_source(workspace: Workspace, environment: Environment, commit: str) -> None:
    """Fetch a commit, check it and confirm it. Raises NYL-SOURCE-UNREACHABLE unless the environment may run from it."""
    fetch_allowed_commit(SourceRemote(workspace), environment, commit)
    confirm_reachable(workspace, environment)


def fetch_allowed_commit(remote: SourceRemote, environment: Environment, commit: str) -> None:
    """Fetch a commit, and call `require_reachable` unless the environment allows unprotected sources."""
    if remote.objects.resolve(commit) is None and not environment.allow_unprotected_source:
        fetch_nearby(remote.refs, commit, remote.presumed_tips(protected_patterns(remote, environment)))
    if not remote.has_commit(commit):
        raise NylError(
            Code.SOURCE_UNREACHABLE,
            f"Commit {commit} was not found in {remote.description}.",
            f"push or fetch the commit, or promote another one to {environment.name}{IF_REWRITTEN}",
            environment=environment.name,
        )
    if not environment.allow_unprotected_source:
        require_reachable(remote, environment, commit, revisions=[])


def protected_patterns(remote: SourceRemote, environment: Environment) -> tuple[str, ...]:
    """Return the full patterns of the protected refs, which default to the default branch."""
    if not remote.is_project:  # In another repository, a pinned commit must be on its `revision`.
        return ()
    if environment.protected_refs is None:
        return (remote.default_pattern,)
    return tuple(map(_full_ref, environment.protected_refs))


def _allowed_patterns(remote: SourceRemote, environment: Environment, revisions: Sequence[str]) -> tuple[str, ...]:
    return (*protected_patterns(remote, environment), *map(_full_ref, revisions))


def _full_ref(pattern: str) -> str:
    return pattern if pattern.startswith("refs/") else f"refs/heads/{pattern}"


def _require_reachable_on_remote(
    remote: SourceRemote, environment: Environment, commit: str, revisions: Sequence[str]
) -> None:
    patterns = [*protected_patterns(remote, environment), *(remote.revision_ref(name) for name in revisions)]
    result = remote.search(commit, patterns)
    if result.is_reachable:
        return
    reject_state_commit(remote.objects, commit, Code.SOURCE_UNREACHABLE)
    # Deduplicate the default branch, which may be searched both by name and as HEAD.
    ref_names = list(dict.fromkeys(map(remote.spelled, sorted(result.searched) or patterns)))
    fix = _unreachable_fix(remote, environment, patterns)
    advice = "" if revisions else _plan_advice(remote, environment, commit, ref_names)
    # The fix says to push the commit. Add a caution if history may have been rewritten, such as to purge a secret.
    if environment.source.promotion_path or remote.has_dropped_history(commit, result.searched):
        advice = Sentence(advice, IF_REWRITTEN)
    raise NylError(
        Code.SOURCE_UNREACHABLE,
        f"Commit {commit} is not reachable from any of: {enumerated(ref_names)} (of {remote.description}).",
        Sentence(fix, advice),
        environment=environment.name,
    )


def _unreachable_fix(remote: SourceRemote, environment: Environment, patterns: Sequence[str]) -> str:
    if environment.protected_refs is None and "HEAD" in patterns and remote.refs.default_branch() is None:
        branch = (remote.attached_branch or "main").removeprefix("refs/heads/")
        return (
            f"push {branch} and make it the remote's default branch, "
            f"or add `protectedRefs: [{branch}]` to the spec of {environment.name}"
        )
    push = "" if remote.reads_only_local_refs else " and push"
    return (
        f"merge the commit into one of these refs{push}, choose another source, "
        f"or change `spec.protectedRefs` of {environment.name}"
    )


def _plan_advice(remote: SourceRemote, environment: Environment, commit: str, protected: Sequence[str]) -> str:
    """Return the clause of a fix that names the command that plans an unprotected HEAD, or '' if there is none."""
    if commit != remote.objects.resolve("HEAD"):
        return ""
    follows_head = environment.source == EnvironmentSource()  # It has no `spec.source`.
    if remote.attached_branch in protected:  # On an unpushed `main`, advise `nyl plan --local`.
        plan = command("plan", environment.name, source=None if follows_head else "HEAD", local=True)
        return Sentence("; to preview unpushed commits, run ", plan)
    if not follows_head:
        return ""
    # On a feature branch, advise `nyl plan --base main`.
    base = next((ref for ref in protected if ref.startswith("refs/heads/") and "*" not in ref), "main")
    branch = shlex.quote(base.removeprefix("refs/heads/"))
    plan = command("plan", environment.name, base=branch, local=isinstance(remote.refs, Offline))
    return Sentence("; to preview this branch, run ", plan)
