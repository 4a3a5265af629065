"""Map each unit of one environment to its producers there, so that no producer is torn down before its consumers.

The result looks like `{"app": {"db"}, "db": set()}`. A leaving unit's producers come from the state, because the
source no longer declares it. For a unit that remains, its declaration takes precedence.
"""

from collections.abc import Callable, Mapping, Set

from nyl.engine.removal.consumers.readers import locations_provided_by, locations_read_by
from nyl.engine.rules.removal.teardown_order import ProducersByUnit
from nyl.engine.rules.resources.attempts import producers_of
from nyl.engine.rules.runs.ledger import Ledger
from nyl.state.model.documents import DesiredUnit, ObservedUnit, Producer
from nyl.state.model.former_names import former_names

WithUid = Callable[[Producer], Producer]
"""Adds the uid to a producer that has moved between environments, because its old address no longer finds it."""


def current_producers(
    ledger: Ledger, declared: ProducersByUnit, leaving: Set[str], with_uid: WithUid | None = None
) -> ProducersByUnit:
    """Return each unit's producers from `declared`, or from the ledger if it is `leaving` or not in `declared`."""
    producers = dict(ledger_producers(ledger, with_uid))
    # A leaving unit is not deployed again, so it keeps using the producers that it recorded.
    remaining = producers.keys() - leaving
    for name in declared.keys() & remaining:
        producers[name] = frozenset(producer for producer in declared[name] if producer in producers)
    return producers


def ledger_producers(ledger: Ledger, with_uid: WithUid | None = None) -> ProducersByUnit:
    """Return `recorded_producers` for the units in a ledger."""
    desired = ledger.documents
    observed = {name: document for name in desired if (document := ledger.observed_of(name)) is not None}
    return recorded_producers(desired, observed, with_uid)


def recorded_producers(
    desired: Mapping[str, DesiredUnit], observed: Mapping[str, ObservedUnit], with_uid: WithUid | None = None
) -> ProducersByUnit:
    """Return each unit's producers: those that its documents list, and those whose directory or resources it reads."""
    name_by_uid = {document.unit.uid: name for name, document in desired.items() if document.unit.uid}
    known_names = {each for name, document in desired.items() for each in (name, *former_names(document))}

    def local_name(producer: Producer, environment: str) -> str | None:
        """Return the producer's name in this environment, or None if the producer is in another one."""
        if producer.environment in (None, environment):
            return producer.unit
        # The producer was in another environment, but may have moved here. `with_uid` reads the other states, so it
        # is called only if a unit of this environment has or had the producer's name.
        if with_uid is not None and producer.unit in known_names:
            producer = with_uid(producer)
        return name_by_uid.get(producer.uid or "")

    producers = {}
    for name, document in desired.items():
        listed = producers_of(document, observed.get(name))
        found = {local_name(producer, document.unit.environment) for producer in listed}
        # A location is a Terragrunt directory, or a resource such as a Terraform state.
        if read := locations_read_by(document, observed.get(name)):
            found |= {other for other in desired if read & locations_provided_by(desired[other], observed.get(other))}
        producers[name] = frozenset(each for each in found if each and each != name and each in desired)
    return producers
