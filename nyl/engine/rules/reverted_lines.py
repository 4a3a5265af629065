"""Recognize a revert that restores no earlier version, because other commits edited the same file or field meanwhile.

Suppose that one commit changes a module's first line, the next changes its last line, and a third reverts the first.
The result is a new version, but the third commit removes and adds the same lines that the first added and removed.
Other edits shift lines, so positions are compared in the source commit. They distinguish the `enabled = true` of one
resource from that of another.
"""

from collections import Counter
from collections.abc import Callable, Iterator, Mapping, Sequence
from difflib import SequenceMatcher
from functools import partial
from itertools import product
from typing import Any

from msgspec import Struct

from nyl.core.canonical import canonical_json
from nyl.core.pointers import field_path, join
from nyl.engine.rules.ancestry import UnitVersion

_BeforeAndAfter = tuple[UnitVersion, UnitVersion]
"""A unit before and after one commit."""
_ReadLines = Callable[[UnitVersion], list[bytes]]
"""Returns the lines that one file or field has in a version."""
_FileKey = tuple[str, str]


class Changes(Struct, frozen=True):
    """The changes that a run would deploy, and one that came after its source commit."""

    deployed: UnitVersion
    source: UnitVersion
    pending: Sequence[_BeforeAndAfter]
    later: _BeforeAndAfter


class _Edit(Struct, frozen=True):
    removed: Counter[bytes]
    added: Counter[bytes]

    @classmethod
    def between(cls, before: Sequence[bytes], after: Sequence[bytes]) -> "_Edit":
        old = Counter(before)
        new = Counter(after)
        return cls(removed=old - new, added=new - old)

    def shared_with(self, other: "_Edit") -> "_Edit":
        return _Edit(self.removed & other.removed, self.added & other.added)

    def overlaps(self, other: "_Edit") -> bool:
        return bool(self.removed & other.removed or self.added & other.added)

    def is_part_of(self, other: "_Edit") -> bool:
        """Only replacements count. Deleting one line of a new block changes that block again."""
        is_replacement = bool(self.removed and self.added)
        return is_replacement and self.removed <= other.removed and self.added <= other.added


class _Hunk(Struct, frozen=True):
    """Adjacent lines of an edit. `start` and `end` are their position in the source commit."""

    edit: _Edit
    start: int
    end: int

    def may_be_undone_by(self, other: "_Hunk") -> bool:
        """A removed resource or list item may be restored anywhere."""
        is_removal = self.start == self.end
        return is_removal or (self.start <= other.end and other.start <= self.end)


def reverted_lines(changes: Changes, read: Callable[[str], bytes]) -> tuple[str, ...]:
    """Return the files and fields in which the later change undoes a pending one. `read` returns a file's content."""
    before, after = changes.later
    edited: list[tuple[str, _ReadLines]] = []
    for key, former_key in _edited_files(changes):
        _source_field, path = key
        edited.append((path, partial(_file_lines, read, key, former_key)))
    old_fields = _fields(before.spec)
    for pointer, value in _fields(after.spec).items():
        if old_fields.get(pointer) != value:
            edited.append((field_path(pointer, "spec"), partial(_field_lines, pointer)))
    return tuple(dict.fromkeys(name for name, lines_in in edited if _is_reverted(changes, lines_in)))


def _edited_files(changes: Changes) -> Iterator[tuple[_FileKey, _FileKey]]:
    """Yield each file that the later commit edits, with each pending file that it is or may have been renamed from."""
    before, after = (version.files for version in changes.later)
    source = changes.source.files
    for key in sorted({*before, *after}):
        if before.get(key) == after.get(key):
            continue
        former_keys = [key]
        is_edited_in_place = key in before and key in after
        if is_edited_in_place and key not in source:
            former_keys.extend(source.keys() - before.keys())
        for former_key in former_keys:
            if changes.deployed.files.get(former_key) != source.get(former_key):
                yield key, former_key


def _is_reverted(changes: Changes, lines_in: _ReadLines) -> bool:
    before, after = map(lines_in, changes.later)
    undone = _Edit.between(before=after, after=before)
    pending = (_Edit.between(lines_in(old), lines_in(new)) for old, new in changes.pending)
    if not any(edit == undone or edit.is_part_of(undone) or undone.is_part_of(edit) for edit in pending):
        return False

    # The lines must be among those that the run deploys, and that the branch has lost since.
    source = lines_in(changes.source)
    hunks_to_deploy = _hunks(lines_in(changes.deployed), source)
    lost_hunks = _hunks(after, source)
    for to_deploy, lost in product(hunks_to_deploy, lost_hunks):
        if not to_deploy.may_be_undone_by(lost):
            continue
        to_deploy_but_lost = to_deploy.edit.shared_with(lost.edit)
        if undone.overlaps(to_deploy_but_lost):
            return True
    return False


def _hunks(other: list[bytes], source: list[bytes]) -> Iterator[_Hunk]:
    for tag, other_start, other_end, start, end in SequenceMatcher(None, other, source).get_opcodes():
        if tag != "equal":
            yield _Hunk(_Edit.between(other[other_start:other_end], source[start:end]), start, end)


def _file_lines(read: Callable[[str], bytes], key: _FileKey, former: _FileKey, version: UnitVersion) -> list[bytes]:
    file = version.files.get(key) or version.files.get(former)
    if not file:
        return []
    digest, _is_executable = file
    return list(_text_lines(read(digest)))


def _field_lines(pointer: str, version: UnitVersion) -> list[bytes]:
    return list(_value_lines(_fields(version.spec).get(pointer, "")))


def _fields(mapping: Mapping[str, Any], pointer: str = "") -> dict[str, Any]:
    """Return the lists and scalars in nested mappings, by pointer."""
    fields: dict[str, Any] = {}
    for key, value in mapping.items():
        fields |= _fields(value, join(pointer, key)) if isinstance(value, Mapping) else {join(pointer, key): value}
    return fields


def _value_lines(value: Any) -> Iterator[bytes]:
    if isinstance(value, list):
        for item in value:
            yield from _value_lines(item)
    elif isinstance(value, str):
        yield from _text_lines(value.encode(errors="replace"))
    else:
        yield canonical_json(value)


def _text_lines(content: bytes) -> Iterator[bytes]:
    """Whitespace is ignored, because a formatter realigns the neighbours of a changed line."""
    return filter(None, (b" ".join(line.split()) for line in content.splitlines()))
