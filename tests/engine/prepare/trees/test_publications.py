from pathlib import Path

import pytest

from nyl.core.codes import Code
from nyl.core.diagnostics import NylError
from nyl.engine.prepare.trees.publications import commit_session, open_carry_files, open_publication, worktree_session
from nyl.kubernetes.declared.session import RenderOptions, RenderSession
from nyl.kubernetes.model.resources import Publication
from nyl.project.repositories import RepositoryLocation
from tests.engine.projects import workspace
from tests.engine.projects import workspace as open_workspace
from tests.support.kubernetes.project import PROJECT
from tests.support.worlds.world import World


@pytest.mark.parametrize("branch", ["dev-state", "nyl/dev/observed", "refs/heads/nyl/other/desired"])
def test_a_branch_that_holds_state_is_not_a_location_for_a_tree(world: World, branch: str) -> None:
    world.environment("dev", state={"desiredRef": "dev-state"}).commit()
    for repository in (None, RepositoryLocation(str(world.origin))):
        with pytest.raises(NylError) as caught:
            open_publication(workspace(world), Publication(repository, branch, "prod"), offline=False)
        assert caught.value.diagnostic.code is Code.URL_REFUSED
        assert branch in caught.value.diagnostic.message


def test_a_branch_of_another_repository_may_have_the_name_of_a_state_ref(world: World) -> None:
    world.environment("dev", state={"desiredRef": "dev-state"}).commit()
    other = world.tmp / "other.git"
    world.git("init", "-q", "--bare", other)
    location = Publication(RepositoryLocation(str(other)), "dev-state", "prod")
    assert open_publication(workspace(world), location, offline=False).commit is None


# Render sessions: which tree they see, and whether it is that of a commit.


CARRY = "  releaseInputs: {platform/web: {x: {fromPublication: {path: s.json, carryFileFromWorktree: out/s.json}}}}\n"


def world(tmp_path: Path, directory: str = "") -> World:
    made = World(tmp_path, remote=False, folder=directory)
    for name, text in PROJECT.items():
        made.write(name, text)
    made.write("target.yaml", str(PROJECT["target.yaml"]) + CARRY)
    made.commit()
    return made


def session(of: World) -> RenderSession:
    opened = open_workspace(of)
    return worktree_session(opened, RenderOptions(), open_carry_files(opened))


def test_a_clean_working_tree_is_its_commit(tmp_path: Path) -> None:
    of = world(tmp_path)
    assert session(of).commit == of.git("rev-parse", "HEAD")


@pytest.mark.parametrize("path", ["applications/platform/web.yaml", "new.txt", "nyl.toml"])
def test_a_change_makes_it_no_commit(tmp_path: Path, path: str) -> None:
    of = world(tmp_path).write(path, "# changed\n")
    assert session(of).commit is None


def test_an_untracked_carry_file_is_not_a_change(tmp_path: Path) -> None:
    of = world(tmp_path).write("out/s.json", "{}")
    assert session(of).commit == of.git("rev-parse", "HEAD")
    assert session(of.write("out/other.json", "{}")).commit is None


def test_changes_outside_of_the_project_directory_count_and_are_seen(tmp_path: Path) -> None:
    of = world(tmp_path, "deploy")
    (of.root / "shared.yaml").write_text("x")
    found = session(of)
    assert found.commit is None
    entry = found.tree.entry("shared.yaml")
    assert entry is not None
    assert found.tree.read_many(["shared.yaml"]) == {"shared.yaml": b"x"}


def test_a_commit_is_rendered_as_it_was(tmp_path: Path) -> None:
    of = world(tmp_path)
    commit = of.git("rev-parse", "HEAD")
    of.write("group.yaml", "changed: true\n")
    opened = open_workspace(of)
    found = commit_session(opened, commit, RenderOptions(), open_carry_files(opened))
    assert found.commit == commit
    assert set(found.declarations.groups) == {"platform"}
