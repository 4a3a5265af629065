"""The `nyl diff-tree` command."""

from collections.abc import Sequence

import click

from nyl.cli.lazy import examples
from nyl.cli.shared.options import output_option, report_option, single_option
from nyl.cli.shared.sectioned_command import SectionedCommand
from nyl.cli.shared.tree_options import TreeChoice, tree_options
lazy from nyl.cli.shared.invocation import run_leased
lazy from nyl.cli.shared.output import Form
lazy from nyl.cli.shared.view import View
lazy from nyl.core.exits import Exit
lazy from nyl.engine.trees.requests import Against, DiffTreeRequest
lazy from nyl.engine.trees.tree_diffs import DIFF, diff_tree
lazy from nyl.report.report_files import Target, TargetForm
lazy from nyl.report.trees import difference_text, statistics_text


@click.command(
    "diff-tree",
    cls=SectionedCommand,
    epilog=examples("nyl diff-tree --target staging", "nyl diff-tree --against source --source-ref main --stats"),
)
@tree_options
@single_option(
    "--against",
    type=click.Choice(["published", "source"]),
    default="published",
    show_default=True,
    help="Compare with the publication branch, or with the manifests at --source-ref.",
)
@single_option("--source-ref", metavar="REVISION", help="The source revision to compare with.  [default: HEAD]")
@click.option("--stats", is_flag=True, help="Print line counts instead of the diff.")
@click.option("--detailed-exitcode", is_flag=True, help="Exit 2 when there are differences.")
@output_option
@report_option
def command(
    tree: TreeChoice,
    against: str,
    source_ref: str | None,
    stats: bool,
    detailed_exitcode: bool,
    output: str,
    targets: Sequence[Target],
) -> Exit:
    """Compare the working tree's manifests with the published ones.

    Prints a unified diff of each file that publishing would add, change or remove, including files edited outside nyl.
    The data of Secrets is hidden.
    """
    if source_ref is not None and against != "source":
        raise click.UsageError("--source-ref requires --against source.")
    has_markdown = any(target.form in (TargetForm.MARKDOWN, TargetForm.SUMMARY) for target in targets)
    request = DiffTreeRequest(tree.target, tree.options, Against(against), source_ref, detailed_exitcode, has_markdown)
    view = View(Form(output), targets, as_text=statistics_text if stats else difference_text)
    return run_leased(lambda workspace: diff_tree(workspace, request), view, DIFF)
