"""Processes that race on one remote. This is a bounded slice; `scripts/soak races` continues."""

from pathlib import Path

import pytest

from tests.scenarios.faults.races import Race, Track
from tests.support.process.forks import Forks


@pytest.mark.long
@pytest.mark.parametrize("deadly", [False, True])
def test_racing_processes_leave_a_complete_state(
    deadly: bool, tmp_path: Path, tmp_path_factory: pytest.TempPathFactory
) -> None:
    forks = Forks(tmp_path_factory.mktemp("calls"))
    try:
        track = Track.of(tmp_path / "track", forks)
        assert track.run(Race("slice", 4, 8, deadly=deadly)) == []
    finally:
        forks.close()
