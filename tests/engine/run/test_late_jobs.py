"""A job that is behind its branch stops if a newer commit undoes its work, and only then."""

from contextlib import ExitStack

import pytest

from nyl.core.structs import replace
from nyl.state.model.documents import LifecycleState
from tests.engine.builders import BREAKS_FOR_NOW
from tests.engine.rules.tables import REQUESTED, table
from tests.engine.run.late_jobs import Branch
from tests.support.worlds.declarations import from_unit


@pytest.fixture
def branch(world):
    with ExitStack() as cleanup:
        yield Branch(world, cleanup)


def unit(name, **spec):
    return lambda world: world.unit(name, **spec)


def app(version, **spec):
    return unit("app", values={"version": version}, **spec)


def file(path, text):
    return lambda world: world.write(path, text)


def without(path):
    return lambda world: world.remove(path)


def both(*edits):
    return lambda world: [edit(world) for edit in edits]


def reader(output):
    return unit("app", values={"host": from_unit("db", output)})


def lines(text):
    return file("data", "\n".join(text) + "\n")


DB = unit("db", writes={"host": "a", "replica": "b"})
CACHE = unit("cache", teardown=["true"])
NO_APP = without("units/app.yaml")
NO_CACHE = without("units/cache.yaml")
OTHER = unit("other")
BROKEN = unit("broken", files=3)
READS_DATA = unit("app", files=["data*"])
FINGERPRINT = unit("app", fingerprint=["cat", "data"])
VERSION = "reverts the change to app (spec.values.version)"
DATA = "reverts the change to app (data)"


@table(
    "deployed, job, later, objection",
    {
        "an unrelated merge": (app(1), [app(2)], [OTHER], ""),
        "a further change": (app(1), [app(2)], [app(3)], ""),
        "a revert": (app(1), [app(2)], [app(1)], VERSION),
        "a revert, then a second attempt": (app(1), [app(2)], [app(1), app(3)], VERSION),
        "a revert to an undeployed version": (app(1), [app(2), app(3)], [app(2)], VERSION),
        "a revert in an invalid project": (app(1), [app(2)], [both(BROKEN, app(1))], VERSION),
        "a removal": (app(1), [app(2)], [both(NO_APP, OTHER)], "no longer declares app"),
        "a removal, then a new version": (both(app(1), DB), [app(2)], [NO_APP, app(3)], ""),
        "an addition that stays": (DB, [app(1)], [app(2)], ""),
        "a reverted addition": (DB, [app(1)], [NO_APP, app(2)], "no longer declares app"),
        "a reverted addition in an invalid project": (DB, [app(1)], [both(BROKEN, NO_APP)], "no longer declares app"),
        "a disabled addition": (DB, [app(1)], [app(1, enabled=False), app(2)], "no longer declares app"),
        "an addition with a broken file": (
            DB,
            [app(1)],
            [file("units/app.yaml", "apiVersion: units.gitops.nyl/v1\nkind: [")],
            "",
        ),
        "a revert in a new unit": (DB, [app(1), app(2)], [app(1)], VERSION),
        "a new unit that had a predecessor": (DB, [app(1), NO_APP, app(2)], [app(1)], ""),
        "a reverted reference": (
            both(DB, reader("host")),
            [reader("replica")],
            [reader("host")],
            "reverts the change to app (spec.values.host.fromUnit.output)",
        ),
        "a reverted line": (both(READS_DATA, lines("a-b")), [lines("A-b")], [lines("A-B"), lines("a-B")], DATA),
        "a reverted line of a renamed file": (
            both(READS_DATA, lines("a---b")),
            [lines("A---b")],
            [both(without("data"), file("data2", "A\n-\n-\n-\nb\n")), file("data2", "a\n-\n-\n-\nb\n")],
            "reverts the change to app (data2)",
        ),
        "a reverted fingerprint": (
            both(FINGERPRINT, lines("a")),
            [lines("b")],
            [lines("a")],
            "reverts the change to app",
        ),
        "a fingerprint of an undeployed commit": (
            both(FINGERPRINT, lines("a")),
            [lines("b"), lines("c")],
            [lines("b")],
            "reverts the change to app",
        ),
        "a reverted line that a fingerprint reads": (
            both(FINGERPRINT, lines("a-b")),
            [lines("A-b")],
            [lines("A-B"), lines("a-B")],
            DATA,
        ),
        "a file that the fingerprint does not read": (
            both(FINGERPRINT, lines("a")),
            [file("README", "new"), lines("b")],
            [both(without("README"), lines("c"))],
            "",
        ),
        "a fingerprint in an invalid project": (both(FINGERPRINT, lines("a")), [lines("b")], [BROKEN], ""),
        "a teardown that stays": (both(DB, CACHE), [NO_CACHE], [OTHER], ""),
        "a reverted teardown": (both(DB, CACHE), [NO_CACHE], [CACHE, NO_CACHE], "declares cache again"),
        "a later Retain": (
            both(DB, CACHE),
            [NO_CACHE],
            [unit("cache", teardown=["true"], deletionPolicy="Retain"), NO_CACHE],
            "retains cache",
        ),
        "a later rename": (
            both(DB, CACHE),
            [NO_CACHE],
            [unit("store", movedFrom="cache")],
            "keeps cache under another name",
        ),
        "a removed environment": (app(1), [app(2)], [without("environments/dev.yaml")], "no longer declares dev"),
    },
)
def test_a_newer_commit_that_undoes_the_work_stops_the_job(branch, deployed, job, later, objection):
    assert branch.deploy(deployed).start_job(*job).merge(*later).objection() == objection


