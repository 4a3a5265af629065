"""Diagnostics and the exceptions that carry them to the CLI.

A `Diagnostic` is one error or warning, with a code such as `NYL-UNIT-UNKNOWN`, a message and a fix. Raise a `NylError`
to stop at the first error. To report several, add them to `Problems`, whose `raise_any` raises them as `NylErrors`.
Before diagnostics are printed, `merged_environments` combines those that repeat for several environments.
"""

from collections.abc import Iterable, Sequence
from dataclasses import dataclass, field
from enum import StrEnum

from nyl.core.codes import Code
from nyl.core.structs import replace
from nyl.core.text import enumerated
from nyl.core.tracing import TracedError, untraced_errors

_MAX_SUBJECTS = 5


class Severity(StrEnum):
    """The severity of a diagnostic."""

    ERROR = "error"
    WARNING = "warning"


@dataclass(frozen=True, order=True)
class Location:
    """A position in a file. `line` starts at 1, or is 0 if unknown."""

    file: str
    line: int = 0

    def __str__(self) -> str:
        return f"{self.file}:{self.line}" if self.line else self.file

    @classmethod
    def parse(cls, text: str) -> Location:
        """Parse `file:line` or `file`."""
        file, _, line = text.rpartition(":")
        return cls(file, int(line)) if file and line.isdecimal() else cls(text)


@dataclass(frozen=True)
class Diagnostic:
    """An error or warning with its location and suggested fix."""

    code: Code
    message: str
    fix: str
    severity: Severity = Severity.ERROR
    environment: str | None = None
    unit: str | None = None
    location: Location | None = None
    related: str | None = None
    """Another unit that causes the problem, as `environment/unit`. Reports omit this field."""
    on_base: bool = field(default=False, compare=False)
    """Whether a pull request's base branch has this warning too. nyl sets this field when it plans the pull request."""
    quotes_value: bool = field(default=False, compare=False)
    """Whether the message quotes part of a rendered manifest, which may be a password.

    Such a warning is not saved with the manifests for reuse by a later render.
    """
    variables: tuple[str, ...] = field(default=(), compare=False)
    """For a warning that a unit does not receive environment variables, their names. Reports omit this field."""

    @property
    def subject(self) -> str | None:
        """The unit or location that is printed in parentheses on the diagnostic's first line."""
        return self.unit or (str(self.location) if self.location else None)


def merged_environments(diagnostics: Iterable[Diagnostic]) -> list[Diagnostic]:
    """Merge the diagnostics that differ only in their environment.

    For example, a typo in a unit of both `dev` and `prod` is found twice, but should be printed once.
    """
    groups: dict[Diagnostic, dict[str | None, Diagnostic]] = {}
    for diagnostic in diagnostics:
        key = diagnostic
        if diagnostic.environment:
            # Ignore `related` too, because it contains the environment's name. The key uses "" instead of None, so that
            # it stays apart from the key of a diagnostic that has no environment.
            key = replace(diagnostic, environment="", related=None)
        by_environment = groups.setdefault(key, {})
        by_environment.setdefault(diagnostic.environment, diagnostic)
    return [merged(list(group.values())) for group in groups.values()]


def merged(group: Sequence[Diagnostic]) -> Diagnostic:
    """Return the first diagnostic, with a list such as `dev/web, prod/web` as its `unit`. Use it only for display."""
    first, *others = group
    if not others:
        return first
    if all(each.environment == first.environment for each in others):  # several units of one environment
        return replace(first, unit=enumerated(sorted(each.unit or "" for each in group), _MAX_SUBJECTS))
    subjects = sorted("/".join(filter(None, (each.environment, each.unit))) for each in group)
    return replace(first, environment=None, unit=enumerated(subjects, _MAX_SUBJECTS))


class NylError(TracedError):
    """An error that the user can fix."""

    def __init__(
        self,
        code: Code,
        message: str,
        fix: str,
        *,
        environment: str | None = None,
        unit: str | None = None,
        location: Location | None = None,
    ) -> None:
        super().__init__(message, code.value)
        self.diagnostic = Diagnostic(code, message, fix, Severity.ERROR, environment, unit, location)
        self.warnings: tuple[Diagnostic, ...] = ()
        """Advice that a caller has added, to be reported after the error."""

    @property
    def diagnostics(self) -> tuple[Diagnostic, ...]:
        """One diagnostic per problem."""
        return (self.diagnostic, *self.warnings)

    def at(self, location: Location | None, field: str = "") -> NylError:
        """Return a copy whose message is prefixed with a location and field."""
        diagnostic = self.diagnostic
        prefixes = [part for part in (str(location) if location else "", field) if part]
        return NylError(diagnostic.code, ": ".join((*prefixes, diagnostic.message)), diagnostic.fix, location=location)

    def about(self, *, environment: str | None = None, unit: str | None = None) -> NylError:
        """Set the environment and unit where they are unset, and return this error."""
        diagnostic = self.diagnostic
        self.diagnostic = replace(
            diagnostic, environment=diagnostic.environment or environment, unit=diagnostic.unit or unit
        )
        return self


class NylErrors(NylError):
    """Several errors reported together."""

    def __init__(self, problems: Iterable[NylError]) -> None:
        self._problems = tuple(problems)
        first = self._problems[0].diagnostic
        with untraced_errors():  # creating an error logs it for `--verbose`, so each problem is already logged
            super().__init__(first.code, first.message, first.fix)
        self.diagnostic = first

    @property
    def diagnostics(self) -> tuple[Diagnostic, ...]:
        """One diagnostic per problem."""
        return tuple(diagnostic for problem in self._problems for diagnostic in problem.diagnostics)

    def about(self, *, environment: str | None = None, unit: str | None = None) -> NylErrors:
        """Set the environment and unit where they are unset, and return this error."""
        super().about(environment=environment, unit=unit)
        for problem in self._problems:
            problem.about(environment=environment, unit=unit)
        return self


class Problems:
    """Collects problems so that they can be reported together."""

    def __init__(self) -> None:
        self._errors: list[NylError] = []

    def add(self, problem: NylError) -> None:
        """Add a problem."""
        self._errors.append(problem)

    def __len__(self) -> int:
        return len(self._errors)

    @property
    def diagnostics(self) -> tuple[Diagnostic, ...]:
        """The distinct diagnostics, sorted by file and line."""
        problems = sorted(self._errors, key=_sort_key)
        return tuple(dict.fromkeys(diagnostic for problem in problems for diagnostic in problem.diagnostics))

    def raise_any(self) -> None:
        """Raise the collected problems, if any, sorted by file and line."""
        if self._errors:
            raise NylErrors(sorted(self._errors, key=_sort_key))


def _sort_key(problem: NylError) -> tuple[str, int]:
    location = problem.diagnostics[0].location
    return (location.file, location.line) if location else ("", 0)
