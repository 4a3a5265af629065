"""The `nyl vendor` command."""

import click

from nyl.cli.lazy import examples
from nyl.cli.shared.options import output_option
lazy from nyl.cli.shared.invocation import run_leased
lazy from nyl.cli.shared.output import Form
lazy from nyl.cli.shared.view import View
lazy from nyl.core.exits import Exit
lazy from nyl.engine.model.results import Report
lazy from nyl.engine.trees.vendor import OPERATION, VendorRequest, vendor
lazy from nyl.kubernetes.sources.downloads import title_of


@click.command("vendor", epilog=examples("nyl vendor --prune"))
@click.option(
    "--check", "check_only", is_flag=True, help="Exit 2 if vendored files are missing, without downloading or writing."
)
@click.option("--prune", is_flag=True, help="Remove vendored files that no target uses.")
@click.option("--refresh", is_flag=True, help="Download all sources again.")
@output_option
def command(check_only: bool, prune: bool, refresh: bool, output: str) -> Exit:
    """Copy the charts, remote manifests and Git sources that targets use into the project.

    Set the directory under [vendor] in nyl.toml. Files that are already vendored are reused.

    Targets with `fromUnit` or `fromPromotion` inputs are not supported.
    """
    if check_only and refresh:
        raise click.UsageError("--check cannot be combined with --refresh.")
    request = VendorRequest(check_only, prune, refresh)
    view = View(Form(output), as_text=_text)
    return run_leased(lambda workspace: vendor(workspace, request), view, OPERATION)


def _text(report: Report) -> str:
    if report.exit is Exit.ERROR or "captured" not in report.details:
        return ""
    lines = [f"{what:8}{title_of(key)}\n" for what in ("added", "changed", "removed") for key in report.details[what]]
    if lines:
        return "".join(lines)
    folder = report.details["folder"]
    count = report.details["captured"]
    if not count:
        return "no remote sources to vendor\n"
    return f"{folder} is up to date ({count} vendored)\n"
