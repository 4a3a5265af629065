"""Find out what a project needs from the workflows that `nyl init --github` and `nyl update github` generate.

For example, a project that deploys `dev` and then `prod`, and has Terraform units, needs jobs for two stages and a
workflow that checks for drift. `project_usage` returns these needs as a `Usage`, from which the workflows are rendered.
"""

from collections.abc import Iterator
from typing import Literal

from nyl.action.setup.deployment_order import DeploymentOrder
from nyl.action.stages.stage_rules import stage_count, unknown_stage_names
from nyl.core.codes import Code
from nyl.core.diagnostics import Diagnostic, Location, NylError, NylErrors
from nyl.core.system import write_atomically
from nyl.core.text import enumerated, suggest
from nyl.engine.prepare.environments.validation import ProjectCheck, environment_producers
from nyl.engine.prepare.repository.workspace import Workspace
from nyl.git.local_refs import known_default_branch
from nyl.git.project_remote import remote_name
from nyl.project.editing.settings import with_setting
from nyl.project.github_settings import GitHubSettings
from nyl.project.loading.discovery import Project
from nyl.project.resources import Environment
from nyl.project.scaffold.existing_workflows import action_commands, generation_options
from nyl.project.scaffold.needed_workflow import needed_workflow
from nyl.project.scaffold.setup_steps import uses_ghcr
from nyl.project.scaffold.workflow_check import github_files
from nyl.project.scaffold.workflow_templates import PREVIEW_ENVIRONMENT, PREVIEW_WORKFLOW, RECONCILE_WORKFLOW, Usage
from nyl.project.units import TERRAFORM_KINDS
from nyl.units.driver import Capability


def project_usage(workspace: Workspace) -> Usage:
    """Return the features that the workflows need for the working tree's project.

    Raises the project's errors first, because the needs of an invalid unit would be missed.
    """
    project = workspace.worktree
    settings = project.config.github
    environments = project.environments
    check = ProjectCheck.of_worktree(workspace)
    problems = [problem for environment in environments.values() for problem in check.add_environment(environment)]
    problems += check.cycle_errors()
    problems += _unknown_environment_problems(project, settings)
    problems += _preview_problems(project, settings)
    if problems:
        raise NylErrors(NylError(each.code, each.message, each.fix, location=each.location) for each in problems)

    units = [unit for selected in check.units.values() for unit in selected.values()]
    # If an environment deploys unmerged code, cache nothing: it could write entries that every deployment unpacks.
    may_cache = settings.cache_providers and not any(map(_runs_unmerged_code, environments.values()))
    return Usage(
        stages=max(1, stage_count(settings.stages, environments, check.dependencies())),
        promotes=bool(project.promotion_paths),
        verifies=any(Capability.VERIFY in unit.driver.capabilities(unit.rendered.spec) for unit in units),
        caches_providers=may_cache and any(unit.rendered.kind in TERRAFORM_KINDS for unit in units),
        release_branches=find_release_branches(workspace),
        previews=preview_workflow_purpose(workspace),
        environments=tuple(sorted(environments)),
        cache_directory=project.config.cache_dir if may_cache else None,
        uses_ghcr=uses_ghcr(project),
        needed=needed_workflow(github_files(workspace.root), project),  # the workflow in `github.needs`
    )


def _unknown_environment_problems(project: Project, settings: GitHubSettings) -> Iterator[Diagnostic]:
    environments = project.environments
    for name in sorted(settings.environments.keys() - environments.keys()):
        message = f"[github.environments.{name}] names no environment of the project."
        fix = f"remove the section, or rename it: {suggest(name, environments, 'environment')}"
        yield Diagnostic(Code.CONFIG_INVALID, message, fix, location=Location(project.config.file))
    for name in unknown_stage_names(settings.stages, environments):
        message = f"`{name}` in `github.stages` names no environment of the project."
        fix = f"remove the name, or correct it: {suggest(name, environments, 'environment')}"
        yield Diagnostic(Code.CONFIG_INVALID, message, fix, location=Location(project.config.file))


