"""Tear down consumers before their producers, and keep the producers of a unit whose resources remain.

If `app` uses `db`, `teardown_order` returns `("app", "db")`. During a run, `LeavingGraph.wait` makes `db` wait, until
`LeavingGraph.complete` reports that `app` is gone. If `nyl teardown --all` keeps the resources of `app` instead,
`protecting_units` and `needed_producers` keep `db` too.
"""

from collections.abc import Iterable, Mapping, Sequence, Set

from nyl.engine.model.unit_graph import cycle_of, dependents_of, reachable

ProducersByUnit = Mapping[str, frozenset[str]]
"""Unit -> the units of its environment that it depends on."""


def teardown_order(producers: ProducersByUnit) -> tuple[str, ...]:
    """Sort consumers before producers, then by name.

    If a cycle leaves no unit without a consumer, the alphabetically first remaining unit is next, even if that unit is
    only a producer of the cycle.
    """
    consumers = dependents_of(producers)
    remaining = set(producers)
    order = list[str]()
    candidates = set(producers)  # the units that may have no consumer left
    while remaining:
        unused = sorted(name for name in candidates & remaining if not consumers[name])
        if not unused:  # Every remaining unit has a consumer, so some are in a cycle.
            unused = [min(remaining)]
        order += unused
        remaining.difference_update(unused)
        # Only the producers of these units can have become unused.
        candidates = {producer for name in unused for producer in producers[name]}
        for name in unused:
            for producer in producers[name]:
                consumers[producer].remove(name)
    return tuple(order)


class LeavingGraph:
    """Tracks which leaving units wait for which while their deletions complete.

    It also tracks the *unfinished* teardowns: those that have started and continue in a later run, as when Argo CD
    still has to remove the workloads of `app`. If `app` uses `db` and `db` uses `net`, then `db` and `net` wait
    for the teardown of `app`.

    Visit consumers before their producers, and call these methods for each unit:

    1. `wait`.
    2. `note_unfinished`, if the unit's own teardown is unfinished.
    3. `unfinished_before`, to find the unfinished teardowns that the unit waits for.
    4. `pass_on_unfinished`, if the unit waits for those teardowns or the run skips the unit.
    5. `complete`, once the unit is removed or retained.
    """

    def __init__(self, producers: ProducersByUnit, leaving: Set[str]) -> None:
        self.leaving = set(leaving)
        self.consumers = dependents_of(producers)
        # `waits_for` searches this mapping for the units in a cycle. Without cycles, an empty one saves that search.
        self._cyclic_producers = producers if cycle_of(producers) else {}
        self._awaited: dict[str, set[str]] = {}  # unit -> the consumers that it waits for
        self._waiters: dict[str, set[str]] = {}  # the inverse
        self._unfinished: dict[str, frozenset[str]] = {}  # unit -> the unfinished teardowns that its producers wait for

    def wait(self, unit: str) -> frozenset[str]:
        """Record and return the leaving units that `unit` waits for."""
        consumers = waits_for(unit, self._cyclic_producers, self.consumers, self.leaving)
        self._awaited[unit] = set(consumers)
        for consumer in consumers:
            self._waiters.setdefault(consumer, set()).add(unit)
        return consumers

    def note_unfinished(self, unit: str) -> None:
        """Record that a unit's own teardown is unfinished."""
        self._unfinished[unit] = frozenset({unit})

    def unfinished_before(self, unit: str) -> frozenset[str]:
        """Return the unfinished teardowns that a unit waits for."""
        return frozenset(name for consumer in self._awaited[unit] for name in self._unfinished.get(consumer, ()))

    def pass_on_unfinished(self, unit: str) -> None:
        """Make a unit's producers wait for the same unfinished teardowns, unless the unit has one of its own."""
        self._unfinished.setdefault(unit, self.unfinished_before(unit))

    def complete(self, unit: str, *, removed: bool) -> list[str]:
        """Record that a unit was removed or retained, and return the units that waited only for it."""
        self.leaving.discard(unit)
        if removed:  # Unlike a retained unit, it no longer connects its consumers to its producers.
            self.consumers[unit] = set()
        waiters = sorted(self._waiters.pop(unit, ()))
        for waiter in waiters:
            self._awaited[waiter].discard(unit)
        return [waiter for waiter in waiters if not self._awaited[waiter]]


def waits_for(
    unit: str, producers: ProducersByUnit, consumers: Mapping[str, Set[str]], leaving: Set[str]
) -> frozenset[str]:
    """Return the leaving units that depend on `unit`, directly or through remaining units.

    `consumers` is the inverse of `producers`. Changed dependencies can leave cycles in the records; units in a cycle
    do not wait for each other.
    """
    found = set[str]()
    seen = {unit}
    queue = [unit]
    while queue:
        producer = queue.pop()
        unseen = consumers.get(producer, frozenset[str]()) - seen
        seen |= unseen
        found |= unseen & leaving
        queue += unseen - leaving
    if not found:
        return frozenset()
    # A consumer that is also a direct or indirect producer of `unit` is in a cycle with it.
    return frozenset(found - reachable(unit, lambda name: producers.get(name, ())))


def protecting_units(
    producers: Mapping[str, Set[str]],
    producers_first: Iterable[str],
    keeping: Set[str],
    to_tear_down: Set[str],
    elsewhere: Mapping[str, Sequence[str]] | None = None,
) -> dict[str, tuple[str, ...]]:
    """Map each unit that must stay in the state to the producers that it protects from a teardown.

    Suppose that `nyl teardown --all` keeps the resources of `app`, which uses `db`. A released unit leaves no record of
    its producers, so a repeated command would destroy `db`. The result is `{"app": ("db",)}`, and `app` stays recorded.

    Here, `keeping` has `app`, and `to_tear_down` has `db`. `producers_first` is the reverse of `teardown_order`, and
    `elsewhere` has each unit's producers in other environments.
    """
    protects: dict[str, tuple[str, ...]] = {}
    for unit in producers_first:
        protected = sorted(name for name in producers[unit] if name in to_tear_down or name in protects)
        protected += (elsewhere or {}).get(unit, ())
        if unit in keeping and protected:
            protects[unit] = tuple(protected)
    return protects


def needed_producers(producers: ProducersByUnit, protects: Mapping[str, Iterable[str]]) -> dict[str, tuple[str, ...]]:
    """Map each direct or indirect producer to the units that protect it.

    `protects` maps each protecting unit to its direct producers, so `{"app": ("db",)}` becomes `{"db": ("app",)}`.
    """
    needed_by: dict[str, tuple[str, ...]] = {}
    for unit, direct in sorted(protects.items()):
        used = {each for producer in direct for each in reachable(producer, lambda name: producers.get(name, ()))}
        for name in used:
            needed_by[name] = (*needed_by.get(name, ()), unit)
    return needed_by
