"""Render a template to a *draft*, which has a numbered placeholder for each value that YAML could misread.

If `x` is `build #42`, plain Jinja renders `title: {{ x }}` as `title: build #42`, and YAML drops `#42` as a comment.
The right escaping depends on the scalar around the value, which is known only after rendering. `Printer.instrument`
therefore rewrites the template to print a placeholder, and to record the value in `Printer.printed`. `escaping.py` then
replaces each placeholder, and reports *suspects*: values that are probably mistakes, such as the None in `vNone`.
"""

import re
from collections.abc import Iterator
from enum import IntEnum
from typing import Any

from jinja2 import TemplateSyntaxError, nodes, pass_context
from msgspec import Struct

from nyl.core.structs import replace
from nyl.core.yaml.scalars import ScalarRules, changes_type
from nyl.core.yaml.spans import PLACEHOLDER, flow_text
from nyl.project.templating.limits import LimitedEnvironment
from nyl.project.templating.suspect_values import RecentSuspects, prints_as_yaml
from nyl.project.templating.yaml_filters import YamlText, plain_data

PLACEHOLDER_PATTERN = re.compile(rf"{PLACEHOLDER}nyl(\d+){PLACEHOLDER}")
"""Matches a placeholder and captures its number. `PLACEHOLDER` is the character that encloses it."""

# The names of the filters that `Printer` adds to templates.
_PRINT = "nyl print"
_CAPTURE = "nyl capture"
_CONVERT = "nyl convert"
_SAFE = re.compile(r"[\w/](?:[\w./@+=-]|[: ](?=[\w/]))*")
"""Text that needs no escaping in any scalar, such as `ghcr.io/shop:v1`."""
_ESCAPING_FILTERS = frozenset({"tojson", "quote", "indent", "safe"})
_TEXT_FILTERS = frozenset({"join", "format", "replace", "string", "lower", "trim"})
_CAPTURING = (nodes.Macro, nodes.CallBlock, nodes.FilterBlock, nodes.AssignBlock)
"""The blocks whose output becomes a string that the template can process further."""


class TextOrigin(IntEnum):
    """Who is responsible for the YAML syntax in printed text. A mixed expression has the highest origin of its parts.

    DATA        `x`, if its value is a string                    YAML syntax in the text is probably accidental.
    COMPUTED    `x | join(',')`, `x | to_yaml`, None             YAML syntax in the text is probably intended.
    YAML        `x | tojson`, the call of a macro                The template has already escaped or indented the text.

    `_origin` infers the origin from the expression when parsing. `Printer._print` refines it once the value is known.
    """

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
    """The suspects in `text`, such as `(None,)` if `{{ 'v' ~ x }}` has printed `vNone`."""


