"""`nyl validate`: check a project and its units' input files without reading state or contacting a remote.

For example, it reports a reference to an unknown unit, or a glob that matches no file. `validate` has three stages:

1. Check each environment. `ProjectCheck` checks its declarations, and `InputCheck` the files that its units use.
2. Check what the environments share, such as promotion paths, claims, GitHub workflows and policies.
3. Unless the user selected environments, check the rest of the project: preview templates, units that no environment
   selects, and Kubernetes resources.
"""

from collections.abc import Collection, Iterable, Iterator, Sequence
from functools import cached_property

from nyl.core.codes import Code
from nyl.core.diagnostics import Diagnostic, Location, NylError, Severity
from nyl.core.pointers import field_path
from nyl.core.structs import replace
from nyl.engine.model.requests import ValidateRequest
from nyl.engine.model.results import EnvironmentReport, Report, ReportKind
from nyl.engine.model.selectors import select_environments
from nyl.engine.prepare.environments.declaration_checks import filter_warnings, unreadable_warnings
from nyl.engine.prepare.environments.validation import ProjectCheck, kubernetes_errors
from nyl.engine.prepare.repository.content import IF_DELETED, MAIN, CommitContent
from nyl.engine.prepare.repository.workspace import Workspace
from nyl.engine.prepare.repository.worktree_sources import worktree_source_tree
from nyl.engine.prepare.units.declared_claims import claim_problems, declared_claimants
from nyl.engine.prepare.units.input_warnings import check_lfs_inputs
from nyl.engine.prepare.units.selected_inputs import select_inputs
from nyl.engine.prepare.units.units import CheckedUnit, analyzes_sources, declared_inputs
from nyl.engine.rules.advice.enabled_edits import is_always_disabled
from nyl.engine.rules.resources.claim_conflicts import duplicate_errors
from nyl.project.config import ProjectConfig, SecretsProviderKind, unrendered_default_warnings
from nyl.project.loading.discovery import Project
from nyl.project.loading.environments import build_preview
from nyl.project.resources import Environment, EnvironmentSource
from nyl.project.scaffold.needed_workflow import call_errors
from nyl.project.scaffold.tool_check import tool_warnings
from nyl.project.scaffold.workflow_check import github_files, workflow_warnings
from nyl.project.units import RenderedUnit
from nyl.units.inputs import SourceField
from nyl.units.source_tree import SourceTree
lazy from nyl.engine.discovery.missing_units import missing_unit_warnings
lazy from nyl.engine.prepare.environments.policy_validation import policy_problems
lazy from nyl.engine.prepare.environments.preview_templates import template_problems
lazy from nyl.engine.prepare.environments.secrets_checks import secret_requests, sops_warnings
lazy from nyl.engine.trees.validation import preview_errors, shared_object_errors
lazy from nyl.units.admission import requested_variables


def validate(workspace: Workspace, request: ValidateRequest) -> Report:
    """Report all errors and warnings in the working tree or a commit.

    With a selection, a dependency cycle is reported only if a selected environment is part of it or depends on it.
    """
    commit = None if request.at is None else _resolve_commit(workspace, request.at)
    project = workspace.worktree if commit is None else workspace.project_at(commit)
    checks_everything = request.selection.is_empty
    environments: Iterable[Environment] = project.environments.values()
    if not checks_everything:
        environments = select_environments(project.environments, project.groups, request.selection)
    folder = workspace.project_folder if commit is None else workspace.folder_at(commit)
    inputs = InputCheck(workspace, commit)
    check = ProjectCheck(project, folder, workspace.driver_of, lambda: inputs.tree, repository=workspace.repository)

    # This call also stores the checked units in `check.units`, which the later stages read.
    sections = _check_environments(project, environments, check, inputs)
    diagnostics = _shared_diagnostics(workspace, project, folder, check, inputs, commit)
    if project.policies:
        checked = {name: units.values() for name, units in check.units.items()}
        diagnostics += tuple(policy_problems(project, inputs.content, checked, is_complete=checks_everything))
    if not checks_everything:
        return Report(ReportKind.VALIDATE, sections, diagnostics=diagnostics, unit_count=check.unit_count)

    kubernetes_files = workspace.worktree_files if commit is None else workspace.tree_at(commit)
    if project.templates:
        diagnostics += tuple(_template_problems(workspace, project, inputs, commit))
    unit_locations = _locations_of_selected_units(project)
    diagnostics += tuple(_unselected_warnings(project, unit_locations))
    diagnostics += kubernetes_errors(project, workspace.repository, kubernetes_files)
    diagnostics += _target_errors(workspace, project, commit)
    return Report(
        ReportKind.VALIDATE,
        sections,
        diagnostics=diagnostics,
        targets=project.kubernetes.target_names(),
        unit_count=len(unit_locations),
    )


