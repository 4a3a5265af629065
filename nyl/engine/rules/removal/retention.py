"""Find the producers that a unit with retained resources uses indirectly, and that must therefore not be torn down.

    data      has `deletionPolicy: Retain`, and depends on `ready`
    ready     is a script that waits for `server`, and has neither Retain nor a teardown
    server    has a teardown, which would destroy the data

`data` is *persistent*: its resources outlast its removal. `ready` is a *pass-through* unit: it has no resources that
need `server`, and only links `data` to it. `data` therefore counts as a consumer of `server` too.

`needs` maps each unit to its direct producers, as in `{"data": {"ready"}, "ready": {"server"}, "server": set()}`.
"""

from collections.abc import Mapping, Set

from msgspec import Struct

from nyl.engine.model.unit_graph import reachable
from nyl.engine.rules.removal.declarations import RecordedDrivers, policy_of
from nyl.engine.rules.removal.lifecycle import is_tombstone
from nyl.project.units import DeletionPolicy
from nyl.state.model.documents import DesiredUnit


class Retention(Struct, frozen=True):
    """Classifies the units in one environment's state. `drivers` tells which of them have a teardown."""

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
        """Return the units that `edges` lead to from a unit, directly or via a chain of pass-through units.

        With each unit's producers as `edges`, `data` reaches `ready` and `server`, but no producer of `server`.
        """

        def next_units(unit: str) -> Set[str]:
            return edges[unit] if unit == name or self.is_pass_through(unit) else frozenset()

        return frozenset(reachable(name, next_units) - {name})

    def with_indirect_needs(self, needs: Mapping[str, frozenset[str]]) -> dict[str, frozenset[str]]:
        """Return `needs` in which each persistent unit also depends on the producers behind pass-through units."""
        indirect = {name: self.reachable_via_pass_through(name, needs) for name in needs if self.is_persistent(name)}
        return {**needs, **indirect}

    def persistent_users(self, direct_users: Set[str], needs: Mapping[str, frozenset[str]]) -> list[str]:
        """Return the persistent units that use a producer, given the units that use it directly.

        For `server`, `direct_users` is `{"ready"}`, and the result is `["data"]`.
        """
        all_needs = self.with_indirect_needs(needs)
        pass_through = set(filter(self.is_pass_through, direct_users))
        persistent = filter(self.is_persistent, self.recorded)
        return sorted(name for name in persistent if name in direct_users or all_needs[name] & pass_through)


def declares_retain(document: DesiredUnit) -> bool:
    """Return whether a unit was recorded with `deletionPolicy: Retain`."""
    return policy_of(document.resolved_spec) is DeletionPolicy.RETAIN
