"""What the command lines of `scripts/soak` share."""

import argparse
import tempfile
from pathlib import Path


def positive(text: str) -> int:
    if not text.isdecimal() or int(text) < 1:
        raise argparse.ArgumentTypeError(f"{text} is not a positive number")
    return int(text)


def scratch_directory(parent: str | None = None) -> tempfile.TemporaryDirectory[str]:
    """Return a temporary directory in `parent`, or else in memory where possible."""
    memory = "/dev/shm" if Path("/dev/shm").is_dir() else None
    return tempfile.TemporaryDirectory(prefix="nyl-soak-", dir=parent or memory)
