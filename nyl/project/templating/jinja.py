"""Compile and run Jinja templates, and map rendered lines to source lines.

    TemplateEngine().at({"values": {"size": 2}}).render("size: {{ values.size }}")

Rendering has two steps. Jinja first produces a *draft*, in which `Printer` puts a placeholder for each value that YAML
could misread. An `Insertion` then replaces the placeholders with escaped values.

Many files contain the same expressions and loops, so a template is split into *pieces*, here `size: ` and
`{{ values.size }}`. A template that cannot be split, such as one with `set`, is rendered whole. `TemplateEngine`
compiles each piece once. A `TemplateContext` is a renderer for one set of variables, and renders each piece once.
"""

import re
from collections.abc import Mapping
from types import TracebackType
from typing import Any

from jinja2 import Template, TemplateError, TemplateSyntaxError, UndefinedError, nodes
from jinja2.exceptions import SecurityError
from jinja2.visitor import NodeTransformer
from msgspec import Struct

from nyl.core.structs import replace
from nyl.core.yaml.scalars import ScalarRules, StrictRules
from nyl.project.parsing.template_tags import without_commented_expressions
from nyl.project.templating.drafts import PLACEHOLDER_PATTERN, Printer
from nyl.project.templating.escaping import Insertion
from nyl.project.templating.limits import MAX_STEPS, LimitedEnvironment
from nyl.project.templating.problems import ValueProblem
from nyl.project.templating.size_estimates import MAX_SIZE, TemplateLimitExceeded
from nyl.project.templating.splitting import Piece, split_template
from nyl.project.templating.undefined import DescriptiveUndefined, UnknownKey, UnknownVariable

# A mark is a source line number between two private-use characters. See `_mark_lines`.
_MARK_START = "\ue000"
_MARK_END = "\ue001"
_MARK = re.compile(f"{_MARK_START}(\\d+){_MARK_END}")
_FILE = "<spec>"  # identifies a template's frames in a traceback
# In the shell's `${#name}`, Jinja would read `{#` as the start of a comment, so it is disguised during parsing.
_SHELL_LENGTH = "${#"
_HIDDEN_SHELL_LENGTH = "${\0#"
RAW_HINT = "to keep `{{`, `{%` or `{#` as literal text, wrap it in `{% raw %}...{% endraw %}`"
_LOADING_NODES = (nodes.Include, nodes.Import, nodes.FromImport, nodes.Extends, nodes.Block)


class TemplateFailed(Exception):
    """A rendering error, with its template line (counted from 1), reason and fix."""

    def __init__(self, line: int, reason: str, fix: str, unknown_variable: str = "") -> None:
        super().__init__(reason)
        self.line = line
        self.reason = reason
        self.fix = fix
        self.unknown_variable = unknown_variable


class TemplateRules(Struct, frozen=True):
    """The limits for one type of template, and the phrases that describe its variables in errors."""

    values: str = "the Environment's `values`"
    """Where to define a missing variable."""
    names: str = "`values` and `environment`"
    """The available variables."""
    text_limit: int = MAX_SIZE
    """The maximum number of rendered characters."""
    step_limit: int = MAX_STEPS
    scalars: ScalarRules = StrictRules()
    """The rules that the rendered YAML is parsed with."""
    raw_hint: str = RAW_HINT


_DEFAULT_RULES = TemplateRules()


class _Rendering(Struct, frozen=True):
    template: str
    source: str
    """The text that was evaluated: `template`, possibly without the expressions in its YAML comments."""
    insertion: Insertion


