"""Find pinned source commits and update them in place.

A source lock is a `commit` next to a `revision`: in an Environment's `source`, an EnvironmentGroup's defaults or a
unit's source fields. If `revision: main` has moved on from its `commit`, `find_locks` finds that lock, `stale_locks`
pairs it with the new head of `main`, and `move_locks` writes that ID to the file.
"""

import re
from collections.abc import Callable, Collection, Iterable, Mapping
from dataclasses import dataclass
from pathlib import Path

from msgspec import Struct

from nyl.core.codes import Code
from nyl.core.diagnostics import Location, NylError, Problems
from nyl.core.system import write_atomically
from nyl.core.text import suggest
from nyl.project.loading.discovery import Project
from nyl.project.resources import Environment
from nyl.project.units import RenderedUnit

_LINE_END = re.compile(rb"\r\n|\r|\n")


@dataclass(frozen=True, order=True)
class SourceLock:
    """A pinned commit and its location."""

    location: Location
    owner: str
    """The resource that pins it, such as `Environment dev` or `unit web`."""
    revision: str
    commit: str
    repository: str | None = None
    """The repository URL, or None for the project's repository."""


class PinnedField(Struct, frozen=True):
    """A unit's source field that pins a commit. `pointer` is relative to the rendered spec."""

    pointer: str
    revision: str
    commit: str
    repository: str | None = None


class LockMove(Struct, frozen=True):
    """An outdated lock and the current head of its revision."""

    lock: SourceLock
    head: str


_PinnedFields = Callable[[RenderedUnit], Iterable[PinnedField]]
"""Returns a unit's source fields that have both a revision and a commit."""

_HeadOf = Callable[[str | None, str], str]
"""Resolves a repository URL (None for the project's repository) and revision to a commit."""


def find_locks(project: Project, pinned_fields: _PinnedFields) -> list[SourceLock]:
    """Return the project's distinct locks, sorted by location.

    Raises rendering errors, and NYL-SOURCE-INPUT if a unit's pinned commit comes from a template.
    """
    problems = Problems()
    locks = {*_environment_locks(project), *_group_locks(project)}
    for environment in project.environments.values():
        try:
            units = project.render(environment).units
        except NylError as error:
            problems.add(error)
            continue
        for unit in units.values():
            for pinned in pinned_fields(unit):
                locks.add(_unit_lock(project, environment, unit, pinned))
    problems.raise_any()
    return sorted(locks)


def filter_locks(locks: Iterable[SourceLock], names: Collection[str]) -> list[SourceLock]:
    """Filter locks by owner, with or without its kind, if names are given. Raises NYL-SOURCE-MISSING."""
    all_locks = list(locks)
    known = {name for lock in all_locks for name in _owner_names(lock)}
    for name in names:
        if name not in known:
            message = f"No resource named {name} pins a commit."
            raise NylError(
                Code.SOURCE_MISSING, message, suggest(name, {lock.owner for lock in all_locks}, "pinned commit")
            )
    return [lock for lock in all_locks if not names or not _owner_names(lock).isdisjoint(names)]


def _owner_names(lock: SourceLock) -> set[str]:
    return {lock.owner, lock.owner.partition(" ")[2]}


def stale_locks(locks: Iterable[SourceLock], head_of: _HeadOf) -> list[LockMove]:
    """Return the outdated locks, resolving each revision once.

    Raises all errors from `head_of` together, each located at the first lock on that revision.
    """
    problems = Problems()
    heads: dict[tuple[str | None, str], str | None] = {}
    moves = []
    for lock in locks:
        key = (lock.repository, lock.revision)
        if key not in heads:
            try:
                heads[key] = head_of(*key)
            except NylError as error:
                heads[key] = None
                problems.add(error.at(lock.location, lock.owner))
        head = heads[key]
        if head is not None and head != lock.commit:
            moves.append(LockMove(lock, head))
    problems.raise_any()
    return moves


def move_locks(root: Path, moves: Iterable[LockMove]) -> tuple[str, ...]:
    """Write the new commit ids and return the changed paths.

    Raises NYL-SOURCE-INPUT, before writing any file, if a line no longer contains its commit.
    """
    contents: dict[str, bytes] = {}
    for move in moves:
        file = move.lock.location.file
        data = contents[file] if file in contents else (root / file).read_bytes()
        contents[file] = _replace_commit(data, move)
    for file, data in contents.items():
        write_atomically(root / file, data)
    return tuple(sorted(contents))


def _environment_locks(project: Project) -> Iterable[SourceLock]:
    for environment in project.environments.values():
        source = project.resource_value(environment.location).get("spec", {}).get("source", {})
        if "commit" in source:
            line = project.resource_line(environment.location, "/spec/source/commit")
            location = Location(environment.location.file, line)
            yield SourceLock(location, f"Environment {environment.name}", source["revision"], source["commit"])


def _group_locks(project: Project) -> Iterable[SourceLock]:
    for group in project.groups.values():
        source: Mapping[str, str] = group.defaults.get("source", {})
        if "commit" in source:
            line = project.resource_line(group.location, "/spec/defaults/source/commit")
            location = Location(group.location.file, line)
            yield SourceLock(location, f"EnvironmentGroup {group.name}", source["revision"], source["commit"])


def _unit_lock(project: Project, environment: Environment, unit: RenderedUnit, pinned: PinnedField) -> SourceLock:
    line = project.line_of(environment, unit.name, f"{pinned.pointer}/commit")
    location = Location(unit.location.file, line)
    lock = SourceLock(location, f"unit {unit.name}", pinned.revision, pinned.commit, pinned.repository)
    if not project.line_holds(location, pinned.commit):
        raise _not_literal_error(lock)
    return lock


def _replace_commit(data: bytes, move: LockMove) -> bytes:
    lock = move.lock
    start, end = _line_span(data, lock.location.line)
    offset = data.find(lock.commit.encode(), start, end)
    if offset < 0:
        raise _not_literal_error(lock)
    return data[:offset] + move.head.encode() + data[offset + len(lock.commit) :]


def _line_span(data: bytes, line: int) -> tuple[int, int]:
    start = 0
    for number, end in enumerate(_LINE_END.finditer(data), start=1):
        if number == line:
            return start, end.start()
        start = end.end()
    return start, len(data)


def _not_literal_error(lock: SourceLock) -> NylError:
    return NylError(
        Code.SOURCE_INPUT,
        f"{lock.location}: cannot update {lock.owner}: the pinned commit {lock.commit} was not found on this line.",
        "set `commit` to a literal commit id instead of a template or YAML alias",
        location=lock.location,
    )
