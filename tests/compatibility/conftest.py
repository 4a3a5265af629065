"""The project and remote that a release left behind."""

from collections import defaultdict
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.compatibility.snapshot import FIXTURE, PREVIOUS, restore, use_fixed_url
from tests.support.environment import IS_EXHAUSTIVE
from tests.support.servers.state_server import StateServer, state_server
from tests.support.suites import suite_of
from tests.support.tools import tofu
from tests.support.versions import RELEASES
from tests.support.worlds.world import World

_QUICK = f"test_an_upgrade_runs_no_unit_after_a_rollback[{PREVIOUS}]"


def pytest_itemcollected(item: pytest.Function) -> None:
    """Restoring a project takes too long for the quick suite, which therefore opens only one, once."""
    if "world" in item.fixturenames and item.name != _QUICK:
        item.add_marker("slow")


# Run first, because other hooks deselect some of a test's releases.
@pytest.hookimpl(tryfirst=True)
def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Function]) -> None:
    """Run a test with the previous release, or else the nearest one. Mark the others `long`.

    Only an exhaustive run includes the releases between that one and the test's oldest.
    """
    tests = defaultdict(dict)
    for item in filter(_may_omit_releases, items):
        tests[item.function][item] = RELEASES.index(item.callspec.params["release"])
    omitted = set()
    for cases in tests.values():
        oldest = min(cases.values())
        nearest = min(cases.values(), key=lambda position: abs(position - RELEASES.index(PREVIOUS)))
        for item, position in cases.items():
            if position != nearest:
                item.add_marker("long")
            if oldest < position < nearest and not IS_EXHAUSTIVE:
                omitted.add(item)
    config.hook.pytest_deselected(items=list(omitted))
    items[:] = [item for item in items if item not in omitted]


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
