"""What the Action writes on pull requests, against a server that knows GitHub's API."""

import re
from collections.abc import Iterator
from dataclasses import replace

import pytest

from tests.scenarios.action.conftest import Runners
from tests.support.actions.events import Event, merge_group, pull_request, push, workflow_dispatch
from tests.support.actions.hosting import Hosting
from tests.support.actions.steps import StepsRun
from tests.support.servers.git_host import serve_git_host
from tests.support.servers.github_bodies import Pull
from tests.support.servers.github_faults import read_only, secondary_limit
from tests.support.servers.github_server import TOKEN, GitHubServer, serve_github
from tests.support.worlds.world import World

OPEN_UNLISTED_FILE = r"(?s)<details open>(?:(?!</details>).)*NYL-INPUT-UNLISTED.*`config/app.conf`.*</details>"


@pytest.fixture
def server() -> Iterator[GitHubServer]:
    with serve_github() as served:
        yield served


@pytest.fixture
def sha(world: World) -> str:
    """A project with one unit to run, and its commit, which is also the head of the pull request."""
    return world.environment("dev").unit("a").initialise().git("rev-parse", "HEAD")


@pytest.fixture
def plans(runner: Runners, server: GitHubServer, sha: str) -> Plans:
    server.pulls = [Pull(head_sha=sha, merge_sha=sha)]
    return Plans(runner, server)


class Plans:
    """Plans of `dev` on a runner that knows the server."""

    def __init__(self, runner: Runners, server: GitHubServer) -> None:
        self._runner = runner
        self._server = server

    def on(self, event: Event, **inputs: str) -> StepsRun:
        return self._runner(event, api=self._server.address).run_action(token=TOKEN, environment="dev", **inputs)


def test_a_pull_request_gets_one_comment_that_matches_the_summary(plans: Plans, server: GitHubServer, sha: str) -> None:
    run = plans.on(pull_request(sha, head=sha))
    assert not run.failed, run.text
    again = plans.on(pull_request(sha, head=sha))
    [comment] = server.comments
    assert server.writes == 1
    assert "key=plan%20dev" in comment.body.splitlines()[0]
    assert run.step("run").summary.strip() in comment.body
    assert "was created" in run.text
    assert "is up to date" in again.text
    assert TOKEN not in run.text + comment.body


def test_a_forks_token_that_may_not_write_leaves_the_report_in_the_summary(
    plans: Plans, server: GitHubServer, sha: str
) -> None:
    server.fail(read_only(), "POST /repos")
    run = plans.on(pull_request(sha, head=sha, fork="mallory/shop"))
    assert not run.failed
    [notice] = run.step("run").log.annotations("notice")
    assert "pull-requests: write" in notice.data
    assert "dev" in run.step("run").summary
    assert run.outputs["result"] == "changes"


def test_a_comment_that_was_requested_and_cannot_be_posted_is_an_error_but_no_failure(
    plans: Plans, server: GitHubServer, sha: str
) -> None:
    server.fail(secondary_limit(after=3600), "POST /repos")
    run = plans.on(pull_request(sha, head=sha), comment="always")
    assert (run.failed, run.outputs["exit-code"]) == (False, "0")
    assert "rate limit" in run.step("run").log.annotations("error")[0].data


def test_a_merge_queue_writes_the_summary_without_contacting_github(
    plans: Plans, server: GitHubServer, sha: str
) -> None:
    run = plans.on(merge_group(sha), comment="always")
    assert (run.failed, server.requests) == (False, [])
    assert "dev" in run.step("run").summary


def test_a_push_comments_on_its_pull_request_when_asked_to(plans: Plans, server: GitHubServer, sha: str) -> None:
    assert not plans.on(push(sha), comment="always").failed
    assert len(server.comments) == 1


def test_an_approval_is_recorded_with_the_reviewers_that_the_actions_token_finds(
    world: World, runner: Runners, server: GitHubServer
) -> None:
    sha = world.environment("dev").unit("a", approval="manual").initialise().git("rev-parse", "HEAD")
    server.review("alice", "dev")
    job = runner(push(sha), api=server.address)
    run = job.run_action(token=TOKEN, command="reconcile", environment="dev", approve="a")
    assert (run.outputs["result"], world.ran()) == ("clean", ["a"]), run.text
    assert '"by":["alice"]' in world.message()
    assert '"identity":"verified"' in world.message()


