"""The units that delay or stop the teardown of a producer."""

from types import SimpleNamespace
from typing import Any
from unittest.mock import MagicMock

import pytest

from nyl.core.codes import Code
from nyl.core.diagnostics import NylError
from nyl.core.structs import replace
from nyl.engine.model.teardown_blockers import Consumer, are_local
from nyl.engine.prepare.states.undeclared_states import undeclared_locations
from nyl.engine.removal.consumers.local_producers import current_producers, recorded_producers
from nyl.engine.removal.consumers.other_environments import OtherEnvironments
from nyl.engine.removal.consumers.readers import declared_readers
from nyl.engine.removal.teardowns.requests import checks_for_request
from nyl.engine.rules.removal.teardown_order import LeavingGraph
from nyl.engine.rules.resources.attempts import with_attempts
from nyl.engine.rules.runs.ledger import Ledger
from nyl.project.repositories import RepositoryLocation
from nyl.state.model.documents import Attempts, InputRecord, Producer, SourceRecord
from tests.engine.builders import (
    EARLIER,
    OTHER_KEY,
    S,
    check,
    checkpoint,
    desired,
    environment,
    observed,
    receipt,
    run_ref,
    snapshot,
    unit,
)
from tests.engine.commits import Commits, MemoryStates, applied, script, state_of, tofu
from tests.engine.projects import workspace
from tests.engine.removal.estates import ALLOWED
from tests.engine.rules.tables import OMISSION, table, with_identity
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


def dependents(project, producer, other) -> OtherEnvironments:
    read = {"dev": (None, snapshot((producer, observed(producer.unit.name, receipt())))), "edge": other}
    states = SimpleNamespace(
        workspace=project, read_all=lambda _: read, invalidate=list, batch_all=list, readable_previews=list
    )
    return OtherEnvironments(states, "dev", {name: environment(name) for name in read})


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
    assert [user.unit for user in dependents(project, producer, other).consumers(producer.unit.name)] == users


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


@pytest.fixture(scope="module")
def commits(tmp_path_factory):
    return Commits(tmp_path_factory.mktemp("dependents"))


NET = applied("net", tofu("net"))
USES_NET = script(dependsOn=[{"unit": "net", "environment": "dev"}])
READS_NET = script(dependsOnDirectories=["net"])


def of_dev(commits, commit, *recorded, is_dry_run=False, in_preview=False, **remote):
    """Return the dependents of dev, whose state has `NET` unless `remote` replaces it. `recorded` is prod's state."""
    where = commits.checkout(commit, in_preview=in_preview)
    states = MemoryStates(where, **{"dev": state_of("dev", NET), "prod": state_of("prod", *recorded), **remote})
    return OtherEnvironments(states, "dev", where.worktree.environments, is_dry_run)


@table(
    "own, user, users",
    {
        "it names the directory": (state_of("dev", NET), READS_NET, ["prod/app"]),
        "it names another directory": (state_of("dev", NET), script(dependsOnDirectories=["db"]), []),
        "a consumer in the same environment": (state_of("dev", NET, applied("web", USES_NET)), script(), []),
        "an unreadable producer": (UNREADABLE, USES_NET, ["prod/app"]),
        "an unreadable producer of another name": (UNREADABLE, APP.spec, []),
    },
)
def test_a_recorded_unit_uses_a_producer_by_name_or_directory(commits, own, user, users):
    found = of_dev(commits, commits.of({}), applied("prod/app", user), dev=own).consumers("net")
    assert [str(each) for each in found] == users


def test_a_producer_that_moved_into_the_same_environment_is_not_spared_as_a_foreign_one(commits):
    moved = Producer("net", "prod", NET[0].unit.uid)
    retained = desired("app", attempts=Attempts(started=True, producers=(moved,)))
    assert of_dev(commits, commits.of({})).producers(retained, None) == ()


def test_a_unit_spares_no_foreign_producer_because_its_own_state_is_unreadable(commits):
    found = of_dev(commits, commits.of({}), dev=UNREADABLE)
    assert found.producers(*applied("app", USES_NET)) == ()


def test_an_environment_that_is_not_declared_is_no_preview(commits):
    assert not of_dev(commits, commits.of({}, ["prod"])).is_for_preview


