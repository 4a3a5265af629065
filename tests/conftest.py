"""Shared pytest configuration.

Property tests use a few fixed examples; `--hypothesis-profile soak` uses many random ones.
"""

import gc
import os
import signal
from collections.abc import Iterator

import pytest
from hypothesis import HealthCheck, settings

from tests.support.environment import QUICK_PATH, TOOLS
from tests.support.process.go_tools import collect_less_garbage
from tests.support.servers.kube_api import KubeApi, kube_api_server

os.environ["PATH"] = QUICK_PATH or os.pathsep.join([str(TOOLS / "bin"), os.environ["PATH"]])

# Collection creates a million objects that live until exit. By default, Python scans them for cycles again and again.
gc.set_threshold(50_000)
collect_less_garbage()

_ANYWHERE = settings(deadline=None, database=None, suppress_health_check=[HealthCheck.too_slow])
settings.register_profile("nyl", _ANYWHERE, max_examples=40, derandomize=True)
settings.register_profile("soak", _ANYWHERE, max_examples=1_000, derandomize=False)
settings.load_profile("nyl")

_SLOW_SCENARIOS = (
    "convergence drivers faults histories kubernetes lifecycle previews promotion recovery runs state stops"
)
_SLOW = (
    "tests/action/",
    "tests/cli/kubernetes/test_discover_applications.py",
    "tests/cli/shared/test_github_run.py",
    "tests/cli/test_update_github.py",
    "tests/docs/pages/",
    "tests/scenarios/test_bad_input.py",
    "tests/scenarios/test_git_processes.py",
    "tests/scenarios/test_pre_push.py",
    *(f"tests/scenarios/{name}/" for name in _SLOW_SCENARIOS.split()),
)
"""End-to-end tests that run nyl many times each."""

_FIRST = "tests/scenarios/drivers/test_docker.py"
"""Starts first, because it takes a minute. Workers steal from the end of a queue, so its tests share one engine."""

_QUICK_PASSES = "nyl/quick-passes"
"""The key in pytest's cache for the IDs of the tests that passed in the last quick run."""


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--remaining", action="store_true", help="deselect the tests that passed in the last quick run")
    parser.addoption("--repeat", type=int, default=1, metavar="N", help="run each test N times, to find races")


def pytest_generate_tests(metafunc: pytest.Metafunc) -> None:
    if (count := metafunc.config.getoption("repeat")) > 1:
        metafunc.fixturenames.append("repetition")
        metafunc.parametrize("repetition", range(count))


def pytest_itemcollected(item: pytest.Item) -> None:
    if item.nodeid.startswith(_SLOW):
        item.add_marker("slow")


def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    items.sort(key=lambda item: not item.nodeid.startswith(_FIRST))
    # A test asks for its tools while it runs, so only a run shows which tests the quick suite covers.
    if config.getoption("remaining"):
        passed = set(config.cache.get(_QUICK_PASSES, []))
        config.hook.pytest_deselected(items=[item for item in items if item.nodeid in passed])
        items[:] = [item for item in items if item.nodeid not in passed]


def pytest_collection_finish() -> None:
    gc.freeze()


def pytest_terminal_summary(terminalreporter: "pytest.TerminalReporter", config: pytest.Config) -> None:
    # Each worker sees only its own share of the results.
    if QUICK_PATH and not hasattr(config, "workerinput"):
        config.cache.set(_QUICK_PASSES, [report.nodeid for report in terminalreporter.stats.get("passed", ())])


def pytest_configure() -> None:
    # A shell makes background jobs ignore these signals, and child processes would inherit that.
    for number, handler in ((signal.SIGINT, signal.default_int_handler), (signal.SIGHUP, signal.SIG_DFL)):
        if signal.getsignal(number) is signal.SIG_IGN:
            signal.signal(number, handler)


@pytest.fixture(scope="session")
def kube_api(tmp_path_factory: pytest.TempPathFactory) -> Iterator[KubeApi]:
    """A real Kubernetes API server, started once per worker."""
    with kube_api_server(tmp_path_factory.mktemp("kube-api")) as api:
        yield api
