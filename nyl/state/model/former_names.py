"""Look up the earlier names of a unit or an environment."""

from nyl.project.units import moved_from
from nyl.state.model.documents import (
    DesiredUnit,
    StateRecord,
)

RENAMED = "renamed"
"""The state.yaml event that records an environment's previous name."""


def former_names(document: DesiredUnit, name: str | None = None) -> tuple[str, ...]:
    """Return a unit's earlier names, oldest first. If it is about to be renamed to `name`, its present name is one.

    The recorded `spec.movedFrom` counts too. Earlier nyl releases stored nothing else, and it can list names under
    which this environment never deployed the unit.
    """
    all_names = dict.fromkeys((*document.former_names, *moved_from(document.spec), document.unit.name))
    current_name = name or document.unit.name
    return tuple(other for other in all_names if other != current_name)


def environment_names(record: StateRecord) -> frozenset[str]:
    """Return an environment's current and previous names."""
    previous = (str(event.get("environment")) for event in record.events if event.get("event") == RENAMED)
    return frozenset((record.environment, *previous))
