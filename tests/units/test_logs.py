"""Log files of units, which never decide how a unit ends."""

import os
import stat
from pathlib import Path

import pytest

from nyl.core.codes import Code
from nyl.core.diagnostics import Severity
from nyl.units.log_files import UnitLogs


def test_lines_are_appended_across_invocations(tmp_path: Path) -> None:
    for line in ("one", "twö"):
        with UnitLogs(tmp_path / "logs").sink("dev", "seed") as log:
            log(line)

    assert (tmp_path / "logs/dev/seed.log").read_text() == "one\ntwö\n"


def test_new_logs_are_private(tmp_path: Path) -> None:
    os.umask(0o022)
    UnitLogs(tmp_path / "logs").sink("dev", "seed").close()

    assert stat.S_IMODE((tmp_path / "logs/dev/seed.log").stat().st_mode) == 0o600
    assert stat.S_IMODE((tmp_path / "logs/dev").stat().st_mode) == 0o700


def occupy_with_file(location: Path) -> None:
    location.parent.parent.mkdir()
    location.parent.write_text("a file where a folder must be")


def occupy_with_pipe(location: Path) -> None:
    location.parent.mkdir(parents=True)
    os.mkfifo(location)


def occupy_with_link(location: Path) -> None:
    location.parent.mkdir(parents=True)
    location.symlink_to("/etc/passwd")


@pytest.mark.parametrize("occupy", [occupy_with_file, occupy_with_pipe, occupy_with_link])
def test_a_log_that_cannot_be_opened_is_warned_of_once(tmp_path: Path, occupy: object) -> None:
    assert callable(occupy)
    logs = UnitLogs(tmp_path / "logs")
    occupy(tmp_path / "logs/dev/seed.log")

    with logs.sink("dev", "seed") as log:
        log("one")
        log("two")

    (warning,) = logs.warnings
    assert (warning.code, warning.severity, warning.unit) == (Code.UNIT_LOG, Severity.WARNING, "seed")
    assert "seed.log" in warning.message


def test_a_log_that_cannot_be_written_is_warned_of_once(tmp_path: Path) -> None:
    logs = UnitLogs(tmp_path)
    with logs.sink("dev", "seed") as log:
        log("fits")
        unwritable = os.open(os.devnull, os.O_RDONLY)
        assert log._descriptor is not None
        os.dup2(unwritable, log._descriptor)
        os.close(unwritable)
        log("one")
        log("two")

    assert len(logs.warnings) == 1
    assert "could not be written" in logs.warnings[0].message
