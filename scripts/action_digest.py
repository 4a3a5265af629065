#!/usr/bin/env python3
"""Print a digest of the action's source and the Python interpreter: `action_digest.py DIRECTORY`.

An installation with the same digest can be reused. Hidden files, caches and build output are excluded, and so are
the repository's tests, docs and examples, which are not installed.
"""

import hashlib
import os
import sys
from collections.abc import Iterator
from pathlib import Path

_NOT_INSTALLED = ("docs", "examples", "tests")


def digest_of(folder: Path) -> str:
    """Return 16 hex digits that identify the directory's files and the interpreter's version and path."""
    digest = hashlib.sha256(f"{sys.version}\0{sys.executable}\0".encode())
    for name in sorted(_files(folder)):
        content = hashlib.sha256((folder / name).read_bytes()).hexdigest()
        digest.update(f"{name}\0{content}\0".encode())
    return digest.hexdigest()[:16]


def _files(directory: Path | str, prefix: str = "") -> Iterator[str]:
    """Yield the relative paths. Every step runs this, and `os.scandir` needs no `stat` call per file."""
    with os.scandir(directory) as entries:
        for entry in entries:
            name = prefix + entry.name
            is_generated = entry.name in ("__pycache__", "build") or entry.name.endswith(".egg-info")
            if entry.is_symlink() or entry.name.startswith(".") or is_generated or name in _NOT_INSTALLED:
                continue
            if entry.is_dir():
                yield from _files(entry.path, f"{name}/")
            elif entry.is_file():
                yield name


if __name__ == "__main__":
    print(digest_of(Path(sys.argv[1])))
