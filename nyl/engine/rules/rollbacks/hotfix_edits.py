"""Decide whether a later version of a unit has made, rewritten or missed the edits of a hotfix.

    base        size = 1    zone = a    the commit at which the hotfix branched off
    hotfix      size = 4    zone = a
    later       size = 4    zone = b    has made the edit
    later       size = 3    zone = a    has rewritten it
    later       size = 1    zone = b    misses it

Commit IDs and patch IDs cannot distinguish these, because a squash, a cherry-pick and a review all change them. A Git
merge cannot either, because an edit of the next line is a conflict too.

`compare` diffs the hotfix and each later version against the base. For each of the hotfix's edits, it then looks at
the lines that the later version has in the same place.
"""

import re
from collections.abc import Iterable, Mapping, Sequence, Set
from difflib import SequenceMatcher
from enum import IntEnum
from functools import cache
from itertools import chain
from typing import Any

from msgspec import Struct

from nyl.core.pointers import field_path
from nyl.engine.rules.commits.reverted_lines import flat_fields, value_lines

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

    def covers(self, position: int) -> bool:
        return self.start <= position < self.end

    def touches(self, position: int) -> bool:
        return self.start <= position <= self.end


class _Version(Struct, frozen=True):
    """A later version's edits to one text, and to all of the unit's texts."""

    edits: Sequence[_Edit]
    all_edits: Sequence[_Edit]

    def replacement(self, edits: Sequence[_Edit]) -> set[bytes]:
        """Return the lines that take the place of those that some of its edits removed."""
        added_anywhere = _added_by(self.all_edits)
        if any(_is_moved(edit, added_anywhere) for edit in edits):
            return added_anywhere
        return _added_by(edits)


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
    def later_edits(is_exact: bool) -> list[dict[str, list[_Edit]]]:
        return [_edits_by_text(base, later, is_exact=is_exact) for later in (source, *between)]

    outcomes = {}
    for name in _changed(base, hotfix):
        # A hotfix of only indentation or comments, as in a YAML file, has no significant edit.
        is_exact = _significant(base.get(name, ())) == _significant(hotfix.get(name, ()))
        now, *earlier = (_Version(each.get(name, ()), list(chain(*each.values()))) for each in later_edits(is_exact))
        wanted = _edits(base, hotfix, name, is_exact=is_exact)
        outcomes[name] = max(_outcome_with_history(edit, now, earlier) for edit in wanted)
    return outcomes


def _outcome_with_history(edit: _Edit, now: _Version, earlier: Sequence[_Version]) -> EditOutcome:
    outcome = _outcome(edit, now)
    if outcome is not EditOutcome.MISSING:
        return outcome
    was_reverted = any(_outcome(edit, version) is not EditOutcome.MISSING for version in earlier)
    return EditOutcome.REWRITTEN if was_reverted else EditOutcome.MISSING


def _outcome(edit: _Edit, version: _Version) -> EditOutcome:
    if edit.removed:
        return _outcome_of_replacement(edit, version)
    return _outcome_of_addition(edit, version)


def _outcome_of_replacement(edit: _Edit, version: _Version) -> EditOutcome:
    positions = range(edit.start, edit.end)
    if not all(any(other.covers(position) for other in version.edits) for position in positions):
        return EditOutcome.MISSING
    lines = version.replacement([other for other in version.edits if any(map(other.covers, positions))])
    if edit.added and lines.issuperset(edit.added):
        return EditOutcome.MADE
    # The version has only moved an old line.
    if lines.intersection(edit.removed).difference(edit.added):
        return EditOutcome.MISSING
    if not edit.added:
        return EditOutcome.REWRITTEN if _may_replace(lines, edit.removed) else EditOutcome.MADE
    # The hotfix has changed one setting and added another, and the version has only changed the first.
    new_settings = _settings(edit.added) - _settings(edit.removed)
    if lines and not new_settings <= _settings(lines):
        return EditOutcome.MISSING
    return EditOutcome.REWRITTEN


def _outcome_of_addition(edit: _Edit, version: _Version) -> EditOutcome:
    neighbours = [other for other in version.edits if other.touches(edit.start)]
    lines = version.replacement(neighbours)
    # One line, such as `encrypted = true`, may also be part of an unrelated block. Several identify a moved one.
    candidates = [lines]
    if len(edit.added) > 1:
        candidates += (set(other.added) for other in version.all_edits)
    if any(each.issuperset(edit.added) for each in candidates):
        return EditOutcome.MADE
    # Unrelated additions often share a place, such as the end of a file. A rework also sets the same things.
    if any(_names(edit.added) <= _names(each) for each in candidates):
        return EditOutcome.REWRITTEN
    # A review may have moved the line within its block.
    if any(other.added == edit.added for other in version.all_edits):
        return EditOutcome.REWRITTEN
    is_surrounding_deleted = not lines and any(other.start < edit.start < other.end for other in neighbours)
    return EditOutcome.REWRITTEN if is_surrounding_deleted else EditOutcome.MISSING


def _may_replace(lines: Set[bytes], removed: Sequence[bytes]) -> bool:
    """Return whether `lines` may be another version of removed ones, rather than edits of their neighbours."""
    if settings := _settings(removed):
        return not settings.isdisjoint(_settings(lines))
    return bool(lines)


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
        _Edit(start, end, tuple(before[start:end]), tuple(after[first:last]))
        for tag, start, end, first, last in SequenceMatcher(None, before, after).get_opcodes()
        if tag != "equal"
    ]


def _significant(lines: Iterable[bytes]) -> list[bytes]:
    """Drop comments, alignment and final commas, which other edits change, and lines like `}`, which fit anywhere."""
    aligned = (b" ".join(line.split()) for line in lines)
    code = (_LINE_END.sub(b"", line, count=1) for line in aligned if not line.startswith((b"# ", b"// ")))
    return [line for line in code if _WORD.search(line)]


def _added_by(edits: Iterable[_Edit]) -> set[bytes]:
    return {line for edit in edits for line in edit.added}


def _settings(lines: Iterable[bytes]) -> set[bytes]:
    return {match[0] for line in lines if (match := _SETTING.match(line))}


def _names(lines: Iterable[bytes]) -> set[bytes]:
    """Return the lines, but only the name of each one that is a setting."""
    return {match[0] if (match := _SETTING.match(line)) else line for line in lines}
