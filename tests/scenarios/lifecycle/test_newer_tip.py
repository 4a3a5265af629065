"""A run behind its branch's tip does only the work that the tip still wants."""

import json
from pathlib import Path

import pytest

from tests.support import tools
from tests.support.worlds.declarations import from_unit, resource
from tests.support.worlds.world import World

_DISK = """\
terraform {
  backend "local" {}
}
variable "zone" {}
resource "terraform_data" "disk" { triggers_replace = var.zone }
"""


@pytest.fixture
def world(tmp_path: Path) -> World:
    world = World(tmp_path).pair().unit("cache", teardown=["true"]).initialise()
    world.reconcile()
    return world.forget()


def _late(world: World, commit: str, *options: str, exits: int):
    world.git("checkout", "-q", commit)
    run = world.reconcile("--allow-teardown", *options, exits=exits)
    world.git("checkout", "-q", "main")
    return run


def _rename(world: World) -> World:
    return world.remove("units/cache.yaml").unit("store", teardown=["true"], movedFrom="cache")


@pytest.mark.parametrize(
    "change",
    [
        lambda world: world.unit("cache", script="true", teardown=["true"]),
        lambda world: world.unit("migrate", values={"host": "fixed"}),
        lambda world: world.unit("queue"),
        lambda world: world.remove("units/cache.yaml"),
        lambda world: world.remove("units/migrate.yaml"),
        _rename,
    ],
    ids=["edit", "reference", "add", "teardown", "release", "rename"],
)
def test_a_reverted_commit_changes_nothing(world: World, change) -> None:
    reverted = change(world).commit()
    world.git("revert", "--no-edit", "HEAD")
    tip, before = world.commit(), world.state()
    (error,) = _late(world, reverted, exits=1).diagnostics
    assert error["code"] == "NYL-SOURCE-SUPERSEDED"
    assert reverted in error["message"]
    assert tip in error["message"]
    assert (world.ran(), world.state()) == ([], before)


@pytest.mark.parametrize("is_deployed", [True, False])
def test_a_reverted_file_stops_a_job_although_the_tip_adds_another(world: World, is_deployed: bool) -> None:
    world.unit("schema", files=["sql/*"]).write("sql/1-create", "create").commit()
    if is_deployed:
        world.reconcile()
    older = world.forget().write("sql/2-drop", "drop").commit()
    world.remove("sql/2-drop").write("sql/3-index", "index").commit()
    assert "schema (sql/2-drop)" in _late(world, older, exits=1).diagnostics[0]["message"]
    assert world.ran() == []
    assert world.reconcile().verdicts()["schema"] == "executed"


def test_a_reverted_field_stops_a_job_although_the_tip_changes_another(world: World) -> None:
    older = world.unit("cache", teardown=["true"], values={"flush": True}).commit()
    world.unit("cache", teardown=["true"], values={"size": 2}).commit()
    assert "cache (spec.values.flush)" in _late(world, older, exits=1).diagnostics[0]["message"]


def test_newer_merges_do_not_stop_a_deployment(world: World) -> None:
    older = world.remove("units/cache.yaml").environment(values={"size": "large"}).commit()
    world.unit("queue").environment(values={"size": "huge"}).commit()
    assert _late(world, older, exits=0).verdicts() == {
        "database": "executed",
        "migrate": "executed",
        "cache": "removed",
    }


def test_a_later_retain_stops_a_teardown(world: World) -> None:
    older = world.remove("units/cache.yaml").commit()
    world.unit("cache", teardown=["true"], deletionPolicy="Retain").commit()
    world.remove("units/cache.yaml").commit()
    assert "retains cache" in _late(world, older, exits=1).diagnostics[0]["message"]


def test_an_invalid_tip_allows_only_work_that_destroys_nothing(world: World) -> None:
    older = world.remove("units/cache.yaml").unit("queue").commit()
    world.unit("queue", timeout="soon").commit()
    run = _late(world, older, exits=2)
    assert (run.verdicts()["queue"], run.verdicts()["cache"]) == ("executed", "pending-teardown")
    fixes = [each["fix"] for each in run.diagnostics if each["code"] == "NYL-SOURCE-SUPERSEDED"]
    assert fixes == ["run `git pull`, push a commit that corrects the error, then run `nyl reconcile -e dev`"] * 2


@pytest.mark.long
def test_a_replacement_waits_if_the_tip_changes_its_producer_again(tmp_path: Path) -> None:
    tools.tofu()
    state = tmp_path / "disk.tfstate"
    spec = {
        "source": {"path": "disk"},
        "backend": {"path": str(state)},
        "variables": {"zone": from_unit("net", "zone")},
    }
    world = World(tmp_path).environment().unit("net", writes={"zone": "a"}).write("disk/main.tf", _DISK)
    world.write("units/disk.yaml", resource("units.gitops.nyl/v1", "OpenTofu", "disk", spec)).initialise().reconcile()
    before = json.loads(state.read_text())["resources"]
    older = world.unit("net", writes={"zone": "b"}).commit()
    world.unit("net", script="zone=a", writes={"zone": "$zone"}).commit()
    run = _late(world, older, exits=2)
    assert (run.verdicts(), run.codes) == ({"net": "executed", "disk": "awaiting-approval"}, {"NYL-SOURCE-SUPERSEDED"})
    world.git("checkout", "-q", older)
    assert "NYL-SOURCE-SUPERSEDED" in world.plan().codes
    world.git("checkout", "-q", "main")
    assert world.reconcile().verdicts() == {"net": "executed", "disk": "current"}
    assert json.loads(state.read_text())["resources"] == before


def test_a_tip_without_the_environment_stops_a_teardown(world: World) -> None:
    older = world.remove("units/cache.yaml").commit()
    world.remove("environments/dev.yaml").environment("development", values={"size": "small"}).commit()
    assert "no longer declares dev" in _late(world, older, exits=1).diagnostics[0]["message"]
