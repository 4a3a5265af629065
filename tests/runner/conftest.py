"""Tests on GitHub's runner. `scripts/test --suite runner` runs them in a network namespace that has only loopback."""

import os
from pathlib import Path

import pytest

from tests.support.runner.hosting import RealHosting
from tests.support.servers.git_host import serve_git_host
from tests.support.worlds.world import World


@pytest.fixture
def world(tmp_path):
    return World(tmp_path)


@pytest.fixture
def github(world):
    if "NYL_TEST_WHEELS" not in os.environ:
        pytest.fail("The runner needs its own network. Run `scripts/test --suite runner`.")
    with serve_git_host(world) as host:
        yield RealHosting(host, wheels=Path(os.environ["NYL_TEST_WHEELS"]))
