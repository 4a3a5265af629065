"""Choose enumerated histories, and run them in parallel."""

import itertools
import multiprocessing
import os
import random
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ProcessPoolExecutor
from fnmatch import fnmatchcase
from functools import cache, partial
from pathlib import Path

from scripts.soaking.comparison import reason_to_skip
from tests.scenarios.histories.enumeration import History, all_histories
from tests.scenarios.histories.runner import Result, Runner


def matching(patterns: Sequence[str]) -> list[History]:
    """The histories whose names match one of the shell patterns."""
    return [history for history in all_histories() if any(fnmatchcase(str(history), each) for each in patterns)]


def sample(histories: Sequence[History], size: int, seed: int) -> list[History]:
    """At most `size` random histories, in their original order."""
    chosen = set(random.Random(seed).sample(histories, min(size, len(histories))))
    return [history for history in histories if history in chosen]


def run_histories(folder: Path, histories: Sequence[History], workers: int) -> Iterator[tuple[History, Result]]:
    """The result of each history, in order."""
    return _in_parallel(partial(_run, folder, None), histories, workers)


def run_on_both(
    folder: Path, release: Path, histories: Sequence[History], workers: int
) -> Iterator[tuple[History, tuple[Result, Result | None]]]:
    """The results of the release and the working tree. The second is missing if there is a reason to skip it."""
    return _in_parallel(partial(_run_on_both, folder, release), histories, workers)


def _in_parallel[T](
    run: Callable[[History], T], histories: Sequence[History], workers: int
) -> Iterator[tuple[History, T]]:
    # Histories that differ only in their follow-up share their first steps, so one worker runs them.
    groups = [list(group) for _, group in itertools.groupby(histories, lambda each: each._replace(follow_up=""))]
    # Each worker needs its own warm nyl, which a forked worker would inherit.
    pool = ProcessPoolExecutor(workers, multiprocessing.get_context("spawn"))
    try:
        results = itertools.chain.from_iterable(pool.map(partial(_run_group, run), groups))
        yield from zip(histories, results, strict=True)
    finally:
        pool.shutdown(cancel_futures=True)


def _run_group[T](run: Callable[[History], T], histories: Sequence[History]) -> list[T]:
    return [run(history) for history in histories]


def _run_on_both(folder: Path, release: Path, history: History) -> tuple[Result, Result | None]:
    expected = _run(folder / "release", release, history)
    if reason_to_skip(expected):
        return expected, None
    return expected, _run(folder / "tree", None, history)


def _run(folder: Path, release: Path | None, history: History) -> Result:
    return _runner(folder, release).run(history)


@cache
def _runner(folder: Path, release: Path | None) -> Runner:
    return Runner(folder / str(os.getpid()), release)
