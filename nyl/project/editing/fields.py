"""Set fields of a YAML document in place, keeping its comments and layout."""

import re
from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence
from typing import Any

import yaml

from nyl.core.codes import Code
from nyl.core.diagnostics import Location, NylError
from nyl.core.yaml.io import load_document

_MARKER = re.compile(r"^(?:---|\.\.\.)(?!\S)", re.MULTILINE)
_COMMENT = re.compile(r"[ \t]*(?<!\S)#.*")
_STEP = "  "
_Value = str | list[str]
"""A string that needs no quotes, or a non-empty sorted list of them."""


def set_fields(data: bytes, location: Location, fields: Mapping[tuple[str, ...], _Value]) -> bytes:
    """Set fields, given by their key paths, in the document that starts at `location`.

    Raises NYL-YAML-INVALID if that would change anything else, as it can with anchors and aliases.
    """
    whole = data.decode()
    lines = whole.split("\n")
    position = sum(len(line) + 1 for line in lines[: location.line - 1])
    # The file's other documents can be templates, which are not valid YAML.
    markers = [match.start() for match in _MARKER.finditer(whole)]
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
    except (NylError, yaml.YAMLError):
        pass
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
        entry = next(((key, child) for key, child in node.value if key.value == name), None)
        if entry is None:
            return _insert(text, node, path[depth:], value)
        key, node = entry
    start = node.start_mark.index
    end = _content_end(text, node)
    if isinstance(value, str):
        quote = node.style if node.style in ("'", '"') else ""
        return f"{text[:start]}{quote}{value}{quote}{text[end:]}"
    if node.flow_style:
        indent = _indent(text, key.start_mark.index)
        items = "".join(f"{indent}{_STEP}{line}\n" for line in _list_lines(text, node, end, value))
        return f"{text[:start]}[\n{items}{indent}]{text[end:]}"
    start = text.rfind("-", 0, node.value[0].start_mark.index)
    end = _line_end(text, end)
    return text[:start] + f"\n{_indent(text, start)}".join(_list_lines(text, node, end, value)) + text[end:]


def _insert(text: str, mapping: Any, path: Sequence[str], value: _Value) -> str:
    """Append the first key of `path` to a mapping, in the mapping's style."""
    if mapping.flow_style:
        position = _content_end(text, mapping.value[-1][1]) if mapping.value else mapping.end_mark.index - 1
        indent = _indent(text, position)
        if not isinstance(value, str):
            value = "[\n" + "".join(f"{indent}{_STEP}{item},\n" for item in value) + f"{indent}]"
        added = (", " if mapping.value else "") + ": {".join(path) + f": {value}" + "}" * (len(path) - 1)
    else:
        position = _line_end(text, _content_end(text, mapping))
        indents = [" " * mapping.value[0][0].start_mark.column + _STEP * depth for depth in range(len(path))]
        added = "".join(f"\n{indent}{key}:" for indent, key in zip(indents, path, strict=True))
        added += f" {value}" if isinstance(value, str) else "".join(f"\n{indents[-1]}- {item}" for item in value)
    return text[:position] + added + text[position:]


def _list_lines(text: str, sequence: Any, end: int, items: Sequence[str]) -> Iterator[str]:
    """Yield one line per item, with the comments above and beside it. A removed item loses the comment beside it."""
    above: dict[str | None, list[str]] = defaultdict(list)
    beside: dict[str, str] = {}
    position = sequence.start_mark.index
    previous = None
    for node in (*sequence.value, None):
        for comment in _COMMENT.finditer(text, position, node.start_mark.index if node else end):
            if previous is not None and "\n" not in text[position : comment.start()]:
                beside[previous] = comment[0]
            else:
                above[node.value if node else None].append(comment[0].strip())
        if node:
            position = node.end_mark.index
            previous = node.value
    for item in sorted({*items, *(node.value for node in sequence.value)}):
        yield from above[item]
        if item in items:
            yield (f"{item}," if sequence.flow_style else f"- {item}") + beside.get(item, "")
    yield from above[None]


def _content_end(text: str, node: Any) -> int:
    """Return the end of a node's last token. A block collection's own end includes the comments after it."""
    tokens = (token for token in yaml.scan(text) if token.start_mark.index < token.end_mark.index)
    last = [token for token in tokens if token.end_mark.index <= node.end_mark.index][-1]
    return len(text[: last.end_mark.index].rstrip())


def _line_end(text: str, position: int) -> int:
    return position + len(text[position:].partition("\n")[0])


def _indent(text: str, position: int) -> str:
    line = text[text.rfind("\n", 0, position) + 1 : position]
    return line[: len(line) - len(line.lstrip(" "))]