@table(
    "source, recorded, user, remains",
    {
        "declared": ({"prod/app": script()}, [], Consumer("app", "prod"), True),
        "leaving": ({"prod/web": script()}, [applied("prod/app", script())], Consumer("app", "prod"), False),
        "retained": ({}, [applied("prod/app", script(deletionPolicy="Retain"))], Consumer("app", "prod"), True),
        "an unreadable state": ({}, [], Consumer(None, "prod"), False),
        "an uninitialized environment": ({}, [], Consumer("app", "test"), False),
    },
)
def test_a_dependent_remains_if_it_is_declared_or_retained(commits, source, recorded, user, remains):
    assert of_dev(commits, commits.of(source), *recorded).remains(user) is remains


@table(
    "environments, options, fetches, previews",
    {
        "a teardown": (["dev", "prod"], {}, 2, ("pr-1",)),
        "a plan": (["dev", "prod"], {"is_dry_run": True}, 1, ()),
        "the only environment": (["dev"], {}, 1, ()),
        "a preview environment": (["prod", "test"], {"in_preview": True}, 1, ()),
    },
)
def test_only_a_teardown_beside_other_environments_fetches_again(commits, environments, options, fetches, previews):
    found = of_dev(commits, commits.of({}, environments), **options)
    found.states.preview_states = [state_of("pr-1", applied("pr-1/app", USES_NET)), state_of("pr-2")]
    undeclared_locations(found.states)
    assert (found.previews("net"), found.states.fetches) == (previews, fetches)


def test_a_selected_preview_does_not_protect_a_producer(commits):
    where = commits.checkout(commits.of({}, ["prod", "test"]), in_preview=True)
    user = applied("app", script(dependsOn=[{"unit": "net", "environment": "prod"}]))
    states = MemoryStates(where, dev=state_of("dev", user), prod=state_of("prod", applied("prod/net", script())))
    assert OtherEnvironments(states, "prod", where.worktree.environments).consumers("net") == ()


@table("runner, fetches", {"a plan": (None, 1), "a teardown": (MagicMock(), 2)})
def test_only_a_run_with_a_runner_fetches_the_dependents_again(commits, runner, fetches):
    states = of_dev(commits, commits.of({})).states
    undeclared_locations(states)
    dev = states.workspace.worktree.environments["dev"]
    checks_for_request(states, dev, None, ALLOWED, runner).other_environments.consumers("net")
    assert states.fetches == fetches


def test_the_only_environment_reads_the_previews_of_its_template(commits):
    found = of_dev(commits, commits.of({}, ["dev"]), is_dry_run=True)
    repository = found.states.workspace.repository
    found.states.workspace = SimpleNamespace(worktree=SimpleNamespace(has_templates=True), repository=repository)
    found.states.preview_states = [state_of("pr-1", applied("pr-1/app", USES_NET))]
    assert found.previews("net") == ("pr-1",)


def test_previews_take_no_further_fetch_without_a_template(commits):
    found = of_dev(commits, commits.of({}))
    remote = RepositoryLocation("file:///state.git")
    found.environments = {
        name: replace(each, state=replace(each.state, repository=remote)) for name, each in found.environments.items()
    }
    found.states.preview_states = [state_of("pr-1", applied("pr-1/app", USES_NET))]
    assert found.previews("net") == ()


TERRAGRUNT = {"source": {"path": "app"}, "terragrunt": True}


@table(
    "source, named, leaving, users",
    {
        "another environment": ({"prod/app": TERRAGRUNT}, "net", "net", [Consumer("app", "prod", directory="net")]),
        "another directory": ({"prod/app": TERRAGRUNT}, "db", "net", []),
        "the same environment": ({"app": TERRAGRUNT}, "net", "net", []),
        "a unit that is not recorded": ({"prod/app": TERRAGRUNT}, "net", "db", []),
        "an edge to a declared unit": ({"prod/app": TERRAGRUNT, "net": tofu("net", terragrunt=True)}, "net", "net", []),
    },
)
def test_a_declared_terragrunt_unit_protects_the_directory_that_it_names(commits, source, named, leaving, users):
    commit = commits.of(source, app=f'dependency "it" {{\n  config_path = "../{named}"\n}}\n', net="", db="")
    assert list(of_dev(commits, commit).consumers(leaving)) == users


