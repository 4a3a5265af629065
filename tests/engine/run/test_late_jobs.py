"""A job that is behind its branch stops if a newer commit undoes its work, and only then."""

from contextlib import ExitStack

import pytest

from nyl.core.structs import replace
from nyl.engine.rules.executions.run_rules import RunRules
from nyl.state.model.documents import LifecycleState
from tests.engine.builders import BREAKS_FOR_NOW, KEY, S
from tests.engine.rules.tables import REQUESTED, table
from tests.engine.run.late_jobs import Branch
from tests.support.process.git_processes import GitRecorder
from tests.support.worlds.declarations import from_unit, resource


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


def submodule(digit):
    def edit(world):
        (world.root / "vendor").mkdir(exist_ok=True)
        world.git("update-index", "--add", "--cacheinfo", f"160000,{digit * 40},vendor")

    return edit


DB = unit("db", writes={"host": "a", "replica": "b"})
CACHE = unit("cache", teardown=["true"])
NO_APP = without("units/app.yaml")
NO_CACHE = without("units/cache.yaml")
OTHER = unit("other")
BROKEN = unit("broken", files=3)
READS_DATA = unit("app", files=["data*"])
FINGERPRINT = unit("app", fingerprint=["cat", "data"])
NO_DRIVER = file("units/plugin.yaml", resource("units.example.com/v1", "Plugin", "plugin", {}))
OLD_README = file("README", "old\n")
NEW_README = file("README", "new\n")
VERSION = "reverts the change to app (spec.values.version)"
DATA = "reverts the change to app (data)"


