"""Store results in `.venv/mutants`. Each one is valid until its test file or one of its guard modules changes."""

import hashlib
import json
from collections.abc import Iterator
from dataclasses import dataclass
from functools import cache
from pathlib import Path
from typing import Any

from scripts.soaking.mutation.conditions import Mutant
from scripts.soaking.mutation.guards import GUARDS
from scripts.soaking.mutation.probes import ROOT, SOURCES

# A record says nothing about a module that was not listed at the time, or about mutants that were numbered differently.
_LAYOUT = " ".join(sorted(GUARDS)) + Path(__file__).with_name("conditions.py").read_text()
FOLDER = ROOT / ".venv/mutants" / hashlib.sha256(_LAYOUT.encode()).hexdigest()[:12]


@dataclass(frozen=True)
class Record:
    """A test's run without a mutant."""

    test: str
    seconds: float
    reached: dict[str, int]
    """Module -> the bit set of the mutants that would change a value in this test."""

    def reaches(self, mutant: Mutant) -> bool:
        return bool(self.reached.get(mutant.module, 0) >> mutant.number & 1)


class Results:
    """The records of the tests, and the outcome of each test that ran with a mutant."""

    def __init__(self, folder: Path = FOLDER) -> None:
        folder.mkdir(parents=True, exist_ok=True)
        self._records = folder / "records.jsonl"
        self._trials = folder / "trials.jsonl"
        self.records = {entry["test"]: Record(**entry) for entry in _current(self._records)}
        self._outcomes: dict[tuple[str, int], dict[str, bool]] = {}
        for entry in _current(self._trials):
            self._outcomes.setdefault((entry["module"], entry["number"]), {})[entry["test"]] = entry["failed"]

    def add_record(self, record: Record) -> None:
        self.records[record.test] = record
        _append(self._records, vars(record), list(record.reached))

    def add_trial(self, mutant: Mutant, test: str, *, failed: bool) -> None:
        self.trials(mutant)[test] = failed
        entry = {"test": test, "module": mutant.module, "number": mutant.number, "failed": failed}
        _append(self._trials, entry, [mutant.module])

    def trials(self, mutant: Mutant) -> dict[str, bool]:
        """Return the tests that ran with a mutant, and whether each one failed."""
        return self._outcomes.setdefault((mutant.module, mutant.number), {})

    def is_caught(self, mutant: Mutant) -> bool:
        return any(self.trials(mutant).values())

    def untried(self, mutant: Mutant) -> list[Record]:
        """Return the tests that reach a mutant and have not run with it."""
        tried = self.trials(mutant)
        return [record for test, record in self.records.items() if record.reaches(mutant) and test not in tried]


def _append(path: Path, entry: dict[str, Any], modules: list[str]) -> None:
    files = [entry["test"].partition("::")[0], *(str(SOURCES[module].relative_to(ROOT)) for module in modules)]
    line = json.dumps([entry, {file: _digest(file) for file in files}])
    with path.open("ab", buffering=0) as log:
        log.write(f"{line}\n".encode())


def _current(path: Path) -> Iterator[dict[str, Any]]:
    for line in path.read_text().splitlines() if path.exists() else ():
        entry, digests = json.loads(line)
        if all(_digest(file) == digest for file, digest in digests.items()):
            yield entry


@cache
def _digest(file: str) -> str | None:
    path = ROOT / file
    return hashlib.sha256(path.read_bytes()).hexdigest()[:12] if path.exists() else None
