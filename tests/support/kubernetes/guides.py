"""Read the code blocks of the Kubernetes guides and follow them."""

import re
import shlex
import subprocess
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import NamedTuple

from tests.support.process.warm import run_warm

GUIDES = Path(__file__).parents[3] / "docs/kubernetes"
TUTORIAL = ("releases.md", "release-inputs.md", "publishing.md", "publication-units.md")
_BLOCK = re.compile(r"^```(\w+)\n(.*?)^```$", re.MULTILINE | re.DOTALL)
_FILE = re.compile(r"# (\S+\.yaml)\n")


class Block(NamedTuple):
    language: str
    text: str


def blocks(*pages: str) -> list[Block]:
    return [Block(*found) for page in pages for found in _BLOCK.findall((GUIDES / page).read_text())]


def follow_tutorial(directory: Path, environ: Mapping[str, str]) -> Iterator[tuple[Block, str]]:
    """Save the files and run the `sh` blocks in a new directory. Yield each finished block with its output."""
    directory.mkdir()
    for block in blocks(*TUTORIAL):
        lines = block.text.splitlines() if block.language == "sh" else []
        if block.language == "yaml" and (named := _FILE.match(block.text)):
            file = directory / named.group(1)
            file.parent.mkdir(parents=True, exist_ok=True)
            file.write_text(block.text)
        yield block, "".join(run_line(line, directory, environ) for line in lines)


def run_line(line: str, directory: Path, environ: Mapping[str, str]) -> str:
    """Run a command and return its stdout. nyl commands reuse a warm interpreter."""
    if line.startswith("nyl "):
        return run_warm(shlex.split(line)[1:], cwd=directory, environ=environ, exits=(0,), timeout=60).stdout
    done = subprocess.run(
        ["sh", "-e", "-c", line], cwd=directory, env=environ, capture_output=True, text=True, check=False
    )
    assert done.returncode == 0, f"{line}\n{done.stderr}"
    return done.stdout
