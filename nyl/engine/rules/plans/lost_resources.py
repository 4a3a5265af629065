"""Find the changes in a plan that can lose data."""

from collections.abc import Iterable, Sequence

from nyl.engine.model.results import UnitReport
from nyl.engine.model.traits import Losses, loses_only_volumes
from nyl.engine.rules.plans.permissions import SeenPlan
from nyl.engine.rules.plans.volumes import VolumeGuard
from nyl.units.outcomes import Planned, ResourceChange
from nyl.units.terraform.replacements import DEFAULT_ROUTINE_TYPES, SCRIPT_TYPES, replaces, resource_type

_FILE_TYPES = frozenset({"local_file", "local_sensitive_file"})
"""The configuration has such a file's whole content, and every edit of it is a replacement."""
_STATELESS_TYPES = DEFAULT_ROUTINE_TYPES | SCRIPT_TYPES | _FILE_TYPES
"""Ordinary releases replace these. They are built in because a rollback's old commit cannot be given a new setting."""


def data_losses(kind: str, changes: Iterable[ResourceChange]) -> tuple[ResourceChange, ...]:
    """Return the changes of a unit that `nyl rollback` would stop at: its lost resources, or a tree's volumes."""
    return losses_among(Losses.VOLUMES if loses_only_volumes(kind) else Losses.RESOURCES, changes)


def losses_among(losses: Losses, changes: Iterable[ResourceChange]) -> tuple[ResourceChange, ...]:
    """Like `data_losses`, for a kind whose trait `losses` is known."""
    if losses is Losses.VOLUMES:
        return tuple(VolumeGuard.ALL.stopped(changes))
    return lost_resources(changes)


def lost_resources(changes: Iterable[ResourceChange]) -> tuple[ResourceChange, ...]:
    """Return the deletions, and the replacements of resources that may contain data."""
    return tuple(change for change in changes if change.is_destructive and not replaces(change, _STATELESS_TYPES))


def unlisted_losses(plan: Planned | UnitReport) -> tuple[str, ...]:
    """Return the `destructions` of a plan that has no `resources`. None of them is known to be routine."""
    if plan.resources is not None:
        return ()
    return plan.destructions or ()


def has_seen_losses(row: UnitReport, shown: Sequence[SeenPlan]) -> bool:
    """Return whether the `shown` plans have every loss of data in a unit's stopped plan."""
    if any(seen.digest is not None and seen.digest == row.change_digest for seen in shown):
        return True
    shown_changes = {change for seen in shown for change in seen.resources}
    return not unlisted_losses(row) and shown_changes.issuperset(data_losses(row.kind, row.resources or ()))


def suggested_routine_types(changes: Iterable[ResourceChange]) -> list[str]:
    """Return the replaced types that a unit could list in `routineReplacements`. A database is never among them."""
    replaced = (change for change in changes if change.is_destructive and replaces(change, _STATELESS_TYPES))
    return sorted({resource_type(change.address) for change in replaced})
