"""A unit's own inputs are compared with a plan or a receipt without running its producers."""

from contextlib import ExitStack
from types import SimpleNamespace

import pytest

from nyl.core.structs import replace
from nyl.engine.prepare.environments.promotions import Promotions
from nyl.engine.rules.commits.ancestry import UnitVersion
from nyl.engine.run.own_inputs import own_inputs, recorded_values, unit_version
from nyl.project.units import UnitAddress
from nyl.state.model.documents import InputFile, InputRecord
from tests.engine.builders import COMMAND, KEY, Estate, observed, snapshot
from tests.engine.run.late_jobs import Branch
from tests.support.worlds.declarations import from_unit
from tests.support.worlds.world import World

HOST = "/values/host"


def declare(world):
    world.unit("db", writes={"host": "a"}).unit("app", values={"host": from_unit("db", "host")})
    world.unit("chart", fingerprint=["echo", "1"])


@pytest.fixture(scope="module")
def job(tmp_path_factory):
    """A job whose units are all deployed. Tests must not change it."""
    with ExitStack() as cleanup:
        yield Branch(World(tmp_path_factory.mktemp("own-inputs")), cleanup).deploy(declare)


def ledger(desired, known):
    return Estate(state=snapshot((desired, known))).ledger()


def documents(job, name):
    return job.estate.state.desired[name], job.estate.state.observed[name]


def test_a_driver_that_completes_specs_has_a_fingerprint(job):
    db = job.own.prepared.units["db"]
    assert not job.own.has_fingerprint(db)
    completing = replace(db, driver=SimpleNamespace(complete=None))
    assert replace(job.own.prepared, units={"db": completing}).has_fingerprint("db")


def test_the_values_of_other_references_give_no_digest(job):
    app = job.own.prepared.units["app"]
    assert job.own.digest(app, {HOST: "a"}) == job.own.digest(app, None)
    assert job.own.digest(app, {}) is None


def test_an_unevaluated_fingerprint_depends_on_the_whole_tree(job):
    other = replace(job.own, objects=SimpleNamespace(resolve=lambda *_: "another tree"))
    units = job.own.prepared.units
    assert [name for name, unit in units.items() if other.digest(unit, None) != job.own.digest(unit, None)] == ["chart"]


def test_no_fingerprint_runs_without_slots(job):
    own = own_inputs(job.invocation, job.own.prepared, None, Promotions())
    assert own.inputs(own.prepared.units["chart"], {}) is None


@pytest.mark.parametrize(("has_slots", "expected"), [(True, "rendered"), (False, "cached")])
def test_a_spec_is_rendered_only_with_slots(job, has_slots, expected):
    driver = SimpleNamespace(complete=lambda *_: "rendered", recall=lambda *_: "cached")
    rendered = replace(job.own.prepared.rendered, source_project=object())
    prepared = replace(job.own.prepared, rendered=rendered)
    own = own_inputs(job.invocation, prepared, job.slots if has_slots else None, Promotions())
    assert own.complete(replace(prepared.units["db"], driver=driver), {}) == expected


def test_evaluators_share_their_fingerprints(job):
    shared = {}
    own = own_inputs(job.invocation, job.own.prepared, job.slots, Promotions(), shared)
    own.evaluate(own.prepared.units["chart"], {})
    assert len(shared) == 1


def test_an_unused_file_is_not_part_of_a_version():
    files = (InputFile("used", KEY, False, ""), InputFile("unused", KEY, False, "", unused=True))
    assert list(unit_version(COMMAND, {}, InputRecord(files=files)).files) == [("", "used")]


def test_a_unit_is_deployed_in_the_version_of_its_receipt(job):
    state = ledger(*documents(job, "app"))
    assert job.own.is_deployed("app", state)
    assert job.own.deployed_version("app", state) == job.own.version("app")


def test_a_unit_without_a_receipt_or_a_desired_document_is_new(job):
    desired, known = documents(job, "db")
    for state in (ledger(desired, None), ledger(desired, observed("db")), ledger(None, known)):
        assert not job.own.is_deployed("db", state)
        assert job.own.deployed_version("db", state) == UnitVersion()


def test_the_version_of_a_receipt_with_another_key_is_unknown(job):
    desired, known = documents(job, "db")
    state = ledger(desired, replace(known, receipt=replace(known.receipt, execution_key=KEY)))
    assert not job.own.is_deployed("db", state)
    assert job.own.deployed_version("db", state) is None


def test_the_version_of_another_kind_is_unknown(job):
    desired, known = documents(job, "db")
    identity = replace(desired.unit, kind="Terraform")
    state = ledger(replace(desired, unit=identity), replace(known, unit=identity))
    assert job.own.deployed_version("db", state) is None


@pytest.mark.parametrize(("derived", "is_deployed"), [((UnitAddress("db"),), True), ((), False)])
def test_a_dependency_that_the_receipt_lacks_is_a_change_unless_it_is_derived(job, derived, is_deployed):
    prepared = job.own.prepared
    app = prepared.units["app"]
    spec = {**app.rendered.spec, "dependsOn": [{"unit": "db", "rerun": True}]}
    app = replace(app, rendered=replace(app.rendered, spec=spec, derived=derived))
    own = replace(job.own, prepared=replace(prepared, units={"app": app}))
    assert own.is_deployed("app", job.estate.ledger()) is is_deployed


def test_recorded_values_apply_only_to_unchanged_references(job):
    app = job.own.prepared.units["app"]
    recorded = job.estate.state.desired["app"]
    assert recorded_values(app, recorded) == {HOST: "host-of-db"}
    assert recorded_values(app, replace(recorded, spec={"values": {"host": from_unit("db", "replica")}})) is None
    assert recorded_values(app, replace(recorded, spec={})) is None


def test_an_unrecorded_unit_has_values_only_if_it_needs_none(job):
    units = job.own.prepared.units
    assert recorded_values(units["db"], None) == {}
    assert recorded_values(units["app"], None) is None
