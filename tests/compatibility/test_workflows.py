"""The workflows that each release generated run with the current Action.

test_workflow_runs.py runs the later releases' workflows from start to end.
"""

import re
import shutil
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import pytest
import yaml

from tests.compatibility.snapshot import FIXTURE, since
from tests.support.actions.events import Event, merge_group, push, workflow_dispatch
from tests.support.actions.runner import ACTION, ActionsRunner, load
from tests.support.actions.steps import Inputs, StepsRun
from tests.support.servers.github_server import TOKEN, serve_github
from tests.support.worlds.world import World

LOCATIONS = ("nyl-dev/nyl", "./.github/actions/nyl")
"""The `uses` values with which the releases refer to the Action."""

Jobs = Callable[..., StepsRun]


def test_the_action_has_every_input_and_output_that_the_workflows_use(release: str) -> None:
    action, inputs, outputs = yaml.safe_load((ACTION / "action.yml").read_bytes()), set(), set()

    for file in (FIXTURE / release / "workflows").iterdir():
        for job in yaml.safe_load(file.read_bytes())["jobs"].values():
            for step in job.get("steps", ()):
                if step.get("uses", "").partition("@")[0] in LOCATIONS:
                    inputs.update(step.get("with", ()))
                    outputs.update(re.findall(rf"steps\.{step.get('id')}\.outputs\.([\w-]+)", str(job)))

    assert {"command"} < inputs <= action["inputs"].keys()
    assert {"report"} <= outputs <= action["outputs"].keys()


@pytest.mark.parametrize("release", since("0.5.0"))
def test_current_workflows_pass_the_inputs_of_the_releases_setup_action(release: str) -> None:
    """`nyl update github` never changes that action."""
    declared = load(FIXTURE / release / "actions/nyl-setup/action.yml")["inputs"]
    required = {name for name, each in declared.items() if each.get("required") == "true"}
    jobs = [job for file in (ACTION / "workflows").iterdir() for job in load(file)["jobs"].values()]
    calls = [step for job in jobs for step in job.get("steps", ()) if step.get("uses", "").endswith("/nyl-setup")]

    assert calls
    for call in calls:
        assert required <= call["with"].keys() <= declared.keys()


@pytest.fixture
def world(tmp_path: Path) -> World:
    """A project whose last commit adds two units, one of which needs approval, and removes another."""
    world = World(tmp_path).environment().unit("old", teardown=["./scripts/old.sh"])
    world.initialise().reconcile()
    world.forget().remove("units/old.yaml").unit("new").unit("gated", approval="manual").commit()
    return world


@pytest.fixture
def job(world: World) -> Iterator[Jobs]:
    """Run `RELEASE/WORKFLOW/JOB` at the project's commit, and check whether it fails."""

    def upload(inputs: Inputs) -> dict[str, str]:
        shutil.copytree(Path(inputs["path"]).parent, world.tmp / inputs["name"], dirs_exist_ok=True)
        return {}

    def download(inputs: Inputs) -> dict[str, str]:
        shutil.copytree(world.tmp / inputs["name"], inputs["path"], dirs_exist_ok=True)
        return {}

    def run(path: str, event: Callable[[str], Event], *, fails: bool = False, **contexts: Any) -> StepsRun:
        release, workflow, name = path.split("/")
        runner = ActionsRunner(
            world.tmp,
            world.root,
            world.environ,
            event(world.git("rev-parse", "HEAD")),
            actions=dict.fromkeys(LOCATIONS, ACTION),
            stand_ins={"actions/upload-artifact": upload, "actions/download-artifact": download},
            variables={"GITHUB_API_URL": github.address},
        )
        result = runner.run_job(FIXTURE / release / f"workflows/nyl-{workflow}.yml", name, token=TOKEN, **contexts)
        assert (bool(result.steps), result.failed) == (True, fails), result.text
        return result

    with serve_github() as github:
        github.review("mona", "dev")
        yield run


@pytest.mark.slow
def test_the_workflows_of_4db1baa_plan_and_apply(world: World, job: Jobs) -> None:
    assert job("0.1.0+4db1baa/plan/plan", merge_group).steps[-1].outputs["environments"] == '["dev"]'
    job("0.1.0+4db1baa/reconcile/reconcile", push, matrix={"environment": "dev"}, fails=True)
    assert world.ran() == ["new"]

    inputs = {"environment": "dev", "teardown": "true"}
    plan = job("0.1.0+4db1baa/approve/plan", workflow_dispatch, inputs=inputs)
    job("0.1.0+4db1baa/approve/approve", workflow_dispatch, inputs=inputs, needs={"plan": {"outputs": plan.outputs}})

    assert sorted(world.ran()) == ["gated", "new", "old"]


@pytest.mark.slow
@pytest.mark.parametrize("release", ["0.1.0+fc6d777", "0.2.0"])
def test_the_staged_workflows_plan_and_apply(world: World, job: Jobs, release: str) -> None:
    planned = next(step for step in job(f"{release}/plan/plan", merge_group).steps if step.name == "Plan")
    assert planned.outputs["environments"] == '["dev"]'
    assert job(f"{release}/reconcile/environments", push).outputs == {"stages": '[["dev"]]'}

    inputs = {"environment": "dev", "approve": "true", "teardown": "true"}
    plan = job(f"{release}/deploy/plan", push, inputs=inputs)
    job(f"{release}/deploy/apply", push, inputs=inputs, needs={"plan": {"outputs": plan.outputs}})

    assert sorted(world.ran()) == ["gated", "new", "old"]
