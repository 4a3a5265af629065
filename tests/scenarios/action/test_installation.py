"""How the Action installs nyl."""

import email
import os
import shutil
import subprocess
import sys
from pathlib import Path
from zipfile import ZipFile

import pytest

from nyl import __version__
from tests.scenarios.action.conftest import Runners
from tests.support.actions.events import push
from tests.support.actions.runner import ACTION
from tests.support.worlds.world import World

pytestmark = pytest.mark.slow

INFO = f"nyl-{__version__}.dist-info"


def members(directory: Path) -> dict[str, bytes]:
    """Return the files of the wheel in a directory, except those that describe the wheel itself."""
    with ZipFile(directory / f"nyl-{__version__}-py3-none-any.whl") as wheel:
        names = set(wheel.namelist()) - {f"{INFO}/{name}" for name in ("RECORD", "WHEEL", "top_level.txt")}
        return {name: wheel.read(name) for name in names}


def runtime_fields(metadata: bytes) -> list[tuple[str, str]]:
    fields = email.message_from_bytes(metadata).items()
    omitted = ("Description-Content-Type", "Dynamic", "Provides-Extra")
    return sorted((name, value) for name, value in fields if name not in omitted and 'extra == "dev"' not in value)


def test_the_actions_wheel_matches_the_one_that_setuptools_builds(tmp_path: Path) -> None:
    source = tmp_path / "source"
    shutil.copytree(ACTION / "nyl", source / "nyl", ignore=shutil.ignore_patterns("__pycache__"))
    for name in ("pyproject.toml", "README.md", "LICENSE"):
        shutil.copy(ACTION / name, source)
    build = "from setuptools.build_meta import build_wheel; build_wheel('dist')"
    subprocess.run([sys.executable, "-c", build], cwd=source, check=True)
    # Like the runner's Python, one that starts with -S has none of nyl's dependencies.
    subprocess.run([sys.executable, "-I", "-S", ACTION / "scripts/action_wheel.py", tmp_path], check=True)

    built = members(source / "dist")
    packed = members(tmp_path)
    assert runtime_fields(packed.pop(f"{INFO}/METADATA")) == runtime_fields(built.pop(f"{INFO}/METADATA"))
    assert packed.keys() == built.keys()
    assert [name for name in built if packed[name] != built[name]] == []


@pytest.mark.linux
def test_uv_receives_the_index_and_certificate_in_pips_configuration(world: World, runner: Runners) -> None:
    world.write("config/pip/pip.conf", "[global]\nindex-url = file:///mirror\ncert = /mirror.pem\n")
    world.write("bin/uv", '#!/bin/sh\necho "uv uses $UV_DEFAULT_INDEX and $SSL_CERT_FILE"\n', 0o755)
    machine = {"PATH": f"{world.root / 'bin'}:{os.defpath}", "XDG_CONFIG_HOME": str(world.root / "config")}
    run = runner(push("0" * 40), machine=machine, installs=True).run_action()
    assert "uv uses file:///mirror and /mirror.pem" in run.text
