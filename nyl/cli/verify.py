"""The `nyl verify` command."""

from datetime import timedelta

import click

from nyl.cli.lazy import examples
from nyl.cli.shared.options import author_option, concurrency_option, selection_options, units_option, wait_lease_option
from nyl.cli.shared.run_options import view_options
from nyl.cli.shared.sectioned_command import SectionedCommand
lazy from nyl.action.github_run import on_trusted_checkout
lazy from nyl.cli.shared.invocation import run_operation
lazy from nyl.cli.shared.view import View
lazy from nyl.cli.signals import cancelling_signals
lazy from nyl.core.exits import Exit
lazy from nyl.core.process.cancellation import CancellationToken
lazy from nyl.engine.commands.verify.verify import verify
lazy from nyl.engine.model.requests import Selection, VerifyRequest
lazy from nyl.engine.model.results import ReportKind
lazy from nyl.git.config import Identity


@click.command(
    "verify", cls=SectionedCommand, epilog=examples("nyl verify -e prod", "nyl verify -e prod --unit database")
)
@selection_options(required=True)
@units_option
@concurrency_option("verify")
@author_option
@wait_lease_option
@view_options
def command(
    selected: Selection,
    concurrency: int | None,
    author: Identity | None,
    wait_lease: timedelta | None,
    view: View,
    units: tuple[str, ...] = (),
) -> Exit:
    """Check deployed units for drift, and record the findings.

    Exits 0 if there is no drift, 1 if a check could not be completed, or 3 on drift or a failed attestation.

    A `null_resource` or `terraform_data` that every plan reruns, as with `timestamp()`, is not drift. An expired
    `time_rotating` is drift, as is a trigger that changes only every minute or day.
    """
    request = VerifyRequest(selected, concurrency, author, wait_lease, units)
    cancellation = CancellationToken()
    with cancelling_signals(cancellation.cancel):
        return run_operation(
            on_trusted_checkout(lambda workspace: verify(workspace, request)),
            ReportKind.VERIFY,
            view,
            cancellation=cancellation,
        )
