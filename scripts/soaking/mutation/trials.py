"""A pytest plugin that collects the tests once, and then forks to run those that reach each mutant."""

import multiprocessing
import os
import pickle
import signal
import tempfile
from collections import defaultdict
from collections.abc import Sequence
from functools import cache
from pathlib import Path

import pytest
from _pytest.runner import runtestprotocol

from scripts.soaking.mutation.conditions import Mutant
from scripts.soaking.mutation.recording import PROBES, RESULTS
from scripts.soaking.mutation.results import Record
from tests.support.process.warm import warm_forks

_PATIENCE = 10
"""How many seconds longer than its record a test may take before the mutant counts as an endless loop."""


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--mutants", type=Path, help="a pickled list of mutants")
    parser.addoption("--seconds", type=float, help="how long the tests of one mutant may take")


def pytest_runtestloop(session: pytest.Session) -> bool:
    items = {item.nodeid: item for item in session.items}
    catchers: dict[tuple[str, str], set[str]] = defaultdict(set)
    for mutant in pickle.loads(session.config.getoption("mutants").read_bytes()):
        nearby = catchers[mutant.module, mutant.function]
        records = [record for record in RESULTS.untried(mutant) if record.test in items]
        tests = _choose(mutant, records, nearby, session.config.getoption("seconds"))
        if catcher := _try(mutant, [items[test] for test in tests]):
            nearby.add(catcher)
    return True


def _choose(mutant: Mutant, records: list[Record], nearby: set[str], seconds: float) -> list[str]:
    """Prefer the tests that caught a mutant `nearby`, and then those that reach most of the module per second."""

    def rank(record: Record) -> tuple[bool, float]:
        return record.test not in nearby, record.seconds / record.reached[mutant.module].bit_count()

    chosen = []
    for record in sorted(records, key=rank):
        chosen.append(record.test)
        seconds -= record.seconds
        if seconds < 0:
            break
    return chosen


def _try(mutant: Mutant, items: Sequence[pytest.Item]) -> str | None:
    """Store the outcomes up to the first failure, and return the test that caught the mutant."""
    passes = _count_passes(mutant, items) if items else 0
    for item in items[:passes]:
        RESULTS.add_trial(mutant, item.nodeid, failed=False)
    if passes == len(items):
        return None
    failed = items[passes]
    is_caught = _passes_without_mutant(failed)
    RESULTS.add_trial(mutant, failed.nodeid, failed=is_caught)
    return failed.nodeid if is_caught else _try(mutant, items[passes + 1 :])


@cache
def _passes_without_mutant(item: pytest.Item) -> bool:
    return _count_passes(None, [item]) == 1


def _count_passes(mutant: Mutant | None, items: Sequence[pytest.Item]) -> int:
    """Run tests until one fails. They run in a child, so that no fixture or cache carries a mutant's effects over."""
    forks = warm_forks()
    passes = multiprocessing.RawValue("i")
    with tempfile.TemporaryDirectory(ignore_cleanup_errors=True) as folder:
        pid = os.fork()
        if pid == 0:
            code = 1
            try:
                tempfile.tempdir = folder
                PROBES.activate(mutant)
                for item, following in zip(items, [*items[1:], None], strict=True):
                    if not _passes(item, following):
                        break
                    passes.value += 1
                PROBES.activate(None)
                forks.settle(_PATIENCE)
                code = 0
            finally:
                os._exit(code)
        _, status = os.waitpid(pid, 0)
    if status != 0:
        # The warm process may still answer calls of the child. Without the mutant, those that loop come to an end.
        PROBES.activate(None)
        forks.close()
        warm_forks.cache_clear()
    return passes.value


def _passes(item: pytest.Item, following: pytest.Item | None) -> bool:
    signal.alarm(_PATIENCE + round(3 * RESULTS.records[item.nodeid].seconds))
    reports = runtestprotocol(item, log=False, nextitem=following)
    signal.alarm(0)
    return not any(report.failed for report in reports)
