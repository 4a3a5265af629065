"""Temporary directories are removed after their process is killed, but never while they are in use."""

import os
import re
import signal
import subprocess
import sys
import tempfile
from pathlib import Path

import pytest

from nyl.core.process import scratch
from nyl.core.process.scratch import drop_folder, make_folder, scratch_folder, short_path, start_sweep, sweep
from nyl.units.context import UnitContext
from tests.support.faults.gates import wait_until

LEAVE = """
import os, sys
from pathlib import Path
from nyl.core.process.cancellation import CancellationToken
from nyl.core.process.scratch import make_folder
from nyl.core.process.supervision import ToolCall
from nyl.core.process.tools import run_tool
folder = make_folder("unit")
(folder / "secret").write_text("x")
print(folder, flush=True)
if len(sys.argv) > 1:
    call = ["sh", "-c", "echo $$; exec sleep 60"]
    real = Path(os.path.realpath(folder))
    run_tool(ToolCall(call, real, dict(os.environ), lambda data: os.write(1, data) and None, CancellationToken()))
os.kill(os.getpid(), 9)
"""


@pytest.fixture(autouse=True)
def place(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Where temporary files go, in which nothing is removed by and by."""
    monkeypatch.setattr(tempfile, "tempdir", str(tmp_path))
    start_sweep(tmp_path).result()


def left(place: Path, *tool: str) -> subprocess.Popen[str]:
    """A process that makes a directory and is killed, unless it runs a tool there."""
    environ = {**os.environ, "TMPDIR": str(place)}
    return subprocess.Popen([sys.executable, "-c", LEAVE, *tool], stdout=subprocess.PIPE, text=True, env=environ)


def line(process: subprocess.Popen[str]) -> str:
    assert process.stdout is not None
    return process.stdout.readline().strip()


def test_the_directory_of_a_killed_process_is_removed_and_that_of_a_live_one_is_kept(tmp_path: Path) -> None:
    with left(tmp_path) as dead:
        gone = Path(line(dead))
    with scratch_folder("slots") as mine:
        assert gone.exists()
        sweep(tmp_path)
        assert (gone.exists(), mine.exists()) == (False, True)
    assert not mine.exists()


@pytest.mark.parametrize("named", [".", "link"])
def test_a_directory_stays_while_a_tool_of_a_killed_process_works_there(tmp_path: Path, named: str) -> None:
    (tmp_path / "link").symlink_to(tmp_path)
    with left(tmp_path / named, "tool") as process:
        directory, tool = Path(line(process)), int(line(process))
        process.kill()
    sweep(tmp_path)
    assert (directory / "secret").exists()
    os.kill(tool, signal.SIGKILL)

    def is_removed() -> bool:
        sweep(tmp_path)
        return not directory.exists()

    wait_until(is_removed)


def test_only_directories_of_this_boot_of_this_machine_are_checked(tmp_path: Path) -> None:
    directory = make_folder("unit")
    drop_folder(directory)
    boot = directory.name.split("-")[2]
    assert re.fullmatch("[0-9a-f]{6}", boot)
    others = [f"nyl-unit-{'0' * 32}-abcdefgh", "nyl-unit-abcdefgh", f"nyl-unit-{boot}", "other"]
    for name in others:
        (tmp_path / name).mkdir()
    (tmp_path / f"nyl-unit-{boot}-abcdefgh").symlink_to(tmp_path / "other")
    sweep(tmp_path)
    assert sorted(each.name for each in tmp_path.iterdir()) == sorted([*others, f"nyl-unit-{boot}-abcdefgh"])


@pytest.mark.parametrize("mode", [0o500, 0o000])
def test_files_that_a_tool_made_unwritable_are_removed_too(tmp_path: Path, mode: int) -> None:
    directory = make_folder("unit")
    (directory / "cache").mkdir()
    (directory / "cache" / "file").write_text("x")
    (directory / "cache").chmod(mode)
    drop_folder(directory)
    assert not directory.exists()


def test_a_directory_that_is_deleted_already_changes_nothing_around_it(tmp_path: Path) -> None:
    tmp_path.chmod(0o1777)
    directory = make_folder("unit")
    directory.rmdir()
    drop_folder(directory)
    assert tmp_path.stat().st_mode & 0o7777 == 0o1777


def test_a_tool_can_create_a_socket_however_long_the_temporary_directory_is(tmp_path: Path) -> None:
    listen = "import os, socket; socket.socket(socket.AF_UNIX).bind(os.environ['TMPDIR'] + '/' + 's' * 31)"
    with scratch_folder("long" * 25) as directory:
        context = UnitContext(tmp_path, directory, {})
        context.start_over()
        assert context.run([sys.executable, "-c", listen]).exit_code == 0
        assert (directory / "tmp" / ("s" * 31)).is_socket()
    assert not Path(context.variables["TMPDIR"]).parents[1].exists()


def test_a_long_path_is_kept_if_no_link_can_be_created(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(scratch, "_SHORT_PLACE", tmp_path / "missing")
    with scratch_folder("long" * 25) as directory:
        assert short_path(directory / "tmp") == directory / "tmp"
