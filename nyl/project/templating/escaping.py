"""Keep the values that a template prints from being misread as YAML.

If `x` is `build #42`, plain Jinja renders `title: {{ x }}` as `title: build #42`, and YAML drops `#42` as a comment.
The right escaping depends on the scalar around the value, which is known only after rendering. So there are two passes:

1. `Printer` rewrites the template to print a numbered placeholder for each risky value. The result is the *draft*.
2. `Insertion` finds the scalar around each placeholder, and inserts the value: `title: "build #42"`.

A value that may be intended as YAML, such as the string `[a, b]`, is inserted as it is, with a warning.

Some values become text before they are printed: if `x` is None, `{{ 'v' ~ x }}` prints `vNone`. `Printer` notes such a
value when it is converted, and attaches it as a *part* to a printed string that contains its text. `Insertion` then
reports the part, here as "null is inserted into a string".

`| to_yaml` returns a `YamlText`, a string that keeps the original data in `value`. `| native` returns its subclass
`NativeText`, which also replaces the quotes around it: `a: '{{ [1, 2] | native }}'` gives `a: [1, 2]`.

*Plain* scalars have no quotes, *block* scalars start with `|` or `>`, and *flow* style is inside `[...]` or `{...}`.
"""

import re
from collections import deque
from collections.abc import Iterator, Sequence
from enum import IntEnum
from itertools import islice
from typing import Any

import yaml
from jinja2 import TemplateSyntaxError, nodes, pass_context
from msgspec import Struct

from nyl.core.yaml.scalars import ScalarRules, StrictRules, changes_type, loses_spelling
from nyl.core.yaml.spans import PLACEHOLDER, Span, flow_text, line_prefix, scan_spans
from nyl.project.templating.limits import LimitedEnvironment, NativeText, YamlText, plain_data
from nyl.project.templating.problems import ValueProblem
from nyl.project.units import REFERENCE_KEYS

PLACEHOLDERS = re.compile(rf"{PLACEHOLDER}nyl(\d+){PLACEHOLDER}")

# The names of the filters that `Printer` adds to templates.
_PRINT = "nyl print"
_CAPTURE = "nyl capture"
_CONVERT = "nyl convert"
_SAFE = re.compile(r"[\w/](?:[\w./@+=-]|[: ](?=[\w/]))*")
"""Text that needs no escaping in any scalar, such as `ghcr.io/shop:v1`."""
_FRAGILE = re.compile(r"(?<!\S)#|[\\\n]|''")
"""A comment sign, backslash, newline or doubled quote, which YAML may alter without an error."""
_PYTHON_NOTATION = re.compile("['A-Z]")
"""Finds a string, True, False or None in a collection's text. Without them, as in `[1, 2]`, the text is valid JSON."""
_YAML_FILTERS = frozenset({"tojson", "quote", "indent", "safe"})
_TEXT_FILTERS = frozenset({"join", "format", "replace", "string", "lower", "trim"})
_CAPTURING = (nodes.Macro, nodes.CallBlock, nodes.FilterBlock, nodes.AssignBlock)
"""The blocks whose output becomes a string that the template can process further."""

_VARIABLES_BY_KIND = {"Environment": "environment", "Cluster": "cluster", "DeploymentTarget": "target"}

_QUOTE_FIX = "use `| quote` without surrounding quotes to keep the string, or `| safe` to insert it as YAML"
_REFERENCE_FIX = (
    "its value is not known yet, so make it a whole field, as in `env: {values: {HOST: '{{ values.host | native }}'}}`"
)


class TextOrigin(IntEnum):
    """How much of a printed string the template's author controls. A mixed string has the highest of its origins."""

    DATA = 0
    """A variable's value. YAML syntax in it is probably accidental."""
    COMPUTED = 1
    """Text that the template builds, such as a joined list. YAML syntax in it is probably intended."""
    YAML = 2
    """Text that the template has already quoted, escaped or indented."""


