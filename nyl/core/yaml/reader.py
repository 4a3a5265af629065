"""Parse YAML into dicts, lists and scalars, with strict rules and size limits.

    for value, first_line in Reader("web.yaml", limit=1_000_000).documents(data): ...

libyaml turns the text into events, such as "mapping starts" or "scalar", and `Reader._value` builds values from them
recursively. A *plain* scalar is one without quotes or a block indicator. `ScalarRules` decide its type.

Values do not keep their positions. `find_line` parses the file again to locate a value, which is slow, so it is used
only for diagnostics.
"""

from collections.abc import Callable, Collection, Iterator
from itertools import islice
from typing import Any, NoReturn

import yaml
from yaml.events import (
    AliasEvent,
    DocumentStartEvent,
    MappingEndEvent,
    MappingStartEvent,
    ScalarEvent,
    SequenceEndEvent,
    StreamEndEvent,
)

from nyl.core.diagnostics import Location
from nyl.core.pointers import split
from nyl.core.text import text_problem
from nyl.core.yaml.limits import DEPTH_LIMIT
from nyl.core.yaml.scalars import ScalarRefused, ScalarRules, StrictRules, loses_spelling
lazy from nyl.core.yaml.errors import YamlError
lazy from nyl.core.yaml.spans import join_surrogates
lazy from nyl.core.yaml.syntax_fixes import find_stray_text, syntax_fix

_MAX_ALIAS_BYTES = 16 * 1024 * 1024
# libyaml reports `!!str` as `tag:yaml.org,2002:str`. Any tag that these three sets lack, such as `!Ref`, is unknown.
_STRING_TAGS = frozenset({"!", "tag:yaml.org,2002:str"})
_COLLECTION_TAGS = frozenset(
    {None, "!", *(f"tag:yaml.org,2002:{name}" for name in ("map", "seq", "set", "omap", "pairs"))}
)
_TYPE_TAGS = frozenset(
    f"tag:yaml.org,2002:{name}" for name in ("binary", "bool", "float", "int", "merge", "null", "timestamp")
)


