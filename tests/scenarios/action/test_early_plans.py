"""The plans that `plan-stages` makes before a deployment's first stage."""

import json
import os
from pathlib import Path

import pytest

from nyl.cli.main import run_and_continue
from nyl.core.codes import Code
from nyl.core.diagnostics import NylError
from nyl.engine.planning import planner
from tests.scenarios.action.planning_steps import step
from tests.support import tools
from tests.support.worlds.remote_states import declare_root, remote_state, state_path

REGIONS = ("ap", "eu", "us")


def plan_stages(world, *stages, **inputs):
    files, variables = step(world, stages, **inputs)
    world.nyl("action", "run", environ=variables)
    return files


def saved_plans(files):
    return {file.stem: file.read_text() for file in Path(files.outputs()["plans"]).iterdir()}


def regions(world, script):
    """Declare a unit whose plan runs `script` with the environment's name."""
    for name in REGIONS:
        world.environment(name)
    return world.unit("app", plan=["sh", "-c", script, "plan", "{{ environment.metadata.name }}"]).initialise(*REGIONS)


def test_a_stage_is_planned_in_parallel_and_each_environment_gets_the_plan_that_it_would_get_alone(world):
    started = world.tmp / "started"
    started.mkdir()
    all_started = f'[ "$(ls {started} | wc -l)" -eq {len(REGIONS)} ]'
    meet = f"touch {started}/$1; for _ in $(seq 200); do {all_started} && break; sleep 0.05; done"
    regions(world, f'{meet}; {all_started} && [ "$1" != eu ] && echo "resize in $1"')

    together = plan_stages(world, REGIONS)

    alone = [plan_stages(world, REGIONS, environment=name) for name in ("ap", "us")]
    assert saved_plans(together) == saved_plans(alone[0]) | saved_plans(alone[1])
    assert together.summary() == alone[0].summary() + alone[1].summary()
    assert json.loads(together.outputs()["stages"]) == [list(REGIONS)]


def test_a_consumer_does_not_wait_for_a_producer_in_its_own_stage(world):
    for name in REGIONS:
        world.environment(name, unitSelector={"matchLabels": {"in": name}})
    reference = {"fromUnit": {"environment": "ap", "unit": "build", "output": "ref"}}
    world.unit("app", values={"ref": reference}, labels={"in": "eu"})
    world.unit("build", writes={"ref": "1"}, labels={"in": "ap"}).initialise(*REGIONS).reconcile("-e", "ap")
    world.unit("build", writes={"ref": "2"}, labels={"in": "ap"}).commit()

    consumer = json.loads(saved_plans(plan_stages(world, REGIONS))["eu"])

    assert consumer["environments"]["eu"]["units"]["app"]["action"] == "execute"


@pytest.mark.long
def test_a_data_source_defers_an_environment_that_has_work_or_can_get_some(world):
    tools.tofu()
    later = ("idle", "new", "removing", "reader")
    for name in ("dev", *later):
        world.environment(name, unitSelector={"matchLabels": {"environment": name}})
    state_path(world, "outside/dns").write_text('{"version": 4}')
    for name in ("idle", "new", "removing"):
        declare_root(world, f"{name}/app", extra=remote_state("dns", state_path(world, "outside/dns")))
    declare_root(declare_root(world, "dev/app"), "reader/app", "dev/app")
    world.unit("old", teardown=["true"], labels={"environment": "removing"}).initialise("dev", *later)
    world.reconcile("-e", "dev", "-e", "idle", "-e", "removing", "-e", "reader")
    declare_root(world, "dev/app", value="v2").remove("units/old.yaml").commit()

    outputs = plan_stages(world, ["dev"], later).outputs()

    assert json.loads(outputs["stages"]) == [["dev"], ["new", "removing", "reader"]]
    assert json.loads(outputs["environments"]) == ["dev"]


@pytest.fixture
def in_process(world, monkeypatch):
    """Run a step for the regions in this process, so that a test can break a part of nyl."""
    files, variables = step(regions(world, "true"), [REGIONS])
    monkeypatch.setattr(os, "environ", world.environ | variables)
    monkeypatch.chdir(world.project)

    def run():
        run_and_continue(["action", "run"])
        return files.outputs()

    return run


@pytest.mark.parametrize("error", [NylError(Code.PLAN_FAILED, "Broken.", "fix it"), RuntimeError()])
def test_an_error_that_ends_the_common_plan_defers_only_its_environment(in_process, monkeypatch, error):
    def warn(invocation, survey, units, reported):
        if survey.prepared.name == "eu":
            raise error
        return ()

    monkeypatch.setattr(planner, "runner_warnings", warn)
    assert json.loads(in_process()["environments"]) == ["ap", "us"]


def test_no_separate_plan_starts_after_a_cancellation(in_process, monkeypatch):
    planned = []

    def interrupt(invocation, survey, units, reported):
        planned.append(survey.prepared.name)
        raise KeyboardInterrupt

    monkeypatch.setattr(planner, "runner_warnings", interrupt)
    assert (in_process()["exit-code"], len(planned)) == (str(int(Code.RUN_CANCELLED.exit)), 1)