class Printer:
    """Rewrites the templates of a Jinja environment, and records the values that they print.

    `{{ 'v' ~ x }}` becomes `{{ (('v' | convert) ~ (x | convert)) | print }}`. In a macro, `capture` replaces `print`.
    """

    def __init__(self, environment: LimitedEnvironment, rules: ScalarRules) -> None:
        self.printed: list[Printed] = []
        """The values, by placeholder number."""
        self._environment = environment
        self._rules = rules
        self._suspects = RecentSuspects()
        environment.filters |= {_PRINT: self._print, _CAPTURE: self._capture, _CONVERT: self._convert}

    def start(self) -> None:
        """Forget the previous template's suspects. Keep `printed`, because cached drafts refer to its indexes."""
        self._suspects = RecentSuspects()

    def instrument(self, tree: nodes.Template) -> None:
        """Rewrite a parsed template in place, so that its output and string conversions pass through this printer."""
        _check_native_operands(tree)
        _instrument_output(tree)
        _instrument_conversions(tree)

    @pass_context  # prevents evaluation at compile time
    def _print(self, _: Any, value: Any, expression_origin: int, literals: tuple[Any, ...]) -> str:
        """Return the value of a `{{ ... }}` as text, or a placeholder. `literals` are the expression's constants."""
        value = plain_data(self._environment.check_printable(value))
        text = str(value)
        if type(value) in (int, float):  # a number has no character that needs escaping
            return text
        if isinstance(value, YamlText):  # the result of `to_yaml` or `native`, which may still need indenting
            return self._placeholder(Printed(value, text, TextOrigin.COMPUTED, parts=()))
        if not isinstance(value, str):  # None, a boolean or a collection, which is suspect inside a string
            return self._placeholder(Printed(value, text, TextOrigin.COMPUTED, parts=(value,)))

        origin = _string_origin(text, TextOrigin(expression_origin), literals)
        suspects = () if origin is TextOrigin.DATA else self._suspects.found_in(text)
        printed = Printed(value, text, origin, parts=suspects)
        if origin is TextOrigin.YAML:
            return self._print_escaped(printed, literals)
        return self._print_unescaped(printed)

    def _print_unescaped(self, printed: Printed) -> str:
        """Return safe text such as `web` unchanged. Use a placeholder for `build #42`, or for the DATA text `true`."""
        needs_escaping = bool(printed.text) and not _SAFE.fullmatch(printed.text)
        is_data = printed.origin is TextOrigin.DATA
        # Text that has suspects (`parts`) needs a placeholder too, because `escaping.py` checks only placeholders.
        if needs_escaping or printed.parts or (is_data and changes_type(printed.text, self._rules)):
            return self._placeholder(printed)
        return printed.text

    def _print_escaped(self, printed: Printed, literals: tuple[Any, ...]) -> str:
        """Return text that the template has escaped, or a placeholder if `escaping.py` may have to warn about it."""
        text = printed.text
        # Check text that has suspects, or that YAML would alter inside quotes: a newline, or a backslash that the
        # template itself writes. Also hide text that has the `PLACEHOLDER` character, which would corrupt the draft.
        template_writes_backslash = any("\\" in str(literal) for literal in literals)
        needs_check = printed.parts or template_writes_backslash or "\n" in text or PLACEHOLDER in text
        if not needs_check:
            return text
        # Keep leading spaces in the draft, because YAML needs a line's indentation to find the scalar that it is in.
        content = text.lstrip(" ")
        indentation = text.removesuffix(content)
        return indentation + self._placeholder(replace(printed, text=content))

    def _placeholder(self, printed: Printed) -> str:
        self._environment.allocate(printed.text)  # counts towards the template's memory limit
        self.printed.append(printed)
        return f"{PLACEHOLDER}nyl{len(self.printed) - 1}{PLACEHOLDER}"

    @pass_context
    def _capture(self, _: Any, value: Any, origin: int, literals: tuple[Any, ...]) -> Any:
        """Print a value inside one of the `_CAPTURING` blocks, where it cannot get a placeholder."""
        value = plain_data(self._environment.check_printable(value))
        # Keep Python's notation if it is also valid YAML, as `['a']` is. Otherwise, write JSON, as in `[null]`.
        if value is None or isinstance(value, list | dict):
            return str(value) if prints_as_yaml(value) else flow_text(value)
        is_data = origin == TextOrigin.DATA and value not in literals
        if isinstance(value, str) and is_data:  # A string stays unescaped, so it is a suspect if YAML may alter it.
            self._suspects.note_unescaped(value)
        return value

    @pass_context
    def _convert(self, _: Any, value: Any, function: str = "") -> Any:
        """Note a value as a suspect if it is about to become text in Python's notation, such as `True` or `['a']`."""
        # A collection with `| string` is not a suspect, because the template explicitly requests that notation.
        if isinstance(value, bool | None) or (isinstance(value, list | tuple | dict) and function != "string"):
            self._environment.check_printable(value)
            self._suspects.note_converted(value)
        return value


