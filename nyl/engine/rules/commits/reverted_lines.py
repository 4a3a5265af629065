"""Recognize a revert line by line, even if other commits have edited the same file or field in between.

A run should not deploy a change that its branch has since reverted. Suppose that these commits edit a file:

    deployed    size = 1    zone = a
    source      size = 2    zone = a    a "pending" change: the run is about to deploy it
                size = 2    zone = b
    later       size = 1    zone = b    reverts the pending change

The file now equals none of its earlier contents, so comparing whole files misses the revert. But the later commit
removes and adds the same lines that the pending one added and removed.

`reverted_lines` checks each file and spec field that the later commit edits. `_is_reverted` asks two questions:

1. Is the later edit the opposite of a pending one, wherever the lines are?
2. Are they the very lines that the run would deploy? Their position distinguishes the `enabled = true` of one resource
   from that of another. Other edits shift lines, so positions are always those in the source commit.
"""

from bisect import bisect_left, bisect_right
from collections import Counter
from collections.abc import Callable, Iterator, Mapping, Sequence
from functools import partial
from typing import Any

from msgspec import Struct

from nyl.core.canonical import canonical_json
from nyl.core.pointers import field_path, join
from nyl.engine.rules.commits.ancestry import UnitVersion
lazy from nyl.core.line_diffs import changed_ranges

_BeforeAndAfter = tuple[UnitVersion, UnitVersion]
"""A unit's spec and files, before and after one commit."""
_ReadLines = Callable[[UnitVersion], list[bytes]]
"""Returns the lines that one file or field has in a commit."""
_FileKey = tuple[str, str]
"""The spec's source field that a file comes from, or "", and the file's path."""
_DiffLines = frozenset[bytes]
"""Lines as a diff shows them, such as `-size = 1` and `+size = 2`."""


class Changes(Struct, frozen=True):
    """The changes to one unit that a run would deploy, and one that came after its source commit."""

    deployed: UnitVersion
    source: UnitVersion
    pending: Sequence[_BeforeAndAfter]
    """The commits that lead from `deployed` to `source`."""
    later: _BeforeAndAfter
    """The commit that may be a revert."""


class _Edit(Struct, frozen=True):
    """How often each line was removed or added. Order is ignored, so moving a line is no edit."""

    removed: Counter[bytes]
    added: Counter[bytes]

    @classmethod
    def between(cls, before: Sequence[bytes], after: Sequence[bytes]) -> _Edit:
        old = Counter(before)
        new = Counter(after)
        return cls(removed=old - new, added=new - old)

    def diff_lines(self) -> _DiffLines:
        return frozenset([b"-" + line for line in self.removed] + [b"+" + line for line in self.added])

    def is_part_of(self, other: _Edit) -> bool:
        """Return whether this edit replaces lines, and `other` makes at least the same replacement."""
        # A mere addition or removal does not count. For example, shortening a new block does not revert it.
        is_replacement = bool(self.removed and self.added)
        return is_replacement and self.removed <= other.removed and self.added <= other.added


class _Hunk(Struct, frozen=True):
    """One block of a diff from any other commit to the source commit. Its resulting lines are `source[start:end]`."""

    lines: _DiffLines
    start: int
    end: int


def reverted_lines(changes: Changes, read: Callable[[str], bytes]) -> tuple[str, ...]:
    """Return the files and fields, such as `main.tf` or `spec.size`, in which the later change undoes a pending one.

    `read` returns the content of the file with a given digest.
    """
    before, after = changes.later
    edited: list[tuple[str, _ReadLines]] = []
    for key, former_key in _edited_files(changes):
        _source_field, path = key
        edited.append((path, partial(_file_lines, read, key, former_key)))
    old_fields = flat_fields(before.spec)
    for pointer, value in flat_fields(after.spec).items():
        if old_fields.get(pointer) != value:
            edited.append((field_path(pointer, "spec"), partial(_field_lines, pointer)))
    return tuple(dict.fromkeys(name for name, lines_in in edited if _is_reverted(changes, lines_in)))


