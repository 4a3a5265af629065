"""Serve the smaller projects' OpenTofu states at a constant address, and keep them in the fixture."""

from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from tests.support.servers.state_server import StateServer, state_server
from tests.support.worlds.world import World

SERVER = "http://states.invalid"
"""nyl matches only constant addresses, so OpenTofu reaches the state server's changing port as its HTTP proxy."""


def backend(name: str) -> str:
    """Return the block with which a module keeps its state under `SERVER`."""
    return f'terraform {{\n  backend "http" {{ address = "{SERVER}/{name}" }}\n}}\n'


@contextmanager
def proxied_states(world: World) -> Iterator[StateServer]:
    """Serve the states under `SERVER` to a project's units."""
    with state_server() as server:
        world.environ["HTTP_PROXY"] = server.backend("")["address"]
        world.environ["NO_PROXY"] = "127.0.0.1"  # The simulated GitHub must not be reached through the state server.
        yield server


def save_states(server: StateServer, directory: Path) -> None:
    for address, state in server.states.items():
        name = address.removeprefix(f"{SERVER}/")
        (directory / f"{name}.tfstate").write_bytes(state)


def restore_states(server: StateServer, directory: Path) -> None:
    for file in directory.glob("*.tfstate"):
        server.states[f"{SERVER}/{file.stem}"] = file.read_bytes()
