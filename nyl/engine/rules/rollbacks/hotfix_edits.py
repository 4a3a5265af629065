"""Decide whether a later version of a unit has made, rewritten or missed the edits of a hotfix.

    base        size = 1    zone = a    the commit at which the hotfix branched off
    hotfix      size = 4    zone = a
    later       size = 4    zone = b    has made the edit
    later       size = 3    zone = a    has rewritten it
    later       size = 1    zone = b    misses it

Commit IDs and patch IDs cannot distinguish these, because a squash, a cherry-pick and a review all change them. A Git
merge cannot either, because an edit of the next line is a conflict too.

`compare` diffs the hotfix and each later version against the base. For each of the hotfix's edits, it then looks at
the lines that the later version has in the same place. A regenerated file has thousands of edits, so each version is
indexed once, and no edit searches the others.
"""

import re
from bisect import bisect_right
from collections import defaultdict
from collections.abc import Iterable, Mapping, Sequence, Set
from enum import IntEnum
from functools import cache, cached_property
from typing import Any

from msgspec import Struct

from nyl.core.pointers import field_path
lazy from nyl.core.line_diffs import changed_ranges
lazy from nyl.engine.rules.commits.reverted_lines import flat_fields, value_lines

Texts = Mapping[str, Sequence[bytes]]
"""The lines of a unit's files and spec fields in one commit, by name, such as `main.tf` or `spec.values.size`."""

_SETTING = re.compile(rb"""["']?\w[\w.-]*["']? ?[=:]""")
"""The start of a line such as `size = 1` or `"size": 1`."""
_LINE_END = re.compile(rb""",?(?: (?:#|// )[^"]*)?$""")
"""A comma and a comment after a value. A `#` that a double quote follows may be part of a string."""
_WORD = re.compile(rb"[\w\x80-\xff]")


class EditOutcome(IntEnum):
    """The state of a hotfix's edit in a later version, from best to worst."""

    MADE = 0
    REWRITTEN = 1
    """The version has other lines in that place, which may or may not keep the fix."""
    MISSING = 2


class _Edit(Struct, frozen=True):
    """Replaces the lines `base[start:end]`, which are `removed`, with `added`."""

    start: int
    end: int
    removed: tuple[bytes, ...]
    added: tuple[bytes, ...]


class _Replacement(Struct, frozen=True):
    """The lines that take the place of removed ones, with their `_settings` and `_names`."""

    lines: Set[bytes]
    settings: Set[bytes]
    names: Set[bytes]


class _Blocks:
    """Sets of lines, indexed by line."""

    def __init__(self, blocks: Iterable[Iterable[bytes]]) -> None:
        self._by_line = defaultdict[bytes, list[frozenset[bytes]]](list)
        for block in set(map(frozenset, blocks)):
            for line in block:
                self._by_line[line].append(block)
        self.any_contains = cache(self._any_contains)

    def _any_contains(self, lines: frozenset[bytes]) -> bool:
        blocks_with_rarest_line = min((self._by_line[line] for line in lines), key=len)
        return any(lines <= block for block in blocks_with_rarest_line)


class _Version:
    """A later version's edits to all of the unit's texts."""

    def __init__(self, edits: Mapping[str, Sequence[_Edit]]) -> None:
        self._edits = edits
        self._replacements: dict[tuple[str, int], _Replacement] = {}
        self.additions = {edit.added for each in edits.values() for edit in each}

    def edit_at(self, name: str, position: int) -> _Edit | None:
        """Return the edit of a text that covers or touches a position. Edits are never adjacent, so it is unique."""
        edits = self._edits.get(name, ())
        index = bisect_right(edits, position, key=lambda edit: edit.start) - 1
        return edits[index] if index >= 0 and position <= edits[index].end else None

    def replacement(self, name: str, edit: _Edit) -> _Replacement:
        """Return the lines that take the place of those that one of its edits removed."""
        key = name, edit.start
        if key not in self._replacements:
            is_moved = _is_moved(edit, self._added_anywhere.lines)
            self._replacements[key] = self._added_anywhere if is_moved else _replacement(edit.added)
        return self._replacements[key]

    @cached_property
    def added_lines(self) -> _Blocks:
        return _Blocks(self.additions)

    @cached_property
    def added_names(self) -> _Blocks:
        return _Blocks(map(_names, self.additions))

    @cached_property
    def _added_anywhere(self) -> _Replacement:
        return _replacement(line for added in self.additions for line in added)


def spec_texts(spec: Mapping[str, Any]) -> Texts:
    """Return each field as a text: `{"values": {"size": 1}}` has the line `size = 1` in `spec.values.size`."""
    texts = {}
    for pointer, value in flat_fields(spec).items():
        lines = list(value_lines(value))
        if not isinstance(value, list) and len(lines) <= 1:
            key = pointer.rpartition("/")[2]
            lines = [b" ".join([key.encode(errors="replace"), b"=", *lines])]
        texts[field_path(pointer, "spec")] = lines
    return texts


def compare(base: Texts, hotfix: Texts, source: Texts, between: Sequence[Texts] = ()) -> dict[str, EditOutcome]:
    """Return the worst outcome in `source` for each text that the hotfix has edited.

    `between` has the versions on the way from `base` to `source`. An edit that one of them made or rewrote is not
    missing, because a person has reverted it since.
    """

    @cache
    def later_versions(is_exact: bool) -> list[_Version]:
        return [_Version(_edits_by_text(base, later, is_exact=is_exact)) for later in (source, *between)]

    outcomes = {}
    for name in _changed(base, hotfix):
        significant_edits = _edits(base, hotfix, name, is_exact=False)
        # A hotfix of only indentation or comments, as in a YAML file, has no significant edit.
        is_exact = not significant_edits
        wanted = _edits(base, hotfix, name, is_exact=True) if is_exact else significant_edits
        now, *earlier = later_versions(is_exact)
        outcomes[name] = max(_outcome_with_history(name, edit, now, earlier) for edit in wanted)
    return outcomes


