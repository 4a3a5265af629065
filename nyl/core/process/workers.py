"""Run work concurrently, in threads.

* `Background` runs one function in a thread.
* `WorkerPool` shares a limited number of threads, for example among the units of several environments.
"""

import threading
from collections.abc import Callable, Collection, Generator, Mapping, Set
from typing import Any
lazy from concurrent.futures import Future, ThreadPoolExecutor
lazy from graphlib import TopologicalSorter
lazy from queue import SimpleQueue

from nyl.core.process.cancellation import CancellationToken

type Job[T] = Generator[None, Any, T]
"""A generator that `WorkerPool.run` drives. Each `yield` waits for one of the job's tasks, and receives its Future."""


class Background[T]:
    """A task that starts immediately in a thread. Avoids the import cost of `concurrent.futures`."""

    def __init__(self, work: Callable[[], T]) -> None:
        self._work = work
        self._value: list[T] = []
        self._error: BaseException | None = None
        self._thread = threading.Thread(target=self._run, daemon=True)
        self._thread.start()

    def result(self, within: float | None = None) -> T:
        """Wait for the task's result or re-raise its exception. Raises TimeoutError after `within` seconds."""
        self._thread.join(within)
        if self._thread.is_alive():
            raise TimeoutError
        if self._error is not None:
            raise self._error
        return self._value[0]

    def _run(self) -> None:
        try:
            self._value.append(self._work())
        except BaseException as error:
            self._error = error


class WorkerPool:
    """Runs jobs on the calling thread, and their tasks on up to `size` worker threads.

    A job is a generator, such as the work for one environment. A task is a blocking function, such as one unit's work:

        def plan(units):
            plans = yield from pool.map(lambda unit: partial(plan_unit, unit), units)
            return summarize(plans)

        summaries = pool.run({"dev": plan(dev_units), "prod": plan(prod_units)})

    While one job waits in `pool.map`, another continues. Only one job runs at a time, so the data that jobs share needs
    no lock, and a signal interrupts the running job. A job starts only when a worker is idle, which limits how many
    jobs are in memory at once.
    """

    def __init__(self, size: int) -> None:
        self._size = size
        self._threads: ThreadPoolExecutor | None = None
        self._finished_tasks: SimpleQueue[Future[Any]]  # created together with `_threads`
        self._job_of_task: dict[Future[Any], str] = {}
        """The job's name for each task that is queued, running, or finished but not yet passed to its job."""
        self._current_job = ""

    def run[T](
        self,
        jobs: Mapping[str, Job[T]],
        needs: Mapping[str, Set[str]] | None = None,
        cancellation: CancellationToken | None = None,
    ) -> dict[str, T]:
        """Start the jobs in order, each after those that it `needs`, and return their results in the same order.

        An exception such as KeyboardInterrupt triggers `cancellation`, drops queued tasks, and waits for running ones.
        """
        results: dict[str, T] = {}
        # Maps each job to the jobs that it needs. Needs that are not among `jobs` are ignored.
        unstarted = {name: jobs.keys() & (needs or {}).get(name, ()) for name in jobs}
        try:
            while len(results) < len(jobs):
                self._current_job, finished_task = self._next_job(unstarted, results.keys())
                try:
                    # Run the job until its next `yield`. `finished_task` is None if this starts the job.
                    if self._current_job not in results:  # Ignore a task that ends after its job has returned.
                        jobs[self._current_job].send(finished_task)
                except StopIteration as end:
                    results[self._current_job] = end.value
            return {name: results[name] for name in jobs}
        except BaseException:
            if self._job_of_task and cancellation is not None and not cancellation.cancelled:
                cancellation.cancel()
            raise
        finally:
            threads = self._threads
            self._threads = None
            self._job_of_task = {}
            if threads is not None:
                threads.shutdown(cancel_futures=True)
            for job in jobs.values():
                job.close()

    def map[T](
        self,
        task_of: Callable[[str], Callable[[], T]],
        names: Collection[str],
        needs: Mapping[str, Set[str]] | None = None,
    ) -> Job[dict[str, T]]:
        """Run one task per name, and return the results sorted by name. Use it in a job, with `yield from`.

        `task_of(name)` returns the task. It is called on the job's thread, once the tasks in `needs[name]` have ended.
        If tasks fail, the others still run. The error of the alphabetically first failed task is then raised.
        """
        if not names:
            return {}
        known = set(names)
        sorter = TopologicalSorter({name: needs[name] & known if needs else () for name in known})
        sorter.prepare()
        name_of: dict[Future[T], str] = {}
        while sorter.is_active():
            for name in sorted(sorter.get_ready()):
                name_of[self._submit(task_of(name))] = name
            finished_task = yield
            sorter.done(name_of[finished_task])
        return {name_of[task]: task.result() for task in sorted(name_of, key=name_of.__getitem__)}

    def _next_job(self, unstarted: dict[str, set[str]], done: Set[str]) -> tuple[str, Future[Any] | None]:
        """Return `(job, None)` if a job can start. Otherwise wait for a task to finish, and return `(job, task)`."""
        if len(self._job_of_task) < self._size:
            for name, needs in unstarted.items():
                if needs <= done:
                    del unstarted[name]
                    return name, None
        task = self._finished_tasks.get()
        return self._job_of_task.pop(task), task

    def _submit[T](self, work: Callable[[], T]) -> Future[T]:
        if self._threads is None:
            self._threads = ThreadPoolExecutor(self._size, thread_name_prefix="nyl-slot")
            self._finished_tasks = SimpleQueue()
        task = self._threads.submit(work)
        self._job_of_task[task] = self._current_job
        task.add_done_callback(self._finished_tasks.put)
        return task