def test_a_version_before_the_deployed_one_is_a_new_change(branch):
    branch.merge(app(0)).deploy(app(1)).start_job(app(2)).merge(app(0))
    assert branch.objection() == ""


def test_a_revert_counts_after_the_change_has_failed(branch):
    branch.deploy(app(1)).deploy(app(2), outcomes={"app": BREAKS_FOR_NOW}).merge(app(1))
    assert branch.objection() == VERSION


def test_a_unit_that_runs_only_for_its_producer_has_no_change_to_revert(branch):
    branch.deploy(both(DB, reader("host")))
    branch.start_job(unit("db", writes={"host": "new", "replica": "b"})).merge(reader("replica"), reader("host"))
    assert branch.objection() == ""


def test_a_blocked_unit_counts_as_work_if_its_producer_runs(branch):
    branch.deploy(OTHER).start_job(both(DB, reader("host"))).merge(NO_APP)
    assert branch.objection() == "no longer declares app"
    assert branch.tip(only=frozenset({"db"})) is not None
    assert branch.tip(only=frozenset({"app"})) is None


def test_a_job_without_work_or_at_the_tip_is_not_limited(branch):
    assert branch.start_job(app(1)).tip() is None
    assert branch.deploy().merge(app(2)).tip() is None


def test_a_teardown_is_not_checked_if_the_job_does_not_decide_on_it(branch):
    branch.deploy(both(DB, CACHE)).start_job(NO_CACHE).merge(CACHE)
    assert branch.tip(only=frozenset({"db"})) is None
    cache = branch.estate.state.desired["cache"]
    branch.estate.hold("cache")
    assert branch.tip() is None
    branch.estate.record(replace(cache, lifecycle=LifecycleState.DELETING, deletion=REQUESTED))
    assert branch.tip() is None


def test_an_invalid_tip_forbids_every_destruction(branch):
    tip = branch.start_job(app(1)).merge(BROKEN).tip()
    assert tip.deletion_refusal.endswith("which is invalid")
    assert tip.destruction_refusal("app") == tip.deletion_refusal


def test_a_valid_tip_forbids_destruction_only_in_the_units_that_it_changes(branch):
    chart = unit("chart", fingerprint=["cat", "data"], values={"host": from_unit("db", "host")})
    branch.deploy(both(DB, CACHE, chart, lines("a"), reader("host")))
    tip = branch.start_job(unit("queue")).merge(both(NO_CACHE, reader("replica"), file("README", "new"))).tip()
    assert tip.deletion_refusal == ""
    assert [name for name in ("db", "cache", "chart", "app") if tip.destruction_refusal(name)] == ["cache", "app"]


def test_a_reverted_rename_stops_a_job_without_other_work(branch):
    branch.renames = {"cache": "store"}
    branch.deploy(unit("store")).merge(CACHE, NO_CACHE)
    assert branch.objection() == "renames store back to cache"
