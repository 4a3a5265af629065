"""The real tools that tests run: the pinned ones from `scripts/tools`, or else those on PATH.

A test whose tool is missing is skipped. With CI=true it fails. The mark `tools` keeps it out of the quick suite.
"""

import shutil
from pathlib import Path
from typing import NoReturn

import pytest

from tests.support.environment import QUICK_PATH, TERRAFORM_CONFIGURATION, TOOLS

_PINNED = "run `scripts/tools`"
_SYSTEM = "run `scripts/tools --system`"

TERRAFORM_ENVIRONMENT = {"CHECKPOINT_DISABLE": "1", "TF_CLI_CONFIG_FILE": str(TERRAFORM_CONFIGURATION)}
"""Variables that keep terraform and tofu off the network. `clean_environment` achieves the same through HOME."""


def terraform() -> Path:
    """The program `terraform`."""
    return tool("terraform")


def tofu() -> Path:
    """The program `tofu`."""
    return tool("tofu")


def providers() -> Path:
    """The mirror of the providers that `scripts/tools` lists. Call this in every test that uses one."""
    if not TERRAFORM_CONFIGURATION.is_relative_to(TOOLS):
        missing(f"The provider mirror is not installed; {_PINNED}")
    return TOOLS / "providers"


def buildah() -> Path:
    """The program `buildah`."""
    return tool("buildah", _SYSTEM)


def skopeo() -> Path:
    """The program `skopeo`."""
    return tool("skopeo", _SYSTEM)


def docker_registry() -> Path:
    """The image registry server: `docker-registry serve CONFIGURATION`."""
    return tool("docker-registry", _SYSTEM)


def docker_programs() -> Path:
    """The directory with docker, its buildx plugin, dockerd and the programs that dockerd runs."""
    directory = TOOLS / "docker"
    if QUICK_PATH or not all((directory / name).exists() for name in ("dockerd", "docker-buildx")):
        missing(f"The Docker engine is not installed; {_SYSTEM}")
    return directory


def actions_runner() -> Path:
    """The conda prefix with GitHub's runner and Node.js."""
    return tool("actions-runner").resolve().parents[1]


def jsonata() -> Path:
    """The JSONata library for Node.js."""
    library = TOOLS / "jsonata.js"
    if QUICK_PATH or not library.exists():
        missing(f"JSONata is not installed; {_PINNED}")
    return library


def tool(program: str, hint: str = _PINNED) -> Path:
    """Find a program. `hint` explains how to install it."""
    found = shutil.which(program, path=TOOLS / "bin") or shutil.which(program)
    if found is None or QUICK_PATH:
        missing(f"{program} is not installed; {hint}")
    return Path(found)


def missing(reason: str) -> NoReturn:
    """Skip the current test, or fail it in the quick suite."""
    if QUICK_PATH:
        pytest.fail("The quick suite has no tools. Add `@pytest.mark.tools` to this test.")
    pytest.skip(reason)