def file_diagnostics(workspace: Workspace, project: Project, files: Collection[str]) -> Iterator[Diagnostic]:
    """Validate the enabled units that `files` declare. `nyl discover` uses this for files that it has yet to write."""
    check = ProjectCheck(project, project.folder, workspace.driver_of)
    inputs = InputCheck(workspace, commit=None)
    units_in_files = set()
    for name, environment in project.environments.items():
        problems = check.add_environment(environment)
        units = [unit for unit in check.units[name].values() if unit.rendered.location.file in files]
        units_in_files |= {(name, unit.name) for unit in units}
        yield from (replace(each, environment=name) for each in problems if (name, each.unit) in units_in_files)
        yield from inputs.diagnostics(environment, units)
    claimants = declared_claimants(project, project.folder, lambda: inputs.tree, workspace.driver_of)
    # If two units have the same claim, the later unit gets the error. That should be the unit in `files`.
    other_files_first = sorted(claimants, key=lambda claimant: (claimant.environment, claimant.name) in units_in_files)
    errors = (error.diagnostic for error in duplicate_errors(other_files_first))
    yield from (error for error in errors if (error.environment, error.unit) in units_in_files)


class InputCheck:
    """Checks that the units' input files exist and can be used, in the working tree or in `commit` if it is given."""

    def __init__(self, workspace: Workspace, commit: str | None) -> None:
        self._workspace = workspace
        self._commit = commit

    @cached_property
    def tree(self) -> SourceTree:
        """The files of the whole repository."""
        if self._commit is None:
            return worktree_source_tree(self._workspace)
        return self.content.source_tree(self._workspace.objects, self._workspace.cache)

    @cached_property
    def content(self) -> CommitContent:
        """The same files as seen from the project's directory."""
        if self._commit is None:
            return CommitContent(self._workspace.repository, "", self._workspace.project_folder, self.tree.entries)
        return self._workspace.content(self._commit)

    def diagnostics(self, environment: Environment, units: Iterable[CheckedUnit]) -> Iterator[Diagnostic]:
        """Report the units' input problems, as warnings if the environment runs from another revision."""
        for unit in units:
            for diagnostic in self._input_problems(unit):
                deploys_other_revision = environment.source != EnvironmentSource()
                severity = Severity.WARNING if deploys_other_revision else diagnostic.severity
                yield replace(diagnostic, environment=environment.name, severity=severity)

    def _input_problems(self, unit: CheckedUnit) -> list[Diagnostic]:
        try:
            return self._check_local_inputs(unit)
        except NylError as error:
            if error.diagnostic.code is Code.SOURCE_INPUT:
                return [unit.located(error).diagnostic]
            return []  # `ProjectCheck` reports the other errors, such as invalid paths and driver failures

    def _check_local_inputs(self, unit: CheckedUnit) -> list[Diagnostic]:
        """Check a unit's files, except those that it takes from another revision or repository. Raises NylError."""
        inputs = declared_inputs(unit)
        # A *source* is a spec field that gives the location of files, and is identified by its JSON pointer, such as
        # `/source`. Files that need no such field have the source `MAIN`, which is the source commit itself.
        local_sources = {MAIN}
        warnings = list[Diagnostic]()
        for source in inputs.sources:
            if source.revision or source.repository or source.repository_ref:
                continue
            if not _may_generate_source(unit.rendered):
                self._check_source_path(source)
            local_sources.add(source.pointer)
            warnings += self._source_warnings(unit, source)
        local_inputs = replace(inputs, files=tuple(files for files in inputs.files if files.source in local_sources))
        if not local_inputs.files:
            return warnings
        content_by_source = dict.fromkeys(local_sources, self.content)
        matched_files = select_inputs(unit, local_inputs, content_by_source, tree_of=lambda _: self.tree)
        return [*warnings, *matched_files.warnings, *check_lfs_inputs(unit, matched_files, self.tree)]

    def _source_warnings(self, unit: CheckedUnit, source: SourceField) -> list[Diagnostic]:
        driver_hook = getattr(unit.driver, "source_warnings", None)
        if driver_hook is None:
            return []
        secrets = requested_variables(unit.rendered.spec, self._workspace.secret_names)
        warnings = driver_hook(unit.rendered.spec, self.tree, self.content.rooted(source.path), secrets)
        return [replace(warning, unit=unit.name, location=unit.rendered.location) for warning in warnings]

    def _check_source_path(self, source: SourceField) -> None:
        path = self.tree.resolve(self.content.rooted(source.path)).path
        entries = self.tree.entries
        # `select_inputs` has more specific errors for a broken symlink (`path is None`) and for submodules.
        if path is None or any(path.startswith(f"{submodule}/") for submodule in entries.submodules):
            return
        if not any(entries.under(path)):
            field = field_path(f"{source.pointer}/path", "spec")
            raise NylError(
                Code.SOURCE_INPUT,
                f"The source path {source.path} was not found in {self.content.description}.",
                f"correct `{field}`, or commit the directory; {IF_DELETED}",
            )


