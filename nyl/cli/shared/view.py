"""How a command shows its progress and prints its report."""

from collections.abc import Callable, Iterable, Sequence

from msgspec import Struct, field

from nyl.cli.shared.output import Form
from nyl.core.streams import stdout_is_a_terminal, write_out
from nyl.engine.model.results import Report
from nyl.report.printed_warnings import PrintedWarnings
from nyl.report.progress import ProgressMode
from nyl.report.report_files import Target
from nyl.report.text import report_chunks


class View(Struct, frozen=True):
    """How a command shows its progress and prints its report. `form` is the value of `-o`."""

    form: Form = Form.TEXT
    targets: Sequence[Target] = ()
    """The files of the --report options."""
    progress: ProgressMode = ProgressMode.PATIENT
    """By default, progress appears only if the work is slow."""
    unit_output: bool = True
    """Whether the progress display shows the output of the units' tools, such as Terraform."""
    as_text: Callable[[Report], str | Iterable[str]] = report_chunks
    write: Callable[[str], None] = write_out
    """Prints the report. `nyl exec` passes `write_err`, because stdout is reserved for the tool that it runs."""
    environment: str | None = None
    """The environment to report errors under."""
    on_terminal: Callable[[Report], Iterable[str]] | None = None
    """Replaces `as_text` on a terminal."""
    summary: Callable[[Report], str] | None = None
    """Returns the lines that follow the diagnostics on a terminal."""
    holds_output: bool = False
    """Whether a terminal shows a tool's output only if the tool fails. Plans set it, as their report has that text."""
    is_data: bool = False
    """Whether the text is data for a program, such as rendered manifests. Masking secrets would corrupt it."""
    is_inert: bool = False
    """Set by `nyl exec`, which makes GitHub Actions ignore lines such as `::error::` and forwards masks itself."""
    printed: PrintedWarnings = field(default_factory=PrintedWarnings)
    """The warnings that a terminal has shown. Copies of a view share it, so that a second report omits them."""

    @property
    def is_interactive(self) -> bool:
        """Whether the report is text for a terminal."""
        return self.form is Form.TEXT and stdout_is_a_terminal()
