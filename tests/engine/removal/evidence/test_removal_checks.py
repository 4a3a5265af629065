"""A leaving unit is kept unless the source's history asks for its teardown."""

from typing import Any

import pytest

from tests.support.worlds.pipeline import PATH, declare_path
from tests.support.worlds.world import World

RETAIN = {"deletionPolicy": "Retain"}
FILE = "units/db.yaml"


def db(world: World, **spec: Any) -> World:
    return world.unit("db", teardown=["true"], **spec)


def start(world: World, **spec: Any) -> str:
    return world.environment(**spec).unit("web").initialise().git("rev-parse", "HEAD")


@pytest.mark.slow
def test_the_recorded_retain_outlasts_an_older_declaration(world: World) -> None:
    start(world)
    old = db(world, enabled=False).commit()
    db(world, **RETAIN).commit()
    world.reconcile()
    world.git("checkout", "-q", old)
    assert world.plan("--source", old).verdicts()["db"] == "retain"


@pytest.mark.slow
@pytest.mark.parametrize(("is_merged_first", "verdict"), [(False, "teardown"), (True, "retain")])
def test_a_branch_is_planned_as_its_squash_merge(world: World, is_merged_first: bool, verdict: str) -> None:
    start(db(world))
    world.reconcile()
    world.git("switch", "-qc", "branch")
    db(world, **RETAIN).commit(branch="main" if is_merged_first else "branch")
    world.remove(FILE).commit(branch="branch")
    clone = world.clone("ci", "--depth=1", "--branch=branch")
    assert world.plan("--base", "main", cwd=clone).verdicts()["db"] == verdict


def rewrite(world: World, onto: str) -> None:
    world.git("reset", "-q", "--hard", onto)
    world.write("README", "unrelated").commit(push=False)
    world.git("push", "-qf", "origin", "main")


@pytest.mark.slow
@pytest.mark.parametrize("is_pruned", [False, True])
def test_a_force_push_does_not_tear_down_the_unit_that_it_drops(world: World, is_pruned: bool) -> None:
    base = start(world)
    db(world).commit()
    world.reconcile()
    rewrite(world, base)
    if is_pruned:
        world.git("gc", "-q", "--prune=now", cwd=world.origin)
    clone = world.clone("ci", "--depth=1")
    for run in (world.plan(cwd=clone), world.reconcile("--allow-teardown", cwd=clone)):
        (kept,) = (each for each in run.diagnostics if each["code"] == "NYL-TEARDOWN-SKIPPED")
        assert "`nyl teardown -e dev --unit db`" in kept["fix"]
        assert run.verdicts()["db"] in ("retain", "retained")
    assert world.report("teardown", "-e", "dev", "--unit", "db").verdicts() == {"db": "removed"}


@pytest.mark.slow
def test_a_removal_before_the_merge_base_does_not_count(world: World) -> None:
    start(db(world))
    world.reconcile()
    removal = world.remove(FILE).commit()
    world.reconcile(exits=2)
    db(world).commit()
    world.reconcile()
    rewrite(world, removal)
    assert world.reconcile("--allow-teardown").verdicts()["db"] == "retained"


@pytest.mark.slow
def test_a_rollback_asks_for_a_teardown_but_a_hotfix_does_not(world: World) -> None:
    base = start(db(world, enabled=False), protectedRefs=["main", "hotfix"])
    db(world).commit()
    world.reconcile()
    assert world.reconcile("--source", base, exits=2).verdicts()["db"] == "pending-teardown"
    world.git("switch", "-qc", "hotfix", base)
    fix = world.unit("web", script="true").commit(branch="hotfix")
    world.git("switch", "-q", "main")
    assert world.reconcile("--source", "hotfix", "--allow-teardown").verdicts()["db"] == "retained"
    assert world.reconcile("--drop-hotfix", fix, "--end-rollback").verdicts()["db"] == "current"
    assert world.reconcile("--source", base, "--allow-teardown").verdicts()["db"] == "removed"


def hotfix(world: World, base: str) -> Any:
    """Deploy a new commit on the branch `hotfix`, which starts at `base`."""
    if not world.git("branch", "--list", "hotfix"):
        world.git("branch", "hotfix", base)
    world.git("switch", "-q", "hotfix")
    world.write("fix", world.git("rev-parse", "HEAD")).commit(branch="hotfix")
    world.git("switch", "-q", "main")
    return world.reconcile("--source", "hotfix", "--allow-teardown")


def spare(world: World, **spec: Any) -> str:
    """Deploy `db`, then a hotfix that lacks it. Return the commit that the hotfix starts at."""
    base = start(world, protectedRefs=["main", "hotfix"])
    world.unit("db", **spec).commit()
    world.reconcile()
    run = hotfix(world, base)
    assert run.verdicts()["db"] == "retained"
    assert ("NYL-TEARDOWN-SKIPPED" in run.codes) == ("teardown" in spec)
    assert "NYL-UNIT-RELEASED" not in run.codes
    world.forget()
    return base


@pytest.mark.slow
def test_a_hotfix_does_not_make_a_one_off_script_run_twice(world: World) -> None:
    spare(world)
    assert world.reconcile().verdicts()["db"] == "current"
    assert world.ran() == []
    assert "sparedSince" not in world.stored("desired/units/db.yaml", "desired")