class Printed(Struct, frozen=True):
    """The value behind a placeholder."""

    value: Any
    text: str
    origin: TextOrigin
    parts: tuple[Any, ...]
    """The values in `text` that may need a diagnostic: None, booleans, collections, and unescaped captured strings."""


class Printer:
    """The first pass: rewrites the templates of a Jinja environment, and records the values that they print."""

    def __init__(self, environment: LimitedEnvironment, rules: ScalarRules) -> None:
        self.printed: list[Printed] = []
        """The values, by placeholder number."""
        self._environment = environment
        self._rules = rules
        self._recent_parts: deque[tuple[str, Any]] = deque(maxlen=16)
        """What `_convert` and `_capture` have noted, such as `("None", None)`. Older entries are not reported."""
        environment.filters |= {_PRINT: self._print, _CAPTURE: self._capture, _CONVERT: self._convert}

    def start(self) -> None:
        """Forget the conversions of the previous template."""
        self._recent_parts.clear()

    def instrument(self, tree: nodes.Template) -> None:
        """Rewrite a parsed template in place, so that its output and string conversions pass through this printer."""
        _check_native_operands(tree)
        self._instrument_output(tree)
        _instrument_conversions(tree)

    def _instrument_output(self, tree: nodes.Template) -> None:
        """Apply `_print` or `_capture` to each `{{ ... }}`, passing the expression's origin and its literals."""
        origins = _assigned_origins(tree)
        # Captured text can pass through filters, such as `b64encode`, so it cannot contain placeholders.
        captured = {id(output) for block in tree.find_all(_CAPTURING) for output in block.find_all(nodes.Output)}
        for output in list(tree.find_all(nodes.Output)):
            name = _CAPTURE if id(output) in captured else _PRINT
            for index, node in enumerate(output.nodes):
                if not isinstance(node, nodes.TemplateData):
                    literals = tuple(operand.value for operand in _operands(node) if isinstance(operand, nodes.Const))
                    output.nodes[index] = _apply_filter(node, name, int(_origin(node, origins)), literals)

    @pass_context  # prevents evaluation at compile time
    def _print(self, _: Any, value: Any, expression_origin: int, literals: tuple[Any, ...]) -> str:
        """Return the draft's text for a `{{ ... }}`: the value itself if that is safe, or else a placeholder.

        For example, a variable with the value 8080 or "web" is safe. A list or "build #42" is not, and neither is the
        string "true", which would become a boolean. `literals` are the constants in the expression.
        """
        value = plain_data(self._environment.check_printable(value))
        text = str(value)
        if type(value) in (int, float):
            return text
        if isinstance(value, YamlText):
            # The result of `to_yaml` or `native` counts as COMPUTED, because `Insertion` still has to lay it out.
            return self._placeholder(Printed(value, text, TextOrigin.COMPUTED, parts=()))
        if not isinstance(value, str):
            # None, a boolean or a collection. It is its own part, which is reported if it ends up inside a string.
            return self._placeholder(Printed(value, text, TextOrigin.COMPUTED, parts=(value,)))

        origin = TextOrigin(expression_origin)
        # The author wrote this text if it is the default in `x | default('[]')`, or the '' of `'a' if x`.
        is_from_template = text in literals or (not text and bool(literals))
        if origin is TextOrigin.DATA and is_from_template:
            origin = TextOrigin.COMPUTED
        is_data = origin is TextOrigin.DATA
        parts = () if is_data else self._parts_in(text)
        if origin is TextOrigin.YAML:
            return self._print_yaml(Printed(value, text, origin, parts), literals)
        needs_escaping = bool(text) and not _SAFE.fullmatch(text)
        if needs_escaping or parts or (is_data and changes_type(text, self._rules)):
            return self._placeholder(Printed(value, text, origin, parts))
        return text

    def _parts_in(self, text: str) -> tuple[Any, ...]:
        return tuple(value for written, value in self._recent_parts if written in text)

    def _print_yaml(self, printed: Printed, literals: tuple[Any, ...]) -> str:
        """Print text that the template has escaped. It gets a placeholder only if `Insertion` has to check it."""
        text = printed.text
        # `Insertion._quoted` warns about a newline or a backslash that ends up inside quotes.
        adds_backslash = any("\\" in str(literal) for literal in literals)
        needs_check = printed.parts or adds_backslash or "\n" in text or PLACEHOLDER in text
        if not needs_check:
            return text
        # The indentation stays in the draft, where it determines which scalar the placeholder belongs to.
        content = text.lstrip(" ")
        indentation = text.removesuffix(content)
        return indentation + self._placeholder(Printed(printed.value, content, printed.origin, printed.parts))

    def _placeholder(self, printed: Printed) -> str:
        self._environment.allocate(printed.text)  # counts towards the template's memory limit
        self.printed.append(printed)
        return f"{PLACEHOLDER}nyl{len(self.printed) - 1}{PLACEHOLDER}"

    @pass_context
    def _capture(self, _: Any, value: Any, origin: int, literals: tuple[Any, ...]) -> Any:
        """Print a value in a macro or another capturing block. A string cannot be escaped here, only recorded."""
        value = plain_data(self._environment.check_printable(value))
        if value is None or isinstance(value, list | dict):  # `flow_text` writes JSON, such as `null` for None
            return str(value) if _prints_as_yaml(value) else flow_text(value)
        is_data = origin == TextOrigin.DATA and value not in literals
        if isinstance(value, str) and is_data and _FRAGILE.search(value):
            first_line = value.strip().partition("\n")[0]
            self._recent_parts.append((first_line, value))
        return value

    @pass_context
    def _convert(self, _: Any, value: Any, function: str = "") -> Any:
        """Record a value that is about to become text in Python's notation, such as `True`, `None` or `['a']`."""
        # `| string` on a collection explicitly requests that notation.
        if isinstance(value, bool | None) or (isinstance(value, list | tuple | dict) and function != "string"):
            self._environment.check_printable(value)
            # Record a list's items as well as the list, because `[1, None] | join` prints only the items.
            for part in (*value, value) if isinstance(value, list | tuple) else (value,):
                if part is None or isinstance(part, bool | list | dict):
                    self._recent_parts.append((str(part), part))
        return value


