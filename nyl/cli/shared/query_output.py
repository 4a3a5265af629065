"""Print the result of a command that only reads, such as `nyl get runs`:

    list_items("runs", output, lambda workspace: list_runs(workspace, ["dev"]))

`output` is the value of `-o`. `find` is a function that receives the opened project and returns plain data. `operation`
is the name that a JSON report gives to the command.
"""

from collections.abc import Callable, Mapping, Sequence
from typing import Any

from nyl.cli.shared.invocation import run_operation
from nyl.cli.shared.output import Form
from nyl.cli.shared.view import View
from nyl.core.exits import Exit
from nyl.core.streams import stdout_is_a_terminal
from nyl.engine.model.results import Facts, Report, ReportKind
from nyl.engine.prepare.repository.workspace import Workspace
from nyl.report.documents import json_text, report_document
from nyl.report.listings import listing_text, plain_data
from nyl.report.terminal import lines
lazy from nyl.core.yaml.io import dump


def show[ResultT](
    operation: str,
    output: str,
    find: Callable[[Workspace], ResultT],
    as_details: Callable[[ResultT], dict[str, Any]],
    as_text: Callable[[ResultT], str],
) -> Exit:
    """Print the result of `find` as text, or as the `details` of a JSON report."""
    results: list[ResultT] = []  # stays empty if `find` raises an error

    def act(workspace: Workspace) -> Report:
        result = find(workspace)
        results.append(result)
        details = plain_data(as_details(result)) if output == Form.JSON else {}
        return Report(ReportKind.OPERATION, operation=operation, details=details)

    view = View(Form(output), as_text=lambda _report: "".join(map(as_text, results)))
    return run_operation(act, ReportKind.OPERATION, view, operation)


def show_described[ResultT](
    operation: str,
    output: str,
    find: Callable[[Workspace], ResultT],
    as_details: Callable[[ResultT], dict[str, Any]],
    as_text: Callable[[ResultT, Facts | None], str],
    describe: Callable[[Workspace, ResultT], Facts],
) -> Exit:
    """Like `show`, but on a terminal `as_text` also receives commit subjects, tags and authors from `describe`."""

    def find_described(workspace: Workspace) -> tuple[ResultT, Facts | None]:
        result = find(workspace)
        facts = describe(workspace, result) if View(Form(output)).is_interactive else None
        return result, facts

    return show(operation, output, find_described, lambda found: as_details(found[0]), lambda found: as_text(*found))


def list_items(what: str, output: str, find: Callable[[Workspace], Sequence[Any]], nothing: str = "") -> Exit:
    """Print records as a table, or as `details.<what>` in JSON. An empty table prints `nothing`, or "no <what>"."""
    nothing = nothing or f"no {what}"
    return show(f"get-{what}", output, find, lambda items: {what: items}, lambda items: listing_text(items, nothing))


def print_value(operation: str, output: str, find: Callable[[Workspace], Any]) -> Exit:
    """Print a string raw unless `output` is json, and other values as JSON.

    Control characters in raw strings are escaped on a terminal only.
    """

    def text(value: Any) -> str:
        if not isinstance(value, str) or output == Form.JSON:
            return json_text(value)
        return "".join(f"{line}\n" for line in lines(value)) if stdout_is_a_terminal() else f"{value}\n"

    return _print_text(operation, Form(output), find, text)


def print_documents(operation: str, output: str, find: Callable[[Workspace], Mapping[str, Any]]) -> Exit:
    """Print stored documents as YAML or JSON."""
    as_json = output == Form.JSON
    return _print_text(operation, Form.JSON if as_json else Form.TEXT, find, json_text if as_json else dump)


def _print_text(operation: str, form: Form, find: Callable[[Workspace], Any], as_text: Callable[[Any], str]) -> Exit:
    """Print only the result of `find`, even with `-o json`. If `find` fails, `-o json` prints the error's report."""
    texts: list[str] = []

    def act(workspace: Workspace) -> Report:
        texts.append(as_text(find(workspace)))
        return Report(ReportKind.OPERATION, operation=operation)

    def stdout(report: Report) -> str:
        fallback = json_text(report_document(report)) if form is Form.JSON else ""
        return "".join(texts) or fallback

    return run_operation(act, ReportKind.OPERATION, View(as_text=stdout), operation)
