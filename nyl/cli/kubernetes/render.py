"""The `nyl render` command."""

from collections.abc import Sequence
from typing import Any

import click

from nyl.cli.lazy import examples
from nyl.cli.shared.options import output_option, report_option
from nyl.cli.shared.sectioned_command import SectionedCommand
from nyl.cli.shared.tree_options import release_options, release_request, text_view
lazy from nyl.cli.shared.invocation import run_leased
lazy from nyl.core.exits import Exit
lazy from nyl.engine.trees.releases import RENDER, render
lazy from nyl.report.report_files import Target


@click.command(
    "render",
    cls=SectionedCommand,
    epilog=examples("nyl render releases/web.yaml", "nyl render releases/web.yaml --target staging --input replicas=3"),
)
@release_options
@output_option
@report_option
def command(output: str, targets: Sequence[Target], **options: Any) -> Exit:
    """Print the manifests of the Release in FILE as YAML, including its Namespaces.

    With --target, the output matches what the target publishes unless you override inputs. Without it, `values` is
    empty and inputs use their defaults. FILE may also contain manifests or charts without a Release.
    """
    request = release_request(**options)
    return run_leased(lambda workspace: render(workspace, request), text_view(output, targets), RENDER)