class Reader:
    """Parses one file, raising NYL-YAML-INVALID at the first problem.

    * `limit` is the maximum number of nodes after expanding aliases, and `depth` is the maximum nesting.
    * `rules` resolves scalars. The default is YAML 1.2, and Kubernetes manifests use kubectl's rules.
    * `on_duplicate(key, line)` is called for a duplicate key instead of raising an error. The last value wins.
    * `text_fields` are the key paths of lists and mappings whose entries are passed on as text. With
      `("spec", "command")`, the `0755` in `command: [chmod, 0755, run.sh]` stays a string.
    * `on_unknown_tag(tag, line)` is called for an unknown tag instead of raising an error. Its scalar is a string.
    """

    def __init__(
        self,
        file: str,
        limit: int,
        rules: ScalarRules | None = None,
        on_duplicate: Callable[[str, int], None] | None = None,
        text_fields: Collection[tuple[str, ...]] = (),
        depth: int = DEPTH_LIMIT,
        on_unknown_tag: Callable[[str, int], None] | None = None,
    ) -> None:
        self._on_unknown_tag = on_unknown_tag
        self._depth_limit = depth
        self._file = file
        self._node_limit = limit
        self._rules = rules or StrictRules()
        self._resolve_plain = self._rules.plain
        self._node_count = 0
        self._on_duplicate = on_duplicate
        self._text_fields = text_fields
        self._key_path: list[str] = []
        """The mapping keys that lead to the current value."""
        self._literal_keys: set[str] = set()
        """A cache of the keys that the rules leave unchanged. A repeated key need not be resolved again."""
        self._alias_bytes = 0
        self._measured: dict[int, tuple[int, int, Any]] = {}
        """The size, depth and value of aliased collections, by `id`. Keeping the value prevents reuse of its `id`."""
        self._anchors: dict[str, tuple[Any, int]] = {}
        """The value and number of nodes of each anchor in the current document."""

    def documents(self, data: bytes) -> Iterator[tuple[Any, int]]:
        """Yield each document's value and first line."""
        text = self._parser_input(data)
        try:
            yield from self._documents(yaml.CBaseLoader(text))
        except yaml.MarkedYAMLError as error:
            mark = error.problem_mark or error.context_mark
            start = _marked_line(error.context_mark or mark)
            # If a Git conflict marker or a no-break space caused the error, report that instead of libyaml's message.
            if line_and_stray := find_stray_text(text.decode(), start, _marked_line(mark)):
                line, stray = line_and_stray
                self._reject(stray.reason, line, stray.fix, malformed=True, is_stray_text=True)
            reason = ", ".join(part for part in (error.context, error.problem) if part)
            fix = syntax_fix(reason, start)
            self._reject(_reworded(reason), _marked_line(mark), fix, malformed=True)
        except yaml.reader.ReaderError as error:
            line = text.count(b"\n", 0, error.position) + 1
            self._reject(f"{error.reason} (U+{error.character:04X})", line, "remove the character", malformed=True)

    def _parser_input(self, data: bytes) -> bytes:
        problem = text_problem(data)
        if problem is not None:
            self._reject(problem.reason, problem.line, "save the file as UTF-8", malformed=True)
        text = data.decode("utf-8-sig")
        if "\\u" in text:  # JSON escapes an emoji as a surrogate pair, which libyaml rejects
            text = join_surrogates(text.replace("\r\n", "\n"))
        return text.encode()

    def _documents(self, parser: Any) -> Iterator[tuple[Any, int]]:
        while not isinstance(event := parser.get_event(), StreamEndEvent):
            if isinstance(event, DocumentStartEvent):
                self._anchors = {}
                first = parser.get_event()
                yield self._value(parser, first, 0), _line(first)

    def _value(self, parser: Any, event: Any, depth: int) -> Any:
        self._node_count += 1
        if self._node_count > self._node_limit:
            self._reject(f"it has more than {self._node_limit:,} expanded nodes", _line(event), "split the file")
        kind = type(event)
        if kind is ScalarEvent:
            value = self._scalar(event, depth)
            return value if event.anchor is None else self._record_anchor(event, self._node_count, value)
        if kind is AliasEvent:
            return self._expand_alias(event, depth)
        if depth >= self._depth_limit:
            self._reject(f"it is nested more than {self._depth_limit} levels deep", _line(event), "flatten the data")
        if event.tag not in _COLLECTION_TAGS and not self._tolerate_tag(event):
            self._reject_tag(event)
        node_number = self._node_count
        if kind is MappingStartEvent:
            mapping = self._mapping(parser, depth + 1)
            return mapping if event.anchor is None else self._record_anchor(event, node_number, mapping)
        items = []
        while type(child := parser.get_event()) is not SequenceEndEvent:
            items.append(self._value(parser, child, depth + 1))
        return self._record_anchor(event, node_number, items)

    def _mapping(self, parser: Any, depth: int) -> dict[str, Any]:
        result: dict[str, Any] = {}
        key_events: dict[str, Any] = {}
        while type(event := parser.get_event()) is not MappingEndEvent:
            # PyYAML sets `implicit[0]` if a scalar's type follows from its text, as for a plain one without a tag.
            is_implicit = type(event) is ScalarEvent and event.implicit[0]
            if is_implicit and event.value == "<<" and self._rules.merges:
                result |= self._read_merge(parser, event, depth, explicit_keys=key_events)
                continue
            if is_implicit and event.anchor is None and event.value in self._literal_keys:
                key = event.value
                self._node_count += 1
            else:
                key = self._key(parser, event, depth)
            if key in key_events:
                self._report_duplicate(key, key_events[key], event)
            key_events[key] = event
            self._key_path.append(key)
            result[key] = self._value(parser, parser.get_event(), depth)
            self._key_path.pop()
        return result

    def _report_duplicate(self, key: str, first_event: Any, event: Any) -> None:
        line = _line(event)
        if self._on_duplicate is not None:
            self._on_duplicate(key, line)
            return
        reason = f"duplicate key {key!r} on line {_line(first_event)} and line {line}"
        self._reject(reason, _line(event), "remove one of the duplicate keys", malformed=True)

    def _read_merge(self, parser: Any, event: Any, depth: int, explicit_keys: Collection[str]) -> dict[str, Any]:
        """Return the entries that `<<: *a` or `<<: [*a, *b]` sets. Earlier mappings take precedence."""
        value = self._value(parser, parser.get_event(), depth)
        merged: dict[str, Any] = {}
        for mapping in reversed(value if isinstance(value, list) else [value]):
            if not isinstance(mapping, dict):
                self._reject(
                    "<< takes a mapping or a list of mappings", _line(event), "write `<<: *anchor`", malformed=True
                )
            merged |= mapping
        # In YAML, explicit keys always win. kubectl lets a merge override the keys before it.
        follows_yaml_spec = isinstance(self._rules, StrictRules)
        protected_keys = explicit_keys if follows_yaml_spec else ()
        return {key: item for key, item in merged.items() if key not in protected_keys}

    def _key(self, parser: Any, event: Any, depth: int) -> str:
        if type(event) is ScalarEvent and event.implicit[0] and not event.style:
            try:
                key = self._rules.key(event.value)
            except ScalarRefused as error:
                self._reject(str(error), _line(event), "write the key in quotes")
            if key == event.value:
                self._literal_keys.add(key)
        else:
            key = self._value(parser, event, depth)
        self._node_count += 1
        if type(key) is not str:
            shown = repr(event.value) if type(event) is ScalarEvent else "a list or mapping"
            self._reject(f"a key must be a string, not {shown}", _line(event), "write the key in quotes")
        return key if event.anchor is None else str(self._record_anchor(event, self._node_count, key))

    def _scalar(self, event: Any, depth: int) -> Any:
        try:
            has_tag = event.tag is not None and not event.implicit[0]
            if has_tag and event.tag not in _STRING_TAGS:
                return event.value if self._tolerate_tag(event) else self._rules.tagged(event.tag, event.value)
            if event.tag in _STRING_TAGS or event.style:  # a quoted or block scalar has a style
                return event.value
            if self._text_fields and self._stays_text(event.value, depth):
                return event.value
            return self._resolve_plain(event.value)
        except ScalarRefused as error:
            self._reject(str(error), _line(event), error.fix)

    def _tolerate_tag(self, event: Any) -> bool:
        """Pass an unknown tag to `on_unknown_tag`, if that is set. Return whether it was passed."""
        if self._on_unknown_tag is None or event.tag in _TYPE_TAGS:
            return False
        self._on_unknown_tag(event.tag, _line(event))
        return True

    def _stays_text(self, text: str, depth: int) -> bool:
        """Return whether a plain scalar is an entry of one of the `text_fields`, and must be read as a string."""
        # `depth` counts the lists and mappings around the scalar, but only mappings add to the key path:
        #     spec: {command: [0755]}     depth 3, key path (spec, command)
        #     spec: {values: {a: 0755}}   depth 3, key path (spec, values, a)
        collection_path = tuple(self._key_path[: depth - 1])
        if collection_path not in self._text_fields:
            return False
        is_list_item = len(self._key_path) < depth
        if is_list_item:
            return text not in ("", "null")
        # A mapping's value keeps its type, unless it is a number such as `+2`, which would be printed as `2`.
        return loses_spelling(text)

    def _record_anchor(self, event: Any, node_number: int, value: Any) -> Any:
        """Return `value`, and store it if it has an anchor such as `&a`.

        The value consists of the nodes from `node_number`, which is its own, up to the last one that was read.
        """
        if event.anchor is not None and type(event) is not AliasEvent:
            self._anchors[event.anchor] = (value, self._node_count - node_number + 1)
        return value

    def _expand_alias(self, event: Any, depth: int) -> Any:
        known = self._anchors.get(event.anchor)
        if known is None:
            self._reject(
                f"the alias *{event.anchor} refers to an undefined anchor",
                _line(event),
                f"define `&{event.anchor}` earlier in the document, or put the value in quotes",
                malformed=True,
            )
        value, nodes = known
        self._node_count += nodes - 1  # the alias itself is already counted
        if self._node_count > self._node_limit:
            self._reject(f"it has more than {self._node_limit:,} expanded nodes", _line(event), "use fewer aliases")
        size, added_depth = self._size_and_depth(value)
        self._alias_bytes += size
        if self._alias_bytes > _MAX_ALIAS_BYTES:
            self._reject(
                f"its aliases expand to more than {_MAX_ALIAS_BYTES >> 20} MiB", _line(event), "use fewer aliases"
            )
        if depth + added_depth > self._depth_limit:
            self._reject(f"it is nested more than {self._depth_limit} levels deep", _line(event), "flatten the data")
        return value

    def _size_and_depth(self, value: Any) -> tuple[int, int]:
        """Return a value's size in bytes and its nesting depth."""
        if not isinstance(value, dict | list):
            return len(str(value).encode()), 0
        if id(value) not in self._measured:
            items = [*value, *value.values()] if isinstance(value, dict) else value
            # The extra (0, 0) covers an empty collection.
            sizes, depths = zip((0, 0), *map(self._size_and_depth, items), strict=True)
            self._measured[id(value)] = (sum(sizes), max(depths) + 1, value)
        size, depth, _value = self._measured[id(value)]
        return size, depth

    def _reject_tag(self, event: Any) -> NoReturn:
        self._reject(f"the tag {event.tag} is not supported", _line(event), "remove the tag; write strings in quotes")

    def _reject(
        self, reason: str, line: int, fix: str, *, malformed: bool = False, is_stray_text: bool = False
    ) -> NoReturn:
        """Raise the error. Unless `malformed`, the YAML is valid but unsupported. `line` is 0 if it is unknown."""
        raise YamlError(
            Location(self._file, line),
            reason,
            fix,
            unsupported=not malformed,
            is_stray_text=is_stray_text,
        )


