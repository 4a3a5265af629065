"""The origin of a deployed unit is the last commit that changed it, in a full and in a shallow clone."""

import shutil

import pytest

from nyl.core.clock import SystemClock
from nyl.engine.prepare.history.origins import RecordedDeployment, find_origins
from nyl.engine.prepare.repository.workspace import Workspace
from nyl.engine.prepare.states.states import States
from tests.support.worlds.declarations import command, from_unit, resource

pytestmark = pytest.mark.slow


def deployed(world, clone=None):
    """Return a workspace, and the arguments with which `find_origins` looks for every unit of `dev`."""
    workspace = Workspace.open(clone or world.root, world.environ, SystemClock(), lambda event: None)
    snapshots = States(workspace).snapshots(workspace.worktree.environments.values())
    units = {
        name: RecordedDeployment("dev", each, ["/env/values/IMAGE"]) for name, each in snapshots["dev"].desired.items()
    }
    return workspace, snapshots, units


def titles(world, clone=None):
    return {name: origin.title for name, origin in find_origins(*deployed(world, clone)).found.items()}


def shallow_clone(world):
    world.git("config", "uploadpack.allowFilter", "true", cwd=world.origin)
    return world.clone("shallow", "--depth=1")


def deploy_from_typo(world):
    world.write("README.md", "Shop\n").commit("Fix a typo")
    world.reconcile()


def shared_file(**words):
    documents = (command(name, ["echo", word], files=[], idempotent=True) for name, word in words.items())
    return "---\n".join(documents)


def add_empty_commits(world, count, time=1700000000):
    commit = f"commit refs/heads/main\ncommitter A <a@example.com> {time} +0000\ndata 5\nOther\n"
    world.git("fast-import", "--quiet", stdin=f"{commit}from refs/heads/main^0\n{commit * (count - 1)}")


def test_only_a_units_own_document_and_values_are_its_changes(world):
    words = {"api": "1", "mailer": "1", "shop": "{{ values.tags.shop }}", "web": "{{ values.region }}"}
    world.environment(values={"tags": {"shop": "a", "other": "a"}}).write("units.yaml", shared_file(**words))
    world.write("group.yaml", resource("gitops.nyl/v1", "EnvironmentGroup", "all", region("eu"))).initialise()
    world.write("units.yaml", shared_file(**words | {"api": "2"})).commit("Release api")
    world.write("units.yaml", shared_file(**words | {"api": "2", "mailer": "2"})).commit("Release mailer")
    world.environment(values={"tags": {"shop": "b", "other": "a"}}).commit("Release shop")
    world.write("group.yaml", resource("gitops.nyl/v1", "EnvironmentGroup", "all", region("us"))).commit("Move")
    world.environment(values={"tags": {"shop": "b", "other": "b"}}).commit("Release another")
    deploy_from_typo(world)
    # Later commits, which the shallow clone has instead, do not affect the result.
    world.write("units.yaml", shared_file(**words | {"shop": "{{ values.tags.other }}"})).commit("Not deployed")
    expected = {"api": "Release api", "mailer": "Release mailer", "shop": "Release shop", "web": "Move"}
    assert titles(world) == titles(world, shallow_clone(world)) == expected


def region(name):
    return {"environmentSelector": {}, "defaults": {"values": {"region": name}}}


def test_an_input_a_deleted_input_a_read_file_and_a_builder_are_changes(world):
    world.environment().write("prod.tfvars", "1").write("sql/1.sql", "").write("sql/2.sql", "").write("VERSION", "1")
    world.unit("db", files=["scripts/db.sh", "prod.tfvars"]).unit("migrate", files=["scripts/migrate.sh", "sql/*.sql"])
    world.unit("reader", script="cat VERSION").unit("probe", fingerprint=["echo", "1"])
    world.unit("build", writes={"image": "1"}).unit("app", env={"values": {"IMAGE": from_unit("build", "image")}})
    world.write("sql/notes.txt", "").initialise()
    world.write("prod.tfvars", "2").commit("Raise the tag")
    world.remove("sql/2.sql").commit("Drop a script")
    world.write("VERSION", "2").commit("Raise the version")
    world.unit("build", writes={"image": "2"}).commit("Build another image")
    world.remove("sql/notes.txt").commit("Drop the notes")
    deploy_from_typo(world)
    assert titles(world) == {
        "db": "Raise the tag",
        "migrate": "Drop a script",
        "reader": "Raise the version",
        "build": "Build another image",
        "app": "Build another image",
        "probe": "Fix a typo",
    }


@pytest.mark.parametrize(("between", "title"), [(49, "Release web"), (50, "Fix a typo")])
def test_fifty_earlier_commits_are_searched(world, between, title):
    world.environment().unit("web").initialise().unit("web", script="true").commit("Release web")
    add_empty_commits(world, between)
    deploy_from_typo(world)
    assert titles(world, shallow_clone(world)) == {"web": title}


def test_a_shallow_clone_fetches_a_bounded_history_once(world):
    world.environment().unit("web").initialise()
    add_empty_commits(world, 2500)
    world.unit("web", script="true").commit("Release web")
    deploy_from_typo(world)
    clone = shallow_clone(world)
    first, second = deployed(world, clone), deployed(world, clone)
    assert world.git("rev-parse", "HEAD~2400") not in find_origins(*first).history
    assert world.git("rev-list", "--count", "HEAD", cwd=clone) == "1"
    shutil.rmtree(world.origin)
    origins = find_origins(*second)
    assert (origins.found["web"].title, origins.is_complete) == ("Release web", True)


def test_there_is_no_origin_without_the_history(world):
    world.environment().unit("web").initialise()
    deploy_from_typo(world)
    arguments = deployed(world, shallow_clone(world))
    shutil.rmtree(world.origin)
    origins = find_origins(*arguments)
    assert (origins.found, origins.is_complete) == ({}, False)


def test_a_commit_that_was_pushed_away_affects_no_other_unit(world):
    world.environment().unit("web").unit("db").initialise().unit("web", script="true").commit("Release web")
    world.reconcile()
    world.unit("db", script="true").commit("Release db")
    world.reconcile()
    world.git("commit", "-q", "--amend", "-m", "Amended")
    world.git("push", "-qf", "origin", "HEAD:refs/heads/main")
    world.git("gc", "-q", "--prune=now", cwd=world.origin)
    assert titles(world, shallow_clone(world)) == {"web": "Release web"}


def test_a_shallow_clone_counts_a_deployment_from_before_its_history_as_an_ancestor(world):
    world.environment().unit("web").initialise().reconcile()
    deployed_from = world.git("rev-parse", "HEAD")
    add_empty_commits(world, 2500, time=int(world.git("log", "-1", "--format=%ct")) + 1)
    deploy_from_typo(world.unit("db"))
    tip = world.git("rev-parse", "HEAD")
    history = find_origins(*deployed(world, shallow_clone(world))).history
    assert (history.contains(tip, deployed_from), history.contains(deployed_from, tip)) == (True, False)
