"""The `nyl discover` command, which generates nyl's files from the deployments that a repository already has.

A Terraform root module such as `envs/prod/app` becomes a unit, and an Argo CD Application becomes a Release. This
module formats the report about units. `nyl.cli.kubernetes.discover` adds the Applications.
"""

from collections import Counter, defaultdict
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path
from typing import Any, BinaryIO

import click

from nyl.cli.lazy import examples
from nyl.cli.shared.options import output_option, single_option
lazy from nyl.adoption.argocd.discover import ApplicationsRequest
lazy from nyl.adoption.terraform.discover import discover
lazy from nyl.adoption.terraform.environments import DEFAULT
lazy from nyl.adoption.terraform.proposal import DiscoverRequest
lazy from nyl.cli.kubernetes.discover import discovery_text, with_applications
lazy from nyl.cli.shared.output import Form, emit
lazy from nyl.core.exits import Exit
lazy from nyl.core.manual import MAKEFILES
lazy from nyl.core.system import surroundings
lazy from nyl.core.text import NAME_RULE, counted, is_name
lazy from nyl.engine.model.results import Report
lazy from nyl.engine.prepare.repository.workspace import Workspace, worktree_projects
lazy from nyl.git.repository import Repository
lazy from nyl.report.tables import table


@click.command("discover", epilog=examples("nyl discover", "nyl discover --write"))
@click.argument(
    "directory",
    metavar="[DIR]",
    default=".",
    type=click.Path(exists=True, file_okay=False, resolve_path=True, path_type=Path),
)
@click.option("--write", is_flag=True, help="Write the files, including a missing nyl.toml and Environments.")
@single_option("-e", "--environment", metavar="NAME", help="Generate the units for this environment only.")
@single_option(
    "--kind",
    type=click.Choice(["Terraform", "OpenTofu"], case_sensitive=False),
    help="The kind of the generated units. Default: detected for each module. "
    "Skips Argo CD Applications, unless --target is given.",
)
@single_option(
    "--workspace",
    metavar="TEMPLATE",
    help="spec.workspace for modules that use workspaces. {module} is replaced with the directory name.",
)
@single_option(
    "--applications",
    metavar="FILE",
    type=click.File("rb"),
    help="Convert only the Applications in FILE, such as the output of `kubectl get applications -A -o yaml`. "
    "Use - for stdin.",
)
@single_option("--target", metavar="NAME", help="The DeploymentTarget for the Applications. Default: one per cluster.")
@click.option("--offline", is_flag=True, help="Do not download the Applications' charts and remote sources.")
@output_option
def command(
    directory: Path,
    write: bool,
    environment: str | None,
    kind: str | None,
    workspace: str | None,
    output: str,
    applications: BinaryIO | None = None,
    target: str | None = None,
    offline: bool = False,
) -> Exit:
    """Generate units for the Terraform and OpenTofu root modules under DIR, and Releases for its Argo CD Applications.

    DIR defaults to the current directory. Modules that already have a unit are skipped, except that a generated
    unit can be enabled in another environment. Settings that need manual review are reported as warnings.
    Does not run Terraform or contact a cluster.

    Environments are inferred from directories such as `envs/dev/app/`, from files such as `dev.tfvars` and
    `dev.s3.tfbackend`, and from `atlantis.yaml`. Modules that belong to no environment go into one named `default`.

    Variables are found only in GitHub workflows and actions, Makefiles and `atlantis.yaml`. The command misses computed
    names, an action's inputs such as `variables:`, and the variables of a Terragrunt unit whose `source` is remote.
    """
    if target is not None and not is_name(target):
        raise click.BadParameter(NAME_RULE, param_hint="--target")
    if applications and (environment or kind or workspace):
        raise click.UsageError("-e, --kind and --workspace apply to units, which --applications does not generate.")
    project = _open_project(directory)
    units_request = DiscoverRequest(directory, write, environment, kind, workspace)
    name_and_content = (applications.name, applications.read()) if applications else None
    skips_applications = kind and not target  # see the help of --kind
    applications_request = None
    if not skips_applications:
        applications_request = ApplicationsRequest(directory, name_and_content, target, offline)
    report = with_applications(project, applications_request, lambda: discover(project, units_request), write=write)
    return emit(report, Form(output), as_text=lambda report: discovery_text(report, _units_text), secrets=())


