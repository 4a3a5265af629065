"""Completion in new, real shells, set up as the installation page describes."""

import os
import subprocess
from pathlib import Path

import pytest

from tests.cli.projects import shop
from tests.support.environment import clean_environment
from tests.support.manual import code_block
from tests.support.tools import tool

pytestmark = pytest.mark.tools

COMPLETED = {
    "nyl recon": "nyl reconcile",
    "nyl plan --envi": "nyl plan --environment",
    "nyl plan -e pro": "nyl plan -e prod",
    "nyl plan --environment=pro": "nyl plan --environment=prod",
    "nyl plan --promote=": "nyl plan --promote=release",
    "nyl plan --output=j": "nyl plan --output=json",
    "nyl get unit --environment=dev gr": "nyl get unit --environment=dev greeting",
}


def new_shell(name: str, startup_file: str, home: Path) -> tuple[Path, dict[str, str]]:
    """Return a shell and its variables. Its startup file has only the manual's lines."""
    program = tool(name, "run `scripts/tools --system`")
    variables = {**clean_environment(home), "TERM": "xterm"}
    lines = code_block("docs/getting-started/installation.md", "eval ").splitlines()
    file = home / startup_file
    file.parent.mkdir(parents=True, exist_ok=True)
    file.write_text("".join(f"{line}\n" for line in lines if f"# ~/{startup_file}" in line))
    return program, variables


@pytest.mark.parametrize("name", ["bash", "zsh"])
def test_tab_completes_the_line(tmp_path: Path, name: str) -> None:
    program, variables = new_shell(name, f".{name}rc", tmp_path / "home")
    project = shop(tmp_path / "repository")
    keyboard, terminal = os.openpty()
    # After Tab, Ctrl-A and Ctrl-E turn the completed line into a command that saves it.
    keys = "".join(f"{line}\t\x01echo \x05 >> lines\n" for line in COMPLETED) + "exit\n"
    with os.fdopen(keyboard, "wb", buffering=0) as typing, os.fdopen(terminal) as screen:
        typing.write(keys.encode())
        streams = {"stdin": screen, "stdout": screen, "stderr": screen}
        subprocess.run([program, "-i"], cwd=project, env=variables, start_new_session=True, timeout=120, **streams)
    assert (project / "lines").read_text().splitlines() == list(COMPLETED.values())


def test_fish_offers_the_last_word(tmp_path: Path) -> None:
    program, variables = new_shell("fish", ".config/fish/config.fish", tmp_path / "home")
    script = "".join(f"complete --do-complete '{line}'\n" for line in COMPLETED)
    output = subprocess.check_output(
        [program, "-c", script], cwd=shop(tmp_path / "repository"), env=variables, text=True
    )
    assert [line.partition("\t")[0] for line in output.splitlines()] == [
        line.split()[-1] for line in COMPLETED.values()
    ]