class TemplateEngine:
    """Renders templates, compiling each distinct text once."""

    def __init__(self, rules: TemplateRules = _DEFAULT_RULES) -> None:
        self._rules = rules
        self._environment = LimitedEnvironment(
            rules.text_limit, rules.step_limit, undefined=DescriptiveUndefined, keep_trailing_newline=True, cache_size=0
        )
        self._printer = Printer(self._environment, rules.scalars)
        self._compiled: dict[str, Template] = {}

    def at(self, context: Mapping[str, Any]) -> TemplateContext:
        """Return a renderer with these template variables. Their values must not change afterwards."""
        return TemplateContext(self, context)

    def start(self) -> None:
        """Reset the counts of steps and memory. Call this once per template, so that its pieces share the limits."""
        self._environment.steps = self._environment.allocated = 0

    def insert(self, draft: str) -> Insertion:
        """Replace a draft's placeholders. Raises TemplateFailed if the result is too large."""
        printed = self._printer.printed  # the value of every placeholder so far, by the placeholder's number
        growth = sum(len(printed[int(match[1])].text) - len(match[0]) for match in PLACEHOLDER_PATTERN.finditer(draft))
        self.check_size(len(draft) + growth)
        return Insertion(draft, printed, self._rules.scalars, self._rules.raw_hint)

    def draft(self, text: str, context: Mapping[str, Any]) -> str:
        """Render a piece or an unsplit template to a draft. Raises TemplateFailed."""
        if text not in self._compiled:
            self._compiled[text] = self._compile(text, marked=False)
        return self._run(self._compiled[text], context)

    def template_lines(self, text: str, context: Mapping[str, Any]) -> list[int]:
        """Return the source line of each line of the draft, or an empty list if rendering fails.

        This renders the template again, with a mark that contains the line number before each line of literal text.
        """
        self.start()
        try:
            marked = self._run(self._compile(text, marked=True), context)
        except TemplateFailed:
            return []
        lines = []
        latest_mark = 1
        for line in marked.split("\n"):
            marks = _MARK.findall(line)
            if marks:
                latest_mark = int(marks[-1])
            # A line that starts with a mark comes from that source line. Any other line gets the latest mark so far.
            lines.append(int(marks[0]) if line.startswith(_MARK_START) else latest_mark)
        return lines

    def check_size(self, size: int) -> None:
        """Raise TemplateFailed if the rendered size exceeds the limit."""
        if size > self._rules.text_limit:
            reason = f"the output has more than {self._rules.text_limit:,} characters"
            raise TemplateFailed(1, reason, "simplify the template or reduce its output")

    def _compile(self, text: str, marked: bool) -> Template:
        try:
            tree = self._environment.parse(text.replace(_SHELL_LENGTH, _HIDDEN_SHELL_LENGTH), filename=_FILE)
            _reject_includes(tree)
            _Dialect().visit(tree)
            self._printer.instrument(tree)
            tree.set_environment(self._environment)
            if marked:
                _mark_lines(tree)
            code = self._environment.compile(self._environment.limited(tree), filename=_FILE)
        except TemplateSyntaxError as error:
            fix = f"write expressions as `{{{{ values.name }}}}`, and close every tag; {self._rules.raw_hint}"
            raise TemplateFailed(error.lineno, str(error.message), fix) from None
        except RecursionError:
            raise TemplateFailed(1, "it is nested too deeply", "simplify the template") from None
        return Template.from_code(self._environment, code, self._environment.globals)

    def _run(self, template: Template, variables: Mapping[str, Any]) -> str:
        self._printer.start()  # This keeps `printer.printed`, because cached drafts still refer to those values.
        try:
            return self._environment.run(template, variables)
        except Exception as error:  # also any Python error that an expression of the template raises
            reason, fix = self._reason_and_fix(error, variables)
            unknown_variable = error.variable if isinstance(error, UnknownVariable) else ""
            raise TemplateFailed(_failed_line(error.__traceback__), reason, fix, unknown_variable) from None

    def _reason_and_fix(self, error: Exception, variables: Mapping[str, Any]) -> tuple[str, str]:
        rules = self._rules
        if isinstance(error, TemplateLimitExceeded | MemoryError):
            return str(error) or "it needs too much memory", "simplify the template or reduce its output"
        if isinstance(error, UnknownVariable):
            return str(error.message), f"use the variables {rules.names}; {rules.raw_hint}"
        if isinstance(error, UnknownKey):
            if path := error.suggested_path(variables):
                return str(error.message), f"use `{path}`"
            if correction := error.correction():
                return str(error.message), f"{correction}, or define the value in {rules.values}"
        if isinstance(error, UndefinedError):
            return str(error.message), f"define the value in {rules.values}, or use `| default(...)`"
        if isinstance(error, SecurityError):
            return f"blocked by the template sandbox: {error.message}", f"use only the data in {rules.names}"
        if isinstance(error, TemplateError):
            return str(error.message), "correct the template"
        if isinstance(error, RecursionError):
            return "the recursion limit was exceeded", "reduce the recursion depth"
        fix = "check the expression's operands; convert types with `| int` or `| string`"
        return f"{type(error).__name__}: {error}", fix


