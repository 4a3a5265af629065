"""The project and remote that a release left behind."""

from collections.abc import Iterator
from pathlib import Path

import pytest

from scripts.versions import RELEASES
from tests.compatibility.snapshot import FIXTURE, restore, use_fixed_url
from tests.support.servers.state_server import StateServer, state_server
from tests.support.tools import tofu
from tests.support.worlds.world import World


def pytest_itemcollected(item: pytest.Function) -> None:
    """Keep only the latest release's project in the quick suite, so that its time does not grow with each release."""
    is_latest = RELEASES[-1] in item.name
    if "world" in item.fixturenames and not is_latest:
        item.add_marker("slow")


@pytest.fixture(params=RELEASES)
def release(request: pytest.FixtureRequest) -> str:
    return request.param


@pytest.fixture
def world(tmp_path: Path, release: str) -> World:
    return restore(tmp_path, release)


@pytest.fixture
def states(world: World, release: str) -> Iterator[StateServer]:
    """The server with the recorded OpenTofu states."""
    tofu()
    with state_server() as server:
        for file in (FIXTURE / release / "tfstate").iterdir():
            server.states[f"/reviewed/{file.stem}"] = file.read_bytes()
        world.environ["TF_VAR_server"] = server.backend("reviewed")["address"]
        use_fixed_url(world)
        yield server
