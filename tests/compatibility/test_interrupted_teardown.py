"""Current code leaves the teardown that record_interrupted_teardown.py cancelled to a person."""

from pathlib import Path

import pytest

from tests.compatibility.snapshot import restore, since


@pytest.mark.slow
@pytest.mark.parametrize("release", since("0.14.0"))
@pytest.mark.every_release
def test_only_nyl_teardown_finishes_it(tmp_path: Path, release: str) -> None:
    world = restore(tmp_path, f"{release}/interrupted-teardown")

    assert world.reconcile("--allow-teardown", exits=2).unit("db")["cause"] == "interrupted"
    assert world.ran() == []

    assert world.report("teardown", "-e", "dev", "--unit", "db").verdicts()["db"] == "removed"
    assert world.ran() == ["delete-db"]
