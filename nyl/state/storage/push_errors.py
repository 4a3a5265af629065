"""Build the errors for a push of state that failed, with the likely cause and its fix.

Suppose that a ruleset protects a state branch. `push_refused` quotes the remote, and adds the first likely cause:

    Git's output shows a known cause     that cause, such as a required signature
    the remote answers only fetches      the credentials are read-only
    it rejected the lease or a run ref   the host accepts only branches, or a rule protects these *coordination refs*
    it rejected a state branch           the branch is protected
"""

import shlex

from nyl.core.codes import Code
from nyl.core.diagnostics import NylError
from nyl.core.manual import OUTAGE
from nyl.git.remote.push_output import explain_push_failure
from nyl.git.updates import PushResult, RefStatus
from nyl.state.model.refs import StateRefs

_IF_PROTECTED = f"; if only deployment jobs may write the state, see {OUTAGE}#protected-state-branches instead"
_OTHER_LOCATION = (
    "choose another state location in the Environment's `spec.state` (repositoryRef, desiredRef, observedRef or "
    "coordinationRefPrefix)"
)
_OTHER_REPOSITORY = "set the Environment's `spec.state.repositoryRef` to another repository"
_NO_WRITE_ACCESS_CAUSE = (
    "The repository is readable, but pushes fail. The credentials are probably read-only, or the push URL is wrong."
)
_NO_WRITE_ACCESS_FIX = (
    "give this runner write access (`contents: write` in GitHub Actions, or a deploy key with write access), and "
    "check the push URL in `git remote -v` or the GitRepository's `spec.publishURL`"
)
_COORDINATION_CAUSE = "The Git host may accept only branches and tags, or a rule may protect these refs."
_COORDINATION_FIX = (
    "allow this runner to create, update and delete {pattern} (`contents: write` in GitHub Actions), or set the "
    "Environment's `spec.state.coordinationRefPrefix` to refs/heads/nyl-run if the host accepts only branches"
)
_BRANCH_CAUSE = "Most likely a branch protection rule or ruleset covers it, or the token has no write permission."
_BRANCH_FIX = (
    "allow this runner to push to {ref} (a rule bypass, and `contents: write` in GitHub Actions), or set the "
    "Environment's `spec.state.desiredRef` and `spec.state.observedRef` to unprotected branches"
)


def push_refused(refs: StateRefs, result: PushResult, remote: str) -> NylError:
    """Return the error for a rejected push that a retry would not fix."""
    ref, reason = _rejected_ref(refs, result)
    lines = (line.strip() for line in (reason, *result.text.splitlines()))
    response = "; ".join(dict.fromkeys(line for line in lines if line)).rstrip(".")
    details = f": {response}" if response else ""
    why, fix = _diagnose(refs, ref, result)
    return NylError(
        Code.PUSH_REFUSED,
        f"{remote} rejected the push to {ref} for {refs.environment}{details}. No refs were updated. {why}",
        fix,
        environment=refs.environment,
    )


def _diagnose(refs: StateRefs, ref: str, result: PushResult) -> tuple[str, str]:
    """Return the likely cause of a rejection and its fix."""
    cause = explain_push_failure(result)
    if cause is not None and cause.is_local:
        # The problem is in this clone, so moving the state would not help.
        return cause.why, cause.fix
    if cause is not None:
        alternative = _OTHER_REPOSITORY if cause.of_repository else _OTHER_LOCATION
        return cause.why, f"{cause.fix}, or {alternative}"
    if not result.answered:
        return _NO_WRITE_ACCESS_CAUSE, _NO_WRITE_ACCESS_FIX + _IF_PROTECTED
    if refs.is_coordination(ref):
        return _COORDINATION_CAUSE, _COORDINATION_FIX.format(pattern=refs.patterns_shown) + _IF_PROTECTED
    return _BRANCH_CAUSE, _BRANCH_FIX.format(ref=ref) + _IF_PROTECTED


def _rejected_ref(refs: StateRefs, result: PushResult) -> tuple[str, str]:
    """Return the ref to blame and the remote's reason. That text affects only the message, never behaviour.

    If Git reports no rejected ref, as when the remote did not respond, the message names the lease ref.
    """
    # OUTPACED means that Git sent nothing, because a ref did not have its expected value.
    rejected = [ref for ref, status in result.statuses.items() if status in (RefStatus.REFUSED, RefStatus.OUTPACED)]
    # One rejected ref fails the whole push. Git gives the other refs a reason such as "atomic push failed".
    with_own_reason = [ref for ref in rejected if "atomic" not in result.reasons.get(ref, "")]
    candidates = with_own_reason or rejected
    ref = candidates[0] if candidates else refs.lease
    return ref, result.reasons.get(ref, "")


def coordination_hidden(refs: StateRefs) -> NylError:
    """Return the error for a remote that accepts leases but does not list them."""
    return NylError(
        Code.PUSH_REFUSED,
        f"The remote accepted {refs.lease} but does not list it, so runs cannot detect each other's leases. Either it "
        f"hides {refs.patterns_shown}, or its push and fetch URLs point to different repositories. No unit was run.",
        "unhide these refs on the Git host (uploadpack.hideRefs, transfer.hideRefs), or set the Environment's "
        "`spec.state.coordinationRefPrefix` to refs/heads/nyl-run; check that the push URL (`git remote -v`, "
        "or the GitRepository's `spec.publishURL`) points to the same repository",
        environment=refs.environment,
    )


def contended(refs: StateRefs, tries: int) -> NylError:
    """Return the error for a push that lost to other writers on every attempt."""
    return NylError(
        Code.STATE_CONTENDED,
        f"Cannot write the state of {refs.environment}: other writers updated {', '.join(refs.state)} or {refs.lease} "
        f"during all {tries} attempts.",
        "run the command again; use separate state refs for environments that often run concurrently",
        environment=refs.environment,
    )


def checked_out(refs: StateRefs, ref: str, tree: str) -> NylError:
    """Return the error for a state ref that is checked out."""
    return NylError(
        Code.PUSH_REFUSED,
        f"{ref} is checked out in {tree}. Writing the state of {refs.environment} would make that working tree appear "
        "modified. No unit was run.",
        f"leave the branch with `git -C {shlex.quote(tree)} switch --detach`, and run this command again",
        environment=refs.environment,
    )
