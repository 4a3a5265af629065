"""Find the units that stay after a run and still use a leaving unit, and so *protect* it from a teardown.

Suppose that `server` is leaving. In the simple case, `app` stays and depends on it directly. The use can also be
indirect, as in this chain, where tearing down `server` would destroy the data:

    data      has `deletionPolicy: Retain`, and depends on `ready`
    ready     is a script that waits for `server`, and has neither Retain nor a teardown
    server    has a teardown

`data` is *persistent*: its resources outlast its removal. `ready` is a *pass-through* unit: it has no resources that
need `server`, but `data` protects `server` through it.

Three methods list the units that stop the teardown of `server`:

    local_consumers       in this environment's state
    consumers_elsewhere   in other environments
    readers               in the source commit, if their files name its directory or read its resources

A `Protection` reads the *ledger*, the run's working copy of nyl's state, and changes nothing there.
"""

from collections.abc import Mapping

from nyl.engine.model.results import LeavingEffect
from nyl.engine.model.teardown_blockers import Consumer
from nyl.engine.removal.teardowns.checks import TeardownChecks
from nyl.engine.removal.teardowns.deletion_marks import keeps_only_receipt, may_be_recreated
from nyl.engine.removal.teardowns.findings import RemovalFindings
from nyl.engine.removal.teardowns.protectors import RecordedDependencies, find_protectors
from nyl.engine.rules.removal.lifecycle import is_tombstone
from nyl.engine.rules.removal.retention import Retention
from nyl.engine.rules.removal.teardown_order import LeavingGraph, ProducersByUnit, teardown_order
from nyl.engine.rules.resources.attempts import producers_of, with_producers
from nyl.engine.rules.runs.ledger import Ledger
from nyl.state.model.documents import DesiredUnit


class Protection:
    """The consumers of one environment's leaving units.

    `producers` has the direct producers of every recorded unit. `effects` has the leaving units, and says of each
    whether it is to be torn down, retained or released.
    """

    def __init__(
        self,
        removals: RemovalFindings,
        checks: TeardownChecks,
        ledger: Ledger,
        producers: ProducersByUnit,
        effects: Mapping[str, LeavingEffect],
    ) -> None:
        self._declared_kinds = removals.declared_kinds
        self._drivers = removals.drivers
        self._checks = checks
        self._ledger = ledger
        self._retention = Retention(ledger.documents, removals.drivers)
        # Give each persistent unit its indirect producers too: `data` -> `ready` and `server`.
        producers = self._retention.with_indirect_needs(producers)
        self.consumers_first = teardown_order(producers)
        """All recorded units, in the order in which they could be torn down."""
        self.graph = LeavingGraph(producers, effects.keys())
        """Each unit's `consumers`, and the units that are still `leaving`. The caller updates it as deletions end."""
        dependencies = RecordedDependencies(self._retention, producers, self.consumers_first)
        self.protectors = find_protectors(ledger, checks, dependencies, effects)
        """The leaving units whose records must stay, such as `data` and `ready` in `nyl teardown --all`."""

    def pass_on_producers(self, released: DesiredUnit) -> dict[str, DesiredUnit]:
        """Return the documents of a released pass-through unit's persistent consumers, with its producers added.

        `data` then records `server`, and still protects it after `ready` is gone.
        """
        name = released.unit.name
        if not self._retention.is_pass_through(name):
            return {}
        ledger = self._ledger
        producers = producers_of(released, ledger.observed_of(name))
        remaining_consumers = self.graph.consumers[name] - ledger.dropped  # `dropped` units are deleted from the state
        updated_consumers = {}
        for consumer in filter(self._retention.is_persistent, remaining_consumers):
            document = ledger.document(consumer)
            updated = with_producers(document, ledger.observed_of(consumer), producers)
            if updated is not document:  # Otherwise it already records all of them.
                updated_consumers[consumer] = updated
        return updated_consumers

    def local_consumers(self, document: DesiredUnit) -> list[Consumer]:
        """Return the units of this environment that stay, and whose use of a leaving unit stops its teardown."""
        staying = self.graph.consumers[document.unit.name] - self.graph.leaving
        is_recreated = may_be_recreated(document, self._declared_kinds)
        return [Consumer(name) for name in sorted(staying) if self._protects(name, is_recreated=is_recreated)]

    def _protects(self, name: str, *, is_recreated: bool) -> bool:
        """Return whether a consumer stops the teardown of `server`. `is_recreated` if a new `server` follows it."""
        consumer = self._ledger.desired_of(name)
        if consumer is None or not consumer.unit.uid:  # It was removed, or never ran.
            return False
        if keeps_only_receipt(consumer, self._drivers):  # It is a tombstone without resources.
            return False
        if name in self.protectors.producers_of:
            # `ready` stays recorded only for `data`, so report `data` alone.
            return not self._retention.is_pass_through(name)
        # After `nyl teardown --unit server`, a declared `app` is deployed again with the new `server`, so it need not
        # keep the old one. A tombstone is never deployed again.
        return is_tombstone(consumer) or not is_recreated

    def consumers_elsewhere(self, document: DesiredUnit) -> list[Consumer]:
        """Return a unit's consumers in other environments, including persistent ones behind a pass-through unit."""
        name = document.unit.name
        other_environments = self._checks.other_environments
        found = list(other_environments.consumers(name))
        is_recreated = may_be_recreated(document, self._declared_kinds)
        reachable = self._retention.reachable_via_pass_through(name, self.graph.consumers)
        for pass_through in sorted(filter(self._retention.is_pass_through, reachable)):
            for consumer in other_environments.persistent_consumers(pass_through, self._drivers):
                # If the unit will be created again, a declared consumer can wait for it, but a tombstone cannot.
                if consumer.is_tombstone_with_retain or not is_recreated:
                    found.append(consumer)
        return found

    def readers(self, document: DesiredUnit) -> list[Consumer]:
        """Return the units that stay and whose files name a unit's directory or read its resources.

        nyl derives such a dependency only while the producer is declared, so `graph` lacks it once the producer leaves.
        """
        readers = self._checks.declared_consumers.readers(document, self._ledger.observed_of(document.unit.name))
        leaving, dropped = self.graph.leaving, self._ledger.dropped
        return [reader for reader in readers if reader.unit not in leaving and reader.unit not in dropped]