def find_line(data: bytes, index: int, pointer: str) -> int:
    """Return the one-based line of a JSON pointer, such as `/spec/env`, in document `index` of a file.

    If the field is missing, return the line of its nearest parent. If the file cannot be parsed, return 0.
    """
    try:
        node = next(islice(yaml.compose_all(data.decode("utf-8-sig"), Loader=yaml.CSafeLoader), index, None), None)
    except yaml.YAMLError, UnicodeDecodeError, RecursionError:
        return 0
    line = node.start_mark.line + 1 if node is not None else 0
    for token in split(pointer):
        child = _child(node, token)
        if child is None:
            break
        line, node = child
    return line


def _reworded(problem: str) -> str:
    if "cannot start any token" in problem:
        return f"{problem} (indent with spaces; @, `, % or a tab cannot start a value)"
    return problem or "it cannot be parsed"


def _marked_line(mark: Any) -> int:
    return int(mark.line) + 1 if mark is not None else 0


def _line(event: Any) -> int:
    return int(event.start_mark.line) + 1


def _child(node: yaml.Node | None, token: str) -> tuple[int, yaml.Node] | None:
    if isinstance(node, yaml.MappingNode):
        for key, value in node.value:
            if key.value == token:
                return key.start_mark.line + 1, value
    elif isinstance(node, yaml.SequenceNode) and token.isdigit() and int(token) < len(node.value):
        item = node.value[int(token)]
        return item.start_mark.line + 1, item
    return None
