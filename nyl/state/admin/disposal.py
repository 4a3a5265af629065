"""Delete the refs of a disposable state, so that its name can be used again."""

from datetime import timedelta

from nyl.git.updates import RefUpdate
from nyl.state.leasing.acquire import RunRequest, take
from nyl.state.leasing.grants import withdraw_quietly
from nyl.state.storage.access import StateAccess
from nyl.state.storage.coordination import RefTips
from nyl.state.storage.writer import Committer


def delete_refs(access: StateAccess, request: RunRequest, wait: timedelta | None, expected: str | None) -> bool:
    """Take the lease, and delete it with the state ref and all per-run refs in one push.

    Return False and change nothing if the state ref is not at `expected`, or if a run has results to import. Raises
    lease errors and NYL-PUSH-REFUSED.
    """
    grant = take(access, request, wait)
    is_deleted = False
    try:
        is_deleted = grant.tips.at(access.refs.desired) == expected and not grant.runs and _delete(access, grant.tips)
        return is_deleted
    finally:
        if not is_deleted:
            withdraw_quietly(access, Committer(request.identity, access.clock.now()), grant.position, grant.runs)


def _delete(access: StateAccess, leased: RefTips) -> bool:
    fetched = leased
    refusals = 0
    refs = access.refs
    while True:
        result = access.push(
            [RefUpdate(ref, None, at) for ref, at in fetched.commits.items() if refs.is_own(ref)], "removal"
        )
        if result.accepted:
            return True
        # The response may have been lost, or taking the lease may have deleted the refs of finished runs.
        fetched = access.fetch_tips()
        if fetched.lease != leased.lease:
            return not fetched.state
        if fetched.commits.items() - leased.commits.items():
            return False
        refusals += 1
        access.check_refusals(refusals, result)
