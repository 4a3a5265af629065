"""Build the `TeardownChecks` of a reconcile or its plan: the options and lookups that can stop a teardown.

Suppose that a commit removes `queue`. Its teardown must wait if `app` still uses `queue` in that commit, or if the
commit's Terragrunt files exclude `queue` from `destroy`. nyl's state shows neither, so these checks read `prepared`,
the environment as the source commit declares it.
"""

from collections.abc import Iterable
from functools import partial

from msgspec import Struct

from nyl.engine.model.teardown_blockers import Consumer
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
from nyl.state.model.documents import DesiredUnit, ObservedUnit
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
    """Return what can stop the teardown of a unit that `prepared` no longer declares.

    `permissions`, `review` and `preview` become the fields of the same names. `is_dry_run` is true for a plan.
    """
    workspace = states.workspace
    find_commits = partial(_commits_with_exclusions, workspace, prepared, removals)
    return TeardownChecks(
        permissions=permissions,
        review=review,
        other_environments=OtherEnvironments(states, prepared.name, workspace.worktree.environments, is_dry_run),
        declared_consumers=_ConsumersInSource(workspace, prepared, resolver, is_dry_run),
        check_exclusions=exclusion_check(workspace, prepared.environment, find_commits),
        preview=preview,
    )


def _commits_with_exclusions(
    workspace: Workspace, prepared: PreparedEnvironment, removals: RemovalFindings
) -> list[str]:
    """Return the commits whose Terragrunt files can exclude a leaving unit from `destroy`."""
    # If a rollback goes back to before `queue` was added, only the checked-out commit has the files of `queue`.
    if removals.rolled_back and workspace.head is not None:
        return [prepared.source.commit, workspace.head]
    return [prepared.source.commit]


class _ConsumersInSource(Struct, frozen=True):
    """The `DeclaredConsumers` of a source commit. `resolver` has the run's decision on each declared unit."""

    workspace: Workspace
    prepared: PreparedEnvironment
    resolver: Resolver
    is_dry_run: bool

    def producers(self) -> ProducersByUnit:
        """Map each up-to-date unit to its declared producers. A dry run assumes that the pending executions succeed.

        For example, once `app` has run without its former reference to `queue`, the teardown of `queue` need not wait
        for `app`. Until then, `app` is left out, because its deployed version may still use `queue`.
        """
        producers = {}
        for name, resolution in self.resolver.resolutions.items():
            is_left_alone = resolution.is_skipped or resolution.decision.keeps_newer_version
            if is_left_alone or resolution.status in _WAITS_FOR_OPERATOR:
                continue
            has_current_receipt = resolution.decision.readable
            if self.is_dry_run or has_current_receipt:
                producers[name] = self.prepared.units[name].needs  # all of its producers in this environment
        return producers

    def readers(self, document: DesiredUnit, observed: ObservedUnit | None) -> Iterable[Consumer]:
        """Return the declared units whose files name a leaving unit's directory or read its resources."""
        return declared_readers(self.workspace, self.prepared, document, observed)
