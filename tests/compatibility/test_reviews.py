"""A release's reports and pull request comments are still read. A destruction that they showed counts as reviewed."""

import pytest

from tests.compatibility.snapshot import FIXTURE, since, use_fixed_url
from tests.support.actions.events import push
from tests.support.actions.runner import ActionsRunner
from tests.support.servers.github_bodies import Pull
from tests.support.servers.github_server import TOKEN, serve_github
from tests.support.worlds.world import World

since_0_2 = pytest.mark.parametrize("release", since("0.2.0"))


@pytest.fixture(params=["removing", pytest.param("replacing", marks=pytest.mark.tools)])
def environment(request: pytest.FixtureRequest, world: World) -> str:
    """An environment with a pending destruction: a Command's teardown, or an OpenTofu resource's replacement."""
    if request.param == "replacing":
        request.getfixturevalue("states")
    use_fixed_url(world)
    return request.param


@since_0_2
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


@since_0_2
def test_a_plan_comment_allows_its_destruction(world: World, release: str, environment: str) -> None:
    merged, plan = world.git("rev-parse", "HEAD"), FIXTURE / release / f"shown/{environment}-plan.json"
    inputs = {"environment": environment, "plan_file": str(plan), "require_review": "true", "allow_teardown": "true"}

    with serve_github() as github:
        github.pulls = [Pull(head_sha=merged, state="closed", merge_sha=merged)]
        github.comment((FIXTURE / release / "comment.md").read_text())
        api = {"GITHUB_API_URL": github.address}
        runner = ActionsRunner(world.tmp, world.root, world.environ, push(merged), variables=api)
        run = runner.run_action(token=TOKEN, command="reconcile", **inputs)

    assert "The plan comment of #7 showed destructive changes" in run.text
    world.nyl("status", "-e", environment)


@pytest.mark.slow
@pytest.mark.parametrize("release", since("0.3.0"))
def test_a_result_comment_is_kept_next_to_that_of_a_later_run(world: World, release: str) -> None:
    merged = world.git("rev-parse", "HEAD")
    released = (FIXTURE / release / "result-comment.md").read_text()

    with serve_github() as github:
        github.pulls = [Pull(head_sha=merged, state="closed", merge_sha=merged)]
        github.comment(released)
        api = {"GITHUB_API_URL": github.address}
        runner = ActionsRunner(world.tmp, world.root, world.environ, push(merged), variables=api, is_warm=True)
        runner.run_action(token=TOKEN, command="reconcile", environment="commented", comment="always")

    earlier, later = github.comments
    assert (earlier.body, "1 failed" in later.body, world.ran()) == (released, True, [])
