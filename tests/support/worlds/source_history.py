"""Long source histories and many branches, written with `git fast-import`."""

from collections.abc import Iterable, Mapping
from pathlib import Path
from random import Random

from tests.support.process.processes import run_git

_FUTURE = 4_000_000_000
"""A commit time that is later than every deployment."""


def add_commits(repository: Path, environ: Mapping[str, str], count: int, ref: str = "refs/heads/main") -> list[str]:
    """Append commits to an existing ref and return them, oldest first."""
    return _import(repository, environ, [(ref, f":{mark}" if mark else f"{ref}^0") for mark in range(count)])


def add_branches(repository: Path, environ: Mapping[str, str], name: str, parents: Iterable[str]) -> list[str]:
    """Create one commit on each parent and return them. `name` is the ref, with `{}` for its number."""
    return _import(repository, environ, [(name.format(number), parent) for number, parent in enumerate(parents)])


def _import(repository: Path, environ: Mapping[str, str], commits: list[tuple[str, str]]) -> list[str]:
    start = _FUTURE + int(run_git("rev-list", "--count", "--all", cwd=repository, environ=environ))
    random = Random(start)
    stream = "".join(
        f"commit {ref}\nmark :{mark}\ncommitter CI <ci@example.com> {start + mark} +0000\ndata 0\nfrom {parent}\n"
        f"M 644 inline notes.txt\ndata 600\n{random.randbytes(300).hex()}\n\nget-mark :{mark}\n"
        for mark, (ref, parent) in enumerate(commits, 1)
    )
    return run_git("fast-import", "--quiet", cwd=repository, environ=environ, stdin=stream).split()
