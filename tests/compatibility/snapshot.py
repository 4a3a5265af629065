"""Save a Git remote as reviewable text, and restore it with the same commit ids.

The format is a `git fast-export` stream with non-ASCII bytes percent-encoded.
"""

import json
import string
import subprocess
from pathlib import Path
from urllib.parse import quote_from_bytes, unquote_to_bytes

import pytest

from nyl import __version__
from tests.support.versions import COMMITS, RELEASES
from tests.support.worlds.world import World

FIXTURE = Path(__file__).with_name("fixture")
"""Contains a directory for each release, named after its version."""

PREVIOUS = next(release for release in reversed(RELEASES) if release != __version__)
"""The release that users upgrade from. One with the current version has the same code, so it proves no upgrade."""

_UNESCAPED = string.punctuation.replace("%", "") + " \t\n"

REMOTE_URL = "../origin.git"
"""A relative URL keeps the recording directory out of the state and the published trees."""


def since(release: str) -> tuple[str, ...]:
    """Return a release and all later ones."""
    return RELEASES[RELEASES.index(release) :]


def save(world: World, release: str) -> None:
    """Write every ref of the remote to the fixture."""
    stream = subprocess.check_output(["git", "fast-export", "--all"], cwd=world.origin, env=world.environ)
    assert bytes(world.tmp) not in stream
    (FIXTURE / release / "repository.txt").write_text(quote_from_bytes(stream, _UNESCAPED))


def restore(directory: Path, release: str) -> World:
    """Create the recorded remote and a fresh clone."""
    world = World(directory, url=REMOTE_URL)
    world.forward_only = None
    stream = unquote_to_bytes((FIXTURE / release / "repository.txt").read_text())
    subprocess.run(["git", "fast-import", "--quiet"], input=stream, cwd=world.origin, env=world.environ, check=True)
    world.git("fetch", "-q", "origin", "main")
    world.git("reset", "-q", "--hard", "FETCH_HEAD")
    return world


def released_code(release: str, directory: Path) -> dict[str, str]:
    """Extract a release into `directory`, and return the variables with which `nyl` runs it."""
    root = Path(__file__).parents[2]
    archive = subprocess.run(["git", "archive", COMMITS[release], "nyl"], cwd=root, capture_output=True)
    if archive.returncode:
        pytest.skip(f"this checkout lacks the commit of {release}; run `git fetch --unshallow`")
    subprocess.run(["tar", "-x", "-C", directory], input=archive.stdout, check=True)
    return {"PYTHONPATH": str(directory)}


def use_fixed_url(world: World) -> None:
    """Give the remote the same absolute URL in every directory. A plan file identifies its project by that URL."""
    url = "file:///project.git"
    world.git("config", "--global", f"url.{world.origin}.insteadOf", url)
    world.git("remote", "set-url", "origin", url)


def approval(plan: Path, environment: str, unit: str) -> str:
    """Return the value of `--approve` for a unit's change in a plan file."""
    units = json.loads(plan.read_text())["environments"][environment]["units"]
    return f"{unit}={units[unit]['changeDigest']}"
