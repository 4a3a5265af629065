"""Random sequences of edits, runs, holds, teardowns, crashes and recoveries against the reference model.

This is a bounded slice. `scripts/soak model` runs for a given duration.
"""

from pathlib import Path

import pytest
from hypothesis import HealthCheck, Phase, settings
from hypothesis.stateful import run_state_machine_as_test

from tests.scenarios.faults.model_machine import EnvironmentMachine
from tests.support.faults.effects import EffectsWorld, Template
from tests.support.process.forks import Forks

SLICE = settings(
    max_examples=2,
    stateful_step_count=12,
    deadline=None,
    derandomize=True,
    database=None,
    phases=(Phase.generate,),
    report_multiple_bugs=False,
    suppress_health_check=list(HealthCheck),
)


@pytest.mark.long
def test_an_environment_matches_the_model(tmp_path: Path, tmp_path_factory: pytest.TempPathFactory) -> None:
    forks = Forks(tmp_path_factory.mktemp("calls"))
    template = Template.of(EffectsWorld.build(tmp_path / "case", forks), tmp_path / "kept")
    machine = type("Machine", (EnvironmentMachine,), {"fresh": staticmethod(template.copy)})
    try:
        run_state_machine_as_test(machine, settings=SLICE)
    finally:
        forks.close()