def _edited_files(changes: Changes) -> Iterator[tuple[_FileKey, _FileKey]]:
    """Yield each file that the later commit edits, and that differs between the deployed and the source commit.

    Each pair has the file's key in the later commit and in the source commit. These differ if the file was renamed in
    between, and then every possible former key is yielded.
    """
    before, after = (version.files for version in changes.later)
    source = changes.source.files
    for key in sorted({*before, *after}):
        if before.get(key) == after.get(key):
            continue
        former_keys = [key]
        is_edited_in_place = key in before and key in after
        # A file that has appeared since the source commit may have been renamed from any that has disappeared.
        if is_edited_in_place and key not in source:
            former_keys.extend(source.keys() - before.keys())
        for former_key in former_keys:
            if changes.deployed.files.get(former_key) != source.get(former_key):
                yield key, former_key


def _is_reverted(changes: Changes, lines_in: _ReadLines) -> bool:
    """Return whether the later commit undoes a pending change in one file or field."""
    before, after = map(lines_in, changes.later)
    # Invert the later edit. If that was a revert, `undone` matches the pending edit.
    undone = _Edit.between(before=after, after=before)
    pending = (_Edit.between(lines_in(old), lines_in(new)) for old, new in changes.pending)
    # In this order: an exact revert, a revert along with other edits, and a revert of only part of the pending edit.
    if not any(edit == undone or edit.is_part_of(undone) or undone.is_part_of(edit) for edit in pending):
        return False
    source = lines_in(changes.source)
    withdrawn = _withdrawn_lines(lines_in(changes.deployed), source, later=after)
    return not undone.diff_lines().isdisjoint(withdrawn)


def _withdrawn_lines(deployed: list[bytes], source: list[bytes], later: list[bytes]) -> Iterator[bytes]:
    """Yield the diff lines of the edits that the run would deploy, but that the later commit no longer has.

    In the module's example, the diff from `deployed` to `source` changes `size = 1` to `size = 2`, so the run deploys
    that edit. The diff from `later` back to `source` has the same edit, which shows that `later` lacks it.
    """
    missing = list(_hunks(later, source))
    missing_anywhere = {line for hunk in missing for line in hunk.lines}
    for to_deploy in _hunks(deployed, source):
        is_removal = to_deploy.start == to_deploy.end  # The hunk leaves no lines in the source commit.
        if is_removal:  # A removed resource or list item may be restored anywhere.
            yield from to_deploy.lines & missing_anywhere
            continue
        for hunk in _touching(missing, to_deploy):
            yield from to_deploy.lines & hunk.lines


def _touching(hunks: Sequence[_Hunk], other: _Hunk) -> Sequence[_Hunk]:
    """Return the hunks of one diff that overlap or touch a hunk of another."""
    first = bisect_left(hunks, other.start, key=lambda hunk: hunk.end)
    end = bisect_right(hunks, other.end, key=lambda hunk: hunk.start)
    return hunks[first:end]


def _hunks(other: list[bytes], source: list[bytes]) -> Iterator[_Hunk]:
    for change in changed_ranges(other, source):
        edit = _Edit.between(other[change.start : change.end], source[change.new_start : change.new_end])
        yield _Hunk(edit.diff_lines(), change.new_start, change.new_end)


def _file_lines(read: Callable[[str], bytes], key: _FileKey, former: _FileKey, version: UnitVersion) -> list[bytes]:
    file = version.files.get(key) or version.files.get(former)
    if not file:
        return []
    digest, _is_executable = file
    return list(_text_lines(read(digest)))


def _field_lines(pointer: str, version: UnitVersion) -> list[bytes]:
    return list(value_lines(flat_fields(version.spec).get(pointer, "")))


def flat_fields(mapping: Mapping[str, Any], pointer: str = "") -> dict[str, Any]:
    """Flatten nested mappings by JSON pointer: `{"variables": {"hosts": [1]}}` becomes `{"/variables/hosts": [1]}`."""
    fields: dict[str, Any] = {}
    for key, value in mapping.items():
        field = join(pointer, key)
        fields |= flat_fields(value, field) if isinstance(value, Mapping) else {field: value}
    return fields


def value_lines(value: Any) -> Iterator[bytes]:
    """Yield the lines of a field's value. Each item of a list starts a new one."""
    if isinstance(value, list):
        for item in value:
            yield from value_lines(item)
    elif isinstance(value, str):
        yield from _text_lines(value.encode(errors="replace"))
    else:
        yield canonical_json(value)


def _text_lines(content: bytes) -> Iterator[bytes]:
    """Yield the non-blank lines with single spaces, because a formatter realigns the neighbours of a changed line."""
    return filter(None, (b" ".join(line.split()) for line in content.splitlines()))
