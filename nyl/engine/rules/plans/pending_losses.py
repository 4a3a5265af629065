"""Find the losses of data in a pull request's plan that merging it does not approve.

Suppose that an earlier merge deleted `disk.a`, and that deletion still waits. A pull request then deletes `disk.b` in
the same unit. Its plan has both deletions, and its JSON lists the first one in `pendingLosses`. With that file,
`nyl reconcile --shown` approves only the second.

The base branch's other changes, such as the replacement of a `terraform_data`, are not listed. Otherwise, every job
that CI skips would stop the next merge.
"""

from nyl.engine.model.results import Action, UnitReport
from nyl.engine.rules.plans.lost_resources import data_losses, unlisted_losses
from nyl.units.outcomes import ResourceChange


def has_loss(row: UnitReport) -> bool:
    """Return whether a planned unit would be torn down, or has a change that can lose data."""
    if row.verdict is Action.TEARDOWN:
        return True
    return bool(data_losses(row.kind, row.resources or ()) or unlisted_losses(row))


def pending_losses(row: UnitReport, *, awaits_promotion: bool) -> tuple[ResourceChange, ...] | None:
    """Return a unit's losses that the merge does not approve, or None if it approves all of them.

    The result is empty if those losses have no addresses, as with a script's teardown.

    Pass `awaits_promotion` if only a promotion deploys the unit's environment. Its plan then includes all merges since
    the last promotion, and is not compared with the base branch.
    """
    if row.on_base or row.is_uncompared or awaits_promotion:
        return data_losses(row.kind, row.resources or ()) if has_loss(row) else None
    if row.pending is None:
        return None
    return data_losses(row.kind, row.pending.resources) or None