def _open_project(directory: Path) -> Workspace:
    """Open the project that contains `directory`, or else the project that contains the current directory.

    If the repository has no nyl.toml yet, return a project with default settings.
    """
    process = surroundings()
    repository = Repository.discover(directory, process.environ, process.clock)
    projects = [project.resolve() for project in worktree_projects(repository)]
    if repository.root is not None and not projects:
        return Workspace.unconfigured(repository, process.environ, process.clock, listener=lambda _event: None)
    start = directory
    for candidate in (directory, process.cwd.resolve()):
        if any(candidate.is_relative_to(project) for project in projects):
            start = candidate
            break
    return Workspace.open(start, process.environ, process.clock, listener=lambda _event: None)


def _units_text(report: Report) -> str:
    """Summarize the generated units. If no file was written, also show the units' YAML."""
    details = report.details
    units = details["units"]
    written = details["written"]
    reasons = Counter(module["reason"] for module in details["skipped"])
    skipped = ", ".join(f"{count} {reason}" for reason, count in sorted(reasons.items())) or "none"
    if not units:
        return f"No new root modules found. Skipped modules: {skipped}.\n"
    disabled = sum(map(_is_disabled_anywhere, units))
    summary = f"{counted(len(units), 'unit')}, {disabled} disabled until reviewed. Skipped modules: {skipped}."
    if disabled:
        summary += f"\nIf a Makefile or script runs Terraform, copy its arguments to the disabled units:\n  {MAKEFILES}"
    if not written:
        # The notes are printed as comments after the YAML documents.
        documents = "".join(f"---\n# {unit['file']}\n{unit['yaml']}" for unit in units)
        planned = "".join(f"Would create {env['file']}.\n" for env in details["newEnvironments"])
        notes = f"{_settings_table(units)}{planned}{summary}\nRun again with --write to create the files."
        return f"{documents}\n" + "".join(f"# {line}".rstrip() + "\n" for line in notes.splitlines())
    unit_files = {unit["file"] for unit in units}
    created = "".join(f"Created {path}.\n" for path in written if path not in unit_files)
    steps = "".join(f"  {step}\n" for step in _review_steps(units))
    return (
        f"{_settings_table(units)}{created}Wrote {summary}\nNext: review the units, then run `nyl validate`.\n{steps}"
    )


def _is_disabled_anywhere(unit: Mapping[str, Any]) -> bool:
    return any(env["status"] == "disabled" for env in unit["environments"])


def _review_steps(units: Sequence[Mapping[str, Any]]) -> Iterator[str]:
    """Yield the lines of a checklist, with which the user compares the units with their existing CI jobs."""
    environments = {env["name"] for unit in units for env in unit["environments"]}
    # A module belongs to the environment DEFAULT if no other environment was inferred for it.
    if DEFAULT in environments and len(environments) > 1:
        yield f"The environment {DEFAULT} does not wait for staging. If one of its modules is production, delete the"
        yield "generated files, and run `nyl discover -e ENV --write DIR` for that module before the others."
    yield "If your jobs never deploy a module, such as a bootstrap, set its unit's `enabled: false`."
    yield "nyl runs no other step of your jobs, such as a build or a migration."
    if len(units) > 1:
        yield "An environment's units run in parallel, unless nyl detects a remote state or a Terragrunt dependency."
        yield "To run a unit after another, add `dependsOn: [{unit: NAME}]` under its spec."
    has_settings_to_review = any(unit["review"] for unit in units)
    if has_settings_to_review:
        yield "If a value differs by environment, set `values: {size: small}` under every Environment's spec, and write"
        yield "`'{{ values.size }}'` in the unit. The environment's name is `'{{ environment.metadata.name }}'`."


def _settings_table(units: Sequence[Mapping[str, Any]]) -> str:
    """Show each unit's settings by environment, and what the environments were inferred from."""
    rows = []
    environments_by_source = defaultdict(set)
    for unit in units:
        for env in unit["environments"]:
            workspace = [] if env["workspace"] == "default" else [f"workspace {env['workspace']}"]
            settings = ", ".join([*workspace, *env["backendFiles"], *env["varFiles"]])
            rows.append((unit["file"], unit["kind"], env["path"], env["status"], env["name"], settings))
            environments_by_source[env["inferredFrom"]].add(env["name"])
    lines = [
        f"Inferred {', '.join(sorted(names))} from {source}.\n"
        for source, names in environments_by_source.items()
        if source
    ]
    return f"{table(('FILE', 'KIND', 'MODULE', 'STATUS', 'ENVIRONMENT', 'SETTINGS'), rows)}\n{''.join(lines)}"
