"""Set fields of a YAML document in place, keeping its comments and layout.

For example, `set_fields(data, location, {("spec", "version"): "1.31"})` replaces only the old version in this text:

    spec:
      version: "1.30"  # keeps its quotes and this comment

PyYAML reports where each value starts and ends, and `_set` edits the text at those positions. It keeps the style of a
collection: *flow* (`[a, b]` or `{a: b}`) or *block* (one indented entry per line). `_set_checked` then parses the
result, to verify that only the requested field has changed.
"""

import re
from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import Any

import yaml

from nyl.core.codes import Code
from nyl.core.diagnostics import Location, NylError
from nyl.core.yaml.io import load_document

_DOCUMENT_MARKER = re.compile(r"^(?:---|\.\.\.)(?!\S)", re.MULTILINE)
_COMMENT = re.compile(r"[ \t]*(?<!\S)#.*")
_INDENT_STEP = "  "
_END_OF_LIST = None  # Comments are keyed by the list item below them. This is the key of those after the last item.
_Value = str | list[str]
"""A string that needs no quotes, or a non-empty sorted list of them."""


def set_fields(data: bytes, location: Location, fields: Mapping[tuple[str, ...], _Value]) -> bytes:
    """Set fields, given by their key paths, in the document that starts at `location`.

    Raises NYL-YAML-INVALID if that would change anything else, as it can with anchors and aliases.
    """
    whole = data.decode()
    lines = whole.split("\n")
    position = sum(len(line) + 1 for line in lines[: location.line - 1])
    # Parse only this document, because the file's others can be templates, which are not valid YAML.
    markers = [match.start() for match in _DOCUMENT_MARKER.finditer(whole)]
    start = max((marker for marker in markers if marker <= position), default=0)
    end = min((marker for marker in markers if marker > position), default=len(whole))
    text = whole[start:end].replace("\r\n", "\n")
    for path, value in fields.items():
        text = _set_checked(text, path, value, location)
    if "\r\n" in whole[start:end]:
        text = text.replace("\n", "\r\n")
    return (whole[:start] + text + whole[end:]).encode()


def _set_checked(text: str, path: Sequence[str], value: _Value, location: Location) -> str:
    document = load_document(text.encode(), location.file)
    expected = _with_field(document, path, value)
    if expected == document:
        return text
    try:
        edited = _set(text, path, value)
        if load_document(edited.encode(), location.file) == expected:
            return edited
    except NylError, yaml.YAMLError:
        pass  # the edit made the document invalid, which is reported like any other unwanted change
    field = ".".join(path)
    message = f"{location}: cannot set `{field}` without changing other values."
    fix = f"write `{'.'.join(path[:-1])}` without YAML anchors, aliases or merge keys"
    raise NylError(Code.YAML_INVALID, message, fix, location=location)


def _with_field(document: Mapping[str, Any], path: Sequence[str], value: _Value) -> dict[str, Any]:
    key, *rest = path
    return {**document, key: _with_field(document.get(key, {}), rest, value) if rest else value}


def _set(text: str, path: Sequence[str], value: _Value) -> str:
    node: Any = yaml.compose(text, Loader=yaml.BaseLoader)
    for depth, name in enumerate(path):
        # The `value` of a mapping node is a list of (key node, value node) pairs.
        entry = next(((key, child) for key, child in node.value if key.value == name), None)
        if entry is None:
            insert = _insert_in_flow_mapping if node.flow_style else _insert_in_block_mapping
            return insert(text, node, path[depth:], value)
        field_key, node = entry
    # The field exists, so replace its value `node`: a string, a flow list or a block list.
    start = node.start_mark.index
    end = _content_end(text, node)
    if isinstance(value, str):
        quote = node.style if node.style in ("'", '"') else ""
        return f"{text[:start]}{quote}{value}{quote}{text[end:]}"
    if node.flow_style:
        indent = _indent(text, field_key.start_mark.index)
        items = "".join(f"{indent}{_INDENT_STEP}{line}\n" for line in _list_lines(text, node, end, value))
        return f"{text[:start]}[\n{items}{indent}]{text[end:]}"
    # Replace a block list from its first dash to the end of its last line, which may have a comment.
    first_dash = text.rfind("-", 0, node.value[0].start_mark.index)
    line_end = _line_end(text, end)
    line_break = f"\n{_indent(text, first_dash)}"
    return text[:first_dash] + line_break.join(_list_lines(text, node, line_end, value)) + text[line_end:]


