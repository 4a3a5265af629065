"""`nyl plan --worktree` in environments that deploy only reviewed commits."""

from pathlib import Path
from typing import Any

import pytest

from tests.support.manual import run_script
from tests.support.worlds.declarations import resource
from tests.support.worlds.world import World

UNTRACKED = "notes/private.txt"


@pytest.fixture
def world(tmp_path: Path) -> World:
    """`db` is deployed to a protected environment. An edit of it and an untracked file are not committed."""
    world = resize(World(tmp_path).environment(), "small").initialise()
    world.reconcile()
    return resize(world, "large", approval="manual").write(UNTRACKED, "never pushed").forget()


def resize(world: World, size: str, **spec: Any) -> World:
    return world.unit("db", script=f": {size}", plan=f"echo {size}", **spec)


def remote_contents(world: World) -> tuple[dict[str, str], str]:
    """Return the remote's refs and all of its objects, including unreachable ones."""
    return world.refs(), world.git("cat-file", "--batch-all-objects", "--batch-check", cwd=world.origin)


def saved_plan(world: World) -> tuple[Path, str, str]:
    """Plan the working tree, and return the plan file, the snapshot and the value for --approve."""
    plan = world.plan("--worktree")
    file = world.tmp / "plan.json"
    file.write_text(plan.stdout)
    return file, plan.environment()["source"], f"db={plan.unit('db')['changeDigest']}"


@pytest.mark.parametrize("options", [(), ("--local",)], ids=["remote", "local"])
def test_a_protected_environment_plans_uncommitted_changes_and_pushes_nothing(
    world: World, options: tuple[str, ...]
) -> None:
    before = remote_contents(world)

    plan = world.plan("--worktree", *options)

    assert "large" in plan.unit("db")["changes"]
    assert "nyl/dev/observed" not in plan.stderr
    assert (remote_contents(world), world.ran()) == (before, [])


@pytest.mark.parametrize("kind", ["revision", "pinned", "promoted", "without state"])
def test_the_working_tree_replaces_any_source(tmp_path: Path, kind: str) -> None:
    world = World(tmp_path).environment().unit("db")
    sources = {
        "pinned": {"revision": "main", "commit": world.commit()},
        "promoted": {"fromPromotion": {"path": "release"}},
    }
    path = {"from": {"environment": "dev"}, "to": {"environment": "prod"}}
    if kind == "promoted":
        world.write("release.yaml", resource("gitops.nyl/v1", "PromotionPath", "release", path))
    world.environment("prod", source=sources.get(kind, {"revision": "main"}))
    world.initialise("dev" if kind == "without state" else "prod").unit("app")
    before = remote_contents(world)

    plan = world.plan("-e", "prod", "--worktree", "--preview")

    assert plan.verdicts("prod") == {"app": "execute", "db": "execute"}
    assert remote_contents(world) == before


def test_the_plan_deploys_nothing_that_is_not_merged(world: World) -> None:
    file, snapshot, approval = saved_plan(world)
    permissions = (("--plan", file), ("--shown", file), ("--approve", approval))
    before = remote_contents(world)

    for source in (("--worktree",), ("--source", snapshot), ("--source", f"refs/nyl-worktrees/{snapshot}")):
        assert "NYL-SOURCE-UNREACHABLE" in world.reconcile(*source, "--approve", approval, exits=1).codes
    for permission in permissions:
        assert "NYL-SOURCE-UNREACHABLE" in world.reconcile("--worktree", *permission, exits=1).codes
    assert remote_contents(world) == before

    for permission in permissions:
        world.reconcile(*permission, exits=None)

    _, objects = remote_contents(world)
    assert snapshot not in objects
    assert world.git("hash-object", UNTRACKED) not in objects
    assert world.ran() == []


def test_the_plan_approves_only_the_same_edit_once_it_is_merged(world: World) -> None:
    file, _, approval = saved_plan(world)
    resize(world.remove(UNTRACKED), "huge", approval="manual").commit()

    for permission in (("--plan", file), ("--shown", file), ("--approve", approval)):
        world.reconcile(*permission, exits=(1, 2))
    assert world.ran() == []

    resize(world, "large", approval="manual").commit()
    assert world.reconcile("--approve", approval).verdicts() == {"db": "executed"}
    assert not world.git("log", "--all", "--format=%H", "--", UNTRACKED, cwd=world.origin)


def test_a_failed_plan_suggests_planning_the_working_tree_again(world: World) -> None:
    plan = world.unit("db", plan="exit 1", script=": edited").plan("--worktree", exits=1)

    [failure] = (each for each in plan.diagnostics if each["code"] == "NYL-PLAN-FAILED")
    assert "`nyl plan -e dev --worktree`" in failure["fix"]


@pytest.mark.parametrize("is_allowed", [False, True])
def test_a_report_suggests_deploying_the_snapshot_only_where_that_is_allowed(world: World, is_allowed: bool) -> None:
    world.unit("app", script="exit 1").commit()
    world.reconcile(exits=3)
    report = world.tmp / "plan.md"

    plan = world.environment(allowUnprotectedSource=is_allowed).plan("--worktree", "--report", f"markdown:{report}")

    [retry] = (each["fix"] for each in plan.diagnostics if each.get("unit") == "app")
    assert "nyl reconcile" in retry
    assert ("--worktree" in retry) is is_allowed
    assert ("nyl reconcile -e dev --worktree \\" in report.read_text()) is is_allowed


def test_a_plain_plan_suggests_worktree_without_the_setting(world: World) -> None:
    [notice] = world.plan().diagnostics

    assert notice["fix"] == "commit the changes, or plan with --worktree"


@pytest.mark.parametrize(
    ("is_allowed", "advice"), [(False, "Merge the branch"), (True, "nyl reconcile -e dev --worktree")]
)
def test_the_summary_suggests_a_step_that_the_environment_allows(world: World, is_allowed: bool, advice: str) -> None:
    resize(world, "large").environment(allowUnprotectedSource=is_allowed)

    output = run_script("nyl plan -e dev --worktree", world.project, world.environ)

    assert advice in output
    assert ("nyl reconcile" in output) is is_allowed


@pytest.mark.parametrize("selection", ["-e dev -e prod", "-l team=shop"])
def test_an_uncommitted_edit_is_planned_for_several_environments(tmp_path: Path, selection: str) -> None:
    world = World(tmp_path).environment("dev", {"team": "shop"}, allowUnprotectedSource=True)
    world.environment("prod", {"team": "shop"}).initialise("dev", "prod").unit("api")
    report = world.plan(*selection.split(), "--worktree")
    sections = [report.environment(name) for name in ("dev", "prod")]
    assert [each["units"]["api"]["action"] for each in sections] == ["execute", "execute"]
    assert report.stderr.count("capturing the working tree") == 1
