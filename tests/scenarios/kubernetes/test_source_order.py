"""`nyl publish-tree` does not go back to an older commit of its branch, but publishes every other commit."""

import re
import shlex

import pytest

from tests.support.worlds.trees import SETTINGS, TreeWorld

SUPERSEDED = {"NYL-SOURCE-SUPERSEDED"}


@pytest.fixture
def world(tmp_path):
    """`main` has the commits `one` to `four`, each with a tag. The tree was published from `three`."""
    world = TreeWorld(tmp_path)
    for name in ("one", "two", "three", "four"):
        world.data(name).commit()
        world.git("tag", name)
        if name == "three":
            world.nyl("publish-tree")
    world.git("push", "-q", "--tags")
    return world


def test_an_outdated_branch_publishes_only_after_the_printed_pull(world):
    world.git("reset", "-q", "--hard", "two")
    refused = world.report("publish-tree", exits=1)
    assert (refused.codes, _published(world)) == (SUPERSEDED, "three")

    [pull] = re.findall("`git (.*?)`", refused.diagnostics[0]["fix"])
    world.git(*shlex.split(pull))
    world.nyl("publish-tree")
    assert _published(world) == "four"


def test_force_publishes_an_older_commit(world):
    world.git("reset", "-q", "--hard", "two")
    world.nyl("publish-tree", "--force")
    assert _published(world) == "two"


def test_the_refusal_also_names_a_manual_edit_that_force_would_overwrite(world):
    world.by_hand({f"prod/{SETTINGS}": "edited: true\n"})
    world.git("reset", "-q", "--hard", "two")
    assert world.report("publish-tree", exits=1).codes == {*SUPERSEDED, "NYL-TREE-EDITED"}


def test_a_new_commit_on_an_outdated_branch_is_refused(world):
    world.git("reset", "-q", "--hard", "two")
    world.data("mine").commit(push=False)
    assert world.report("publish-tree", exits=1).codes == SUPERSEDED


@pytest.mark.parametrize("depth", [(), ("--depth=1",)])
@pytest.mark.parametrize("environ", [{}, {"CI_COMMIT_BRANCH": "main"}, {"BRANCH_NAME": "one"}])
def test_a_repeated_job_with_a_detached_head_is_refused(world, depth, environ):
    clone = world.clone("ci", "--branch=one", *depth)
    assert world.report("publish-tree", cwd=clone, environ=environ, exits=1).codes == SUPERSEDED


def test_a_queued_job_publishes_from_a_shallow_clone_although_the_branch_has_moved_on(world):
    world.data("five").commit()
    world.git("push", "-q", "origin", "HEAD:refs/tags/five")
    world.data("six").commit()
    world.nyl("publish-tree", cwd=world.clone("ci", "--branch=five", "--depth=1"))
    assert _published(world) == "five"


def test_a_revert_publishes(world):
    world.git("revert", "--no-edit", "four", "three")
    world.nyl("publish-tree")
    assert _published(world) == "two"


@pytest.mark.parametrize("ref", ["refs/heads/hotfix", "refs/tags/hotfix"])
def test_a_hotfix_publishes_from_a_shallow_clone(world, ref):
    world.git("switch", "-q", "--detach", "one")
    world.data("fixed").commit(push=False)
    world.git("push", "-q", "origin", f"HEAD:{ref}")
    world.nyl("publish-tree", cwd=world.clone("ci", "--branch=hotfix", "--depth=1"))
    assert _published(world) == "fixed"


def test_the_default_branch_replaces_a_trial_branch(world):
    world.git("switch", "-q", "-c", "trial")
    world.data("trial").commit(branch="trial")
    world.nyl("publish-tree")
    world.nyl("publish-tree", cwd=world.clone("ci", "--depth=1"))
    assert _published(world) == "four"


def test_a_rewritten_branch_publishes(world):
    world.git("reset", "-q", "--hard", "two")
    world.git("push", "-q", "--force", "origin", "main")
    world.nyl("publish-tree")
    assert _published(world) == "two"


def _published(world):
    return re.search(r"region: (\w+)", world.published())[1]
