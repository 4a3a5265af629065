"""The commit graph combines a clone's commits with the recorded parents of those that it lacks."""

import pytest

from nyl.git.graph import CommitGraph, CommitNode, has_parents, has_records, read_nodes, record_nodes
from tests.engine.rules.tables import table

RECORDED = {
    "root": CommitNode(1, (), "Change"),
    "left": CommitNode(2, ("root",), "Change"),
    "right": CommitNode(3, ("root",), "Change"),
    "merge": CommitNode(4, ("left", "unknown"), "Change"),
}


@pytest.fixture
def repository(scene):
    repository = scene.open()
    (repository.common_dir / "nyl").mkdir(exist_ok=True)
    record_nodes(repository, RECORDED)
    return repository


def test_ancestors_continue_from_recorded_commits_into_the_clone(scene, repository):
    local = scene.commit()
    record_nodes(repository, {"tip": CommitNode(5, (local, "merge"), "Change")})
    graph = CommitGraph(repository)
    assert graph.ancestors(["tip"]) == {"tip", local, scene.first, "merge", "left", "root", "unknown"}
    assert local in graph
    assert "unknown" not in graph


@table(
    "excluded, expected",
    {
        "one of two parents is unknown": (set(), {"merge": 4}),
        "the unknown parent is excluded": ({"unknown"}, {}),
        "the commit is excluded": ({"merge"}, {}),
    },
)
def test_a_commit_with_an_unknown_parent_is_cut_off(repository, excluded, expected):
    assert CommitGraph(repository).frontier({*RECORDED, "unknown"}, excluded) == expected


def test_heads_are_listed_newest_first(repository):
    assert CommitGraph(repository).heads({"root", "left", "right"}) == ["right", "left"]


def test_a_node_has_the_time_and_subject_of_its_commit(scene):
    time, subject = scene.git("log", "-1", "--format=%ct %s").split(" ", 1)
    assert read_nodes(scene.open(), [scene.first]) == {scene.first: CommitNode(int(time), (), subject)}


def test_parents_are_known_from_a_record_or_from_the_clone(scene, repository):
    local = scene.commit()
    commits = ["root", "left", "unknown", scene.first, local]
    assert [commit for commit in commits if has_parents(repository, commit)] == ["left", local]


def test_only_a_shallow_clone_uses_records(scene, repository):
    assert not has_records(repository)
    assert not has_records(scene.open(scene.clone("shallow", "--depth=1")))
