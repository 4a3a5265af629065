"""Text tables. A pipe gets one complete line per row; a terminal gets a layout that fits its width.

This does not use the tables of the library rich, which take half a second for 1,000 rows, longer than `nyl status`.
"""

import re
from collections.abc import Iterator, Sequence
from itertools import zip_longest

from nyl.report.terminal import clipped, colored, display_width, inert_lines, joined_lines, one_line, terminal_width

_GAP = "  "
_MIN_WRAP_WIDTH = 24
_ID_COLUMNS = frozenset({"LAST RUN", "SOURCE", "OLD", "NEW"})
_LONG_ID = re.compile(r"^([0-9a-f]{12}|[0-9a-f]{8}-[0-9a-f]{4})[0-9a-f-]{23,}$")
"""A commit id or a UUID. The group is its abbreviation, such as `0123456789ab` or `01234567-89ab`."""
_ID_PREFIX = re.compile(r"[0-9a-f]{8}")
"""In `nyl get states`, the column STATE has commit ids instead of verdicts. They get no color."""
_VERDICT_COLUMNS = frozenset({"ACTION", "RESULT", "STATE", "FINDING"})
_COLORS = {
    **dict.fromkeys(("failed", "uncertain", "drifted", "error", "unreadable", "teardown"), "red"),
    **dict.fromkeys(("active", "current", "executed", "imported", "recovered", "removed", "clean"), "green"),
    **dict.fromkeys(("none", "waiting", "unchecked"), None),
}


def table(headings: Sequence[str], rows: Sequence[Sequence[str]], notes: Sequence[str] = ()) -> str:
    """Format a table. On a terminal, each row is followed by its entry in `notes`, unless that is empty.

    If the terminal is too narrow, abbreviate ids, then wrap the last column, then print one field per line.
    """
    cells = [list(headings), *([one_line(cell) for cell in row] for row in rows)]
    widths = _column_widths(cells)
    limit = terminal_width()
    if limit is None:
        lines = ("".join(map(_padded, row, widths, strict=False)) for row in cells)
        return joined_lines(lines)
    if sum(widths) - len(_GAP) > limit:
        # Abbreviate RUN only in a table of units. `nyl get runs` keeps full ids, which `nyl recover --accept` needs.
        lists_units = "UNIT" in headings
        ids = (_ID_COLUMNS | {"RUN"}) if lists_units else _ID_COLUMNS
        is_id = [heading in ids for heading in headings]
        cells = [list(map(_abbreviated, row, is_id, strict=False)) for row in cells]
        widths = _column_widths(cells)
    if sum(widths[:-1]) + len(headings[-1]) > limit:
        # Not even the last heading fits, so print one field per line.
        records = ("".join(_field_lines(headings, row, limit)) for row in cells[1:])
        return "\n".join(record + _note(note, 0) for record, note in zip_longest(records, notes, fillvalue=""))
    texts = (joined_lines(_row_lines(headings, row, widths, limit)) for row in cells)
    return "".join(text + _note(note, widths[0]) for text, note in zip_longest(texts, ["", *notes], fillvalue=""))


def verdict_color(verdict: str) -> str | None:
    """Return the color of an action, result, state or finding."""
    return _COLORS.get(verdict, "yellow")


def _note(note: str, indent: int) -> str:
    lines = filter(None, note.split("\n"))
    return "".join(f"{colored(clipped(' ' * indent + line), None, dim=True)}\n" for line in lines)


def _row_lines(headings: Sequence[str], row: Sequence[str], widths: Sequence[int], limit: int) -> Iterator[str]:
    start = "".join(map(_padded, row[:-1], widths, headings, strict=False))
    indent = sum(widths[:-1])
    room = limit - indent
    lines = _wrap(row[-1], room)
    first, *rest = lines
    is_cramped = bool(rest) and room < _MIN_WRAP_WIDTH
    if is_cramped or max(map(display_width, lines)) > room:
        # Move the last cell below the row, where it has the terminal's width.
        first = ""
        rest = _wrap(row[-1], limit - len(_GAP))
        indent = len(_GAP)
    yield start + _highlighted(headings[-1], first)
    yield from (" " * indent + line for line in rest)


def _field_lines(headings: Sequence[str], row: Sequence[str], limit: int) -> Iterator[str]:
    indent = max(map(len, headings)) + len(_GAP)
    for heading, cell in zip(headings, row, strict=True):
        for index, line in enumerate(_wrap(cell, limit - indent) if cell else ()):
            label = heading if index == 0 else ""
            yield f"{label.ljust(indent)}{_highlighted(heading, line)}\n"


def _wrap(text: str, limit: int) -> list[str]:
    """Wrap at spaces only, so that digests and URLs can be copied."""
    lines: list[str] = []
    for word in text.split(" "):
        if lines and display_width(f"{lines[-1]} {word}") <= limit:
            lines[-1] += f" {word}"
        else:
            lines.append(word)
    # `inert_lines` escapes a leading `::`, which GitHub Actions would read as a command.
    return inert_lines("\n".join(lines)) or [""]


def _abbreviated(cell: str, is_id: bool) -> str:
    return _LONG_ID.sub(r"\1", cell) if is_id else cell


def _highlighted(heading: str, cell: str) -> str:
    is_verdict = heading in _VERDICT_COLUMNS and cell not in ("", heading) and not _ID_PREFIX.match(cell)
    return colored(cell, verdict_color(cell)) if is_verdict else cell


def _padded(cell: str, width: int, heading: str = "") -> str:
    return _highlighted(heading, cell) + " " * (width - display_width(cell))


def _column_widths(cells: Sequence[Sequence[str]]) -> list[int]:
    """Return each column's width, including the gap after it."""
    return [max(map(display_width, column)) + len(_GAP) for column in zip(*cells, strict=True)]
