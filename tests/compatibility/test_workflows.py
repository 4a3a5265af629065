"""A release's workflows and setup action match the current Action and workflows.

test_workflow_runs.py runs the workflows from start to end.
"""

import re

import pytest
import yaml

from nyl.project.scaffold.workflow_check import LOCAL_ACTION
from tests.compatibility.snapshot import FIXTURE, since
from tests.support.actions.runner import ACTION, load


@pytest.mark.parametrize("release", since("0.13.0"))
def test_the_action_has_every_input_and_output_that_the_workflows_use(release: str) -> None:
    action, inputs, outputs = yaml.safe_load((ACTION / "action.yml").read_bytes()), set(), set()

    for file in (FIXTURE / release / "workflows").iterdir():
        for job in yaml.safe_load(file.read_bytes())["jobs"].values():
            for step in job.get("steps", ()):
                if step.get("uses") == LOCAL_ACTION:
                    inputs.update(step.get("with", ()))
                    outputs.update(re.findall(rf"steps\.{step.get('id')}\.outputs\.([\w-]+)", str(job)))

    assert {"command"} < inputs <= action["inputs"].keys()
    assert {"report"} <= outputs <= action["outputs"].keys()


@pytest.mark.parametrize("release", ["0.5.0", *since("0.13.0")])
def test_current_workflows_pass_the_inputs_of_the_releases_setup_action(release: str) -> None:
    """`nyl update github` never changes that action."""
    declared = load(FIXTURE / release / "actions/nyl-setup/action.yml")["inputs"]
    required = {name for name, each in declared.items() if each.get("required") == "true"}
    jobs = [job for file in (ACTION / "workflows").iterdir() for job in load(file)["jobs"].values()]
    calls = [step for job in jobs for step in job.get("steps", ()) if step.get("uses", "").endswith("/nyl-setup")]

    assert calls
    for call in calls:
        assert required <= call["with"].keys() <= declared.keys()
