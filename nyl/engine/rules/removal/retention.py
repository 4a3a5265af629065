"""Find the producers that a persistent unit uses via pass-through units.

Suppose that `data` has `deletionPolicy: Retain`, which makes it persistent. It depends on `ready`, a script that waits
for `server`. With neither a teardown nor Retain, `ready` is a pass-through unit. It protects no producer itself, but
tearing down `server` would destroy the data.
"""

from collections.abc import Mapping, Set

from msgspec import Struct

from nyl.engine.model.unit_graph import reachable
from nyl.engine.rules.removal.declarations import RecordedDrivers, policy_of
from nyl.engine.rules.removal.lifecycle import is_tombstone
from nyl.project.units import DeletionPolicy
from nyl.state.model.documents import DesiredUnit


class Retention(Struct, frozen=True):
    """Classifies the recorded units of one environment."""

    recorded: Mapping[str, DesiredUnit]
    drivers: RecordedDrivers

    def is_pass_through(self, name: str) -> bool:
        """Return whether a unit has neither a teardown nor Retain."""
        return not declares_retain(self.recorded[name]) and not self.drivers.tears_down(self.recorded[name])

    def is_persistent(self, name: str) -> bool:
        """Return whether a unit has Retain, or is a tombstone with resources."""
        if is_tombstone(self.recorded[name]):
            return not self.is_pass_through(name)
        return declares_retain(self.recorded[name])

    def reachable_via_pass_through(self, name: str, edges: Mapping[str, Set[str]]) -> frozenset[str]:
        """Return the units that `edges` lead to from a unit, directly or via a chain of pass-through units."""
        found = reachable(name, lambda unit: edges[unit] if unit == name or self.is_pass_through(unit) else ())
        return frozenset(found - {name})

    def with_indirect_needs(self, needs: Mapping[str, frozenset[str]]) -> dict[str, frozenset[str]]:
        """Return `needs` in which each persistent unit also depends on the producers behind pass-through units."""
        indirect = {name: self.reachable_via_pass_through(name, needs) for name in needs if self.is_persistent(name)}
        return {**needs, **indirect}

    def persistent_users(self, direct_users: Set[str], needs: Mapping[str, frozenset[str]]) -> list[str]:
        """Return the persistent units that are among `direct_users`, or depend on a pass-through unit among them."""
        all_needs = self.with_indirect_needs(needs)
        pass_through = set(filter(self.is_pass_through, direct_users))
        persistent = filter(self.is_persistent, self.recorded)
        return sorted(name for name in persistent if name in direct_users or all_needs[name] & pass_through)


def declares_retain(document: DesiredUnit) -> bool:
    """Return whether a unit was recorded with `deletionPolicy: Retain`."""
    return policy_of(document.resolved_spec) is DeletionPolicy.RETAIN
