"""Run enumerated histories in parallel."""

import multiprocessing
import os
from collections.abc import Iterator, Sequence
from concurrent.futures import ProcessPoolExecutor
from fnmatch import fnmatchcase
from functools import cache, partial
from pathlib import Path

from tests.scenarios.histories.enumeration import FOLLOW_UPS, History, all_histories
from tests.scenarios.histories.runner import Result, Runner


def matching(patterns: Sequence[str]) -> list[History]:
    """The histories whose names match one of the shell patterns."""
    return [history for history in all_histories() if any(fnmatchcase(str(history), each) for each in patterns)]


def run_histories(folder: Path, histories: Sequence[History], workers: int) -> Iterator[tuple[History, Result]]:
    """The result of each history, in order."""
    # Each worker needs its own warm nyl, which a forked worker would inherit.
    pool = ProcessPoolExecutor(workers, multiprocessing.get_context("spawn"))
    try:
        # Adjacent histories share their first steps, so one worker runs them.
        results = pool.map(partial(_run, folder), histories, chunksize=len(FOLLOW_UPS))
        yield from zip(histories, results, strict=True)
    finally:
        pool.shutdown(cancel_futures=True)


def _run(folder: Path, history: History) -> Result:
    return _runner(folder).run(history)


@cache
def _runner(folder: Path) -> Runner:
    return Runner(folder / str(os.getpid()))