@pytest.mark.long
def test_a_spared_unit_leaves_when_a_later_commit_removes_it(world: World) -> None:
    base = spare(world, teardown=["true"])
    assert hotfix(world, base).verdicts()["db"] == "retained"
    assert world.reconcile("--source", base, "--allow-teardown").verdicts()["db"] == "retained"
    world.remove(FILE).commit()
    clone = world.clone("ci", "--depth=1")
    assert world.plan("--fail-on-leaving", cwd=clone, exits=None).verdicts()["db"] == "teardown"
    assert "NYL-PLAN-UNITS-LEAVING" in world.reconcile(cwd=clone, exits=2).codes
    assert world.reconcile("--allow-teardown", cwd=clone).verdicts()["db"] == "removed"


@pytest.mark.slow
def test_a_spared_unit_gets_the_retain_that_precedes_its_removal(world: World) -> None:
    spare(world, teardown=["true"])
    db(world, **RETAIN).commit()
    world.remove(FILE).commit()
    assert world.reconcile("--allow-teardown").verdicts()["db"] == "retained"
    assert world.report("teardown", "-e", "dev", "--all").verdicts()["db"] == "released"


@pytest.mark.slow
def test_a_tombstone_that_an_earlier_release_retained_again_is_not_spared(world: World) -> None:
    spare(world, teardown=["true"])
    world.edit_state("desired/units/db.yaml", r"(?m)^(resolvedSpec:)$", r"\1\n  deletionPolicy: Retain")
    world.remove(FILE).commit()
    assert world.reconcile("--allow-teardown").verdicts()["db"] == "retained"


@pytest.mark.slow
def test_a_spared_unit_follows_a_rename_that_it_missed(world: World) -> None:
    spare(world, teardown=["true"])
    world.remove(FILE).unit("store", teardown=["true"], movedFrom="db").commit()
    world.unit("store", teardown=["true"]).commit()
    uid = world.stored("desired/units/db.yaml", "desired")["unit"]["uid"]
    assert "db" not in world.reconcile().verdicts()
    assert world.stored("desired/units/store.yaml", "desired")["unit"]["uid"] == uid


@pytest.mark.slow
@pytest.mark.parametrize(("policy", "verdict"), [({}, "removed"), (RETAIN, "released")])
def test_tearing_down_the_environment_reads_a_spared_units_policy_from_its_branch(
    world: World, policy: dict[str, str], verdict: str
) -> None:
    start(world, allowUnprotectedSource=True)
    world.git("switch", "-qc", "trial")
    db(world).commit(branch="trial")
    world.reconcile()
    db(world, script="true", **policy).commit(branch="trial")
    world.git("switch", "-q", "main")
    world.write("README", "unrelated").commit()
    assert world.reconcile("--allow-teardown").verdicts()["db"] == "retained"
    assert world.report("teardown", "-e", "dev", "--all").verdicts()["db"] == verdict


def select(world: World, how: str, commit: str) -> tuple[str, ...]:
    """Make staging run a commit, and return the options of its reconcile."""
    if how == "promotion":
        world.reconcile("--source", commit, "--allow-teardown")
        world.nyl("promote", PATH, "--revision", commit, "--reason", "test")
    if how == "pin":
        world.environment("staging", source={"revision": "main", "commit": commit}).commit()
    return ("-e", "staging", "--source", commit) if how == "override" else ("-e", "staging")


@pytest.mark.slow
@pytest.mark.parametrize(("how", "is_removed_too"), [("promotion", False), ("pin", True), ("override", True)])
def test_a_retain_in_the_checkout_counts_in_every_rollback(world: World, how: str, is_removed_too: bool) -> None:
    world.environment().environment("staging")
    if how == "promotion":
        declare_path(world, values={}).environment("staging", source={"fromPromotion": {"path": PATH}})
    first = world.unit("web").initialise("dev", "staging").git("rev-parse", "HEAD")
    world.reconcile(*select(world, how, first))
    second = world.unit("db", teardown=["echo", "{{ environment.metadata.name }}"]).commit()
    world.reconcile(*select(world, how, second))
    rollback = select(world, how, first)
    assert "commit `deletionPolicy: Retain` for it to keep it" in str(world.reconcile(*rollback, exits=2).diagnostics)
    db(world, **RETAIN).commit()
    if is_removed_too:
        world.remove(FILE).commit()
    assert world.reconcile(*rollback, "--allow-teardown").verdicts("staging")["db"] == "retained"


@pytest.mark.slow
def test_an_outdated_checkout_does_not_restore_a_retain(world: World) -> None:
    old = start(db(world, **RETAIN), source={"revision": "main"})
    world.reconcile()
    db(world).commit()
    world.remove(FILE).commit()
    world.git("checkout", "-q", old)
    assert world.reconcile("--allow-teardown").verdicts()["db"] == "removed"


def test_a_removal_needs_no_commit_in_the_checkout(world: World) -> None:
    start(db(world), source={"revision": "main"})
    world.reconcile()
    world.remove(FILE).commit()
    world.git("checkout", "-q", "--orphan", "unborn")
    assert world.plan().verdicts()["db"] == "teardown"


@pytest.mark.slow
@pytest.mark.parametrize("is_added_on_the_branch", [False, True])
def test_a_removal_on_the_diverged_side_tears_the_unit_down(world: World, is_added_on_the_branch: bool) -> None:
    base = start(world if is_added_on_the_branch else db(world), allowUnprotectedSource=True)
    db(world, script="true").commit(branch="feature")
    world.reconcile()
    world.git("reset", "-q", "--soft", base)
    world.commit("Squash")
    world.remove(FILE).commit()
    clone = world.clone("ci", "--depth=1")
    assert world.reconcile("--allow-teardown", cwd=clone).verdicts()["db"] == "removed"
