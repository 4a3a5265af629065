"""Equal warnings of several units are shown once."""

from nyl.core.codes import Code
from nyl.core.diagnostics import Diagnostic, Severity
from nyl.engine.model.results import Report, ReportKind
from nyl.report.markdown.comment import comment_text
from nyl.report.markdown.run_details import MarkdownContext


def test_the_comment_lists_each_untracked_input_once_with_its_units() -> None:
    messages = {("dev", "api"): "a branch", ("prod", "web"): "a branch", ("prod", "db"): "a variable"}
    warnings = tuple(
        Diagnostic(Code.INPUT_UNTRACKED, message, "pin it", Severity.WARNING, environment, unit)
        for (environment, unit), message in messages.items()
    )
    text = comment_text(Report(ReportKind.PLAN, diagnostics=warnings), MarkdownContext())
    assert (text.count("a branch"), text.count("a variable")) == (1, 1)
    assert "dev/api, prod/web" in text
