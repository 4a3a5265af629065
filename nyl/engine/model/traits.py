"""The properties of a unit's kind that the engine's rules need, beyond its driver's capabilities.

For example, deleting a resource of an OpenTofu unit can lose data, but removing a Service from published manifests
cannot. This table lists only the built-in kinds. Any other kind has the defaults, under which every guard applies.
"""

from enum import Enum, auto

from msgspec import Struct

from nyl.project.resources import UNITS
from nyl.project.units import PUBLICATION_KIND, SCRIPT_KIND, TERRAFORM_KINDS


class Losses(Enum):
    """The changes in a kind's plan that can lose data."""

    RESOURCES = auto()
    """Deletions, and replacements that are not routine."""
    VOLUMES = auto()
    """Only the removal of a Kubernetes object that can contain data. Ordinary releases remove other objects."""
    UNREPORTED = auto()
    """The plan is only text, so a run need not make one to look for losses."""


class DriverTraits(Struct, frozen=True):
    """The properties of one kind."""

    losses: Losses = Losses.RESOURCES
    has_terraform_state: bool = False
    """Whether other units can read its state, and its plan has that state's version."""


_BUILT_IN = {
    (UNITS, SCRIPT_KIND): DriverTraits(losses=Losses.UNREPORTED),
    (UNITS, PUBLICATION_KIND): DriverTraits(losses=Losses.VOLUMES),
    **{(UNITS, kind): DriverTraits(has_terraform_state=True) for kind in TERRAFORM_KINDS},
}
_DEFAULTS = DriverTraits()


def traits_of(api_version: str, kind: str) -> DriverTraits:
    """Return a kind's traits."""
    return _BUILT_IN.get((api_version, kind), _DEFAULTS)


def loses_only_volumes(kind: str) -> bool:
    """Return whether a kind in a report or plan file has `Losses.VOLUMES`. Those documents have no API version."""
    return traits_of(UNITS, kind).losses is Losses.VOLUMES
