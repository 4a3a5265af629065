"""The `nyl schema` command."""

import click

from nyl.cli.lazy import examples
lazy from nyl.core.streams import kept_stdout, write_out
lazy from nyl.engine.model.results import ReportKind
lazy from nyl.project.parsing.kind_schemas import schema_of
lazy from nyl.report.documents import json_text
lazy from nyl.report.schema_files import report_schema
lazy from nyl.units.registry import DriverRegistry


@click.command("schema", epilog=examples("nyl schema Environment"))
@click.argument("kind", required=False)
def command(kind: str | None) -> int:
    """Print the JSON Schema of KIND, such as Environment, Command or PlanReport.

    Without KIND, prints a combined schema for all resources.
    """
    report = next((candidate for candidate in ReportKind if candidate.value == kind), None)
    with kept_stdout():
        schema = report_schema(report) if report else schema_of(kind, DriverRegistry())
    write_out(json_text(schema))
    return 0
