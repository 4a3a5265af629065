"""Which source commits are compared with a newer commit of their branch."""

import pytest

from nyl.engine.prepare.repository.sources import Source
from tests.engine.rules.tables import table
from tests.engine.source_commit.jobs import Job, worktree_source

CI = {"CI": "true"}
TAG = {"refs/tags/v2": "v2"}
ON_MAIN = {"GITHUB_REF": "refs/heads/main"}


@table(
    "job, tip",
    {
        "the tip": (Job("v3"), None),
        "a late job": (Job("v2"), "v3"),
        "a late job with a remote": (Job("v2", clone=()), "v3"),
        "a followed branch": (Job("v2", refs=TAG, revision="main"), "v3"),
        "a pin": (Job("v3", revision="main", pin="v2"), None),
        "a promotion": (Job("v2", promotion_path="p"), None),
        "a tag": (Job("v2", refs=TAG), None),
        "a pushed tag": (Job("v2", refs=TAG, clone=()), None),
        "a branch at a tag": (Job("v2", refs=TAG, branch="old"), "v3"),
        "a branch's workflow at a tag": (Job("v2", refs=TAG, variables=ON_MAIN), "v3"),
        "a branch in Jenkins": (Job("v2", refs=TAG, variables={"GIT_BRANCH": "origin/main"}), "v3"),
        "a tag in Jenkins": (Job("v2", refs=TAG, variables={"GIT_BRANCH": "origin/tags/v2"}), None),
    },
)
def test_an_implicit_commit_follows_its_protected_branch(releases, tmp_path, job, tip):
    assert releases.name_of(job.start(releases, tmp_path).newer_tip()) == tip


@table(
    "job, tip",
    {
        "a late job": (Job("v2", branch="main", clone=(), variables=CI), "v3"),
        "a person": (Job("v2", branch="main", clone=()), None),
        "the tip": (Job("v3", branch="main", variables=CI), None),
        "a rewritten branch": (Job("hotfix", refs={"fix": "hotfix"}, branch="main", clone=(), variables=CI), None),
        "an unknown branch": (Job("v2", variables=CI), None),
        "a revision": (Job("v2", branch="main", clone=(), variables=CI, revision="main"), None),
    },
)
def test_an_unprotected_commit_follows_its_branch_only_in_ci(releases, tmp_path, job, tip):
    job.is_unprotected = True
    assert releases.name_of(job.start(releases, tmp_path).newer_tip()) == tip


@pytest.mark.parametrize(
    "choose",
    [lambda v2: Source(v2, "v2"), lambda v2: Source(v2, is_proposal=True), lambda v2: worktree_source(v2, v2)],
    ids=["override", "proposal", "snapshot"],
)
def test_a_chosen_commit_follows_no_branch(releases, tmp_path, choose):
    checkout = Job("v2").start(releases, tmp_path)
    checkout.source = choose(releases["v2"])
    assert checkout.newer_tip() is None


def test_the_workflow_of_a_branch_may_check_out_a_tag(releases, tmp_path):
    checkout = Job("v3", refs=TAG, variables=ON_MAIN).start(releases, tmp_path)
    releases.git(checkout.root, "checkout", "-q", "refs/tags/v2")
    checkout.source = Source(releases["v2"])
    assert checkout.newer_tip() is None


@pytest.mark.parametrize(("is_local", "tip"), [(False, "v3"), (True, None)])
def test_a_tag_that_is_not_pushed_counts_only_offline(releases, tmp_path, is_local, tip):
    checkout = Job("v2", clone=(), is_local=is_local).start(releases, tmp_path)
    releases.git(checkout.root, "tag", "-am", "Mine", "mine")
    assert releases.name_of(checkout.newer_tip()) == tip
