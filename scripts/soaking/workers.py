"""Play cases in parallel processes."""

import multiprocessing
import os
import tempfile
from collections.abc import Callable, Iterable, Iterator
from concurrent.futures import ProcessPoolExecutor, as_completed
from pathlib import Path

from scripts.soaking.options import scratch_directory


def play_all[Case, Result](
    play: Callable[[Path, Case], Result], cases: Iterable[Case], workers: int
) -> Iterator[Result]:
    """Yield each result when it is ready. A worker passes the same directory to all its calls of `play`."""
    with scratch_directory() as directory:
        # A forked worker would skip the exit handlers that stop its servers.
        pool = ProcessPoolExecutor(workers, multiprocessing.get_context("spawn"))
        try:
            futures = [pool.submit(_play, play, Path(directory), case) for case in cases]
            for future in as_completed(futures):
                yield future.result()
        finally:
            pool.shutdown(cancel_futures=True)


def _play[Case, Result](play: Callable[[Path, Case], Result], directory: Path, case: Case) -> Result:
    tempfile.tempdir = str(directory)
    return play(directory / str(os.getpid()), case)