@table(
    "deployed, job, later, objection",
    {
        "an unrelated merge": (app(1), [app(2)], [OTHER], ""),
        "a further change": (app(1), [app(2)], [app(3)], ""),
        "the removal of a unit that does not run": (both(app(1), CACHE), [app(2)], [NO_CACHE], ""),
        "a revert": (app(1), [app(2)], [app(1)], VERSION),
        "a revert, then a second attempt": (app(1), [app(2)], [app(1), app(3)], VERSION),
        "a revert to an undeployed version": (app(1), [app(2), app(3)], [app(2)], VERSION),
        "a revert to a version before a removal": (both(app(1), DB), [app(2), NO_APP, app(3)], [app(2)], VERSION),
        "a field that a later commit drops": (both(app(1), DB), [NO_APP, app(2)], [unit("app")], ""),
        "a tip whose driver is not installed": (app(1), [app(2)], [NO_DRIVER], ""),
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
        "a revert in a new unit": (DB, [app(1), app(2), app(3)], [app(1)], VERSION),
        "a new unit's field, dropped in an invalid project": (DB, [app(1)], [both(BROKEN, unit("app"))], VERSION),
        "a new unit that had a predecessor": (DB, [app(1), NO_APP, app(2)], [app(1)], ""),
        "a reverted reference": (
            both(DB, reader("host")),
            [reader("replica")],
            [reader("host")],
            "reverts the change to app (spec.values.host.fromUnit.output)",
        ),
        "a reverted line": (both(READS_DATA, lines("a-b")), [lines("A-b")], [lines("A-B"), lines("a-B")], DATA),
        "a reverted line after a removal": (
            both(READS_DATA, DB, lines("a-b")),
            [lines("A-b")],
            [lines("A-B"), NO_APP, both(READS_DATA, lines("a-B"))],
            DATA,
        ),
        "a reverted line of a renamed file": (
            both(READS_DATA, lines("a---b")),
            [lines("A---b")],
            [both(without("data"), file("data2", "A\n-\n-\n-\nb\n")), file("data2", "a\n-\n-\n-\nb\n")],
            "reverts the change to app (data2)",
        ),
        "a deleted file that returns, then a second attempt": (
            both(READS_DATA, lines("a"), file("data2", "b")),
            [without("data2")],
            [file("data2", "b"), without("data2")],
            "reverts the change to app (data2)",
        ),
        "a reverted file that the unit does not read": (
            both(app(1), OLD_README),
            [both(app(2), NEW_README)],
            [both(app(3), OLD_README)],
            "",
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
        "a file that was changed without the fingerprint": (
            both(FINGERPRINT, lines("a"), OLD_README),
            [lines("b"), NEW_README, lines("c")],
            [both(OLD_README, lines("d"))],
            "",
        ),
        "a file that is reverted without the fingerprint": (
            both(FINGERPRINT, lines("a"), OLD_README),
            [both(NEW_README, lines("b"))],
            [lines("c"), OLD_README],
            "",
        ),
        "a file that is reverted where the fingerprint cannot run": (
            both(FINGERPRINT, lines("a"), OLD_README),
            [both(NEW_README, lines("b"))],
            [both(BROKEN, OLD_README, app(2, fingerprint=["cat", "data"]))],
            "",
        ),
        "a submodule beside a fingerprint": (
            both(FINGERPRINT, lines("a"), submodule("1")),
            [both(lines("b"), submodule("2"))],
            [both(lines("c"), submodule("3"))],
            "",
        ),
        "a new unit with a fingerprint": (DB, [both(FINGERPRINT, lines("a"))], [lines("b")], ""),
        "a fingerprint in an invalid project": (both(FINGERPRINT, lines("a")), [lines("b")], [BROKEN], ""),
        "a teardown that stays": (both(DB, CACHE), [NO_CACHE], [OTHER], ""),
        "a reverted teardown": (both(DB, CACHE), [NO_CACHE], [CACHE, NO_CACHE], "declares cache again"),
        "a later Retain": (
            both(DB, CACHE),
            [NO_CACHE],
            [unit("cache", teardown=["true"], deletionPolicy="Retain"), NO_CACHE],
            "retains cache",
        ),
        "a later Retain of a unit without a teardown": (
            both(DB, unit("cache")),
            [NO_CACHE],
            [unit("cache", deletionPolicy="Retain"), NO_CACHE],
            "declares cache again",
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


@pytest.mark.slow
def test_a_return_to_a_field_of_a_deployed_hotfix_is_a_revert(branch):
    branch.merge(app(0)).deploy(app(1))
    branch.world.git("reset", "-q", "--hard", "HEAD^")
    branch.start_job(app(2)).merge(app(1, arguments=["new"]), app(3))
    assert branch.objection() == VERSION


@pytest.mark.slow
def test_a_version_before_the_deployed_one_is_a_new_change_even_after_a_rebase(branch):
    branch.merge(app(0)).deploy(app(1))
    branch.estate.record(replace(branch.estate.state.desired["app"], source_commit=S))
    assert branch.start_job(app(2)).merge(app(0)).objection() == ""


def test_the_search_for_reverts_ends_at_the_deployed_commit_even_if_its_key_has_changed(branch):
    state = branch.merge(app(0)).deploy(app(1)).estate.state
    receipt = replace(state.observed["app"].receipt, execution_key=KEY)
    branch.estate.record(
        replace(state.desired["app"], execution_key=KEY), replace(state.observed["app"], receipt=receipt)
    )
    assert branch.start_job(app(2)).merge(app(0)).objection() == ""


@pytest.mark.slow
def test_a_revert_counts_if_the_deployed_document_was_not_kept(branch):
    branch.deploy(app(1))
    branch.estate.record(replace(branch.estate.state.desired["app"], execution_key=KEY))
    assert branch.start_job(app(2)).merge(app(1)).objection() == "reverts the change to app"


def test_a_further_change_is_no_revert_if_the_deployed_document_was_not_kept(branch):
    branch.deploy(app(1))
    branch.estate.record(replace(branch.estate.state.desired["app"], execution_key=KEY))
    assert branch.start_job(app(2)).merge(app(3)).objection() == ""


def test_a_job_without_changes_of_its_own_reads_no_history(branch):
    recorder = GitRecorder.install(branch.world.tmp / "recorder")
    branch.world.environ.update(recorder.environ(branch.world.environ["PATH"]))
    branch.deploy(app(1)).merge(OTHER)
    branch.rules = RunRules("a later run", reapplied=frozenset({"app"}))
    recorder.forget()
    assert branch.tip() is not None
    assert "diff-tree" not in recorder.subcommands()


@pytest.mark.slow
def test_a_revert_counts_after_the_change_has_failed(branch):
    branch.deploy(app(1)).deploy(app(2), outcomes={"app": BREAKS_FOR_NOW}).merge(app(1))
    assert branch.objection() == VERSION


@pytest.mark.slow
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
    assert tip.resource_deletion_refusal("app") == tip.deletion_refusal


def test_an_invalid_tip_causes_a_warning(branch):
    tip = branch.start_job(app(1)).merge(BROKEN).tip()
    [warning] = tip.warnings
    assert f"is behind {tip.commit}, which is invalid, so this run removes no unit from dev" in warning.message


def test_a_valid_tip_forbids_destruction_only_in_the_units_that_it_changes(branch):
    chart = unit("chart", fingerprint=["cat", "data"], values={"host": from_unit("db", "host")})
    branch.deploy(both(DB, CACHE, chart, lines("a"), reader("host")))
    tip = branch.start_job(unit("queue")).merge(both(NO_CACHE, reader("replica"), file("README", "new"))).tip()
    assert tip.deletion_refusal == ""
    assert [name for name in ("db", "cache", "chart", "app") if tip.resource_deletion_refusal(name)] == ["cache", "app"]


def test_a_fingerprint_that_fails_forbids_destruction(branch):
    tip = branch.start_job(both(FINGERPRINT, DB)).merge(NEW_README).tip()
    assert [name for name in ("db", "app") if tip.resource_deletion_refusal(name)] == ["app"]


def test_a_reverted_rename_stops_a_job_without_other_work(branch):
    branch.renames = {"cache": "store"}
    branch.deploy(unit("store")).merge(CACHE, NO_CACHE)
    assert branch.objection() == "renames store back to cache"


def guarded(**approval):
    return app(2, plan=["true"], approval={"mode": "manual", **approval})


@table(
    "job, later, stops",
    {
        "added": (app(2, plan=["true"]), [guarded()], True),
        "added in an invalid project": (app(2), [both(BROKEN, guarded())], True),
        "extended to every change": (guarded(bind="plan", when="destructive"), [guarded(bind="plan")], True),
        "bound to the plan": (guarded(), [guarded(bind="plan")], True),
        "with a digest": (guarded(bind="plan"), [guarded(bind="plan", requireDigest=True)], True),
        "written another way": (app(2, approval="manual"), [guarded()], False),
        "relaxed": (guarded(bind="plan"), [guarded(bind="plan", when="destructive")], False),
        "added and removed again": (app(2), [app(2, approval="manual"), app(2)], False),
        "added to a unit that does not run": (app(2), [unit("other", approval="manual")], False),
    },
)
def test_a_late_job_stops_for_a_stricter_approval(branch, job, later, stops):
    branch.deploy(both(app(1), OTHER)).start_job(job).merge(*later)
    assert branch.objection() == ("changes `spec.approval` of app" if stops else "")
