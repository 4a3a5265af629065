"""The `nyl preview` commands."""

from datetime import timedelta
from functools import partial
from pathlib import Path
from typing import Any

import click

from nyl.cli.lazy import Entry, LazyGroup, examples
from nyl.cli.shared.option_values import text_value
from nyl.cli.shared.options import (
    allow_incomplete_option,
    author_option,
    concurrency_option,
    single_option,
    unit_log_dir_option,
    wait_lease_option,
)
from nyl.cli.shared.run_options import approval_options, online_view_options
from nyl.cli.shared.sectioned_command import SectionedCommand
lazy from nyl.cli.shared.invocation import run_unit_operation
lazy from nyl.cli.shared.view import View
lazy from nyl.core.exits import Exit
lazy from nyl.engine.model.requests import ApprovalChoice, ReconcileRequest, Selection, TeardownRequest
lazy from nyl.engine.model.results import ReportKind
lazy from nyl.engine.previews.deployment import deploy_preview
lazy from nyl.engine.previews.removal import prune_previews, remove_preview
lazy from nyl.git.config import Identity

command = LazyGroup(
    "preview",
    {
        "up": Entry(__name__, "Create or update a preview from HEAD.", function="up_command"),
        "down": Entry(__name__, "Remove a preview.", function="down_command"),
        "prune": Entry(__name__, "Remove the expired previews.", function="prune_command"),
    },
    help="Create and remove preview environments.",
    epilog=examples("nyl preview up pr-7", "nyl preview down pr-7"),
)


@click.command(
    "up", cls=SectionedCommand, epilog=examples("nyl preview up pr-7", "nyl preview up demo --template review")
)
@click.argument("name", type=text_value)
@single_option("--template", type=text_value, metavar="NAME", help="The EnvironmentTemplate, if there are several.")
@concurrency_option("run")
@click.option("--fail-fast", is_flag=True, help="Stop starting units after one fails, is uncertain or needs approval.")
@approval_options
@author_option
@wait_lease_option
@unit_log_dir_option
@online_view_options
def up_command(
    name: str,
    template: str | None,
    concurrency: int | None,
    fail_fast: bool,
    approval: ApprovalChoice,
    author: Identity | None,
    wait_lease: timedelta | None,
    unit_log_dir: Path | None,
    view: View,
) -> Exit:
    """Create or update the preview NAME from HEAD, and renew its expiry.

    Failed and uncertain units run again, and removed units are torn down.

    Exits 0 if all units are current, 2 if work remains, 3 if a unit failed, or 4 if a unit's outcome is unknown.
    """
    request = ReconcileRequest(
        Selection((name,)),
        concurrency=concurrency,
        fail_fast=fail_fast,
        author=author,
        wait_lease=wait_lease,
        unit_log_dir=unit_log_dir,
        approval=approval,
    )
    return run_unit_operation(partial(deploy_preview, template=template), request, ReportKind.RECONCILE, view)


@click.command("down", cls=SectionedCommand, epilog=examples("nyl preview down pr-7"))
@click.argument("name", type=text_value)
@single_option("--source", metavar="REVISION", help="Use this revision's specs and files instead of the recorded ones.")
@allow_incomplete_option
@concurrency_option("run")
@author_option
@wait_lease_option
@unit_log_dir_option
@online_view_options
def down_command(name: str, view: View, **options: Any) -> Exit:
    """Tear down the units of the preview NAME, and delete its state.

    Approvals, holds, policies and `deletionPolicy: Retain` do not apply. If a teardown fails, the preview expires, so
    that `nyl preview prune` retries it.

    Exits 0 if the preview was removed or does not exist, 2 if it is in use or a skipped teardown may leave its
    resources behind, 3 if a teardown failed, or 4 if an outcome is unknown.
    """
    request = TeardownRequest(name, everything=True, reason="preview removed", **options)
    return run_unit_operation(
        lambda workspace, request, _lookup: remove_preview(workspace, request), request, ReportKind.TEARDOWN, view
    )


@click.command("prune", cls=SectionedCommand, epilog=examples("nyl preview prune"))
@concurrency_option("run")
@author_option
@unit_log_dir_option
@online_view_options
def prune_command(view: View, **options: Any) -> Exit:
    """Remove the expired previews, except those whose lease is held.

    Continues after a failure, and exits with the most severe code of `nyl preview down`.
    """
    # The name is empty because `prune_previews` replaces it with that of each expired preview.
    request = TeardownRequest("", everything=True, reason="preview expired", **options)
    return run_unit_operation(
        lambda workspace, request, _lookup: prune_previews(workspace, request), request, ReportKind.TEARDOWN, view
    )
