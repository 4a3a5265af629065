"""Terragrunt's relay starts with a Python that needs LD_LIBRARY_PATH, like setup-python's on a self-hosted runner."""

import subprocess
import sys
import sysconfig
from pathlib import Path

import pytest

from nyl.units.terraform.terragrunt import relay
from nyl.units.terraform.terragrunt.relay_installation import install_python
from tests.support.terraform.blocks import terraform
from tests.units.terraform.modules import LOCAL, SIZED
from tests.units.terraform.terragrunt_units import Terragrunt

pytestmark = pytest.mark.linux


@pytest.fixture(autouse=True)
def prefix(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """The installation of a Python that starts only if LD_LIBRARY_PATH begins with its `lib`."""
    prefix = tmp_path / "tool cache"
    (prefix / "lib").mkdir(parents=True)
    (prefix / "lib/libpython3.so").touch()
    python = prefix / "python"
    python.write_text(f'#!/bin/bash\n[ "${{LD_LIBRARY_PATH%%:*}}" = "{prefix}/lib" ] && exec "{sys.executable}" "$@"\n')
    python.chmod(0o755)
    sysconfig.get_config_vars()  # cache the real installation's values
    monkeypatch.setattr(sys, "executable", str(python))
    monkeypatch.setattr(sys, "base_prefix", str(prefix))
    return prefix


@pytest.mark.parametrize("variables", [{}, {"LD_LIBRARY_PATH": ""}, {"LD_LIBRARY_PATH": "/a b:/c"}])
def test_the_relay_restores_the_units_library_path(tmp_path: Path, variables: dict[str, str]) -> None:
    install_python(tmp_path / "python")
    command = [tmp_path / "python", relay.__file__, relay.LAUNCH, "/usr/bin/env"]
    printed = subprocess.check_output(command, env=variables, stderr=subprocess.STDOUT, text=True)
    assert dict(line.split("=") for line in printed.splitlines() if "LIBRARY_PATH" in line) == variables


def test_an_installation_behind_a_symlink_has_not_moved(
    tmp_path: Path, prefix: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    (tmp_path / "link").symlink_to(prefix)
    monkeypatch.setattr(sys, "base_prefix", str(tmp_path / "link"))
    monkeypatch.setitem(sysconfig.get_config_vars(), "LIBDIR", str(prefix / "lib"))
    install_python(tmp_path / "python")
    assert (tmp_path / "python").readlink() == prefix / "python"


@pytest.mark.tools
def test_a_hook_gets_the_units_library_path_and_the_tool_an_input_with_a_hyphen(tmp_path: Path) -> None:
    module = Terragrunt(tmp_path / "unit")
    module.admit(LD_LIBRARY_PATH="/opt/oracle")
    module.write(SIZED.replace("size", "disk-size") + LOCAL)
    hook = terraform("before_hook", 'commands = ["apply"]', 'execute = ["sh", "-c", "echo \\"<$LD_LIBRARY_PATH>\\""]')
    module.configure(hook + 'inputs = { disk-size = "large" }')

    module.applied()

    assert "</opt/oracle>" in module.text
    assert module.resources()["box"]["attributes"]["input"]["value"] == "large"