def _insert_in_flow_mapping(text: str, mapping: Any, path: Sequence[str], value: _Value) -> str:
    """Append a missing field. With the path `b.c`, `{a: 1}` becomes `{a: 1, b: {c: VALUE}}`."""
    if mapping.value:
        _last_key, last_value = mapping.value[-1]
        position = _content_end(text, last_value)
        separator = ", "
    else:
        position = mapping.end_mark.index - 1  # before the `}`
        separator = ""
    indent = _indent(text, position)
    if not isinstance(value, str):
        value = "[\n" + "".join(f"{indent}{_INDENT_STEP}{item},\n" for item in value) + f"{indent}]"
    nested_keys = ": {".join(path)
    closing_braces = "}" * (len(path) - 1)
    return f"{text[:position]}{separator}{nested_keys}: {value}{closing_braces}{text[position:]}"


def _insert_in_block_mapping(text: str, mapping: Any, path: Sequence[str], value: _Value) -> str:
    """Append a missing field after the mapping's last line, with one line for each key of `path`."""
    position = _line_end(text, _content_end(text, mapping))
    first_key, _first_value = mapping.value[0]
    indents = [" " * first_key.start_mark.column + _INDENT_STEP * depth for depth in range(len(path))]
    added = "".join(f"\n{indent}{key}:" for indent, key in zip(indents, path, strict=True))
    if isinstance(value, str):
        added += f" {value}"
    else:
        added += "".join(f"\n{indents[-1]}- {item}" for item in value)
    return text[:position] + added + text[position:]


def _list_lines(text: str, sequence: Any, end: int, items: Sequence[str]) -> Iterator[str]:
    """Yield the unindented lines that replace the list `sequence` with `items`, including the old list's comments.

    A comment on a separate line is always kept. A comment at the end of an item's line is removed with that item.
    """
    above, inline = _list_comments(text, sequence, end)
    old_items = (node.value for node in sequence.value)
    for item in sorted({*items, *old_items}):
        yield from above[item]
        if item in items:
            line = f"{item}," if sequence.flow_style else f"- {item}"
            yield line + inline.get(item, "")
    yield from above[_END_OF_LIST]


def _list_comments(text: str, sequence: Any, end: int) -> tuple[dict[str | None, list[str]], dict[str, str]]:
    """Return the comment lines above each item, and the comment at the end of each item's line."""
    above: dict[str | None, list[str]] = defaultdict(list)
    inline: dict[str, str] = {}
    # Search the gap before each item, and then the gap between the last item and `end`.
    gap_start = sequence.start_mark.index
    previous_item = None
    for node in (*sequence.value, None):
        gap_end = node.start_mark.index if node else end
        next_item = node.value if node else _END_OF_LIST
        for comment in _COMMENT.finditer(text, gap_start, gap_end):
            is_on_same_line = "\n" not in text[gap_start : comment.start()]
            if previous_item is not None and is_on_same_line:
                inline[previous_item] = comment[0]
            else:
                above[next_item].append(comment[0].strip())
        if node:
            gap_start = node.end_mark.index
            previous_item = node.value
    return above, inline


def _content_end(text: str, node: Any) -> int:
    """Return where a node's last token ends. A block collection's `end_mark` would include the comments after it."""
    scanned: Iterable[Any] = yaml.scan(text)  # The stubs allow tokens without marks, which the scanner never returns.
    tokens = (token for token in scanned if token.start_mark.index < token.end_mark.index)
    last = [token for token in tokens if token.end_mark.index <= node.end_mark.index][-1]
    return len(text[: last.end_mark.index].rstrip())


def _line_end(text: str, position: int) -> int:
    return position + len(text[position:].partition("\n")[0])


def _indent(text: str, position: int) -> str:
    line = text[text.rfind("\n", 0, position) + 1 : position]
    return line[: len(line) - len(line.lstrip(" "))]
