"""Find the leaving units that must stay in nyl's state, because their records protect other units from a teardown.

Suppose that `nyl teardown --all` makes these three units leave:

    data      has `deletionPolicy: Retain`, and depends on `ready`
    ready     is a script that waits for `server`, and has neither Retain nor a teardown
    server    has a teardown, which would destroy the data

The command keeps the resources of `data`, and therefore skips `server`. If it also released `data` or `ready`, nothing
would record the dependency, and a repeated command would destroy `server`. Both are *protectors*, and stay recorded.

`ready` is a *pass-through* unit: it has no resources that need `server`, and only links `data` to it. The chain may
also cross into another environment. Names that end in `elsewhere` refer to that case.
"""

from collections.abc import Mapping, Sequence, Set

from msgspec import Struct

from nyl.engine.model.results import LeavingEffect
from nyl.engine.removal.consumers.other_environments import OtherEnvironments
from nyl.engine.removal.teardowns.checks import TeardownChecks
from nyl.engine.removal.teardowns.deletion_marks import keeps_resources
from nyl.engine.rules.removal.retention import Retention
from nyl.engine.rules.removal.teardown_order import ProducersByUnit, needed_producers, protecting_units
from nyl.engine.rules.runs.ledger import Ledger


class Protectors(Struct, frozen=True):
    """The leaving units that must stay recorded, and the producers that they protect."""

    producers_of: Mapping[str, tuple[str, ...]]
    """Protector -> its producers: `data` -> `ready` and `server`, and `ready` -> `server`."""
    retained_consumers_of: Mapping[str, tuple[str, ...]]
    """Producer -> the protectors whose resources need it: `server` -> `data`. Empty with --allow-dependents."""


class RecordedDependencies(Struct, frozen=True):
    """How the units in one environment's state depend on each other."""

    retention: Retention
    """Has the units' documents, and tells which are pass-through units."""
    producers: ProducersByUnit
    """Unit -> its producers. Those of `data` include `server`, as well as `ready`."""
    consumers_first: Sequence[str]
    """All units, in the order in which they could be torn down."""


def find_protectors(
    ledger: Ledger, checks: TeardownChecks, dependencies: RecordedDependencies, effects: Mapping[str, LeavingEffect]
) -> Protectors:
    """Find the protectors among the leaving units.

    `ledger` is the run's working copy of nyl's state. `effects` has the leaving units, and says of each whether it is
    to be torn down, retained or released.
    """
    retention, producers = dependencies.retention, dependencies.producers
    other_environments = checks.other_environments
    allow_dependents = checks.permissions.allow_dependents
    documents = retention.recorded
    before_run = ledger.snapshot.desired
    torn_down = {name for name, effect in effects.items() if effect is LeavingEffect.TEARDOWN}
    pass_through = set(filter(retention.is_pass_through, effects.keys() - torn_down))

    # Three groups may have to stay. First, the units whose resources the command keeps, such as `data`.
    retained = {name for name in effects if keeps_resources(documents[name], before_run.get(name), retention.drivers)}

    # Second, the pass-through units that link those to their producers, such as `ready`.
    local_links: set[str] = set()
    for name in retained - torn_down:
        local_links |= pass_through & retention.reachable_via_pass_through(name, producers)

    # If `server` is in another environment, that one could tear it down once both groups are released.
    producers_elsewhere = {}
    if not allow_dependents:
        for name in retained | local_links:
            producers_elsewhere[name] = other_environments.producers(documents[name], ledger.observed_of(name))

    # Third, the pass-through units that link a `data` in another environment to a `server` in this one.
    links_elsewhere = _links_to_consumers_elsewhere(other_environments, retention, producers, pass_through, torn_down)

    # A candidate stays only if one of its producers is to be torn down, is elsewhere, or has to stay itself.
    candidates = (retained | local_links | links_elsewhere) - torn_down
    producers_first = reversed(dependencies.consumers_first)
    producers_of = protecting_units(producers, producers_first, candidates, torn_down, producers_elsewhere)
    if allow_dependents:
        return Protectors(producers_of, retained_consumers_of={})
    with_resources = {name: each for name, each in producers_of.items() if not retention.is_pass_through(name)}
    return Protectors(producers_of, retained_consumers_of=needed_producers(producers, with_resources))


def _links_to_consumers_elsewhere(
    other_environments: OtherEnvironments,
    retention: Retention,
    producers: ProducersByUnit,
    pass_through: Set[str],
    torn_down: Set[str],
) -> set[str]:
    """Return the pass-through units that link `prod/data`, which keeps its resources, to a unit in `torn_down`.

    If `data` were in this environment, nyl would record `server` as its producer, and release `ready`. This run lacks
    the lease of `prod` and cannot change its state, so `ready` must stay recorded.
    """
    found: set[str] = set()
    for name in pass_through:
        reached = retention.reachable_via_pass_through(name, producers)
        if reached & torn_down and list(other_environments.persistent_consumers(name, retention.drivers)):
            found |= {name, *(reached & pass_through)}
    return found