def from_repository(url):
    return replace(NET[0], inputs=InputRecord(sources={"/source": SourceRecord(S, "net", url)}))


@table(
    "document, directory, readers",
    {
        "its directory": (NET[0], "net", ["app"]),
        "another directory": (NET[0], "db", []),
        "the same path in another repository": (from_repository("file:///modules.git"), "net", []),
        "a script": (DB, "net", []),
        "a module without a recorded source": (replace(NET[0], inputs=InputRecord()), "net", []),
        "another kind with a source": (with_identity(NET[0], kind="OciImage"), "net", []),
    },
)
def test_a_declared_unit_of_the_same_environment_protects_a_terraform_directory(commits, document, directory, readers):
    commit = commits.of({"net": tofu("net")})
    units = check(unit("app", dependsOnDirectories=[directory]), unit("web"))
    prepared = SimpleNamespace(units=units, source=SimpleNamespace(commit=commit))
    assert [each.unit for each in declared_readers(commits.checkout(commit), prepared, document, None)] == readers


@table("is_own, readers", {"the project's own URL": (True, ["app"]), "another URL": (False, [])})
def test_a_symlink_is_only_resolved_for_a_module_of_the_projects_repository(world, is_own, readers):
    world.write("modules/net/main.tf", "")
    (world.root / "net").symlink_to("modules/net")
    source = SimpleNamespace(commit=world.commit(push=False))
    prepared = SimpleNamespace(units=check(unit("app", dependsOnDirectories=["modules/net"])), source=source)
    url = world.git("remote", "get-url", "origin") if is_own else "file:///modules.git"
    assert [each.unit for each in declared_readers(workspace(world), prepared, from_repository(url), None)] == readers


READER = applied("app", READS_NET)
SWITCHED = with_attempts(replace(desired("app", OTHER_KEY), unit=READER[0].unit), *READER)


@table(
    "app, needs",
    {
        "by name": (applied("app", USES_NET), {"net"}),
        "by directory": (READER, {"net"}),
        "by the directory of its last success": ((SWITCHED, READER[1]), {"net"}),
        "it never started": ((replace(READER[0], attempts=Attempts()), None), set()),
        "a namesake elsewhere": (applied("app", script(dependsOn=[{"unit": "net", "environment": "prod"}])), set()),
        "itself and a forgotten unit": (applied("app", script(dependsOn=["app", "gone"])), set()),
    },
)
def test_a_unit_needs_the_recorded_units_that_it_may_use(app, needs):
    state = snapshot(NET, app, (DB, None))
    assert recorded_producers(state.desired, state.observed)["app"] == needs


@table("leaving, needs", {"remaining": (set(), {"db"}), "leaving": ({"app"}, {"net"})})
def test_only_a_remaining_unit_needs_what_it_now_declares(leaving, needs):
    ledger = Ledger(snapshot(NET, applied("app", USES_NET), (DB, None)), lambda *_: {})
    assert current_producers(ledger, {"app": frozenset({"db", "new"})}, leaving)["app"] == needs


def test_a_producer_waits_until_its_last_leaving_consumer_is_gone():
    graph = LeavingGraph({"db": frozenset(), "app": frozenset({"db"}), "web": frozenset({"db"})}, {"db", "app", "web"})
    assert graph.wait("db") == {"app", "web"}
    assert [graph.complete(name, removed=True) for name in ("app", "web")] == [[], ["db"]]


@table("removed, awaited", {"removed": (True, set()), "retained": (False, {"web"})})
def test_a_producer_waits_through_a_consumer_only_if_that_is_retained(removed, awaited):
    graph = LeavingGraph({"db": frozenset(), "app": frozenset({"db"}), "web": frozenset({"app"})}, {"db", "app", "web"})
    graph.complete("app", removed=removed)
    assert graph.wait("db") == awaited


def test_leaving_units_in_a_cycle_do_not_wait_for_each_other():
    assert LeavingGraph({"a": frozenset({"b"}), "b": frozenset({"a"})}, {"a", "b"}).wait("a") == set()


def test_dependents_are_local_unless_one_is_in_another_environment():
    assert are_local([Consumer("app")])
    assert not are_local([Consumer("app"), Consumer("app", "prod")])
