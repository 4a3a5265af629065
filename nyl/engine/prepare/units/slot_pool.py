"""Provide the *slots* in which units run: working directories that serve one unit at a time, and keep their checkouts.

To run `db`, a command takes a free slot with `SlotPool.slot`. `Slot.prepare` then checks out the unit's *sources*, the
commits that it reads. The run's source commit has the ID MAIN. If `db` has `source: {path: vpc, revision: v1}`, `v1` is
a second source, whose ID is the JSON pointer of that field. The result is `{MAIN: slot-0/0, "/source": slot-0/1}`.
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

from nyl.engine.prepare.repository.content import MAIN
from nyl.engine.prepare.units.checkouts import CheckoutRequest, UnitCheckouts
lazy from nyl.core.process.scratch import scratch_folder
lazy from nyl.git.worktree import checkouts
lazy from nyl.git.worktree.inotify import Watch
lazy from nyl.git.worktree.scans import remove

if TYPE_CHECKING:
    from nyl.git.worktree.checkouts import ReusableCheckout


_MIN_FREE_BYTES = 64 << 20
"""If the disk has less free space than this, a slot's checkouts are not kept for the next unit."""


@contextmanager
def slot_pool(count: int, environ: Mapping[str, str]) -> Iterator[SlotPool]:
    """Provide slots in a temporary directory that is created on first use."""
    with ExitStack() as stack:

        def make_folder() -> Path:
            return stack.enter_context(scratch_folder("slots"))

        pool = SlotPool(make_folder, count, environ)
        stack.callback(pool.close)
        yield pool


class Slot(Struct):
    """A working directory whose checkouts are reused by all environments of an invocation."""

    folder: Path
    environ: Mapping[str, str]
    checkouts: dict[tuple[int, Path, bool], ReusableCheckout] = {}
    """The checkouts that earlier units have left, by `_checkout_key`."""

    def prepare(
        self, unit_checkouts: UnitCheckouts, *, all_submodules: bool = True, check_filters: bool = True
    ) -> dict[str, Path]:
        """Check out a unit's sources. Return the project's directory in each checkout, by source ID.

        Without `all_submodules`, only the submodules among the unit's inputs are checked out. With `check_filters`,
        raises NYL-SOURCE-INPUT if a Git filter has left an input file encrypted.
        """
        requests = enumerate(unit_checkouts.layout.requests)  # Sources at the same commit share a request.
        roots = [self._checkout(index, request, all_submodules, check_filters) for index, request in requests]
        root_by_source = {source: roots[index] for source, index in unit_checkouts.layout.places.items()}
        return {source: root / unit_checkouts.contents[source].folder for source, root in root_by_source.items()}

    def watch_reads(self, unit_checkouts: UnitCheckouts) -> Watch | None:
        """Record which files are read in the prepared checkout of the source commit, until its next reset.

        Return None if the files cannot be watched. The slot closes the watch.
        """
        index = unit_checkouts.layout.places[MAIN]
        request = unit_checkouts.layout.requests[index]
        return self.checkouts[_checkout_key(index, request)].watch_reads(request.content.entries)

    def free_space(self) -> None:
        """Remove the checkouts if the disk is nearly full, so that the unit's result can be recorded."""
        with suppress(OSError):  # An error here must not hide the unit's result.
            if shutil.disk_usage(self.folder).free < _MIN_FREE_BYTES:
                for checkout in self.checkouts.values():
                    checkout.close()
                self.checkouts.clear()
                self._reset_empty_directory("")  # A unit that ran in the empty directory may have written files.

    def _checkout(self, index: int, request: CheckoutRequest, all_submodules: bool, check_filters: bool) -> Path:
        needs_no_files = request.paths == ()  # If `paths` is None instead, the unit needs the whole commit.
        if needs_no_files:
            return self._reset_empty_directory(request.content.folder)
        key = _checkout_key(index, request)
        if key not in self.checkouts:
            directory = self.folder / str(len(self.checkouts))
            self.checkouts[key] = checkouts.ReusableCheckout(directory, request.content.repository, self.environ)
        repository_and_submodules = request.available_repositories(all_submodules=all_submodules)
        # Add the settings of Git filters such as git-crypt, for the unit's own Git commands. Then run those filters.
        repositories = request.with_filter_settings(repository_and_submodules)
        filter_output_by_path = request.replaced_files(repositories)
        if check_filters:
            request.check_inputs(filter_output_by_path)
        paths = request.paths_with_attributes  # The requested paths, and the .gitattributes files above them.
        return self.checkouts[key].reset(request.content.commit, paths, repositories, filter_output_by_path)

    def _reset_empty_directory(self, project_folder: str) -> Path:
        """Recreate the directory that replaces a checkout for a source from which the unit needs no files."""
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

    def secondary(self) -> SlotPool:
        """Return a second pool for policies. A unit keeps its slot while its policy runs, so one pool can deadlock."""
        with self._lock:
            self._secondary = self._secondary or SlotPool(self._make_folder, self._count, self._environ)
            return self._secondary

    def _slot(self, index: int) -> Slot:
        with self._lock:
            if self._folder is None:
                self._folder = self._make_folder()
            return self._slots.setdefault(index, Slot(self._folder / f"slot-{index}", self._environ))


def _checkout_key(index: int, request: CheckoutRequest) -> tuple[int, Path, bool]:
    # The key includes `is_full`, so that a checkout of a few paths does not replace the checkout of a whole commit.
    return index, request.content.repository.common_dir, request.is_full
