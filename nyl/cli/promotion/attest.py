"""The `nyl attest` command."""

from datetime import timedelta

import click

from nyl.cli.lazy import examples
from nyl.cli.shared.name_completion import unit_names
from nyl.cli.shared.option_values import text_value
from nyl.cli.shared.options import (
    author_option,
    optional_environment_option,
    output_option,
    report_option,
    single_option,
    wait_lease_option,
)
from nyl.cli.shared.run_options import approver_options
from nyl.cli.shared.sectioned_command import SectionedCommand
lazy from nyl.action.github_run import on_trusted_checkout, reviewer_lookup
lazy from nyl.cli.shared.invocation import run_leased
lazy from nyl.cli.shared.output import Form
lazy from nyl.cli.shared.view import View
lazy from nyl.core.exits import Exit
lazy from nyl.engine.model.requests import ApprovalChoice
lazy from nyl.engine.promotion.attest import AttestRequest, attest
lazy from nyl.engine.run.state_operations import StateOperation
lazy from nyl.git.config import Identity
lazy from nyl.report.report_files import Target
lazy from nyl.state.model.attestations import AttestationResult


@click.command(
    "attest",
    cls=SectionedCommand,
    common=["--reason"],
    epilog=examples(
        "nyl attest -e staging --name qa --result pass --expect-revision HEAD",
        "nyl attest -e dev --unit web --name review --result fail --reason 'No login'",
    ),
)
@optional_environment_option
@single_option(
    "--unit",
    type=text_value,
    metavar="UNIT",
    shell_complete=unit_names,
    help="Attest this unit.  [default: the whole environment]",
)
@single_option("--name", type=text_value, required=True, metavar="NAME", help="A name from `spec.attestations`.")
@single_option("--result", type=click.Choice(["pass", "fail"]), required=True, help="The result to record.")
@single_option("--reason", type=text_value, default="", metavar="TEXT", help="Reason to record with the result.")
@single_option("--url", type=text_value, default="", metavar="URL", help="Link to the test run or review.")
@single_option(
    "--expect-revision",
    type=text_value,
    metavar="COMMIT",
    help="The tested source commit. A pass exits 2 if it is not deployed; a fail is always recorded.",
)
@approver_options
@wait_lease_option
@author_option
@output_option
@report_option
def command(
    *,
    environment: str,
    unit: str | None,
    name: str,
    result: str,
    reason: str,
    url: str,
    expect_revision: str | None,
    approved_by: tuple[str, ...],
    approval_source: str | None,
    wait_lease: timedelta | None,
    author: Identity | None,
    output: str,
    targets: tuple[Target, ...],
) -> Exit:
    """Record the result of an external test or review for a deployed unit or environment.

    A pass counts until the unit, or any of the environment's units, runs again. A fail blocks promotions until that
    name passes. Exits 0 for both.
    """
    operation = StateOperation("attest", environment, author, wait_lease)
    attester = ApprovalChoice(by=approved_by, source=approval_source)
    request = AttestRequest(name, AttestationResult(result), unit, reason, url, expect_revision, attester)
    return run_leased(
        on_trusted_checkout(lambda workspace: attest(workspace, operation, request, reviewer_lookup(workspace))),
        View(Form(output), targets, environment=environment),
        operation.name,
    )
