"""The project and remote that a release left behind."""

from collections import defaultdict
from collections.abc import Iterator
from pathlib import Path

import pytest

from scripts.versions import RELEASES
from tests.compatibility.snapshot import FIXTURE, restore, use_fixed_url
from tests.support.servers.state_server import StateServer, state_server
from tests.support.suites import suite_of
from tests.support.tools import tofu
from tests.support.worlds.world import World

_QUICK = f"test_an_upgrade_runs_no_unit_after_a_rollback[{RELEASES[-1]}]"


def pytest_itemcollected(item: pytest.Function) -> None:
    """Restoring a project takes too long for the quick suite, which therefore opens only the latest one, once."""
    if "world" in item.fixturenames and item.name != _QUICK:
        item.add_marker("slow")


# Run first, because other hooks deselect some of a test's releases.
@pytest.hookimpl(tryfirst=True)
def pytest_collection_modifyitems(items: list[pytest.Function]) -> None:
    """Mark a test `long` with every release except its newest."""
    tests = defaultdict(dict)
    for item in filter(_may_omit_releases, items):
        tests[item.function][item] = RELEASES.index(item.callspec.params["release"])
    for cases in tests.values():
        newest = max(cases.values())
        for item, position in cases.items():
            if position != newest:
                item.add_marker("long")


def _may_omit_releases(item: pytest.Function) -> bool:
    if not item.nodeid.startswith("tests/compatibility/") or "release" not in item.fixturenames:
        return False
    marks = {mark.name for mark in item.iter_markers()}
    return "every_release" not in marks and suite_of(item.nodeid, marks) != "quick"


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
