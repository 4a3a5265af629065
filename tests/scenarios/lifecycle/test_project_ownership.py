"""A state and a tree belong to one project."""

import json
from pathlib import Path

import pytest
import yaml

from tests.support.worlds.publications import PublicationWorld
from tests.support.worlds.trees import TreeWorld
from tests.support.worlds.world import World

RECONCILE = ("reconcile", "-e", "dev", "--allow-teardown")
with_and_without_identity = pytest.mark.parametrize("recorded", [True, False], ids=["recorded", "inferred"])


def project(tmp: Path, directory: str, text: str, shared: Path | None = None) -> TreeWorld:
    """A project with a unit and a Release whose names are the same in all projects."""
    world = TreeWorld(tmp, folder=directory).data(text)
    world.write("nyl.toml", "").environment().unit("db", values={"text": text})
    if shared:
        world.git("init", "-q", "--bare", shared)
        world.environment(state={"repository": {"repoURL": str(shared)}})
        target = (world.project / "target.yaml").read_text()
        world.write("target.yaml", target.replace("{revision", f"{{repository: {{repoURL: '{shared}'}}, revision"))
    world.commit()
    return world


def deploy(world: World, repository: Path, *, recorded: bool = True) -> None:
    """Reconciles and publishes. Without `recorded`, removes the `project` fields, which earlier versions lack."""
    world.nyl("state", "init", "-e", "dev")
    world.reconcile()
    world.nyl("publish-tree")
    if recorded:
        return
    clone = world.tmp / "editor"
    world.git("clone", "-q", repository, clone)
    files = {"deploy": "prod/_nyl/index.json", "nyl/dev/desired": "state.yaml", "nyl/dev/observed": "state.yaml"}
    for branch, file in files.items():
        world.git("checkout", "-q", branch, cwd=clone)
        document = yaml.safe_load((clone / file).read_text())
        document.pop("project", None)
        (clone / file).write_text(json.dumps(document))
        world.git("commit", "-qam", "Remove the project", cwd=clone)
        world.git("push", "-q", "origin", branch, cwd=clone)


def assert_rejected(world: World, repository: Path, owner: str, *commands: tuple[str, ...]) -> None:
    before = world.forget().git("for-each-ref", cwd=repository)
    for command in (RECONCILE, ("publish-tree", "--force"), *commands):
        message = world.nyl(*command, exits=1).stderr
        assert "-FOREIGN" in message, command
        assert owner in message, command
    assert world.git("for-each-ref", cwd=repository) == before
    assert world.ran() == []


@pytest.mark.long
@with_and_without_identity
def test_a_sibling_project_is_rejected_even_after_the_owner_moved(tmp_path: Path, recorded: bool) -> None:
    a, b = project(tmp_path, "a", "one"), project(tmp_path, "b", "two")
    deploy(a, a.origin, recorded=recorded)
    assert_rejected(b, a.origin, "a/nyl.toml")
    b.git("mv", "a", "moved")
    moved = project(tmp_path, "moved", "changed")
    assert_rejected(b, a.origin, "a/nyl.toml")
    moved.reconcile()
    moved.nyl("publish-tree")
    assert_rejected(b, a.origin, "moved/nyl.toml")


@pytest.mark.long
def test_every_change_is_rejected_until_the_owner_stops_declaring_it(tmp_path: Path) -> None:
    a, b = project(tmp_path, "a", "one"), project(tmp_path, "b", "two")
    b.write("nyl.toml", "[project]\nprevious_paths = ['/a']\n").commit()
    deploy(a, a.origin)
    render = ("render-tree", "--output-dir", str(a.out))
    a.nyl(*render)
    lines = ("teardown --all", "hold --unit db --reason x", "lease break --reason x", "state delete")
    assert_rejected(b, a.origin, "a/nyl.toml", render, *((*each.split(), "-e", "dev") for each in lines))
    a.remove("environments").remove("target.yaml").commit()
    b.reconcile()
    b.nyl("publish-tree")


@pytest.mark.long
@with_and_without_identity
def test_another_repository_is_rejected_and_a_shallow_mirror_is_not(tmp_path: Path, recorded: bool) -> None:
    shared, mirror, clone = tmp_path / "shared.git", tmp_path / "mirror.git", tmp_path / "clone"
    a, b = project(tmp_path / "a", "", "one", shared), project(tmp_path / "b", "", "two", shared)
    url = "https://git.example.com/team/a.git"
    a.git("config", f"url.{a.origin}.insteadOf", url)
    a.git("remote", "set-url", "origin", url)
    deploy(a, shared, recorded=recorded)
    owner = url if recorded else a.git("rev-parse", "HEAD")
    assert_rejected(b, shared, owner)

    before = a.git("for-each-ref", cwd=shared)
    a.write("README.md", "A later commit").commit()
    a.git("clone", "-q", "--mirror", a.origin, mirror)
    a.git("clone", "-q", "--depth=1", f"file://{mirror}", clone)
    a.nyl("publish-tree", cwd=clone)
    a.reconcile(cwd=clone)
    assert a.git("for-each-ref", cwd=shared) == before

    b.write("nyl.toml", f"[project]\nprevious_repositories = ['{owner}']\n").commit()
    b.reconcile()
    b.nyl("publish-tree")


def test_a_publication_unit_does_not_take_over_a_siblings_tree(tmp_path: Path) -> None:
    project(tmp_path, "a", "one").nyl("publish-tree")
    b = PublicationWorld(tmp_path, folder="b")
    before = b.head()
    result = b.write("nyl.toml", "").initialise().reconcile(exits=3)
    assert "belongs to the project a/nyl.toml" in result.unit("kubernetes")["detail"]
    assert b.head() == before
