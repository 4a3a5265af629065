from collections.abc import Mapping

import pytest

from nyl.core.structs import replace
from nyl.engine.model.results import Leaving, LeavingEffect, LeavingReason
from nyl.engine.model.unit_graph import dependents_of
from nyl.engine.removal.consumers.local_producers import recorded_producers
from nyl.engine.removal.reports.leaving_reports import find_leaving, leaving_warning
from nyl.engine.removal.teardowns.marking import decide_marks
from nyl.engine.rules.removal.declarations import RecordedDrivers
from nyl.engine.rules.removal.teardown_order import teardown_order, waits_for
from nyl.engine.rules.runs.ledger import Edits
from nyl.project.units import DeletionPolicy
from nyl.state.model.documents import Deletion, DeletionIntent, DeletionReason, DesiredUnit, LifecycleState
from nyl.units.driver import Driver
from tests.engine.builders import COMMAND, OTHER_KEY, Estate, desired, observed, provenance, receipt

# Consumers go first, producers follow once nothing uses them.


def needs(**each: str) -> Mapping[str, frozenset[str]]:
    return {name: frozenset(words.split()) for name, words in each.items()}


def test_a_unit_depends_on_what_it_reads_on_what_its_receipt_was_made_from_and_on_what_it_names() -> None:
    spec = {"command": ["./web.sh"], "dependsOn": ["queue", {"unit": "far", "environment": "prod"}]}
    web = desired("web", spec=spec, provenance={"/values/a": provenance("db")})
    namesake = provenance("far", environment="prod", uid="uid-of-prod")
    moved_here = provenance("key", environment="prod")
    made = receipt(OTHER_KEY, provenance={"/values/b": provenance("cache"), "/c": namesake, "/d": moved_here})
    documents = {name: desired(name) for name in ("db", "cache", "queue", "far", "key")} | {"web": web}
    found = recorded_producers(documents, {"web": observed("web", made)})
    assert found["web"] == {"db", "cache", "queue", "key"}


@pytest.mark.parametrize(
    ("graph", "order"),
    [
        ({"db": "", "web": "db"}, ("web", "db")),
        ({"a": "", "b": "", "c": ""}, ("a", "b", "c")),
        ({"db": "", "web": "db", "edge": "web db"}, ("edge", "web", "db")),
        ({"a": "b", "b": "a", "c": "a"}, ("c", "a", "b")),
    ],
)
def test_consumers_come_before_their_producers(graph: Mapping[str, str], order: tuple[str, ...]) -> None:
    assert teardown_order(needs(**graph)) == order


def waiting(unit: str, graph: Mapping[str, frozenset[str]], leaving: set[str]) -> frozenset[str]:
    return waits_for(unit, graph, dependents_of(graph), leaving)


@pytest.mark.parametrize(
    ("unit", "leaving", "expected"),
    [
        ("db", {"db", "web", "edge"}, {"web"}),
        ("db", {"db", "edge"}, {"edge"}),
        ("db", {"db"}, set()),
        ("web", {"db", "web"}, set()),
        ("web", {"web", "edge"}, {"edge"}),
    ],
)
def test_a_unit_waits_for_the_leaving_units_that_depend_on_it(unit: str, leaving: set[str], expected: set[str]) -> None:
    assert waiting(unit, needs(db="", web="db", edge="web"), leaving) == expected


def test_units_whose_records_depend_on_each_other_do_not_wait_for_one_another() -> None:
    graph = needs(a="b", b="a", c="a")
    assert waiting("a", graph, {"a", "b", "c"}) == {"c"}
    assert waiting("b", graph, {"a", "b", "c"}) == set()


# Leaving the ownership set: which units leave, and what becomes of them.


CAN = {"command": ["./a.sh"], "teardown": ["./a.sh", "remove"]}
CANNOT = {"command": ["./a.sh"]}


def leaving(*documents: DesiredUnit, owned: frozenset[str] = frozenset()) -> tuple[Leaving, ...]:
    known = {each.unit.name: each for each in documents}
    return find_leaving(known, owned, lambda _: LeavingReason.REMOVED, lambda _: LeavingEffect.TEARDOWN)


