"""The files and variables of a step that plans several stages."""

import json

from tests.support.actions.files import RunnerFiles


def step(world, stages, **inputs):
    """Return a step's files and variables."""
    files = RunnerFiles.create(world.tmp / f"step-{len(list(world.tmp.glob('step-*')))}")
    variables = {f"NYL_ACTION_{name.upper()}": value for name, value in inputs.items()}
    variables |= {"NYL_ACTION_PLAN_STAGES": json.dumps(stages), "RUNNER_TEMP": str(world.tmp)}
    return files, variables | files.variables()
