"""Build the `TeardownChecks` of a reconcile or its plan, which know what the source commit declares.

Suppose that a commit removes `queue`. Its teardown must wait if a declared unit still uses `queue`, or if Terragrunt
excludes `queue` from `destroy`. nyl's state alone shows neither.
"""

from functools import partial

from nyl.engine.prepare.environments.environment import PreparedEnvironment
from nyl.engine.prepare.repository.workspace import Workspace
from nyl.engine.prepare.states.states import States
from nyl.engine.removal.consumers.other_environments import OtherEnvironments
from nyl.engine.removal.consumers.readers import declared_readers
from nyl.engine.removal.teardowns.checks import ReviewDeletion, TeardownChecks, exclusion_check
from nyl.engine.removal.teardowns.findings import RemovalFindings
from nyl.engine.resolution.resolver import Resolver
from nyl.engine.rules.executions.decision import DecisionStatus
from nyl.engine.rules.removal.teardown import TeardownPermissions
from nyl.engine.rules.removal.teardown_order import ProducersByUnit
lazy from nyl.engine.removal.teardowns.previews import PreviewTeardowns

_WAITS_FOR_OPERATOR = (DecisionStatus.HELD, DecisionStatus.FAILED, DecisionStatus.UNCERTAIN)


def declared_checks(
    states: States,
    prepared: PreparedEnvironment,
    resolver: Resolver,
    removals: RemovalFindings,
    *,
    permissions: TeardownPermissions,
    review: ReviewDeletion | None,
    preview: PreviewTeardowns | None,
    is_dry_run: bool,
) -> TeardownChecks:
    """Return what can stop the teardown of a unit that `prepared` no longer declares."""
    workspace = states.workspace
    find_commits = partial(_commits_with_exclusions, workspace, prepared, removals)
    return TeardownChecks(
        permissions=permissions,
        review=review,
        other_environments=OtherEnvironments(states, prepared.name, workspace.worktree.environments, is_dry_run),
        declared_producers=partial(_declared_producers, prepared, resolver, is_dry_run=is_dry_run),
        declared_readers=partial(declared_readers, workspace, prepared),
        check_exclusions=exclusion_check(workspace, prepared.environment, find_commits),
        preview=preview,
    )


def _commits_with_exclusions(
    workspace: Workspace, prepared: PreparedEnvironment, removals: RemovalFindings
) -> list[str]:
    # A rollback's commit lacks the newer units that it removes, so read their exclusions from the checked-out commit.
    if removals.rolled_back and workspace.head is not None:
        return [prepared.source.commit, workspace.head]
    return [prepared.source.commit]


def _declared_producers(prepared: PreparedEnvironment, resolver: Resolver, *, is_dry_run: bool) -> ProducersByUnit:
    """Map each up-to-date unit to its declared producers. All other units keep their recorded producers.

    For example, once `app` has run without its former reference to `queue`, the teardown of `queue` need not wait for
    `app`. A dry run assumes that the pending executions succeed.
    """
    producers = {}
    for name, resolution in resolver.resolutions.items():
        # If the run will not deploy the unit, leave it out, because it may still use the producers in the state.
        if resolution.is_skipped or resolution.decision.keeps_newer_version or resolution.status in _WAITS_FOR_OPERATOR:
            continue
        has_current_receipt = resolution.decision.readable  # Consumers may read a receipt only while it is current.
        if is_dry_run or has_current_receipt:
            producers[name] = prepared.units[name].needs  # all of its producers in this environment
    return producers