def _outcome_with_history(name: str, edit: _Edit, now: _Version, earlier: Sequence[_Version]) -> EditOutcome:
    outcome = _outcome(name, edit, now)
    if outcome is not EditOutcome.MISSING:
        return outcome
    was_reverted = any(_outcome(name, edit, version) is not EditOutcome.MISSING for version in earlier)
    return EditOutcome.REWRITTEN if was_reverted else EditOutcome.MISSING


def _outcome(name: str, edit: _Edit, version: _Version) -> EditOutcome:
    if edit.removed:
        return _outcome_of_replacement(name, edit, version)
    return _outcome_of_addition(name, edit, version)


def _outcome_of_replacement(name: str, edit: _Edit, version: _Version) -> EditOutcome:
    other = version.edit_at(name, edit.start)
    if other is None or other.end < edit.end:
        return EditOutcome.MISSING
    replacement = version.replacement(name, other)
    added = set(edit.added)
    if added and added <= replacement.lines:
        return EditOutcome.MADE
    # The version has only moved an old line.
    if not replacement.lines.isdisjoint(set(edit.removed) - added):
        return EditOutcome.MISSING
    if not added:
        return EditOutcome.REWRITTEN if _may_replace(replacement, edit.removed) else EditOutcome.MADE
    # The hotfix has changed one setting and added another, and the version has only changed the first.
    new_settings = _settings(added) - _settings(edit.removed)
    if replacement.lines and not new_settings <= replacement.settings:
        return EditOutcome.MISSING
    return EditOutcome.REWRITTEN


def _outcome_of_addition(name: str, edit: _Edit, version: _Version) -> EditOutcome:
    neighbour = version.edit_at(name, edit.start)
    replacement = version.replacement(name, neighbour) if neighbour else _replacement(())
    # One line, such as `encrypted = true`, may also be part of an unrelated block. Several identify a moved one.
    is_block = len(edit.added) > 1
    added = frozenset(edit.added)
    if added <= replacement.lines or (is_block and version.added_lines.any_contains(added)):
        return EditOutcome.MADE
    # Unrelated additions often share a place, such as the end of a file. A rework also sets the same things.
    names = frozenset(_names(added))
    if names <= replacement.names or (is_block and version.added_names.any_contains(names)):
        return EditOutcome.REWRITTEN
    # A review may have moved the line within its block.
    if edit.added in version.additions:
        return EditOutcome.REWRITTEN
    is_surrounded = neighbour is not None and neighbour.start < edit.start < neighbour.end
    is_surrounding_deleted = is_surrounded and not replacement.lines
    return EditOutcome.REWRITTEN if is_surrounding_deleted else EditOutcome.MISSING


def _may_replace(replacement: _Replacement, removed: Sequence[bytes]) -> bool:
    """Return whether a replacement may be another version of removed lines, rather than edits of their neighbours."""
    if settings := _settings(removed):
        return not settings.isdisjoint(replacement.settings)
    return bool(replacement.lines)


def _is_moved(edit: _Edit, added_anywhere: Set[bytes]) -> bool:
    """Return whether most of a removed block appears elsewhere, as after a file was renamed or split."""
    found = [line for line in edit.removed if line in added_anywhere]
    is_block = len(edit.removed) > 1 or not edit.added
    return is_block and 2 * len(found) >= len(edit.removed) > 0


def _edits_by_text(base: Texts, later: Texts, *, is_exact: bool) -> dict[str, list[_Edit]]:
    return {name: _edits(base, later, name, is_exact=is_exact) for name in _changed(base, later)}


def _changed(base: Texts, other: Texts) -> list[str]:
    return [name for name in sorted({*base, *other}) if list(base.get(name, ())) != list(other.get(name, ()))]


def _edits(base: Texts, other: Texts, name: str, *, is_exact: bool) -> list[_Edit]:
    before = base.get(name, ())
    after = other.get(name, ())
    if not is_exact:
        before = _significant(before)
        after = _significant(after)
    return [
        _Edit(each.start, each.end, tuple(before[each.start : each.end]), tuple(after[each.new_start : each.new_end]))
        for each in changed_ranges(before, after)
    ]


def _significant(lines: Iterable[bytes]) -> list[bytes]:
    """Drop comments, alignment and final commas, which other edits change, and lines like `}`, which fit anywhere."""
    aligned = (b" ".join(line.split()) for line in lines)
    code = (_LINE_END.sub(b"", line, count=1) for line in aligned if not line.startswith((b"# ", b"// ")))
    return [line for line in code if _WORD.search(line)]


def _replacement(lines: Iterable[bytes]) -> _Replacement:
    distinct = set(lines)
    return _Replacement(distinct, _settings(distinct), _names(distinct))


def _settings(lines: Iterable[bytes]) -> set[bytes]:
    return {match[0] for line in lines if (match := _SETTING.match(line))}


def _names(lines: Iterable[bytes]) -> set[bytes]:
    """Return the lines, but only the name of each one that is a setting."""
    return {match[0] if (match := _SETTING.match(line)) else line for line in lines}
