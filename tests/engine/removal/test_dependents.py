"""The units of other environments that stop the teardown of a producer."""

from types import SimpleNamespace
from typing import Any

import pytest

from nyl.core.codes import Code
from nyl.core.diagnostics import NylError
from nyl.core.structs import replace
from nyl.engine.removal.dependents import ForeignDependents
from nyl.state.model.documents import Attempts
from tests.engine.builders import EARLIER, checkpoint, desired, environment, observed, receipt, run_ref, snapshot
from tests.engine.projects import workspace
from tests.engine.rules.tables import OMISSION, table
from tests.support.worlds.world import World

DB = desired("db")
APP = desired("app", spec={"dependsOn": [{"unit": "db", "environment": "dev"}]})
UNSTARTED = replace(APP, attempts=Attempts())
SUCCEEDED = observed("app", receipt())
UNREADABLE = NylError(Code.REMOTE_UNAVAILABLE, "The remote is unreachable.", "try again")


def edge(*units: Any, **fields: Any) -> Any:
    state = snapshot(*units, **fields)
    return None, replace(state, environment="edge", record=replace(state.record, environment="edge"))


def killed(document: Any, **options: Any) -> dict[str, Any]:
    return {EARLIER: run_ref(started={"app": document}, **options)}


@pytest.fixture(scope="module")
def project(tmp_path_factory):
    world = World(tmp_path_factory.mktemp("project"), remote=False).environment().environment("edge")
    world.commit(push=False)
    return workspace(world)


def dependents(project, producer, other) -> ForeignDependents:
    read = {"dev": (None, snapshot((producer, observed(producer.unit.name, receipt())))), "edge": other}
    states = SimpleNamespace(
        workspace=project, read_all=lambda _: read, invalidate=list, batch_all=list, readable_previews=list
    )
    return ForeignDependents(states, "dev", {name: environment(name) for name in read})


@table(
    ("producer", "other", "users"),
    {
        "a deployed consumer": (DB, edge((APP, SUCCEEDED)), ["app"]),
        "a consumer that never started": (DB, edge((UNSTARTED, None)), []),
        "a consumer of another unit": (desired("cache"), edge((APP, SUCCEEDED)), []),
        "a consumer of a former name": (desired("store", former_names=("db",)), edge((APP, SUCCEEDED)), ["app"]),
        "a killed run with a result": (DB, edge(runs=killed(UNSTARTED, left={"app": checkpoint(SUCCEEDED)})), ["app"]),
        "a killed run without a result": (DB, edge((desired("app"), SUCCEEDED), runs=killed(APP)), ["app"]),
        "a killed teardown": (DB, edge((None, SUCCEEDED), runs=killed(replace(APP, deletion=OMISSION))), []),
        "an unreadable state": (DB, UNREADABLE, [None]),
    },
)
def test_a_unit_of_another_environment_protects_the_producer_that_it_may_use(project, producer, other, users):
    assert [user.unit for user in dependents(project, producer, other)(producer.unit.name)] == users


@table(
    ("producer", "place", "spared"),
    {
        "a producer that can be torn down": (desired("app"), "edge", ("edge/app",)),
        "a retained producer": (desired("app", resolved_spec={"deletionPolicy": "Retain"}), "edge", ()),
        "a producer that was torn down": (replace(APP, unit=replace(APP.unit, uid=None)), "edge", ()),
        "a forgotten producer": (desired("other"), "edge", ()),
        "a producer in an unreadable state": (None, "edge", ("edge/app",)),
        "a producer in the same environment": (desired("app"), "dev", ()),
    },
)
def test_a_retained_unit_spares_its_producers_in_other_environments(project, producer, place, spared):
    retained = desired("db", spec={"dependsOn": [{"unit": "app", "environment": place}]})
    other = edge((producer, None)) if producer else UNREADABLE
    assert dependents(project, retained, other).producers(retained, observed("db", receipt())) == spared