class Insertion:
    """The second pass: turns a draft into the final `text`, and collects `problems` with the draft's line numbers.

    `rules` determine how the text will be parsed. `raw_hint` is the advice for keeping `{{` as literal text.
    In the methods, `source` is one scalar of the draft, and `values` belong to its placeholders.
    """

    def __init__(self, draft: str, printed: Sequence[Printed], rules: ScalarRules, raw_hint: str) -> None:
        self.problems: list[ValueProblem] = []
        self._draft = draft
        self._printed = printed
        self._rules = rules
        self._raw_hint = raw_hint
        self._line = 1
        self._added_lines: list[tuple[int, int]] = []
        """For each scalar whose number of lines changed: its first line in the draft, and the difference."""
        self.text = self._insert() if PLACEHOLDER in draft else draft

    def draft_line(self, line: int) -> int:
        """Convert a line of the final text to a line of the draft."""
        for start, added in self._added_lines:
            if line > start:
                line = max(start, line - added)
        return line

    def _insert(self) -> str:
        draft = self._draft
        pieces = []
        position = 0
        last_placeholder = draft.rfind(PLACEHOLDER)
        for span in scan_spans(draft):  # each scalar, alias and comment
            if span.start > last_placeholder:
                break
            source = draft[span.start : span.end]
            if PLACEHOLDER in source:
                self._line += draft.count("\n", position, span.start)
                text = self._replace(span, source)
                pieces += [self._fill(draft[position : span.start]), text]
                if added := text.count("\n") - source.count("\n"):
                    self._added_lines.append((self._line, added))
                self._line += source.count("\n")
                position = span.end
        return "".join(pieces) + self._fill(draft[position:])

    def _replace(self, span: Span, source: str) -> str:
        if span.kind == "comment":
            return " ".join(self._fill(source).splitlines())
        values = [self._printed[int(number)] for number in PLACEHOLDERS.findall(source)]
        if any(isinstance(value.value, NativeText) for value in values):
            return self._native(span, source, values[0])
        if span.kind == "plain":
            return self._plain(span, source, values)
        self._check_parts(source, may_be_yaml=span.kind == "block")
        return self._block(span, source, values) if span.kind == "block" else self._quoted(source, values)

    def _native(self, span: Span, source: str, value: Printed) -> str:
        """Replace the whole scalar, including its quotes, with the result of `| native`."""
        content = source if span.kind in ("plain", "block") else source[1:-1]
        if not PLACEHOLDERS.fullmatch(content):
            fix = "remove the text around the expression, or remove `| native` to insert the value as text"
            self.problems.append(ValueProblem(self._line, "`native` is used inside a string", fix, is_error=True))
            return flow_text(self._fill(content))
        return value.text

    def _quoted(self, source: str, values: list[Printed]) -> str:
        text = self._fill(source)
        unquoted = _parse_scalar(f"- {source}")
        if unquoted is not None and all(value.origin is not TextOrigin.YAML for value in values):
            intended = self._fill(unquoted)
            # Keep the author's quotes if YAML reads the intended string from them. Otherwise, quote it again.
            return text if _parse_scalar(f"- {text}") == intended else flow_text(intended)
        # The template has done its own escaping, or the scalar is invalid. Leave the text as it is.
        if any("\n" in value.text for value in values):
            self._warn("newlines inside quotes become spaces")
        elif source.startswith('"') and any(re.search(r"\\\w", value.text.replace("\\\\", "")) for value in values):
            self._warn("backslashes inside double quotes are read as escape sequences")
        return text

    def _block(self, span: Span, source: str, values: list[Printed]) -> str:
        # A line with less indentation than the block would end it, so inserted lines are indented to match.
        margin = min(re.findall(r"\n( *)[^ \n]", source), default="")

        def indented(match: re.Match[str]) -> str:
            value = self._printed[int(match[1])]
            if value.origin is TextOrigin.YAML:
                return value.text
            if isinstance(value.value, YamlText):
                # If the result of `to_yaml` starts a line, align its other lines with the first.
                prefix = line_prefix(source, match.start())
                return value.text.replace("\n", "\n" + (prefix if prefix.isspace() else margin))
            lacks_indentation = re.search(rf"\n(?!{margin}| *$)", value.text, re.MULTILINE)
            return value.text.replace("\n", "\n" + margin) if lacks_indentation else value.text

        text = PLACEHOLDERS.sub(indented, source)
        if all(value.origin is TextOrigin.DATA for value in values):
            # Parse the block as a list item in the column of its key, to compare what YAML reads with the values.
            dash = " " * span.parent + "- "
            actual = _parse_scalar(f"{dash}{text}\n") or ""
            intended = self._fill(_parse_scalar(f"{dash}{source}\n") or "")
            # Trailing newlines are compared only under a header that strips them, such as `|-`.
            ignored = "" if "-" in source[:3] else "\n"
            if actual.rstrip(ignored) != intended.rstrip(ignored) and any(value.text for value in values):
                self._warn("the block scalar changes the whitespace of an inserted string")
        return text

    def _plain(self, span: Span, source: str, values: list[Printed]) -> str:
        text = self._fill(source)
        # The text before the scalar on its line. In flow style, "[" stands in so that it never starts a line.
        prefix = "[" if span.in_flow else line_prefix(self._draft, span.start)
        if PLACEHOLDERS.fullmatch(source):
            value = values[0].value
            if isinstance(value, YamlText):  # `to_yaml` can keep its block style only at the start of a line
                return flow_text(value.value) if prefix.strip() else text.replace("\n", "\n" + prefix)
            if not isinstance(value, str):
                return text if isinstance(value, bool) else flow_text(value)
        return self._plain_string(span, source, values, text, prefix)

    def _plain_string(self, span: Span, source: str, values: list[Printed], text: str, prefix: str) -> str:
        """Return `text`, the scalar with its values filled in. Add quotes if YAML would truncate or reject it."""
        has_data = any(value.origin is TextOrigin.DATA for value in values)
        events = _parse_in_position(text, span, prefix)  # empty if the text is invalid YAML
        parsed_string = _plain_scalar_value(events)  # None unless YAML reads one plain scalar
        self._check_parts(source, may_be_yaml=parsed_string is None)
        if any(value.origin is TextOrigin.YAML for value in values):
            return text

        # Compare what YAML reads with the intended string. If they agree, only its type or its padding can be wrong.
        intended = self._fill(_parse_scalar(f"- {source}") or source)
        if parsed_string == intended:
            return self._check_type(text, span) if has_data else text
        if parsed_string == intended.strip():
            if has_data and any(value.text != value.text.strip() for value in values):
                self._warn("YAML removes the whitespace around an inserted string")
            return text

        is_altered = parsed_string is not None  # as in `build #42`
        is_invalid_data = has_data and not events  # as in `*.example`
        if (is_altered or is_invalid_data) and not _may_be_structure(text, span, prefix, has_data=has_data):
            return flow_text(intended)  # in double quotes
        if has_data:  # as in `[a, b]`, which may be intended as a list
            self._warn("an inserted string is parsed as YAML")
        return text

    def _check_type(self, text: str, span: Span) -> str:
        """Quote a string such as `1.10`, or warn about one such as `true`, which YAML would read as another type."""
        # Kubernetes manifests are not parsed with the strict rules. There, `0644` is an ordinary number.
        is_strict = isinstance(self._rules, StrictRules)
        is_merge_key = text == "<<"
        if is_merge_key or (is_strict and loses_spelling(text)):
            return flow_text(text)
        is_string_key = span.is_key and is_strict  # the strict rules read every key as a string
        if changes_type(text, self._rules) and not is_string_key:
            self._warn(f"the string {text!r} changes its type because it is not quoted")
        return text

    def _check_parts(self, source: str, *, may_be_yaml: bool) -> None:
        """Report the `Printed.parts` in a scalar. `may_be_yaml` means that the text may be parsed as a structure."""
        # `| native` can be suggested only if the expression fills the quotes, as in `'{{ x }}'`.
        is_whole_value = source[0] in "'\"" and PLACEHOLDERS.fullmatch(source[1:-1])
        native_fix = "use `| native` to keep the value's type, or `| tojson` for JSON text" if is_whole_value else None
        for line, content in enumerate(source.split("\n"), self._line):
            for number in PLACEHOLDERS.findall(content):
                for part in self._printed[int(number)].parts:
                    self._report_part(part, line, native_fix, may_be_yaml=may_be_yaml)

    def _report_part(self, part: Any, line: int, native_fix: str | None, *, may_be_yaml: bool) -> None:
        if isinstance(part, str):
            reason = "a macro or block inserts a string with special characters without escaping it"
            self.problems.append(ValueProblem(line, reason, _QUOTE_FIX))
        elif isinstance(part, bool):
            reason = f"a boolean inside a string is written as `{part}`"
            fix = f"use `| tojson` to write `{flow_text(part)}`"
            self.problems.append(ValueProblem(line, reason, native_fix or fix))
        elif part is None:
            null_filter = "native" if native_fix else "tojson"
            fix = f"set the value, or use `| default('', true)` for an empty string or `| {null_filter}` for `null`"
            self.problems.append(ValueProblem(line, "null is inserted into a string", fix, is_error=True))
        elif _PYTHON_NOTATION.search(str(part)):
            reason = f"a {'mapping' if isinstance(part, dict) else 'list'} is inserted into a string"
            is_valid = may_be_yaml and _prints_as_yaml(part)
            fix = f"{native_fix or 'use `| tojson` or `| join`'}; {self._raw_hint}"
            if isinstance(part, dict) and not REFERENCE_KEYS.isdisjoint(part):
                reason = "a reference is inserted into a string"
                fix = _REFERENCE_FIX
            elif isinstance(part, dict) and (variable := _VARIABLES_BY_KIND.get(str(part.get("kind")))):
                fix = f"use `{variable}.metadata.name` for its name; {self._raw_hint}"
            self.problems.append(ValueProblem(line, reason, fix, is_error=not is_valid))

    def _fill(self, source: str) -> str:
        """Replace the placeholders with their values' text, without any escaping."""
        return PLACEHOLDERS.sub(lambda match: self._printed[int(match[1])].text, source)

    def _warn(self, reason: str) -> None:
        self.problems.append(ValueProblem(self._line, reason, _QUOTE_FIX))


