"""Collect everything outside the environment's own state that can stop a teardown.

A reconcile builds its `TeardownChecks` in `declared_checks.py`, and `nyl teardown` in `requests.py`. The
lookups read Git only when they are called, so a run without leaving units pays nothing for them.
"""

from collections.abc import Callable, Iterable
from functools import cache
from typing import TYPE_CHECKING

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
_CheckExclusions = Callable[[DesiredUnit], tuple[CurrentDirectory, ...]]


class TeardownChecks(Struct, frozen=True, kw_only=True):
    """The options and lookups of one run. No field has a default, so that no command can forget a check."""

    permissions: TeardownPermissions
    """The --allow-* options and the approvals."""
    review: ReviewDeletion | None
    """Checks a deletion against the reviewed plan and a newer commit. None if the run has no such limit."""
    other_environments: OtherEnvironments
    """Finds a unit's consumers and producers in other environments."""
    declared_producers: Callable[[], ProducersByUnit]
    """Returns the declared producers of the units that are current, which replace their recorded ones."""
    declared_readers: Callable[[DesiredUnit, ObservedUnit | None], Iterable[Consumer]]
    """Returns the declared units whose files name a leaving unit's directory or read its resources."""
    check_exclusions: _CheckExclusions
    """Raises NylError if the current commits exclude a Terragrunt unit. Otherwise returns its directories there."""
    preview: PreviewTeardowns | None
    """Finds a preview's scripts that share another environment's resources. None elsewhere, and in a plan."""


def exclusion_check(
    workspace: Workspace, environment: Environment, find_commits: Callable[[], list[str]]
) -> _CheckExclusions:
    """Return the check of Terragrunt's exclusions. `find_commits` is called once, for the first Terragrunt unit."""
    commits = cache(find_commits)

    def check(document: DesiredUnit) -> tuple[CurrentDirectory, ...]:
        # A preview must always be removable, so it ignores exclusions as it ignores holds and Retain.
        if environment.is_preview or not _is_terragrunt(document):
            return ()
        return current_directories(workspace, environment, commits(), document)

    return check


def _is_terragrunt(document: DesiredUnit) -> bool:
    return traits_of(document.unit).has_terraform_state and bool(document.resolved_spec.get("terragrunt"))
