"""Find the value that a diff shows in place of a secret, which is normally the secret's previous value.

    ~ password = "old-password" -> "***"        -PASSWORD=old-password
                                                +PASSWORD=***

nyl stores neither old secrets nor their hashes, so the masked diff is the only source. A secret's *counterpart* is on
the other side of an arrow, or in a line with the opposite sign and the same *label*, such as `PASSWORD=`. A secret
without a label, such as a line of a private key, is compared with the changed lines around it.
"""

import json
import re
from collections import defaultdict
from collections.abc import Iterator, Sequence
from contextlib import suppress
from itertools import takewhile
from operator import eq

from msgspec import Struct

from nyl.core.masking import MASK
from nyl.core.secret_forms import SHORTEST_RUNNER_VALUE
from nyl.core.text import without_colours

_VALUE = r'"(?:[^"\\\n]|\\.)*"|[\d*]+'
_ARROW = re.compile(rf"(?<!\S)({_VALUE}) [-=]> ({_VALUE})")
_RESOURCE_HEADING = re.compile(r"^  # \S.* (?:will|must|has|is) .*", re.MULTILINE)
"""Matches `  # aws_vpc.main will be created` in a Terraform plan."""
_HUNK_HEADING = re.compile(r"@@ |\d+(?:,\d+)?[acd]\d+(?:,\d+)?$")
_SEPARATOR = re.compile(r"---$|\\ No newline")
"""The lines that `diff` prints between a removed line and its replacement."""
_ANNOTATION = re.compile(r"( -> null)?( # forces replacement)?$")
_OLD_SIGNS = ("-", "<")
_NEW_SIGNS = ("+", ">")
_LABEL = re.compile(r"[^:=]*[:=]|\w\S*\s")
"""Matches `PASSWORD=`, `"password":` and the first word of `requirepass s3cret`."""
_LAST_LABEL = re.compile(r"""(?<!\w)\w+["']? ?[:=][ "']*$""")
_NEXT_LABEL = re.compile(r"""\W+\w+["']? ?[:=]""")


class Counterpart(Struct, frozen=True):
    """A text that stands in place of a secret."""

    text: str
    is_old: bool
    """Whether it is left of an arrow or in a removed line. A script may compare its files in either order."""


class _ChangedLine(Struct, frozen=True):
    is_old: bool
    label: str
    value: str
    """The text after the label."""
    text: str
    above: str
    """The preceding line on the same side of the diff, such as `name: PASSWORD` above `value: ***`."""
    block: int
    """Adjacent changed lines have the same number."""


def may_start_diff(line: str) -> bool:
    """Return whether a line can begin a diff. An added line does not, because `sh -x` prints `+` too."""
    text = without_colours(line).lstrip()
    return bool(text.startswith(_OLD_SIGNS) or _HUNK_HEADING.match(text) or _ARROW.search(text))


def counterparts(diff: str) -> set[Counterpart]:
    """Return the texts that stand in place of `***` in a masked diff, except those that are too short to mask."""
    found: set[Counterpart] = set()
    for section in _RESOURCE_HEADING.split(without_colours(diff)):
        if MASK not in section:
            continue
        for old, new in _ARROW.findall(section):
            found.update(_compare(old, new, is_old=True), _compare(new, old, is_old=False))
        lines = list(_changed_lines(section))
        removed = [line for line in lines if line.is_old]
        added = [line for line in lines if not line.is_old]
        found.update(_from_lines(removed, added), _from_lines(added, removed))
    return found


def _changed_lines(section: str) -> Iterator[_ChangedLine]:
    above = {True: "", False: ""}  # by `is_old`
    block = 0
    is_in_hunk = False
    for printed in section.splitlines():
        if _SEPARATOR.match(printed):
            continue
        # Terraform indents its signs. In a hunk, an indented `- item` is an unchanged line of YAML.
        is_in_hunk = is_in_hunk or _HUNK_HEADING.match(printed) is not None
        line = printed if is_in_hunk else printed.lstrip()
        if not line.startswith((*_OLD_SIGNS, *_NEW_SIGNS)):
            above = dict.fromkeys(above, line.strip())
            block += 1
            continue
        is_old = line.startswith(_OLD_SIGNS)
        text = _ANNOTATION.sub("", line[1:]).strip()
        match = _LABEL.match(text.partition(MASK)[0])
        label = match[0] if match else ""
        # Terraform aligns the equal signs, so the spaces in a label may differ between the sides.
        yield _ChangedLine(is_old, "".join(label.split()), text[len(label) :].strip(), text, above[is_old], block)
        above[is_old] = text


def _from_lines(candidates: Sequence[_ChangedLine], opposite: Sequence[_ChangedLine]) -> Iterator[Counterpart]:
    """Yield the counterparts in one side's lines, for the secrets on the `opposite` side."""
    labelled: dict[str, set[str]] = defaultdict(set)
    unlabelled: dict[int, set[str]] = defaultdict(set)
    for line in opposite:
        if MASK in line.text:
            (labelled[line.label] if line.label else unlabelled[line.block]).add(line.value)
    public = [line for line in opposite if MASK not in line.text and line.label]
    public_labels = {line.label for line in public} - labelled.keys()
    # Public and secret lines can share a label, such as `value:`. The line above then tells them apart.
    public_places = {(line.above, line.label) for line in public}
    public_places -= {(line.above, line.label) for line in opposite if MASK in line.text}
    moved = {line.text for line in opposite}
    for line in candidates:
        if line.text in moved or line.label in public_labels or (line.above, line.label) in public_places:
            continue
        for masked in labelled.get(line.label, ()):
            yield from _compare(line.value, masked, is_old=line.is_old)
        for masked in unlabelled.get(line.block, ()):
            yield from _compare(line.text, masked, is_old=line.is_old)


def _compare(text: str, masked: str, *, is_old: bool) -> Iterator[Counterpart]:
    for part in _in_place_of_secrets(text, masked).split(MASK):
        if len(part) < SHORTEST_RUNNER_VALUE:
            continue
        yield Counterpart(part, is_old)
        with suppress(ValueError):  # A quoted value has escapes, which it lacks elsewhere, as in a heredoc.
            yield Counterpart(json.loads(f'"{part}"'), is_old)


def _in_place_of_secrets(text: str, masked: str) -> str:
    """Return the parts of `text` that correspond to the secrets in `masked`, separated by `***`."""
    if MASK not in masked:
        return ""
    first, *between, last = masked.split(MASK)
    if text.startswith(first) and text[len(first) :].endswith(last):
        parts = text.removeprefix(first).removesuffix(last)
        for separator in filter(None, between):
            parts = parts.replace(separator, MASK, 1)
        return parts
    # The text around the secrets has changed too. If both sides have them, as in `***/a` and `***/b`, only that has.
    if text.count(MASK) >= masked.count(MASK):
        return ""
    start = _common_length(text, first)
    end = len(text) - _common_length(text[start:][::-1], last[::-1])
    if not between:  # For `host=b password=*** port=2`, keep the old host and port readable.
        if (label := _LAST_LABEL.search(first)) and label[0] in text:
            start = max(start, text.index(label[0]) + len(label[0]))
        if (label := _NEXT_LABEL.match(last)) and label[0] in text[start:]:
            end = min(end, text.rindex(label[0]))
    return text[start:end]


def _common_length(one: str, other: str) -> int:
    return sum(takewhile(bool, map(eq, one, other, strict=False)))
