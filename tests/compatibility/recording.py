"""Run a release's nyl in the project from which a fixture is recorded."""

import os
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from tests.compatibility.snapshot import FIXTURE, REMOTE_URL
from tests.support.actions.events import Event, push, workflow_dispatch
from tests.support.actions.runner import ActionsRunner
from tests.support.actions.steps import StepsRun
from tests.support.servers.github_bodies import Pull
from tests.support.servers.github_server import TOKEN, serve_github
from tests.support.worlds.world import World

_FIXED_HOST_NAME = "import os\nname = os.uname()\nos.uname = lambda: os.uname_result((name[0], 'runner', *name[2:]))\n"


@contextmanager
def recording(release: str, venv: Path) -> Iterator[World]:
    """Yield an empty project that runs the nyl in `venv`, and keep this machine's names out of the fixture."""
    os.environ["NYL_EXE"] = str(venv / "bin/nyl")
    with tempfile.TemporaryDirectory() as directory:
        world = World(Path(directory), url=REMOTE_URL)
        world.forward_only = None
        (world.tmp / "sitecustomize.py").write_text(_FIXED_HOST_NAME)
        world.environ |= {"PYTHONPATH": directory, "USER": "ci"}
        world.git("config", "user.name", "CI")
        world.git("config", "user.email", "ci@example.com")
        yield world
    for file in filter(Path.is_file, (FIXTURE / release).rglob("*")):
        assert directory not in file.read_text(), file
        assert str(venv) not in file.read_text(), file


def posted_comment(world: World, event: Event, request: Pull, *, fails: bool = False, **inputs: str) -> str:
    """Run the Action for an event, and return the comment that it posts on the pull request."""
    with serve_github() as github:
        github.pulls = [request]
        api = {"GITHUB_API_URL": github.address}
        runner = ActionsRunner(world.tmp, world.root, world.environ, event, variables=api)
        run = runner.run_action(token=TOKEN, **inputs)
        assert run.failed == fails, run.text
        (comment,) = github.comments
    return comment.body


def dispatched_step(world: World, **inputs: str) -> StepsRun:
    """Run the Action as a step of a workflow that a person has started on the checked-out commit."""
    event = workflow_dispatch(world.git("rev-parse", "HEAD"))
    with serve_github() as github:
        api = {"GITHUB_API_URL": github.address}
        runner = ActionsRunner(world.tmp, world.root, world.environ, event, variables=api)
        return runner.run_action(token=TOKEN, **inputs)


def deploy_merge(world: World, environment: str, comment: Path, plan: Path) -> str:
    """Deploy the last commit as the merge of a pull request with a plan comment, and return the job's log."""
    merged = world.git("rev-parse", "HEAD")
    inputs = {"environment": environment, "plan_file": str(plan), "require_review": "true", "allow_teardown": "true"}
    with serve_github() as github:
        github.pulls = [Pull(head_sha=merged, state="closed", merge_sha=merged)]
        github.comment(comment.read_text())
        api = {"GITHUB_API_URL": github.address}
        runner = ActionsRunner(world.tmp, world.root, world.environ, push(merged), variables=api, is_warm=True)
        return runner.run_action(token=TOKEN, command="reconcile", **inputs).text
