"""Current code compares the files that a script read with the receipt that record_unlisted_reads.py left."""

from pathlib import Path

import pytest

from tests.compatibility.snapshot import restore, since

pytestmark = [pytest.mark.slow, pytest.mark.parametrize("release", since("0.14.0"))]


@pytest.mark.parametrize("file", ["VERSION", "sql/3.sql"], ids=["edited", "added"])
def test_a_script_waits_after_a_file_changes(tmp_path: Path, release: str, file: str) -> None:
    world = restore(tmp_path, f"{release}/unlisted-reads")
    world.write(file, "2\n").commit()

    app = world.reconcile(exits=2).unit("app")

    assert (file in app["detail"], world.ran()) == (True, [])
