"""Find the producers that a retained unit uses through scripts.

Suppose that `data` has `deletionPolicy: Retain` and depends on `ready`, a script that waits for `server`. The script
has no teardown and protects no producer, but tearing down `server` would destroy the data. Here, any unit with neither
a teardown nor Retain counts as a script, such as an image build.
"""

from collections.abc import Mapping, Set

from msgspec import Struct

from nyl.engine.rules.declarations import RecordedKinds, policy_of
from nyl.engine.rules.lifecycle import is_tombstone
from nyl.project.units import DeletionPolicy
from nyl.state.model.documents import DesiredUnit


class Retention(Struct, frozen=True):
    """Classifies the recorded units of one environment."""

    recorded: Mapping[str, DesiredUnit]
    kinds: RecordedKinds

    def is_script(self, name: str) -> bool:
        """Return whether a unit has neither a teardown nor Retain."""
        return not self._has_retain(name) and not self.kinds.tears_down(self.recorded[name])

    def is_retained(self, name: str) -> bool:
        """Return whether a unit has Retain, or is a tombstone with resources."""
        if is_tombstone(self.recorded[name]):
            return not self.is_script(name)
        return self._has_retain(name)

    def through_scripts(self, name: str, edges: Mapping[str, Set[str]]) -> frozenset[str]:
        """Return the units that `edges` lead to from a unit, directly or through a chain of scripts."""
        found = {name}
        pending = [name]
        while pending:
            new = edges[pending.pop()] - found
            found |= new
            pending += filter(self.is_script, new)
        return frozenset(found - {name})

    def with_indirect_needs(self, needs: Mapping[str, frozenset[str]]) -> dict[str, frozenset[str]]:
        """Return `needs` in which each retained unit also depends on the producers behind its scripts."""
        indirect = {name: self.through_scripts(name, needs) for name in needs if self.is_retained(name)}
        return {**needs, **indirect}

    def _has_retain(self, name: str) -> bool:
        return policy_of(self.recorded[name].resolved_spec) is DeletionPolicy.RETAIN