def _instrument_conversions(tree: nodes.Template) -> None:
    """Apply `Printer._convert` to the operands of `~`, `%` and functions such as `join`, which turn them into text."""
    for expression in list(tree.find_all(nodes.Expr)):
        if isinstance(expression, nodes.Concat):
            expression.nodes = [_apply_filter(node, _CONVERT) for node in expression.nodes]
        elif isinstance(expression, nodes.Mod):
            expression.right = _apply_filter(expression.right, _CONVERT)
        elif isinstance(expression, nodes.Filter | nodes.Call) and _called_name(expression) in _TEXT_FILTERS:
            expression.args = [_apply_filter(node, _CONVERT) for node in expression.args]
            expression.node = expression.node and _apply_filter(expression.node, _CONVERT, _called_name(expression))


def _check_native_operands(tree: nodes.Template) -> None:
    """Reject `a == b | native`, in which the filter applies only to `b`."""
    for operation in tree.find_all((nodes.BinExpr, nodes.UnaryExpr, nodes.Concat, nodes.Compare, nodes.Operand)):
        for operand in operation.iter_child_nodes():
            if _called_name(operand) == "native":
                message = "`native` must apply to the whole expression, as in `(a + b) | native`"
                raise TemplateSyntaxError(message, operand.lineno)


