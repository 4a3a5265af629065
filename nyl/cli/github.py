"""The `nyl github` commands."""

import click

from nyl.cli.lazy import Entry, LazyGroup, examples
from nyl.cli.shared.options import output_option, single_option
lazy from nyl.action.setup.repository_check import OPERATION, check_repository, check_text
lazy from nyl.cli.shared.invocation import run_operation
lazy from nyl.cli.shared.output import Form
lazy from nyl.cli.shared.view import View
lazy from nyl.core.exits import Exit
lazy from nyl.engine.model.results import ReportKind

command = LazyGroup(
    "github",
    {"check": Entry(__name__, "Check the repository's settings.", function="check_command")},
    help="Check the GitHub repository's settings.",
    epilog=examples("nyl github check"),
)


@click.command("check", epilog=examples("nyl github check", "nyl github check --repository acme/shop"))
@single_option("--repository", metavar="OWNER/NAME", help="The repository.  [default: the project's remote]")
@single_option("--server-url", metavar="URL", help="The GitHub server.  [default: the runner's, else github.com]")
@output_option
def check_command(repository: str | None, server_url: str | None, output: str) -> Exit:
    """Check the environments, reviewers, branch limits, required check and state branch rules on GitHub.

    Requires GITHUB_TOKEN or GH_TOKEN, and changes nothing. Exits 2 if a setting must be changed, or 1 if one could not
    be read.

    Does not check secrets, cloud roles, hotfix branches, the review on the default branch, a promoted environment's
    required reviewers, or that only a deploy key can write the state.
    """
    return run_operation(
        lambda workspace: check_repository(workspace, repository, server_url),
        ReportKind.OPERATION,
        View(Form(output), as_text=check_text),
        OPERATION,
    )
