"""Create the project in which a release's nyl writes a fixture."""

import os
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from tests.compatibility.snapshot import FIXTURE, REMOTE_URL
from tests.support.worlds.world import World

_FIXED_HOST_NAME = "import os\nname = os.uname()\nos.uname = lambda: os.uname_result((name[0], 'runner', *name[2:]))\n"


@contextmanager
def recording(release: str, venv: Path) -> Iterator[World]:
    """Yield an empty project that runs the nyl in `venv`, and keep this machine's names out of the fixture."""
    os.environ["NYL_EXE"] = str(venv / "bin/nyl")
    with tempfile.TemporaryDirectory() as directory:
        world = World(Path(directory), url=REMOTE_URL)
        (world.tmp / "sitecustomize.py").write_text(_FIXED_HOST_NAME)
        world.environ |= {"PYTHONPATH": directory, "USER": "ci"}
        world.git("config", "user.name", "CI")
        world.git("config", "user.email", "ci@example.com")
        yield world
    for file in filter(Path.is_file, (FIXTURE / release).rglob("*")):
        assert directory not in file.read_text(), file
        assert str(venv) not in file.read_text(), file
