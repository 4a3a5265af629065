"""Read the table of pull requests from the files in `projects`."""

from collections.abc import Iterator, Sequence
from functools import cache
from pathlib import Path

import msgspec
from msgspec import Struct

Files = dict[str, str]


class Change(Struct, frozen=True, forbid_unknown_fields=True):
    """A pull request, and its intended effect on production. Without any, production must stay the same."""

    name: str
    commit: str = ""
    """The public commit of the same kind. A case that was added for coverage has none."""
    edit: tuple[tuple[str, str, str], ...] = ()
    """A glob pattern, the old text and the new text."""
    write: Files = {}
    remove: tuple[str, ...] = ()
    secrets: dict[str, str] = {}
    gains: dict[str, str] = {}
    """Text that each resource contains only after the merge."""
    loses: dict[str, str] = {}
    """Text that each resource contains only before the merge."""
    destroys: frozenset[str] = frozenset()
    """The resources that are deleted or replaced."""
    known_stop: str = ""
    """Why the merge is not enough to deploy this change."""
    is_unforeseeable: bool = False
    """Whether a merge after the plan causes that stop, so that the plan cannot announce it."""


class Table(Struct, frozen=True, forbid_unknown_fields=True):
    """A project's first commit, and the pull requests that start from it."""

    files: Files
    secrets: dict[str, str] = {}
    charts: dict[str, dict[str, str]] = {}
    """The template of each remote chart, by name and version."""
    bases: dict[str, Files] = {}
    """The files of a second repository, by tag."""
    singles: tuple[Change, ...] = ()
    sequences: tuple[tuple[Change, ...], ...] = ()
    """Each pull request is opened after the previous one has deployed."""
    pairs: tuple[tuple[Change, Change], ...] = ()
    """Both pull requests are planned before either merges."""


class Case(Struct, frozen=True):
    project: str
    changes: tuple[Change, ...]
    is_pair: bool = False

    @property
    def name(self) -> str:
        return "+".join(change.name for change in self.changes)

    @property
    def selectors(self) -> set[str]:
        return {self.project, *(change.name for change in self.changes)}


@cache
def tables() -> dict[str, Table]:
    files = sorted(Path(__file__).with_name("projects").glob("*.yaml"))
    return {file.stem: msgspec.yaml.decode(file.read_bytes(), type=Table) for file in files}


def select(names: Sequence[str] = ()) -> list[Case]:
    """Return the cases of these projects and pull requests, or else all. Raise ValueError for an unknown name."""
    cases = list(_cases())
    for name in names:
        if not any(name in case.selectors for case in cases):
            raise ValueError(f"{name} is neither a project nor a pull request. See tests/scenarios/routine/projects.")
    return [case for case in cases if not names or case.selectors.intersection(names)]


def _cases() -> Iterator[Case]:
    for project, table in tables().items():
        yield from (Case(project, changes) for changes in table.sequences)
        yield from (Case(project, changes, is_pair=True) for changes in table.pairs)
        yield from (Case(project, (change,)) for change in table.singles)
