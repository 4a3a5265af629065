"""`reconcile --shown` with a merge request's plan approves that merge's losses, and no earlier one."""

from pathlib import Path

import pytest

from tests.support import tools
from tests.support.worlds import stacks
from tests.support.worlds.copies import copied
from tests.support.worlds.publications import PublicationWorld, published
from tests.support.worlds.trees import WEB
from tests.support.worlds.world import World

long = pytest.mark.long


def propose(world: World, name: str, *options: str, base: str = "main") -> Path:
    """Commit the working tree as a merge request, and save its plan."""
    world.commit(name, branch=name)
    file = world.tmp / f"{name}.json"
    file.write_text(world.plan("--preview", "--base", base, *options).stdout)
    return file


def merge(world: World, name: str, *options: str, base: str = "main") -> Path:
    """Plan the working tree as a merge request and merge it. Return the plan."""
    file = propose(world, name, *options, base=base)
    world.git("push", "-q", "origin", "HEAD:main")
    return file


def deploy(world: World, *plans: Path, exits: int) -> dict[str, str]:
    options = [f"--shown={plan}" for plan in plans]
    return world.reconcile("--allow-teardown", *options, exits=exits).verdicts()


def disks(world: World, *names: str, version: int = 1) -> World:
    """Write the module of `db`. A new `version` replaces a resource without data."""
    text = 'terraform {\n  backend "local" {}\n}\n'
    text += f'resource "terraform_data" "release" {{ triggers_replace = {version} }}\n'
    text += "".join(f'resource "terraform_data" "{name}" {{}}\n' for name in names)
    return world.write("stacks/a/main.tf", text)


def disk_count(world: World) -> int:
    return len(stacks.resource_ids(world)) - 1


@pytest.fixture
def shop(tmp_path: Path) -> World:
    """`db` has the disks `a` and `b`."""
    tools.tofu()
    world = World(tmp_path).environment()
    stacks.stack(disks(world, "a", "b"), "db").initialise().reconcile()
    return world


@pytest.mark.tools
def test_an_unrelated_merge_does_not_approve_a_waiting_deletion(shop: World) -> None:
    deletion = merge(disks(shop, "b"), "deletion", base="origin/main")
    readme = merge(shop.write("README.md", "Text"), "readme")
    assert (deploy(shop, readme, exits=2), disk_count(shop)) == ({"db": "awaiting-approval"}, 2)
    assert (deploy(shop, deletion, exits=0), disk_count(shop)) == ({"db": "executed"}, 1)


@long
@pytest.mark.tools
def test_two_deletions_in_one_unit_each_need_their_own_plan(shop: World) -> None:
    first = merge(disks(shop, "b"), "first")
    second = merge(disks(shop), "second", f"--report=markdown:{shop.tmp}/plan.md")
    assert "`db`: delete `terraform_data.a`\n" in (shop.tmp / "plan.md").read_text()
    deploy(shop, first, exits=2)
    deploy(shop, second, exits=2)
    assert disk_count(shop) == 2
    deploy(shop, first, second, exits=0)
    assert disk_count(shop) == 0


@long
@pytest.mark.tools
def test_a_skipped_jobs_replacement_without_data_does_not_stop_the_next_deletion(shop: World) -> None:
    disks(shop, "a", "b", version=2).commit()
    deploy(shop, merge(disks(shop, "b", version=2), "deletion"), exits=0)
    assert disk_count(shop) == 1


@long
@pytest.mark.tools
def test_an_unrelated_merge_does_not_approve_the_teardown_of_a_stack(shop: World) -> None:
    removal = merge(shop.remove("units/db.yaml"), "removal")
    readme = merge(shop.write("README.md", "Text"), "readme")
    assert (deploy(shop, readme, exits=2), disk_count(shop)) == ({"db": "pending-teardown"}, 2)
    assert deploy(shop, removal, exits=0) == {"db": "removed"}


@long
def test_an_unrelated_merge_runs_a_waiting_script_but_not_a_teardown(tmp_path: Path) -> None:
    world = World(tmp_path).environment().unit("job", teardown=["true"]).unit("web", plan=["echo", "delete a"])
    world.initialise().reconcile()
    world.remove("units/job.yaml").unit("web", plan=["echo", "delete b"], script="# v2")
    removal = merge(world, "removal")
    readme = merge(world.write("README.md", "Text"), "readme")
    assert deploy(world, readme, exits=2) == {"job": "pending-teardown", "web": "executed"}
    assert deploy(world, removal, exits=0)["job"] == "removed"


@long
@pytest.mark.parametrize("edit", ["", "---\n{apiVersion: v1, kind: ConfigMap, metadata: {name: extra}}\n"])
def test_a_later_merge_does_not_approve_the_removal_of_a_volume(tmp_path: Path, edit: str) -> None:
    copied(tmp_path / "world", published)
    world = PublicationWorld(tmp_path / "world", laid=True)
    manifests = (world.project / WEB).read_text()
    world.write(WEB, manifests + "---\n{apiVersion: v1, kind: PersistentVolumeClaim, metadata: {name: uploads}}\n")
    world.commit()
    world.reconcile()
    removal = merge(world.write(WEB, manifests), "removal")
    later = merge(world.write(WEB, manifests + edit).write("README.md", "Text"), "later")
    assert deploy(world, later, exits=2)["kubernetes"] == "awaiting-approval"
    assert deploy(world, removal, exits=0)["kubernetes"] == "executed"


@long
@pytest.mark.tools
def test_a_plan_whose_base_is_missing_approves_no_loss(shop: World) -> None:
    plan = merge(disks(shop, "b"), "deletion", base="trunk")
    assert "Branch trunk was not found" in plan.read_text()
    assert (deploy(shop, plan, exits=2), disk_count(shop)) == ({"db": "awaiting-approval"}, 2)