def test_the_merge_result_takes_the_same_requests_for_any_number_of_units(
    plans: Plans, server: GitHubServer, world: World, sha: str
) -> None:
    def merge(commit: str) -> int:
        server.pulls = [Pull(head_sha=sha, merge_sha=commit, state="closed")]
        server.comments.clear()
        server.requests.clear()
        plans.on(push(commit), command="reconcile", comment="always")
        return len(server.requests)

    assert merge(sha) == merge(world.unit("b").unit("c").unit("d", script="exit 1").commit())
    assert "## Reconcile of `dev`: 1 failed, 2 executed" in server.comments[0].body


@pytest.mark.linux
def test_a_deployments_comment_shows_an_unlisted_file_open(plans: Plans, server: GitHubServer, world: World) -> None:
    merge = world.write("config/app.conf", "").unit("a", script="cat config/*").commit()
    server.pulls = [Pull(head_sha=merge, merge_sha=merge, state="closed")]

    assert not plans.on(push(merge), command="reconcile", comment="always").failed

    [comment] = server.comments
    assert re.search(OPEN_UNLISTED_FILE, comment.body)


@pytest.mark.linux
@pytest.mark.long
def test_a_routine_merge_comments_with_the_unlisted_file_open(world: World) -> None:
    world.environment("dev").write("config/app.conf", "").unit("a").nyl("init", "--github")
    world.initialise().reconcile()
    merge = world.unit("a", script="cat config/*").commit(push=False)

    with serve_git_host(world) as host:
        github = Hosting(host)
        github.api.pulls = [Pull(head_sha=merge, merge_sha=merge)]
        assert github.merge(), github.log

    assert re.search(OPEN_UNLISTED_FILE, github.api.comments[-1].body)


def test_a_rejected_comment_is_a_warning(plans: Plans, server: GitHubServer, sha: str) -> None:
    server.fail(read_only(), "POST /repos")
    assert "::warning title=NYL-GITHUB-REFUSED::" in plans.on(pull_request(sha, head=sha)).text


def test_the_reproduction_commands_plan_an_unmerged_commit(plans: Plans, world: World, sha: str) -> None:
    clone = world.clone("reviewer")
    head = world.environment("dev", allowUnprotectedSource=False).unit("b").commit(branch="change")
    summary = plans.on(pull_request(head, head=head, base=sha)).step("run").summary
    *checkout, plan = (line.split()[1:] for line in summary.split("```")[-2].splitlines()[1:])
    for arguments in checkout:
        world.git(*arguments, cwd=clone)
    assert head in world.nyl(*plan, cwd=clone).stdout


def test_unplanned_units_fail_the_check_except_for_forks(plans: Plans, world: World) -> None:
    head = world.unit("a", plan=["true"], env={"secrets": {"KEY": "key"}}).commit()
    run = plans.on(pull_request(head, head=head), fail_on_unplanned="true")
    assert run.failed
    assert "(1 not planned)" in run.step("run").summary
    assert "The plan is incomplete" in run.step("run").summary
    assert "if `github.secrets` lists it)" in run.step("run").summary
    assert not plans.on(pull_request(head, head=head, fork="other/shop"), fail_on_unplanned="true").failed
    assert not plans.on(pull_request(head, head=head)).failed


def test_a_plan_without_changes_only_updates_a_comment(
    plans: Plans, server: GitHubServer, world: World, sha: str
) -> None:
    event = pull_request(sha, head=sha)
    plans.on(event, comment="changes")
    world.reconcile()
    plans.on(event, comment="changes")
    plans.on(event, comment="changes", comment_key="other")
    [comment] = server.comments
    assert "no changes" in comment.body


