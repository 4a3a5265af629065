"""A release's reports and pull request comments are still read. A destruction that they showed counts as reviewed."""

from dataclasses import replace
from pathlib import Path

import pytest

from tests.compatibility.recording import deploy_merge
from tests.compatibility.snapshot import FIXTURE, restore, since, use_fixed_url
from tests.support.actions.events import push
from tests.support.actions.runner import ActionsRunner
from tests.support.servers.github_bodies import Pull
from tests.support.servers.github_server import TOKEN, serve_github
from tests.support.worlds.world import World

since_0_13 = pytest.mark.parametrize("release", since("0.13.0"))


@pytest.fixture(params=["removing", pytest.param("replacing", marks=pytest.mark.tools)])
def environment(request: pytest.FixtureRequest, world: World) -> str:
    """An environment with a pending destruction: a Command's teardown, or an OpenTofu resource's replacement."""
    if request.param == "replacing":
        request.getfixturevalue("states")
    use_fixed_url(world)
    return request.param


@since_0_13
@pytest.mark.parametrize(
    ("environment", "report"),
    [
        ("removing", "plan"),
        pytest.param("replacing", "plan", marks=pytest.mark.tools),
        pytest.param("replacing", "stopped", marks=pytest.mark.tools),
    ],
    indirect=["environment"],
)
def test_a_shown_file_allows_its_destruction(world: World, release: str, environment: str, report: str) -> None:
    plan, shown = (FIXTURE / release / f"shown/{environment}-{each}.json" for each in ("plan", report))

    world.reconcile("-e", environment, "--allow-teardown", "--plan", plan, "--shown", shown)

    world.nyl("status", "-e", environment)


@since_0_13
@pytest.mark.every_release
def test_a_plan_comment_allows_its_destruction(world: World, release: str, environment: str) -> None:
    fixture = FIXTURE / release

    log = deploy_merge(world, environment, fixture / "comment.md", fixture / f"shown/{environment}-plan.json")

    assert "The plan comment of #7 showed destructive changes" in log
    world.nyl("status", "-e", environment)


@pytest.mark.slow
@since_0_13
@pytest.mark.every_release
def test_a_plan_comment_allows_no_teardown_that_it_marked_as_pending(tmp_path: Path, release: str) -> None:
    fixture = FIXTURE / release / "pending"
    world = restore(tmp_path, f"{release}/pending")
    use_fixed_url(world)

    log = deploy_merge(world, "dev", fixture / "comment.md", fixture / "plan.json")

    assert "does not count for pushed: its changes were already pending" in log
    assert world.ran() == ["proposed"]


@pytest.mark.slow
@since_0_13
def test_a_result_comment_is_kept_next_to_that_of_a_later_run(world: World, release: str) -> None:
    merged = world.git("rev-parse", "HEAD")
    recorded_run = push(merged)
    later_run = replace(recorded_run, run_id=recorded_run.run_id + 1)
    released = (FIXTURE / release / "result-comment.md").read_text()

    with serve_github() as github:
        github.pulls = [Pull(head_sha=merged, state="closed", merge_sha=merged)]
        github.comment(released)
        api = {"GITHUB_API_URL": github.address}
        runner = ActionsRunner(world.tmp, world.root, world.environ, later_run, variables=api, is_warm=True)
        runner.run_action(token=TOKEN, command="reconcile", environment="commented", comment="always")

    earlier, later = github.comments
    assert (earlier.body, "1 failed" in later.body, world.ran()) == (released, True, [])