def _assigned_origins(tree: nodes.Template) -> dict[str, TextOrigin]:
    """Return the origin of each macro and of each variable that the template sets."""
    names = {macro.name: TextOrigin.YAML for macro in tree.find_all(nodes.Macro)}
    for node in tree.find_all(nodes.Stmt):
        if isinstance(node, nodes.Assign | nodes.AssignBlock) and isinstance(node.target, nodes.Name | nodes.NSRef):
            origin = _origin(node.node, names) if isinstance(node, nodes.Assign) else TextOrigin.YAML
            names[node.target.name] = max(origin, names.get(node.target.name, origin))
    return names


def _origin(expression: nodes.Node, assigned: dict[str, TextOrigin]) -> TextOrigin:
    """Classify an expression by its syntax: `x` is DATA, `x | join(',')` is COMPUTED, and `x | tojson` is YAML."""
    operands = list(_operands(expression))
    functions = set(map(_called_name, operands))
    variables = [node.name for node in operands if isinstance(node, nodes.Name)]
    literals = [str(node.value) for node in operands if isinstance(node, nodes.Const)]
    maps_yaml_filter = "map" in functions and _YAML_FILTERS.intersection(literals)  # as in `x | map('quote')`
    # `loop(...)` returns the rendered body of a recursive loop.
    if functions & _YAML_FILTERS or "loop" in functions or maps_yaml_filter:
        return TextOrigin.YAML

    inherited = max((assigned.get(name, TextOrigin.DATA) for name in variables), default=TextOrigin.DATA)
    has_text_function = bool(functions & {*_TEXT_FILTERS, "joiner", "to_yaml"})
    has_text_operator = any(isinstance(node, nodes.Concat | nodes.Add | nodes.Mod | nodes.Mul) for node in operands)
    if variables and not (has_text_function or has_text_operator):
        return inherited
    # A quote or backslash in a literal, as in `x | replace("'", "''")`, means that the template does its own escaping.
    if re.search(r"""['"\\]""", "".join(literals)):
        return TextOrigin.YAML
    return max(inherited, TextOrigin.COMPUTED)


