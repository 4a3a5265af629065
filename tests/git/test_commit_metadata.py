"""Read the subjects, authors, parents and changed files of commits."""

import pytest

from nyl.git.commit_details import (
    CommitFacts,
    CommitSummary,
    authors_by_trailer,
    changed_blobs,
    parse_commit,
    summarize_commits,
)
from tests.git.building import ME
from tests.git.named_commits import NamedCommits


@pytest.fixture(scope="module")
def commits(tmp_path_factory):
    commits = NamedCommits(tmp_path_factory.mktemp("commits")).add({"first": {"old.yaml": "1"}})
    return commits.add({"second: first": {"old.yaml": "2", "new.yaml": "3", "notes.txt": "4"}}, "Run: 7")


@pytest.fixture
def repository(commits, tmp_path):
    return commits.open(commits.repository(tmp_path, {"main": "second", "refs/tags/v2": "second"}))


def test_only_the_ids_of_local_commits_are_summarized(commits, repository):
    second = commits["second"]
    found = summarize_commits(repository, [second, commits["lost"], "main~"])
    assert found == {second: CommitSummary("second", ME.name, ("v2",))}


def test_a_commit_without_the_trailer_has_no_entry(commits, repository):
    assert authors_by_trailer(repository, [commits["second"]], "Run", 0) == {"7": ME.name}


def test_both_versions_of_a_changed_file_are_listed(commits, repository):
    changes = changed_blobs(repository, [(commits["second"], commits["first"])], (".yaml",))
    found = [(path, repository.checked("cat-file", "blob", blob)) for path, blob in changes[commits["second"]]]
    assert found == [("new.yaml", b"3"), ("old.yaml", b"1"), ("old.yaml", b"2")]


@pytest.mark.parametrize(("committer", "time"), [(b"committer A <a@example.com> 7 +0000", 7), (b"corrupt", 0)])
def test_only_the_header_has_parents_and_a_time(committer, time):
    content = b"tree t\nparent a\nparent b\n%b\n\nparent c" % committer
    assert parse_commit("id", content) == CommitFacts("id", ("a", "b"), "parent c", time)
