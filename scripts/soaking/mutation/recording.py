"""A pytest plugin that runs the tests without a record, and records the mutants that each one reaches."""

import os
import tempfile
from collections.abc import Iterator
from pathlib import Path

import pytest

from scripts.soaking.mutation.probes import Probes
from scripts.soaking.mutation.results import Record, Results

_REPORTS = pytest.StashKey[list[pytest.TestReport]]()
_FOLDER = tempfile.TemporaryDirectory(prefix="nyl-probes-")
_FILE = Path(_FOLDER.name) / "probes"

# This must happen on import, because pytest imports conftest.py, and thereby nyl, before it calls a hook.
os.environ["NYL_TEST_PROBES"] = str(_FILE)
os.environ["NYL_TEST_IMPORT_HOOK"] = "scripts.soaking.mutation.probes:install_inherited"
PROBES = Probes(_FILE)
PROBES.install()
RESULTS = Results()


def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    items[:] = [item for item in items if item.nodeid not in RESULTS.records]


@pytest.hookimpl(wrapper=True)
def pytest_runtest_protocol(item: pytest.Item) -> Iterator[None]:
    PROBES.take_reached()
    item.stash[_REPORTS] = reports = []
    result = yield
    reached = PROBES.take_reached()
    seconds = round(sum(report.duration for report in reports), 4)
    if not any(report.failed for report in reports):
        is_skipped = any(report.skipped for report in reports)
        RESULTS.add_record(Record(item.nodeid, seconds, {} if is_skipped else reached))
    return result


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(item: pytest.Item) -> Iterator[None]:
    report = yield
    item.stash[_REPORTS].append(report)
    return report
