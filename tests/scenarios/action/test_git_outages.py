"""A failed Git read neither deploys a withdrawn version nor lets a merge approve a waiting deletion."""

import re

import pytest

from tests.support import tools
from tests.support.actions.events import push
from tests.support.actions.hosting import Hosting
from tests.support.faults.flaky_git import BRIEF, LASTING, FlakyGit
from tests.support.servers.git_host import serve_git_host
from tests.support.worlds import stacks
from tests.support.worlds.policies import policy
from tests.support.worlds.repositories import new_bare_repository

long = pytest.mark.long


@pytest.fixture
def git(world):
    return FlakyGit(world)


@pytest.fixture
def github(world, git):
    with serve_git_host(world) as host:
        yield Hosting(host, machine=git.environ)


# A job checks its branch for a newer commit.


@pytest.fixture
def start_job(world, runner, git):
    """Check out a commit whose `production` runs the tag `v2`. Return the function that runs the job's reconcile."""

    def start():
        world.environment("production", source={"revision": "v2"}).unit("app").initialise("production")
        world.git("push", "origin", "HEAD:refs/tags/v1", "HEAD:refs/tags/v2", "HEAD:refs/heads/release")
        event = push(world.git("rev-parse", "HEAD"), "refs/heads/release")
        job = runner(event, world.clone("job", "--depth=1"), machine=git.environ, is_warm=True)
        return lambda command="reconcile": job.run_action(
            command=command, environment="production", skip_superseded="true"
        )

    return start


@pytest.mark.parametrize("is_reverted", [True, pytest.param(False, marks=long)])
def test_a_reconcile_does_not_start_if_it_cannot_read_its_branch(world, git, start_job, is_reverted):
    run_job = start_job()
    if is_reverted:
        world.environment("production", source={"revision": "v1"}).commit(branch="release")
    git.fail(BRIEF)

    run = run_job()

    assert (world.ran(), bool(run.outputs["superseded"]), run.failed) == ([], is_reverted, not is_reverted), run.text
    assert "NYL-REMOTE-UNAVAILABLE" in run.text


@long
def test_a_failed_read_does_not_deploy_the_untested_tip_of_a_followed_branch(world, runner, git):
    world.environment("production", source={"revision": "main"}).unit("app").initialise("production")
    job = runner(push(world.git("rev-parse", "HEAD")), world.clone("job"), machine=git.environ, is_warm=True)
    world.unit("untested").commit()
    git.fail(BRIEF)

    run = job.run_action(command="reconcile", environment="production", skip_superseded="true")

    assert (world.ran(), run.outputs["superseded"]) == ([], "true"), run.text


@long
def test_a_plan_passes_if_it_cannot_read_its_branch(world, git, start_job):
    world.unit("probe", plan=f"{git.failing_script(LASTING)}; echo changes")

    run = start_job()("plan")

    assert (run.failed, run.outputs["superseded"]) == (False, ""), run.text


@long
@pytest.mark.parametrize("file", ["environments/production.yaml", "nyl.toml"])
def test_a_typo_in_a_newer_commit_stops_nothing(world, start_job, file):
    run_job = start_job()
    world.write(file, "spec: [").commit(branch="release")

    assert (run_job().failed, world.ran()) == (False, ["app"])


@long
def test_a_deleted_branch_stops_nothing(world, start_job):
    run_job = start_job()
    world.git("push", "origin", ":release")

    assert (run_job().failed, world.ran()) == (False, ["app"])


@long
@pytest.mark.parametrize(
    ("is_commit_id", "is_unprotected", "ran"), [(True, True, ["app"]), (True, False, []), (False, True, [])]
)
def test_a_checkout_without_credentials_stops_only_a_reconcile_that_needs_them(
    world, runner, is_commit_id, is_unprotected, ran
):
    new_bare_repository(world.tmp / "states.git")
    spec = {"state": {"repository": {"repoURL": f"file://{world.tmp}/states.git"}}}
    commit = world.environment(**spec).unit("app").commit(branch="release")
    source = {"revision": commit if is_commit_id else "release"}
    event = push(world.environment(source=source, allowUnprotectedSource=is_unprotected, **spec).commit())
    world.nyl("state", "init", "-e", "dev")
    clone = world.clone("job")
    world.git("remote", "set-url", "origin", f"file://{world.tmp}/inaccessible.git", cwd=clone)

    run = runner(event, clone, is_warm=True).run_action(command="reconcile", environment="dev", skip_superseded="true")

    assert (world.ran(), run.failed) == (ran, not ran), run.text


@long
def test_a_lasting_outage_is_reported_on_the_merged_pull_request(world, git, github):
    world.environment("production", source={"revision": "v1"}).unit("app").nyl("init", "--github")
    world.initialise("production").git("push", "origin", "HEAD:refs/tags/v1", "HEAD:refs/tags/v2")
    world.environment("production", source={"revision": "v2"})
    assert github.propose(), github.log
    github.at_gate = lambda _: git.fail(LASTING)

    assert not github.merge()

    comment = github.api.comments[-1].body
    assert (world.ran(), "## Reconcile" in comment, "NYL-REMOTE-UNAVAILABLE" in comment) == ([], True, True), comment


# A pull request's plan is compared with the base branch's.


@pytest.fixture
def database(world, github):
    """`db` is deployed with two resources."""
    tools.tofu()
    stacks.stack(stacks.module(world.environment(), "a", count=2), "db").nyl("init", "--github")
    world.initialise().reconcile()
    return world


def test_a_waiting_deletion_still_waits_if_git_fails_after_the_pull_requests_plan(database, git, github):
    # A policy runs directly after the pull request's plan, and does not check the base's.
    policy(stacks.module(database, "a", count=1), command=git.failing_script(BRIEF)).commit()
    database.write("stacks/a/tags.tf", 'resource "terraform_data" "tag" {}\n').remove("policies")
    assert github.propose(), github.log
    assert git.has_recovered
    assert "nyl could not compare `db` with `main`" in github.api.comments[-1].body
    before = stacks.resource_ids(database)

    assert not github.merge()

    assert stacks.resource_ids(database) == before


@long
@pytest.mark.parametrize("is_base_invalid", [False, True])
def test_a_merge_approves_its_own_deletion_unless_the_base_cannot_be_planned(database, github, is_base_invalid):
    if is_base_invalid:
        # `cache` exists, so `db` cannot have been renamed from it.
        database.unit("cache").commit()
        database.reconcile()
        stacks.stack(database.remove("units/cache.yaml"), "db", movedFrom="cache").commit()
        assert "NYL-MOVE-INVALID" in database.plan(exits=1).codes
        database.unit("cache")
    stacks.stack(stacks.module(database, "a", count=1), "db")

    assert github.propose(), github.log
    assert ("nyl could not compare `db`" in github.api.comments[-1].body) is is_base_invalid
    assert github.merge() is not is_base_invalid, github.log

    if is_base_invalid:
        assert len(stacks.resource_ids(database)) == 2
        [digest] = set(re.findall(r"db=sha256:\w+", github.api.comments[-1].body))
        assert github.dispatch("nyl-approve", environment="dev", digests=digest), github.log
    assert len(stacks.resource_ids(database)) == 1
