"""Pass a tool's raw output on for `nyl exec`, without GitHub Actions interpreting it as workflow commands."""

from collections.abc import Iterator, Mapping
from contextlib import contextmanager

from msgspec import Struct

from nyl.cli.shared.runner_masks import forwarding_masks
from nyl.core.diagnostics import NylError
from nyl.core.streams import write_err, write_out
from nyl.core.structs import replace
from nyl.engine.model.results import Report
from nyl.github.actions import new_token, resume_commands, stop_commands


@contextmanager
def inert_output(environ: Mapping[str, str]) -> Iterator[None]:
    """Suspend workflow commands.

    The runner reads both streams as one. The markers go to stderr, so that stdout has only the tool's output.
    """
    if environ.get("GITHUB_ACTIONS") != "true":
        yield
        return
    token = new_token()
    with forwarding_masks(environ):
        write_err(f"{stop_commands(token)}\n")
        try:
            yield
        finally:
            write_out("")
            write_err(f"{resume_commands(token)}\n")


class ToolOutput(Struct):
    """Copies a tool's output to stdout for `nyl exec`. A write error is saved, so that it does not stop the tool."""

    problem: NylError | None = None

    def __call__(self, text: str) -> None:
        """Write and flush text."""
        if self.problem is not None:
            return
        try:
            write_out(text)
        except NylError as error:
            self.problem = error

    def reported(self, report: Report) -> Report:
        """Return the report with any write error added."""
        if self.problem is None:
            return report
        return replace(report, diagnostics=(*report.diagnostics, *self.problem.diagnostics))