def _operands(node: nodes.Node) -> Iterator[nodes.Node]:
    """Yield the nodes that contribute to an expression's text, which excludes conditions and subscripts."""
    yield node
    for child in node.iter_child_nodes(exclude=("test", "arg")):
        yield from _operands(child)


def _called_name(node: nodes.Node) -> str:
    """Return the name of the filter, method or function that a node calls, or ''."""
    if isinstance(node, nodes.Call):
        return str(getattr(node.node, "attr", None) or getattr(node.node, "name", ""))
    return node.name if isinstance(node, nodes.Filter) else ""


def _apply_filter(node: nodes.Node, name: str, *arguments: Any) -> nodes.Filter:
    return nodes.Filter(node, name, list(map(nodes.Const, arguments)), [], None, None, lineno=node.lineno)


def _prints_as_yaml(value: Any) -> bool:
    """Return whether Python's text for a value is also YAML for the same value, as in `['a', 1]`."""
    if isinstance(value, dict):
        return _prints_as_yaml([*value, *value.values()])
    if isinstance(value, list):
        return all(map(_prints_as_yaml, value))
    return value is not None and "\\" not in repr(value)


def _may_be_structure(text: str, span: Span, prefix: str, *, has_data: bool) -> bool:
    """Return whether the text may be intended as YAML syntax, such as a tag or several items, which quotes disable."""
    if not text.strip() or text.startswith("!!"):
        return True
    if span.in_flow and re.search(r"[,\[\]{}]", text):
        return True
    # Text that starts a line may be whole entries, unless it is a variable that serves as a key: `{{ x }}: 1`.
    starts_line = not prefix.strip()
    return starts_line and not (span.is_key and has_data)


