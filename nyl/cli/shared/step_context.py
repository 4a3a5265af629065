"""The values that the GitHub Action passes to a command in its own process, and that have no option."""

from typing import TYPE_CHECKING, NamedTuple

if TYPE_CHECKING:
    from nyl.cli.shared.reviewed_runs import SeenLookup
    from nyl.engine.model.requests import Restoration


class StepContext(NamedTuple):
    """A command finds this in the `obj` of its Click context, which is None outside the Action."""

    seen_lookup: SeenLookup | None = None
    """With this, a reconcile loses only the data that a person has seen in a plan."""
    restoration: Restoration | None = None
    """The units that the operation `rollback` restores, if it has the input `unit`."""
