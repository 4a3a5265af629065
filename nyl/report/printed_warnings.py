"""Print each warning once in a terminal, although a command may print several reports.

`nyl rollback` prints a plan and then a result, and both have the warning that a migration is forward-only. The second
report omits it. JSON, report files and pipes keep every warning.
"""

from collections.abc import Iterable

from msgspec import Struct

from nyl.core.diagnostics import Diagnostic, Severity
from nyl.core.structs import replace
from nyl.engine.model.events import Event, announced_message
from nyl.report.findings import displayed_severity, merge_key


class PrintedWarnings(Struct):
    """The warnings that a command's earlier reports have printed."""

    _identities: set[Diagnostic] = set()
    _messages: set[str] = set()

    def take_new(self, diagnostics: Iterable[Diagnostic]) -> list[Diagnostic]:
        """Return a report's errors and its new warnings, and remember those warnings."""
        new = [each for each in diagnostics if _identity(each) not in self._identities]
        self.add(each for each in new if displayed_severity(each) is Severity.WARNING)
        return new

    def add(self, diagnostics: Iterable[Diagnostic]) -> None:
        """Omit these from later reports, because the reader has seen them."""
        for each in diagnostics:
            self._identities.add(_identity(each))
            self._messages.add(each.message)

    def is_repeated_by(self, event: Event) -> bool:
        """Return whether a line of progress only announces a printed warning."""
        return announced_message(event) in self._messages


def _identity(diagnostic: Diagnostic) -> Diagnostic:
    # A unit's warning with another text has news, such as the digest to approve.
    if diagnostic.unit is not None or diagnostic.environment is None:
        return merge_key(diagnostic)
    # A plan and its result describe one fact about an environment in different tenses.
    return replace(diagnostic, message="", fix="")
