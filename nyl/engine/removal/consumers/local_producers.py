"""Map each unit of one environment to its producers there, so that no producer is torn down before its consumers.

If `app` reads `db`, the result is `{"app": {"db"}, "db": set()}`. Suppose that a commit removes `db`, and also the
reference to it in `app`. Until `app` has run again, its deployed version still uses `db`, as nyl's state records. So
the producers come from the state, unless the caller passes newer ones for a unit that is up to date.

The *ledger* is the run's working copy of nyl's state. A *uid* identifies a unit even after a rename or a move.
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
    """Return each unit's producers. `declared` has the up-to-date units, whose producers replace the recorded ones."""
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
        # `app` may also use `db` without listing it, by reading its Terragrunt directory or its Terraform state.
        if read := locations_read_by(document, observed.get(name)):
            for other, other_document in desired.items():
                if read & locations_provided_by(other_document, observed.get(other)):
                    found.add(other)
        producers[name] = frozenset((desired.keys() & found) - {name})
    return producers
