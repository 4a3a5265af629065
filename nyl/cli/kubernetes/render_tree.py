"""The `nyl render-tree` command."""

from collections.abc import Sequence
from pathlib import Path

import click

from nyl.cli.lazy import examples
from nyl.cli.shared.options import output_option, report_option, single_option
from nyl.cli.shared.sectioned_command import SectionedCommand
from nyl.cli.shared.tree_options import TreeChoice, tree_options
lazy from nyl.cli.shared.invocation import run_leased
lazy from nyl.cli.shared.output import Form
lazy from nyl.cli.shared.view import View
lazy from nyl.core.exits import Exit
lazy from nyl.engine.trees.commands import RENDER, render_tree
lazy from nyl.engine.trees.requests import RenderTreeRequest
lazy from nyl.report.report_files import Target
lazy from nyl.report.trees import update_text


@click.command(
    "render-tree", cls=SectionedCommand, epilog=examples("nyl render-tree --target staging --output-dir rendered")
)
@tree_options
@single_option(
    "--output-dir",
    required=True,
    type=click.Path(path_type=Path),
    metavar="DIR",
    help="Directory to write the manifests to.",
)
@click.option("--check", "check_only", is_flag=True, help="Exit 2 if files would change, without writing them.")
@click.option("--force", is_flag=True, help="Overwrite and list files that were edited outside nyl.")
@output_option
@report_option
def command(
    tree: TreeChoice, output_dir: Path, check_only: bool, force: bool, output: str, targets: Sequence[Target]
) -> Exit:
    """Write a target's manifests to a directory, under the target's path prefix.

    Writes only changed files that the target owns. If files were edited outside nyl, lists them and fails.
    """
    request = RenderTreeRequest(tree.target, tree.options, output_dir, check_only, force)
    view = View(Form(output), targets, as_text=update_text)
    return run_leased(lambda workspace: render_tree(workspace, request), view, RENDER)
