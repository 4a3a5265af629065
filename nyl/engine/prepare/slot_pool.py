"""Provide the *slots* in which units run: working directories that serve one unit at a time, and keep their checkouts.

A command opens one `slot_pool`. To run a unit, it takes a free slot with `SlotPool.slot`, and `Slot.prepare` resets
that slot to the unit's checkouts. Suppose that `db` has `source: {path: vpc, revision: v1}`. It reads two *sources*:
the run's source commit, whose key is MAIN, and `v1`, whose key is the JSON pointer of that field in the spec. The
result is like `{MAIN: Path("slot-0/0"), "/source": Path("slot-0/1")}`.
"""

import os
import queue
import shutil
import threading
from collections.abc import Callable, Iterator, Mapping
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path
from typing import TYPE_CHECKING

from msgspec import Struct

from nyl.engine.prepare.checkouts import CheckoutRequest, UnitCheckouts
from nyl.engine.prepare.content import MAIN

if TYPE_CHECKING:
    from nyl.git.worktree.checkouts import ReusableCheckout
    from nyl.git.worktree.inotify import Watch


_MIN_FREE_BYTES = 64 << 20
"""With less disk space, a checkout is not kept for the next unit."""


@contextmanager
def slot_pool(count: int, environ: Mapping[str, str]) -> Iterator["SlotPool"]:
    """Provide slots in a temporary directory that is created on first use."""
    with ExitStack() as stack:

        def folder() -> Path:
            from nyl.core.process.scratch import scratch_folder

            return stack.enter_context(scratch_folder("slots"))

        pool = SlotPool(folder, count, environ)
        stack.callback(pool.close)
        yield pool


class Slot(Struct):
    """A working directory whose checkouts are reused by all environments of an invocation."""

    folder: Path
    environ: Mapping[str, str]
    checkouts: "dict[tuple[int, Path, bool], ReusableCheckout]" = {}
    """The checkouts that earlier units have left, by `_checkout_key`."""

    def prepare(
        self, unit_checkouts: UnitCheckouts, *, all_submodules: bool = True, check_filters: bool = True
    ) -> dict[str, Path]:
        """Reset the slot to a unit's checkouts. Return the project's directory in each source's checkout.

        Without `all_submodules`, only the submodules among the unit's inputs are checked out. With `check_filters`,
        raises NYL-SOURCE-INPUT if a Git filter has left an input file encrypted.
        """
        requests = enumerate(unit_checkouts.layout.requests)  # One per commit, which several sources may share.
        roots = [self._checkout(index, request, all_submodules, check_filters) for index, request in requests]
        root_by_source = {source: roots[index] for source, index in unit_checkouts.layout.places.items()}
        return {source: root / unit_checkouts.contents[source].folder for source, root in root_by_source.items()}

    def watch_reads(self, unit_checkouts: UnitCheckouts) -> "Watch | None":
        """Record which files are read in the prepared checkout of the source commit, until its next reset.

        Return None if the files cannot be watched. The slot closes the watch.
        """
        index = unit_checkouts.layout.places[MAIN]
        return self.checkouts[_checkout_key(index, unit_checkouts.layout.requests[index])].watch_reads()

    def free_space(self) -> None:
        """Remove the checkouts if the disk is nearly full, so that the unit's result can be recorded."""
        with suppress(OSError):  # an error here must not replace that result
            if shutil.disk_usage(self.folder).free < _MIN_FREE_BYTES:
                for checkout in self.checkouts.values():
                    checkout.close()
                self.checkouts.clear()
                self._reset_empty_directory("")  # A unit without a checkout may have written files there.

    def _checkout(self, index: int, request: CheckoutRequest, all_submodules: bool, check_filters: bool) -> Path:
        needs_no_files = request.paths == ()  # None stands for the whole commit.
        if needs_no_files:
            return self._reset_empty_directory(request.content.folder)
        key = _checkout_key(index, request)
        if key not in self.checkouts:
            from nyl.git.worktree.checkouts import ReusableCheckout

            directory = self.folder / str(len(self.checkouts))
            self.checkouts[key] = ReusableCheckout(directory, request.content.repository, self.environ)
        repository_and_submodules = request.available_repositories(all_submodules=all_submodules)
        # A Git filter such as git-crypt changes files on checkout. The unit gets its settings and its output.
        repositories = request.with_filter_settings(repository_and_submodules)
        filtered_files = request.replaced_files(repositories)
        if check_filters:
            request.check_inputs(filtered_files)
        paths = request.paths_with_attributes  # Includes the .gitattributes files that apply to the requested paths.
        return self.checkouts[key].reset(request.content.commit, paths, repositories, filtered_files)

    def _reset_empty_directory(self, project_folder: str) -> Path:
        from nyl.git.worktree.scans import remove

        root = self.folder / "empty"
        if os.path.lexists(root):
            remove(root)
        (root / project_folder).mkdir(parents=True)
        return root


class SlotPool:
    """An invocation's slots. Their number limits how many units run in parallel."""

    def __init__(self, folder: Callable[[], Path], count: int, environ: Mapping[str, str]) -> None:
        self._make_folder = folder
        self._folder: Path | None = None
        self._lock = threading.Lock()
        self._environ = environ
        self._slots: dict[int, Slot] = {}
        self._free: queue.LifoQueue[int] = queue.LifoQueue()
        self._count = count
        self._secondary: SlotPool | None = None
        for index in reversed(range(count)):
            self._free.put(index)

    def close(self) -> None:
        """Remove the checkouts of all slots."""
        if self._secondary is not None:
            self._secondary.close()
        for slot in self._slots.values():
            for checkout in slot.checkouts.values():
                checkout.close()

    @contextmanager
    def slot(self) -> Iterator[Slot]:
        """Acquire a free slot, preferring one that was used before."""
        index = self._free.get()
        with ExitStack() as stack:
            stack.callback(self._free.put, index)
            slot = self._slot(index)
            stack.callback(slot.free_space)
            yield slot

    def secondary(self) -> "SlotPool":
        """Return a separate pool for policies. A unit holds its slot while its policy runs, so none may be free."""
        with self._lock:
            self._secondary = self._secondary or SlotPool(self._make_folder, self._count, self._environ)
            return self._secondary

    def _slot(self, index: int) -> Slot:
        with self._lock:
            if self._folder is None:
                self._folder = self._make_folder()
            return self._slots.setdefault(index, Slot(self._folder / f"slot-{index}", self._environ))


def _checkout_key(index: int, request: CheckoutRequest) -> tuple[int, Path, bool]:
    # A checkout of only some paths has a separate directory, so that it does not discard that of the whole commit.
    return index, request.content.repository.common_dir, request.is_full