class TemplateContext:
    """Renders templates with fixed variables, evaluating each distinct piece once."""

    def __init__(self, engine: TemplateEngine, context: Mapping[str, Any]) -> None:
        self._engine = engine
        self._variables = context
        self._drafts: dict[str, str] = {}
        # Cache the last template's rendering and source lines, because callers look up many of its lines in a row.
        self._last_rendering: _Rendering | None = None
        self._last_mapped_text = ""
        self._last_source_lines: list[int] = []

    def render(self, text: str) -> str:
        """Render a template. Raises TemplateFailed."""
        return self._render(text).insertion.text

    def problems(self, text: str) -> tuple[ValueProblem, ...]:
        """Return the problems with the values that a template inserts, each with its source line."""
        rendering = self._render(text)
        located = (
            replace(problem, line=self._source_line_of(rendering.source, problem.line))
            for problem in rendering.insertion.problems
        )
        return tuple(dict.fromkeys(located))

    def template_line(self, text: str, rendered_line: int) -> int:
        """Return the source line of a rendered line, both counted from 1. Falls back to 1."""
        try:
            rendering = self._render(text)
        except TemplateFailed:
            return 1
        return self._source_line_of(rendering.source, rendering.insertion.draft_line(rendered_line))

    def _render(self, text: str) -> _Rendering:
        if self._last_rendering is None or self._last_rendering.template != text:
            source = text
            try:
                draft = self._draft(source)
            except TemplateFailed:
                # The error may be in a YAML comment, such as `# {{ old }}`. Retry without the expressions in comments.
                # This is only a fallback, because comments cannot be identified reliably before rendering.
                source = without_commented_expressions(text)
                if source == text:
                    raise
                draft = self._draft(source)
            self._last_rendering = _Rendering(text, source, self._engine.insert(draft))
        return self._last_rendering

    def _draft(self, text: str) -> str:
        self._engine.start()
        pieces = split_template(text)
        if pieces is None:
            return self._engine.draft(text, self._variables)
        drafts = [self._draft_piece(piece) for piece in pieces]
        self._engine.check_size(sum(map(len, drafts)))
        return "".join(drafts)

    def _source_line_of(self, text: str, draft_line: int) -> int:
        if self._last_mapped_text != text:
            self._last_source_lines = self._source_lines_of_draft(text)
            self._last_mapped_text = text
        lines = self._last_source_lines
        return lines[min(draft_line, len(lines)) - 1] if lines else 1

    def _source_lines_of_draft(self, text: str) -> list[int]:
        """Return the source line of each line of the draft. Each piece adds the draft lines that start in it.

        If a loop in lines 2 to 4 prints line 3 twice, between the literal lines 1 and 5, the result has 3 twice.
        """
        pieces = split_template(text)
        if pieces is None:
            return self._engine.template_lines(text, self._variables)
        source_lines: list[int] = []
        newlines_so_far = 0
        for piece in pieces:
            draft = self._draft_piece(piece)
            continues_line = len(source_lines) > newlines_so_far  # An earlier piece has started the current line.
            # If a tag's output is empty or ends with a newline, the following line starts in the next piece.
            starts_last_line = piece.is_literal or (draft and not draft.endswith("\n"))
            newlines = draft.count("\n")
            started_indexes = range(1 if continues_line else 0, newlines + 1 if starts_last_line else newlines)
            source_lines += self._source_lines_of_piece(piece, started_indexes)
            newlines_so_far += newlines
        return source_lines

    def _source_lines_of_piece(self, piece: Piece, indexes: range) -> list[int]:
        """Convert 0-based line indexes in a piece's draft to 1-based line numbers in the whole template."""
        if piece.is_literal or not indexes:
            return [piece.line + index for index in indexes]
        line_numbers = self._engine.template_lines(piece.text, self._variables)  # 1-based in the piece, or []
        return [piece.line + line_numbers[index] - 1 if line_numbers else piece.line for index in indexes]

    def _draft_piece(self, piece: Piece) -> str:
        if piece.is_literal:
            return piece.text
        if piece.text not in self._drafts:
            try:
                self._drafts[piece.text] = self._engine.draft(piece.text, self._variables)
            except TemplateFailed as failure:
                failure.line += piece.line - 1
                raise
        return self._drafts[piece.text]


def _reject_includes(tree: nodes.Template) -> None:
    for node in tree.find_all(_LOADING_NODES):
        reason = f"`{type(node).__name__.lower()}` is not supported because templates cannot load other files"
        raise TemplateFailed(node.lineno, reason, "inline the text, or use a macro")


class _Dialect(NodeTransformer):
    """Restores the shell's `${#`, and makes `values.items` read the key `items` instead of the method of a dict."""

    def visit_Call(self, node: nodes.Call) -> nodes.Node:
        function = node.node
        self.generic_visit(node)  # This rewrites the arguments, and everything before the last dot of `function`.
        node.node = function  # Undo only the rewrite of the last attribute, so that `values.items()` calls the method.
        return node

    def generic_visit(self, node: nodes.Node, *args: Any, **kwargs: Any) -> nodes.Node:
        super().generic_visit(node)
        if isinstance(node, nodes.TemplateData):
            node.data = node.data.replace(_HIDDEN_SHELL_LENGTH, _SHELL_LENGTH)
        elif isinstance(node, nodes.Const) and isinstance(node.value, str):
            node.value = node.value.replace(_HIDDEN_SHELL_LENGTH, _SHELL_LENGTH)
        elif isinstance(node, nodes.Getattr) and hasattr(dict, node.attr):
            return nodes.Getitem(node.node, nodes.Const(node.attr), node.ctx, lineno=node.lineno)
        return node


def _mark_lines(tree: nodes.Template) -> None:
    for node in tree.find_all(nodes.TemplateData):
        lines = enumerate(node.data.split("\n"), start=node.lineno)
        node.data = "\n".join(f"{_MARK_START}{number}{_MARK_END}{line}" for number, line in lines)


def _failed_line(traceback: TracebackType | None) -> int:
    line = 1
    while traceback is not None:
        if traceback.tb_frame.f_code.co_filename == _FILE:
            template = traceback.tb_frame.f_globals.get("__jinja_template__")
            line = template.get_corresponding_lineno(traceback.tb_lineno) if template else traceback.tb_lineno
        traceback = traceback.tb_next
    return line
