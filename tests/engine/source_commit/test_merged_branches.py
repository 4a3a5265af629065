"""Merging a branch changes only the units that the branch has changed, in any kind of clone."""

import pytest

from tests.support.worlds.source_history import add_commits
from tests.support.worlds.world import World


@pytest.fixture
def project(world: World) -> World:
    return world.environment(protectedRefs=["main", "hotfix"]).unit("web").initialise()


@pytest.fixture
def merge_tree(project: World) -> None:
    """nyl supports Git 2.31, which cannot combine merge bases."""
    if not project.git("merge-tree", "--write-tree", "HEAD", "HEAD", check=False):
        pytest.skip("Git is older than 2.38")


def add_db(world: World) -> str:
    return world.unit("db", teardown=["true"]).commit()


def remove(world: World, unit: str) -> str:
    return world.remove(f"units/{unit}.yaml").commit()


def branch(world: World, name: str, start: str) -> World:
    world.git("switch", "-qc", name, start)
    return world.write(name, "new")


def merge(world: World, into: str, *branches: str) -> None:
    world.git("switch", "-q", into)
    for name in branches:
        world.git("merge", "-q", "--no-ff", "--no-edit", "-Xours", name)
    world.commit(branch=into)


def deploy(world: World, name: str, *options: str) -> dict[str, str]:
    clone = world.clone("ci", f"--branch={name}", *options)
    return world.reconcile("--allow-teardown", cwd=clone).verdicts()


@pytest.mark.slow
def test_a_branch_that_predates_a_removal_does_not_repeat_it(project: World) -> None:
    fork = add_db(project)
    project.git("branch", "hotfix", remove(project, "db"))
    add_db(project)
    project.reconcile()
    branch(project, "feature", fork).commit(push=False)
    merge(project, "hotfix", "feature")
    assert deploy(project, "hotfix")["db"] == "retained"


@pytest.mark.slow
def test_a_branch_that_predates_a_script_does_not_add_it_again(project: World) -> None:
    fork = project.git("rev-parse", "HEAD")
    project.git("branch", "hotfix", project.unit("import").commit())
    project.reconcile()
    remove(project, "import")
    project.reconcile()
    branch(project, "feature", fork).commit(push=False)
    merge(project, "hotfix", "feature")
    assert deploy(project, "hotfix")["import"] == "current"


@pytest.mark.slow
@pytest.mark.parametrize("options", [(), ("--depth=1",)])
@pytest.mark.parametrize("file", ["first", "unrelated"], ids=["conflicting", "clean"])
def test_fixes_that_both_sides_have_merged_are_not_changes_of_the_hotfix(project: World, options, file) -> None:
    release = add_db(project.unit("migrate", forwardOnly=True))
    project.git("branch", "hotfix")
    branch(project, "first", release).unit("migrate", script=": 2", forwardOnly=True).remove("units/db.yaml")
    project.commit(push=False)
    branch(project, "second", release).write(file, "other").commit(push=False)
    merge(project, "hotfix", "first", "second")
    merge(project, "main", "second", "first")
    add_db(project.unit("migrate", script=": 3", forwardOnly=True))
    project.reconcile()
    assert deploy(project, "hotfix", *options) == {"db": "retained", "migrate": "current", "web": "current"}


@pytest.mark.usefixtures("merge_tree")
def test_a_file_that_two_shared_fixes_have_edited_is_not_a_change_of_the_hotfix(project: World) -> None:
    project.unit("migrate", files=["scripts/migrate.sh", "schema"], forwardOnly=True)
    release = project.write("schema", "a\n\n\nb\n").commit()
    project.git("branch", "hotfix")
    branch(project, "first", release).write("schema", "A\n\n\nb\n").commit(push=False)
    branch(project, "second", release).write("schema", "a\n\n\nB\n").commit(push=False)
    merge(project, "hotfix", "first", "second")
    merge(project, "main", "second", "first")
    project.write("schema", "A\n\n\nB\nC\n").commit()
    project.reconcile()
    assert deploy(project, "hotfix", "--depth=1")["migrate"] == "current"


@pytest.mark.slow
@pytest.mark.usefixtures("merge_tree")
def test_a_hotfix_can_undo_a_fix_that_both_sides_have_merged(project: World) -> None:
    release = project.unit("migrate", forwardOnly=True).commit()
    project.git("branch", "hotfix")
    branch(project, "first", release).unit("migrate", script=": 2", forwardOnly=True).commit(push=False)
    branch(project, "second", release).commit(push=False)
    merge(project, "main", "second", "first")
    project.reconcile()
    merge(project, "hotfix", "first", "second")
    project.unit("migrate", forwardOnly=True).commit(branch="hotfix")
    assert deploy(project, "hotfix", "--depth=1")["migrate"] == "executed"


@pytest.mark.slow
def test_a_shallow_clone_ignores_a_removal_that_only_seems_to_follow_the_merge_base(project: World) -> None:
    add_db(project)
    fork = remove(project, "db")
    add_commits(project.root, project.environ, 40)
    base = project.commit()
    add_db(project)
    project.reconcile()
    branch(project, "hotfix", base).commit(branch="hotfix")
    project.reconcile()
    # The clone reaches the removal through this branch before it learns that the merge base contains it.
    branch(project, "feature", fork).commit(push=False)
    merge(project, "hotfix", "feature")
    assert deploy(project, "hotfix", "--depth=1")["db"] == "retained"