def _parse_in_position(text: str, span: Span, prefix: str) -> list[yaml.Event]:
    """Parse the text in the same kind of position as `span`, because the end of a plain scalar depends on that."""
    if span.in_flow:
        return _value_events(f"[{text}]")
    is_like_list_item = prefix.rstrip().endswith("-") or not prefix.strip()
    return _value_events(" " * span.parent + ("- " if is_like_list_item else "key: ") + text)


def _plain_scalar_value(events: list[yaml.Event]) -> str | None:
    if len(events) == 1 and isinstance(events[0], yaml.ScalarEvent) and not events[0].style:
        return events[0].value
    return None


def _parse_scalar(text: str) -> str | None:
    """Return the string in `- SCALAR`, or None if the text is anything else."""
    events = _value_events(text)
    return events[0].value if len(events) == 1 and isinstance(events[0], yaml.ScalarEvent) else None


def _value_events(text: str) -> list[yaml.Event]:
    """Return the first parser events for VALUE in `key: VALUE`, `- VALUE` or `[VALUE]`, or [] for invalid YAML."""
    try:
        # A few events suffice to distinguish a single scalar from a structure.
        events = list(islice(yaml.parse(text, Loader=yaml.CBaseLoader), 12))
    except (yaml.YAMLError, UnicodeError):
        return []
    # Three events open the stream, the document and the collection, and three close them. A mapping adds its key.
    is_mapping = isinstance(events[2], yaml.MappingStartEvent)
    start = 4 if is_mapping else 3
    return events[start:-3]
