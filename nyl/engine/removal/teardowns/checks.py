"""Collect everything outside the environment's own state that can stop a teardown.

Suppose that `db` leaves `dev`. The state of `dev` does not show whether the run has --allow-teardown, whether
`prod/app` reads `db`, or whether a Terragrunt `exclude` block forbids destroying it. `TeardownChecks` has those options
and lookups. The lookups read Git only when they are called, so a run without leaving units pays nothing for them.
"""

from collections.abc import Callable, Iterable
from functools import cache
from typing import TYPE_CHECKING, Protocol

from msgspec import Struct

from nyl.engine.model.results import LeavingEffect
from nyl.engine.model.teardown_blockers import Consumer
from nyl.engine.model.traits import traits_of
from nyl.engine.prepare.history.recorded_units import CurrentDirectory
from nyl.engine.prepare.repository.workspace import Workspace
from nyl.engine.removal.consumers.other_environments import OtherEnvironments
from nyl.engine.rules.plans.reviewed_plan import ReviewDecision
from nyl.engine.rules.removal.teardown import TeardownPermissions
from nyl.engine.rules.removal.teardown_order import ProducersByUnit
from nyl.project.resources import Environment
from nyl.state.model.documents import DesiredUnit, ObservedUnit
lazy from nyl.engine.removal.evidence.exclusions import current_directories

if TYPE_CHECKING:
    from nyl.engine.removal.teardowns.previews import PreviewTeardowns

ReviewDeletion = Callable[[str, DesiredUnit, LeavingEffect], ReviewDecision]
"""Returns whether the reviewed plan and newer commits allow a deletion, given the unit's name, document and effect."""
_CheckExclusions = Callable[[DesiredUnit], tuple[CurrentDirectory, ...]]


class DeclaredConsumers(Protocol):
    """What the source commit says about the use of leaving units."""

    def producers(self) -> ProducersByUnit:
        """Map each up-to-date unit to the producers that it declares, which replace those in nyl's state."""

    def readers(self, document: DesiredUnit, observed: ObservedUnit | None) -> Iterable[Consumer]:
        """Return the declared units whose files name a leaving unit's directory or read its resources."""


class NoDeclaredConsumers:
    """The `DeclaredConsumers` of a command that does not render the source, such as `nyl teardown`."""

    def producers(self) -> ProducersByUnit:
        """Return no units, so that each keeps the producers in nyl's state."""
        return {}

    def readers(self, document: DesiredUnit, observed: ObservedUnit | None) -> Iterable[Consumer]:
        """Return no readers."""
        return ()


class TeardownChecks(Struct, frozen=True, kw_only=True):
    """The options and lookups of one run. No field has a default, so that no command can forget a check."""

    permissions: TeardownPermissions
    """The --allow-* options and the approvals."""
    review: ReviewDeletion | None
    """None if the run has neither a reviewed plan nor a newer commit to check."""
    other_environments: OtherEnvironments
    """Finds a unit's consumers and producers in other environments."""
    declared_consumers: DeclaredConsumers
    check_exclusions: _CheckExclusions
    """Raises NylError if Terragrunt excludes a unit from `destroy`. Otherwise returns the directories that it read."""
    preview: PreviewTeardowns | None
    """Finds a preview's scripts that share another environment's resources. Only a run in a preview has it."""


def exclusion_check(
    workspace: Workspace, environment: Environment, find_commits: Callable[[], list[str]]
) -> _CheckExclusions:
    """Return `TeardownChecks.check_exclusions`, which reads a Terragrunt unit's files in some commits.

    Finding those commits may need a fetch, so `find_commits` is called only once a Terragrunt unit is checked.
    """
    commits = cache(find_commits)

    def check(document: DesiredUnit) -> tuple[CurrentDirectory, ...]:
        # A preview must always be removable, so it ignores exclusions as it ignores holds and Retain.
        if environment.is_preview or not _is_terragrunt(document):
            return ()
        return current_directories(workspace, environment, commits(), document)

    return check


def _is_terragrunt(document: DesiredUnit) -> bool:
    return traits_of(document.unit).has_terraform_state and bool(document.resolved_spec.get("terragrunt"))
