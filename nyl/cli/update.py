"""The `nyl update` commands."""

import click

from nyl.cli.lazy import Entry, LazyGroup, examples
from nyl.cli.shared.name_completion import target_names
from nyl.cli.shared.options import output_option, single_option
lazy from nyl.action.setup import workflows
lazy from nyl.cli.shared.editors import setting_lines
lazy from nyl.cli.shared.invocation import run_operation
lazy from nyl.cli.shared.output import Form
lazy from nyl.cli.shared.view import View
lazy from nyl.core.exits import Exit
lazy from nyl.engine.commands.project import edit
lazy from nyl.engine.model.results import Report, ReportKind
lazy from nyl.engine.prepare.repository.workspace import Workspace
lazy from nyl.engine.trees import cluster
lazy from nyl.project.scaffold.action_reference import is_action_reference
lazy from nyl.project.scaffold.editors import write_schemas
lazy from nyl.project.scaffold.workflow_check import LOCAL_ACTION
lazy from nyl.report.tables import table

_SCHEMAS = "update-schemas"

command = LazyGroup(
    "update",
    {
        "cluster": Entry(__name__, "Record a live cluster's version and APIs.", function="cluster_command"),
        "github": Entry(__name__, "Regenerate the GitHub Actions workflows.", function="github_command"),
        "schemas": Entry(__name__, "Write the JSON Schemas for editors.", function="schemas_command"),
        "source-locks": Entry(
            __name__, "Update pinned commits to the heads of their revisions.", function="source_locks_command"
        ),
    },
    help="Update pinned commits, workflows, schemas or clusters.",
    epilog=examples("nyl update source-locks", "nyl update github", "nyl update cluster prod"),
)


@click.command("cluster", epilog=examples("nyl update cluster prod", "nyl update cluster prod --context admin@prod"))
@click.argument("name")
@single_option(
    "--context",
    metavar="CONTEXT",
    help="The kubeconfig context to read.  [default: the Cluster's spec.live.context, or the current context]",
)
@output_option
def cluster_command(name: str, context: str | None, output: str) -> Exit:
    """Record a live cluster's version and APIs in the Cluster NAME.

    Sets kubeVersion and apiVersions in spec.kubernetes to the values that Argo CD passes to Helm charts. Formatting and
    comments are preserved. Requires kubectl, and does not change the cluster.
    """
    return run_operation(
        lambda workspace: cluster.update_cluster(workspace, name, context),
        ReportKind.OPERATION,
        View(Form(output), as_text=_cluster_text),
        cluster.OPERATION,
    )


@click.command("github", epilog=examples("nyl update github", "nyl update github --check"))
@click.option("--check", "check_only", is_flag=True, help="Exit 2 if a file is outdated, without changing it.")
@click.option("--force", is_flag=True, help="Also replace files that were edited or that lack nyl's header.")
@single_option(
    "--action",
    metavar="OWNER/REPO@REF",
    help="Location of the nyl action, or ./.github/actions/nyl for a local copy.  [default: the current location]",
)
@output_option
def github_command(check_only: bool, force: bool, action: str | None, output: str) -> Exit:
    """Regenerate the GitHub Actions workflows from the project and the [github] section of nyl.toml.

    If a file was edited or lacks nyl's header, prints the difference and changes nothing without --force.
    The setup action is yours, and is written only if it is missing. A project that uses the action without
    nyl-reconcile.yml gains no workflows; `nyl init --github` adds them.
    """
    if check_only and force:
        raise click.UsageError("--check cannot be combined with --force.")
    if action is not None and action != LOCAL_ACTION and not is_action_reference(action):
        raise click.BadParameter(f"{action!r} is not of the form OWNER/REPO@REF.", param_hint="--action")
    return run_operation(
        lambda workspace: workflows.update_github(workspace, action, check_only=check_only, force=force),
        ReportKind.OPERATION,
        View(Form(output), as_text=workflows.update_text),
        workflows.OPERATION,
    )


@click.command("schemas", epilog=examples("nyl update schemas"))
@output_option
def schemas_command(output: str) -> Exit:
    """Write the JSON Schemas for the YAML language server and Taplo to .nyl-schemas.

    Creates .vscode/settings.json in the repository's root, and .taplo.toml unless nyl.toml has a #:schema comment. If
    one of them exists, prints the settings to add instead. Run this command after upgrading nyl, installing a driver
    or changing `[units]` in nyl.toml.
    """
    return run_operation(_update_schemas, ReportKind.OPERATION, View(Form(output), as_text=_schemas_text), _SCHEMAS)


@click.command("source-locks", epilog=examples("nyl update source-locks", "nyl update source-locks --check"))
@click.argument("names", nargs=-1, metavar="[OWNER]...")
@single_option(
    "--target",
    metavar="TARGET",
    shell_complete=target_names,
    help="Only the locks of this DeploymentTarget and its ApplicationGroups.",
)
@click.option("--check", "check_only", is_flag=True, help="Exit 2 if a pinned commit is outdated, without updating it.")
@output_option
def source_locks_command(names: tuple[str, ...], target: str | None, check_only: bool, output: str) -> Exit:
    """Update pinned commits to the heads of their revisions.

    OWNER limits the update to Environments, EnvironmentGroups, units, ApplicationGroups and DeploymentTargets with that
    name. Formatting and comments are preserved.
    """
    return run_operation(
        lambda workspace: edit.update_source_locks(workspace, check_only=check_only, target=target, names=names),
        ReportKind.OPERATION,
        View(Form(output), as_text=_source_locks_text),
        edit.OPERATION,
    )


def _update_schemas(workspace: Workspace) -> Report:
    editors = write_schemas(workspace.root, workspace.project_folder, workspace.kinds)
    details = {"written": list(editors.written), "missingSettings": editors.missing_settings}
    return Report(ReportKind.OPERATION, operation=_SCHEMAS, details=details)


def _schemas_text(report: Report) -> str:
    details = report.details
    if "written" not in details:
        return ""
    lines = [f"updated {name}" for name in details["written"]] or ["the schemas are up to date"]
    lines += setting_lines(details["missingSettings"])
    return "".join(f"{line}\n" for line in lines)


def _cluster_text(report: Report) -> str:
    details = report.details
    if "files" not in details:
        return ""
    if not details["files"]:
        return f"Cluster {details['cluster']} is up to date\n"
    counts = f"APIs: {len(details['added'])} added, {len(details['removed'])} removed"
    return f"updated {details['files'][0]}: Kubernetes {details['kubeVersion']}, {counts}\n"


def _source_locks_text(report: Report) -> str:
    moved = report.details.get("moved")
    if report.exit is Exit.ERROR or moved is None:
        return ""
    if not report.details["locks"]:
        return "no commit is pinned\n"
    if not moved:
        return "every pinned commit is at the head of its revision\n"
    rows = [(lock["place"], lock["owner"], lock["revision"], lock["old"], lock["new"]) for lock in moved]
    return table(("FILE", "OWNER", "REVISION", "OLD", "NEW"), rows)
