"""Render spec templates in a Jinja sandbox.

Templates have no `include`, `import`, randomness, clock, files or environment variables. Undefined variables are
errors. Jinja is imported only for text that has template tags.
"""

from collections.abc import Mapping
from typing import Any

from msgspec import Struct

from nyl.core.codes import Code
from nyl.core.diagnostics import Location, NylError
from nyl.project.parsing.template_tags import has_template_tags
from nyl.project.templating.problems import ValueProblem
lazy from nyl.project.templating.jinja import TemplateContext, TemplateEngine, TemplateFailed, TemplateRules

_SECRETS_FIX = (
    "templates cannot read secrets; pass one as an environment variable with `spec.env.secrets`, as in "
    "`secrets: {TOKEN: token}`, and see docs/guide/secrets.md for where to store its value"
)
_OUTPUTS_FIX = (
    "templates cannot read outputs; use `fromUnit` as a whole value, as in "
    "`env: {values: {HOST: {fromUnit: {unit: db, output: host}}}}`, and see docs/guide/outputs.md"
)
_UNIT_FIXES = {
    "secrets": _SECRETS_FIX,
    **dict.fromkeys(("units", "needs", "dependency", "dependencies", "outputs", "fromUnit"), _OUTPUTS_FIX),
}
"""The fix to suggest if a unit's template uses one of these undefined variables, as in `{{ secrets.token }}`."""
MAX_EXCERPT_LENGTH = 160


def line_excerpt(text: str, line: int) -> str:
    """Return a stripped, truncated line (counted from 1), or '' if it does not exist."""
    lines = text.split("\n")
    return lines[line - 1].strip()[:MAX_EXCERPT_LENGTH] if 0 < line <= len(lines) else ""


class TemplateText(Struct, frozen=True):
    """A template's text and the file and line where it starts."""

    text: str
    file: str
    line: int
    subject: str
    """The template's owner in messages, such as `unit web`."""
    unit: str | None = None

    def location(self, line: int) -> Location:
        """Convert a template line, counted from 1, to a file location."""
        return Location(self.file, self.line + max(line, 1) - 1)


class Templates:
    """Renders templates with fixed variables, whose values must not change."""

    def __init__(
        self,
        context: Mapping[str, Any],
        *,
        values: str = "the Environment's `values`",
        names: str = "`values` and `environment`",
    ) -> None:
        """`context` has the variables. `values` and `names` are phrases for error messages.

        `values` says where to define a missing value, and `names` lists the available variables.
        """
        self._context = context
        self._values = values
        self._names = names
        self._bound: TemplateContext | None = None

    def render(self, template: TemplateText) -> str:
        """Render a template. Raises NYL-TEMPLATE-INVALID."""
        if not has_template_tags(template.text):
            return template.text
        try:
            return self._bind().render(template.text)
        except TemplateFailed as failure:
            location = template.location(failure.line)
            fixes = _UNIT_FIXES if template.unit is not None else {}
            raise NylError(
                Code.TEMPLATE_INVALID,
                f"{location}: cannot render the template for {template.subject}: {failure.reason.rstrip('.')}. "
                f"The line is: {line_excerpt(template.text, failure.line)}",
                fixes.get(failure.unknown_variable, failure.fix),
                unit=template.unit,
                location=location,
            ) from None

    def problems(self, template: TemplateText) -> tuple[ValueProblem, ...]:
        """Return the problems with the values that a successfully rendered template inserts."""
        return self._bind().problems(template.text) if has_template_tags(template.text) else ()

    def line_of(self, template: TemplateText, rendered_line: int) -> int:
        """Return the template line of a rendered line, both counted from 1."""
        if not has_template_tags(template.text):
            return rendered_line
        return self._bind().template_line(template.text, rendered_line)

    def _bind(self) -> TemplateContext:
        if self._bound is None:
            self._bound = TemplateEngine(TemplateRules(self._values, self._names)).at(self._context)
        return self._bound
