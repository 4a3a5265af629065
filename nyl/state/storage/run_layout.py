"""The directories that a run ref's files are spread over.

Every checkpoint rewrites the Git trees that it touches, so one directory for all units would make a run quadratic.
"""

import re
from collections.abc import Mapping
from typing import TypeVar

from nyl.state.model.changes import Batch
from nyl.state.model.paths import run_checkpoint
from nyl.state.storage.writer import FileChanges, batch_files

_T = TypeVar("_T")

ROOT_UNITS = 1000
"""The number of units whose files are at the root, where every nyl version finds them."""
PART_UNITS = 100
_PART = re.compile(r"\Aparts/\d+/")

_MARKER = run_checkpoint(".parts")
"""Makes versions that do not read `parts/` stop with NYL-STATE-VERSION instead of losing those results."""
_MARKER_CONTENT = b"apiVersion: gitops.nyl/v1+parts\n"


class RunLayout:
    """Assigns each unit of a run to one directory, so that its later files replace its earlier ones."""

    def __init__(self) -> None:
        self._positions: dict[str, int] = {}

    def files(self, batch: Batch) -> FileChanges:
        """Return a batch's files by path on the run ref."""
        files: FileChanges = {}
        for unit, document in batch.starting.items():
            files |= self._place(unit, batch_files(Batch(starting={unit: document})))
        for unit, checkpoint in batch.checkpoints.items():
            files |= self._place(unit, batch_files(Batch({unit: checkpoint})))
        return files

    def _place(self, unit: str, files: FileChanges) -> FileChanges:
        position = self._positions.setdefault(unit, len(self._positions))
        if position < ROOT_UNITS:
            return files
        directory = f"parts/{position // PART_UNITS}"
        return {_MARKER: _MARKER_CONTENT} | {f"{directory}/{path}": content for path, content in files.items()}


def merge_parts(files: Mapping[str, _T]) -> dict[str, _T]:
    """Return a run ref's files as if they were all at its root."""
    return {_PART.sub("", path): file for path, file in files.items() if path != _MARKER}
