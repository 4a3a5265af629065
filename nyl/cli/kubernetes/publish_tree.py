"""The `nyl publish-tree` command."""

from collections.abc import Sequence

import click

from nyl.cli.lazy import examples
from nyl.cli.shared.options import author_option, output_option, report_option
from nyl.cli.shared.tree_options import no_cache_option, refresh_option, target_option
lazy from nyl.cli.shared.invocation import run_leased
lazy from nyl.cli.shared.output import Form
lazy from nyl.cli.shared.view import View
lazy from nyl.core.exits import Exit
lazy from nyl.engine.trees.commands import PUBLISH, publish_tree
lazy from nyl.engine.trees.requests import PublishTreeRequest
lazy from nyl.git.config import Identity
lazy from nyl.kubernetes.declared.session import RenderOptions
lazy from nyl.report.report_files import Target
lazy from nyl.report.trees import update_text


@click.command("publish-tree", epilog=examples("nyl publish-tree --target staging"))
@target_option
@refresh_option
@no_cache_option
@click.option("--force", is_flag=True, help="Overwrite files that were edited outside nyl, or publish an older commit.")
@author_option
@output_option
@report_option
def command(
    target: str | None,
    refresh: bool,
    no_cache: bool,
    force: bool,
    author: Identity | None,
    output: str,
    targets: Sequence[Target],
) -> Exit:
    """Render the manifests at HEAD and publish them as one commit on the target's branch.

    Requires a clean working tree, except for carry files. Does not publish if the manifests are unchanged or another
    writer updates the branch concurrently.
    """
    options = RenderOptions(refresh=refresh, no_cache=no_cache)
    request = PublishTreeRequest(target, options, force, author)
    view = View(Form(output), targets, as_text=update_text)
    return run_leased(lambda workspace: publish_tree(workspace, request), view, PUBLISH)
