"""Warnings and errors about the values that a template inserts."""

from collections.abc import Iterable

from msgspec import Struct

from nyl.core.codes import Code
from nyl.core.diagnostics import Diagnostic, Location, NylError, Problems, Severity


class ValueProblem(Struct, frozen=True):
    """A value that may not arrive unchanged. `line` counts from the start of the template."""

    line: int
    reason: str
    fix: str
    is_error: bool = False


def report_problems(
    problems: Iterable[ValueProblem], start: Location, environment: str | None = None, unit: str | None = None
) -> tuple[Diagnostic, ...]:
    """Return the warnings for a template that begins at `start`. Raises its errors as NYL-TEMPLATE-INVALID."""
    errors = Problems()
    warnings = []
    for problem in problems:
        location = Location(start.file, start.line + problem.line - 1)
        message = f"{location}: {problem.reason}."
        if problem.is_error:
            errors.add(NylError(Code.TEMPLATE_INVALID, message, problem.fix, location=location))
        else:
            warnings.append(
                Diagnostic(Code.TEMPLATE_VALUE, message, problem.fix, Severity.WARNING, environment, unit, location)
            )
    errors.raise_any()
    return tuple(warnings)