def _check_environments(
    project: Project, environments: Iterable[Environment], check: ProjectCheck, inputs: InputCheck
) -> tuple[EnvironmentReport, ...]:
    """Return a report for each environment, with producers first."""
    problems = {env.name: check.add_environment(env) for env in sorted(environments, key=lambda env: env.name)}
    for name, units in check.units.items():
        problems[name] += tuple(inputs.diagnostics(project.environments[name], units.values()))
        problems[name] += check.warnings(project.environments[name])
    if project.units and not check.unit_count:
        for name in check.units:
            problems[name] += (_selector_warning(project.environments[name]),)
    return tuple(EnvironmentReport(name, diagnostics=problems[name]) for name in check.order())


def _shared_diagnostics(
    workspace: Workspace, project: Project, folder: str, check: ProjectCheck, inputs: InputCheck, commit: str | None
) -> tuple[Diagnostic, ...]:
    """Return the problems in what the environments share. `_check_environments` must have filled `check`."""
    # The workflow checks read `.github` from a directory or from a commit's tree.
    workflow_source = workspace.root if commit is None else workspace.tree_at(commit)
    rendered = [unit.rendered for units in check.units.values() for unit in units.values()]
    claimants = declared_claimants(project, folder, lambda: inputs.tree, workspace.driver_of)
    diagnostics = (
        *check.cycle_errors(),
        *check.promotion_errors(),
        *check.path_warnings(),
        *unrendered_default_warnings(project.config),
        *_unused_secrets_settings(project.config),
        *claim_problems(claimants, check.units.keys()),
        *unreadable_warnings(project, root=workspace.root),
        *filter_warnings(workspace, commit or workspace.head),  # Git filters that may hide declarations
        *workflow_warnings(workflow_source),
        *call_errors(github_files(workflow_source), project),  # a workflow's broken or outdated `github.needs` call
        *tool_warnings(workflow_source, rendered, project),
    )
    diagnostics += _missing_unit_warnings(workspace, project, inputs, rendered)
    if project.config.secrets.uses_sops:
        diagnostics += _sops_warnings(workspace, project, check, commit)
    return diagnostics


def _target_errors(workspace: Workspace, project: Project, commit: str | None) -> tuple[Diagnostic, ...]:
    """Check the Kubernetes objects of the DeploymentTargets, each of which publishes manifests for a cluster.

    Two targets on one cluster must not define the same object. A target that a preview template copies
    (`template_targets`) must not have objects that are forbidden in a preview.
    """
    has_several_targets = len(project.kubernetes.target_names()) > 1
    if has_several_targets or project.template_targets:
        return (*shared_object_errors(workspace, project, commit), *preview_errors(workspace, project, commit))
    return ()


def _locations_of_selected_units(project: Project) -> set[Location]:
    previews = [build_preview(each.name, each.labels, each.spec, each.location) for each in project.templates.values()]
    environments = (*project.environments.values(), *previews)
    return {unit.location for environment in environments for unit in project.selected(environment)}