def test_work_that_the_base_branch_already_has_is_shown_apart(
    runner: Runners, server: GitHubServer, world: World
) -> None:
    names = ("production", "staging")
    for name in names:
        world.environment(name)
    world.unit("old", teardown=["true"]).unit("waits").unit("a").unit("b", dependsOn=["a"]).initialise(*names)
    world.reconcile("-e", names[0], "-e", names[1])
    world.remove("units/old.yaml").unit("waits", script="true").unit("b", dependsOn=["a"], script="true").commit()
    head = world.unit("a", script="true").commit(branch="change")
    server.pulls = [Pull(head_sha=head)]
    job = runner(pull_request(head, head=head), world.clone("job", "--branch=change", "--depth=2"), api=server.address)
    job.run_action(token=TOKEN, environment=" ".join(names))
    own, pending = server.comments[0].body.split("### Already pending on `main`")
    assert "### In each of `staging`, `production`: 1 to execute\n" in own
    assert "`scripts/a.sh` changed" in own
    assert "**1 unit leaves** `staging`, `production`" in pending
    assert re.findall(r"^\| `(\w+)` \| Command", pending, re.MULTILINE) == ["waits", "b"]


def test_a_manual_run_after_a_direct_push_reports_to_the_last_merge(
    plans: Plans, server: GitHubServer, world: World
) -> None:
    merged = world.unit("a", approval="manual").write(".github/workflows/nyl-approve.yml", "").commit()
    server.pulls = [Pull(merge_sha=merged, state="closed")]
    plans.on(push(merged), command="reconcile", comment="always")
    assert "actions/workflows/nyl-approve.yml" in server.comments[0].body
    assert "--approve" not in server.comments[0].body
    server.review("alice", "dev")
    later = world.write("README.md", "Text").commit()
    plans.on(replace(workflow_dispatch(later), run_id=2), command="reconcile", comment="always", approve="a")
    assert headlines(server) == ["## Reconcile of `dev`: 1 awaiting approval", "## Reconcile of `dev`: 1 executed"]


def headlines(server: GitHubServer) -> list[str]:
    return [comment.body.split("\n")[1] for comment in server.comments]


@pytest.mark.long
def test_each_pull_request_of_a_push_is_compared_with_its_own_plan_and_gets_the_result(
    plans: Plans, server: GitHubServer, world: World, sha: str
) -> None:
    def commented() -> list[tuple[int | None, str]]:
        found = [(each.number, each.body.split("\n")[1]) for each in server.comments[2:]]
        del server.comments[2:]
        return found

    world.reconcile()
    server.pulls = [Pull(1, head_sha=sha), Pull(2, head_sha=sha)]
    plans.on(pull_request(sha, head=sha, number=2))
    first = server.pulls[0].head_sha = world.unit("b").commit()
    plans.on(pull_request(first, head=first, number=1))
    second = world.write("README.md", "Text").commit()
    server.pulls = [Pull(1, state="closed", merge_sha=first), Pull(2, state="closed", merge_sha=second)]
    merged = {"compare": "true", "comment": "always", "comment_key": "merged"}
    plans.on(push(second, earlier=[first]), **merged)
    assert commented() == []

    second = server.pulls[1].merge_sha = world.unit("b", script="true").commit()
    plans.on(push(second, earlier=[first]), **merged)
    assert commented() == [(1, "> [!WARNING]")]
    plans.on(push(second, earlier=[first]), command="reconcile", comment="always")
    assert [each.number for each in server.comments if "`dev`: 1 executed" in each.body] == [2, 1]
    plans.on(replace(workflow_dispatch(second), run_id=2), command="reconcile", comment="always")
    assert commented()[2:] == [(2, "## Reconcile of `dev`: no changes")]
    plans.on(push(second, "refs/heads/release", [first]), comment="always", comment_key="release")
    assert 1 not in dict(commented())


def test_each_attempt_posts_its_own_result(runner: Runners, server: GitHubServer, sha: str) -> None:
    server.pulls = [Pull(merge_sha=sha, state="closed")]
    for attempt in (1, 2):
        job = runner(push(sha), api=server.address, attempt=attempt)
        job.run_action(token=TOKEN, command="reconcile", environment="dev", comment="always", comment_key="k" * 200)
    assert headlines(server) == ["## Reconcile of `dev`: 1 executed", "## Reconcile of `dev`: no changes"]
