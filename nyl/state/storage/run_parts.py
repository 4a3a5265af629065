"""Spread the files of a large run over several directories of its run ref.

    checkpoints/db.yaml             if `db` is one of the run's first 1000 units
    parts/10/checkpoints/db.yaml    if `db` is its 1001st unit

Every checkpoint rewrites the Git trees that it touches, so with a single directory, a run's time would grow with the
square of its units. A run writes all its files through one `RunLayout`, and a reader calls `merge_parts`.
"""

import re
from collections.abc import Mapping

from nyl.state.model.paths import run_checkpoint
from nyl.state.model.snapshot import Batch
from nyl.state.storage.writer import FileChanges, batch_files

ROOT_UNITS = 1000
"""The first units of a run, up to this number, have their files at the root, where every nyl version finds them."""
PART_UNITS = 100
"""The number of later units in each `parts/N` directory."""
_PART_PREFIX = re.compile(r"\Aparts/\d+/")

_PARTS_MARKER = run_checkpoint(".parts")
"""A fake checkpoint with an unknown `apiVersion`, which is written as soon as a run uses `parts/`.

A nyl version that does not read `parts/` stops at it with NYL-STATE-VERSION, instead of losing those results.
"""
_PARTS_MARKER_CONTENT = b"apiVersion: gitops.nyl/v1+parts\n"


class RunLayout:
    """Assigns each unit of a run to one directory, so that its later files replace its earlier ones."""

    def __init__(self) -> None:
        self._positions: dict[str, int] = {}
        """The units so far, numbered from 0 in the order of their first file."""

    def files(self, batch: Batch) -> FileChanges:
        """Return the start records (`batch.starting`) and checkpoints of one push, by path on the run ref."""
        # Each unit is encoded separately, because the units of one push may belong in different directories.
        files: FileChanges = {}
        for unit, document in batch.starting.items():
            files |= self._place(unit, batch_files(Batch(starting={unit: document})))
        for unit, checkpoint in batch.checkpoints.items():
            files |= self._place(unit, batch_files(Batch(checkpoints={unit: checkpoint})))
        return files

    def _place(self, unit: str, files: FileChanges) -> FileChanges:
        position = self._positions.setdefault(unit, len(self._positions))
        if position < ROOT_UNITS:
            return files
        directory = f"parts/{position // PART_UNITS}"
        in_directory = {f"{directory}/{path}": content for path, content in files.items()}
        return {_PARTS_MARKER: _PARTS_MARKER_CONTENT, **in_directory}


def merge_parts[T](files: Mapping[str, T]) -> dict[str, T]:
    """Return a run ref's files as if they were all at its root."""
    return {_PART_PREFIX.sub("", path): file for path, file in files.items() if path != _PARTS_MARKER}