def _may_generate_source(unit: RenderedUnit) -> bool:
    """Return whether `spec.prepare` can create the unit's directory, as `terragrunt stack generate` does."""
    return bool(unit.spec.get("terragrunt")) and "prepare" in unit.spec


def _resolve_commit(workspace: Workspace, revision: str) -> str:
    # In a partial clone, `exists` lets Git fetch a missing commit, whereas `resolve` may skip the lookup.
    exists = workspace.objects.exists(revision)
    commit = workspace.objects.resolve(revision) if exists else None
    if commit is None:
        raise NylError(
            Code.SOURCE_MISSING,
            f"Commit {revision} was not found in this repository.",
            "specify an existing commit, branch or tag, or run `git fetch` first",
        )
    return commit


def _missing_unit_warnings(
    workspace: Workspace, project: Project, inputs: InputCheck, units: Sequence[RenderedUnit]
) -> tuple[Diagnostic, ...]:
    """Warn about directories that a driver could deploy, such as a Terraform root module, but that have no unit."""
    if not analyzes_sources(units, workspace.driver_of):
        return ()
    return tuple(missing_unit_warnings(workspace, project, inputs.tree, units))


def _unselected_warnings(project: Project, selected: Collection[Location]) -> Iterator[Diagnostic]:
    if not selected:
        return  # each environment already has a warning about its selector
    # The fix suggests no particular environment, because that could be production.
    fix = "add the labels of an environment's `unitSelector` to `metadata.labels`, or set `enabled: false` in `spec`"
    for unit in project.units:
        if unit.location not in selected and not is_always_disabled(project.spec_text(unit)):
            message = f"No environment selects unit {unit.name}."
            yield Diagnostic(Code.SELECTION_EMPTY, message, fix, Severity.WARNING, location=unit.location)


def _selector_warning(environment: Environment) -> Diagnostic:
    labels = ", ".join(f"{key}: {value}" for key, value in environment.match_labels.items())
    message = f"The unitSelector of environment {environment.name} matches no unit."
    fix = f"add `labels: {{{labels}}}` to the `metadata` of its units, or change the selector"
    return Diagnostic(
        Code.SELECTION_EMPTY, message, fix, Severity.WARNING, environment.name, None, environment.location
    )


def _sops_warnings(
    workspace: Workspace, project: Project, check: ProjectCheck, commit: str | None
) -> tuple[Diagnostic, ...]:
    warnings = list[Diagnostic]()
    for name, units in check.units.items():
        warnings += sops_warnings(workspace, project.environments[name], secret_requests(units.values()), commit)
    if project.config.secrets.has_placeholder:  # the file's path includes the environment's name
        return tuple(warnings)
    # The environments share the file, so each mistake is reported once.
    return tuple(dict.fromkeys(replace(warning, environment=None) for warning in warnings))


def _template_problems(
    workspace: Workspace, project: Project, inputs: InputCheck, commit: str | None
) -> Iterator[Diagnostic]:
    """Check each preview template by rendering *samples*, which are previews with made-up names."""

    def check_sample(preview: Environment, units: Iterable[CheckedUnit]) -> Iterator[Diagnostic]:
        yield from inputs.diagnostics(preview, units)
        if project.config.secrets.uses_sops:
            # Skip the secrets whose key includes the sample's name, because a real preview has another name.
            requests = (request for request in secret_requests(units) if preview.name not in request.key)
            yield from sops_warnings(workspace, preview, requests, commit)

    for template in project.templates.values():
        yield from template_problems(workspace, project, template, lambda: inputs.tree, check_inputs=check_sample)


def _unused_secrets_settings(config: ProjectConfig) -> tuple[Diagnostic, ...]:
    secrets = config.secrets
    if secrets.provider is not SecretsProviderKind.ENV or not (secrets.file or secrets.command):
        return ()
    key = "file" if secrets.file else "command"
    message = f"`secrets.{key}` has no effect, because secrets are read from environment variables."
    fix = f'set `provider = "{key}"` in the [secrets] section, or remove `{key}`'
    return (Diagnostic(Code.CONFIG_INVALID, message, fix, Severity.WARNING, location=Location(config.file)),)