def _preview_problems(project: Project, settings: GitHubSettings) -> Iterator[Diagnostic]:
    templates = project.templates
    chosen = settings.preview.template
    location = Location(project.config.file)
    if chosen is not None and chosen not in templates:
        message = f"`github.preview.template` refers to the unknown EnvironmentTemplate {chosen}."
        fix = f"remove the setting, or correct it: {suggest(chosen, templates, 'EnvironmentTemplate')}"
        yield Diagnostic(Code.CONFIG_INVALID, message, fix, location=location)
    if chosen is None and len(templates) > 1:
        message = f"The project has several EnvironmentTemplates: {enumerated(sorted(templates))}."
        fix = f'choose the one for pull requests: add `template = "{min(templates)}"` under [github.preview]'
        yield Diagnostic(Code.CONFIG_INVALID, message, fix, location=location)
    if templates and (declared := project.environments.get(PREVIEW_ENVIRONMENT)):
        message = f"Environment {declared.name} would share its GitHub environment and secrets with every pull request."
        yield Diagnostic(Code.CONFIG_INVALID, message, "rename the Environment", location=declared.location)


def _runs_unmerged_code(environment: Environment) -> bool:
    """Return whether an environment selects a revision or commit that need not be on a protected branch."""
    return environment.allow_unprotected_source and bool(environment.source.revision or environment.source.commit)


def find_release_branches(workspace: Workspace) -> tuple[str, ...]:
    """Return the branches, other than the default one, that an environment follows with `source.revision`.

    A revision may be a tag, whose environment no push would deploy. It therefore counts only if the clone has such a
    branch, or if the workflows already list it.
    """
    repository = workspace.repository
    previous = generation_options(github_files(workspace.root))  # those of the existing workflows
    environments = workspace.worktree.environments.values()
    followed = {environment.source.followed_name for environment in environments}
    names = filter(None, followed - {known_default_branch(repository, previous.branch)})
    prefixes = ("refs/heads/", f"refs/remotes/{remote_name(repository)}/")
    branches = []
    for name in sorted(names):
        if name in previous.release_branches or any(repository.resolve(prefix + name) for prefix in prefixes):
            branches.append(name)
    return tuple(branches)


def preview_workflow_purpose(workspace: Workspace) -> Literal["deploy", "remove"] | None:
    """Return whether the preview workflow deploys previews or only removes them. None means that it is not needed."""
    if workspace.worktree.templates:
        return "deploy"
    # The last EnvironmentTemplate was deleted, but its previews may still exist.
    if (workspace.root / PREVIEW_WORKFLOW).exists():
        return "remove"
    return None


def deployment_order(workspace: Workspace, stages: tuple[str, ...]) -> DeploymentOrder:
    """Return the order of the working tree's environments with these `github.stages`."""
    environments = workspace.worktree.environments
    return DeploymentOrder(stages, environments, environment_producers(workspace), find_release_branches(workspace))


def write_first_stages(workspace: Workspace) -> bool:
    """Before a project first deploys, set `github.stages` if production would otherwise not be deployed last.

    Returns whether it was set. An existing setting is kept, and so is a nyl.toml that is a symlink.
    """
    files = github_files(workspace.root)
    project = workspace.worktree
    # Existing workflows have one job per stage, and fail if there are more stages.
    is_deployed = RECONCILE_WORKFLOW in files or "reconcile" in action_commands(files)
    # If the repository has several projects, its workflows may instead be those of another one.
    if is_deployed or generation_options(files).is_for_another_project(workspace.root, project.folder or "."):
        return False
    order = deployment_order(workspace, project.config.github.stages)
    file = workspace.root / project.config.file
    if not order.early_production() or file.is_symlink():
        return False
    edited = with_setting(file.read_bytes(), "github", order.production_last().setting)
    if edited is None:  # `stages` is already set, or the file's syntax does not allow adding a line
        return False
    write_atomically(file, edited)
    return True