def _string_origin(text: str, expression_origin: TextOrigin, literals: tuple[Any, ...]) -> TextOrigin:
    """Return the expression's origin, but change DATA to COMPUTED if a literal supplied the text."""
    is_literal = text in literals  # the default in `x | default('[]')`
    is_omitted_literal = not text and bool(literals)  # `'a' if x` prints nothing if `x` is false, which is not data.
    if expression_origin is TextOrigin.DATA and (is_literal or is_omitted_literal):
        return TextOrigin.COMPUTED
    return expression_origin


def _instrument_output(tree: nodes.Template) -> None:
    origins = _assigned_origins(tree)
    # Captured text can pass through filters, such as `b64encode`, so it cannot contain placeholders.
    captured = {id(output) for block in tree.find_all(_CAPTURING) for output in block.find_all(nodes.Output)}
    for output in list(tree.find_all(nodes.Output)):
        filter_name = _CAPTURE if id(output) in captured else _PRINT
        for index, node in enumerate(output.nodes):
            if not isinstance(node, nodes.TemplateData):
                literals = tuple(operand.value for operand in _operands(node) if isinstance(operand, nodes.Const))
                output.nodes[index] = _apply_filter(node, filter_name, int(_origin(node, origins)), literals)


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
    """Map each macro and each variable from `{% set %}` to the origin of its text."""
    origins = {macro.name: TextOrigin.YAML for macro in tree.find_all(nodes.Macro)}
    for node in tree.find_all(nodes.Stmt):
        if isinstance(node, nodes.Assign | nodes.AssignBlock) and isinstance(node.target, nodes.Name | nodes.NSRef):
            origin = _origin(node.node, origins) if isinstance(node, nodes.Assign) else TextOrigin.YAML
            origins[node.target.name] = max(origin, origins.get(node.target.name, origin))
    return origins


def _origin(expression: nodes.Node, variable_origins: dict[str, TextOrigin]) -> TextOrigin:
    operands = list(_operands(expression))
    functions = set(map(_called_name, operands))
    variables = [node.name for node in operands if isinstance(node, nodes.Name)]
    literals = [str(node.value) for node in operands if isinstance(node, nodes.Const)]
    maps_escaping_filter = "map" in functions and _ESCAPING_FILTERS.intersection(literals)  # as in `x | map('quote')`
    # `loop(...)` returns the rendered body of a recursive loop.
    if functions & _ESCAPING_FILTERS or "loop" in functions or maps_escaping_filter:
        return TextOrigin.YAML

    inherited = max((variable_origins.get(name, TextOrigin.DATA) for name in variables), default=TextOrigin.DATA)
    has_text_function = bool(functions & {*_TEXT_FILTERS, "joiner", "to_yaml"})
    has_text_operator = any(isinstance(node, nodes.Concat | nodes.Add | nodes.Mod | nodes.Mul) for node in operands)
    if variables and not (has_text_function or has_text_operator):
        return inherited
    # The expression builds text, as in `x | replace("'", "''")`, or is constant, as in `'"a"'`. If one of its literals
    # has a quote or a backslash, assume that the template does its own escaping.
    if re.search(r"""['"\\]""", "".join(literals)):
        return TextOrigin.YAML
    return max(inherited, TextOrigin.COMPUTED)


def _operands(node: nodes.Node) -> Iterator[nodes.Node]:
    """Yield the nodes that contribute to an expression's text, which excludes conditions and subscripts."""
    yield node
    for child in node.iter_child_nodes(exclude=("test", "arg")):  # `b` in `a if b`, and in `a[b]`
        yield from _operands(child)


def _called_name(node: nodes.Node) -> str:
    """Return the name of the filter, method or function that a node calls, or ''."""
    if isinstance(node, nodes.Call):
        return str(getattr(node.node, "attr", None) or getattr(node.node, "name", ""))
    return node.name if isinstance(node, nodes.Filter) else ""


def _apply_filter(node: nodes.Node, name: str, *arguments: Any) -> nodes.Filter:
    return nodes.Filter(node, name, list(map(nodes.Const, arguments)), [], None, None, lineno=node.lineno)