def effect(document: DesiredUnit, driver: Driver | None = COMMAND) -> LeavingEffect:
    return RecordedDrivers(lambda _: driver).leaving_effect(document)


def test_recorded_units_that_are_not_owned_leave_by_name() -> None:
    found = leaving(desired("web"), desired("cache"), desired("db"), owned=frozenset({"db", "new"}))
    assert [each.unit for each in found] == ["cache", "web"]


@pytest.mark.parametrize("state", [LifecycleState.RETAINED, LifecycleState.HELD])
def test_a_tombstone_has_already_left_and_a_held_unit_does_not_leave(state: LifecycleState) -> None:
    assert leaving(desired("cache", lifecycle=state)) == ()


def test_a_unit_without_an_incarnation_has_nothing_to_lose() -> None:
    document = desired("cache")
    assert leaving(replace(document, unit=replace(document.unit, uid=None))) == ()


@pytest.mark.parametrize("state", [LifecycleState.ACTIVE, LifecycleState.DELETING])
def test_any_other_incarnation_still_leaves(state: LifecycleState) -> None:
    assert leaving(desired("cache", lifecycle=state))[0].unit == "cache"


@pytest.mark.parametrize(
    ("policy", "spec", "expected"),
    [
        (None, CAN, LeavingEffect.TEARDOWN),
        (None, CANNOT, LeavingEffect.RELEASE),
        ("Teardown", CAN, LeavingEffect.TEARDOWN),
        ("Retain", CAN, LeavingEffect.RETAIN),
        ("Retain", CANNOT, LeavingEffect.RETAIN),
    ],
)
def test_the_recorded_policy_and_the_kind_decide_the_effect(
    policy: str | None, spec: dict[str, object], expected: LeavingEffect
) -> None:
    declared = {"deletionPolicy": policy} if policy else {}
    assert effect(desired("cache", resolved_spec=spec | declared)) is expected


@pytest.mark.parametrize(
    ("deletion", "expected"),
    [
        (Deletion(DeletionReason.OMISSION, DeletionIntent.TEARDOWN), LeavingEffect.TEARDOWN),
        (Deletion(DeletionReason.OMISSION, DeletionIntent.RETAIN), LeavingEffect.RETAIN),
        (Deletion(DeletionReason.DECOMMISSION, DeletionIntent.RETAIN), LeavingEffect.RELEASE),
        (Deletion(DeletionReason.TEARDOWN, DeletionIntent.TEARDOWN), LeavingEffect.TEARDOWN),
    ],
)
def test_a_started_deletion_reports_the_fate_of_the_unit(deletion: Deletion, expected: LeavingEffect) -> None:
    spec = CAN | {"deletionPolicy": "Retain"}
    assert effect(desired("cache", resolved_spec=spec, deletion=deletion)) is expected


def test_a_unit_whose_driver_is_missing_is_not_released_by_that() -> None:
    assert effect(desired("cache", resolved_spec=CANNOT), None) is LeavingEffect.TEARDOWN


def test_the_warning_names_every_unit_and_why() -> None:
    gone = Leaving("cache", LeavingReason.DISABLED, LeavingEffect.TEARDOWN)
    other = Leaving("web", LeavingReason.DESELECTED, LeavingEffect.RELEASE)
    message = leaving_warning("dev", (gone, other)).message
    assert message == "2 unit(s) leave the ownership set of dev: cache (disabled), web (deselected)"


@pytest.mark.parametrize("deletion", [None, Deletion(DeletionReason.OMISSION, DeletionIntent.TEARDOWN)])
def test_a_newer_retain_policy_survives_the_mark(deletion: Deletion | None) -> None:
    lifecycle = LifecycleState.DELETING if deletion else LifecycleState.ACTIVE
    stored = desired("db", resolved_spec=CAN, lifecycle=lifecycle, deletion=deletion)
    ledger, drivers = Estate().record(stored).ledger(), RecordedDrivers(lambda _: COMMAND)
    ledger.apply(Edits({"db": drivers.with_policy(stored, DeletionPolicy.RETAIN)}))
    ledger.apply(decide_marks(ledger, {}, drivers, {}, deletes=True).edits)
    assert effect(ledger.changed_documents["db"]) is LeavingEffect.RETAIN
