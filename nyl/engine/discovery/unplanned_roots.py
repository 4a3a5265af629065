"""Report the root modules that a pull request changes, but that nyl does not plan because no enabled unit has them.

Suppose that a pull request edits `live/prod/db`, whose unit is disabled. The change would get a green check and never
be deployed. `unplanned_root_warnings` reports it. `deleted_root_warnings` reports a deletion that leaves resources.

A *module* is any directory with configuration files. A *root* is a directory that a unit deploys or could deploy. A
*stack block*, such as `unit "vpc"` in `terragrunt.stack.hcl`, generates a root, such as `.terragrunt-stack/vpc`.
"""

from collections import defaultdict
from collections.abc import Collection, Iterator, Sequence
from contextlib import suppress
from pathlib import PurePosixPath

from msgspec import Struct

from nyl.core.codes import Code
from nyl.core.diagnostics import Diagnostic, Location, NylError, Problems, Severity
from nyl.core.sentences import Sentence, command
from nyl.core.text import enumerated
from nyl.engine.discovery.changed_files import ChangedFiles
from nyl.engine.discovery.changed_stacks import changed_stack_warnings, removed_block_directories
from nyl.engine.discovery.missing_units import undeclared_directories
from nyl.engine.prepare.derived.sources import AnalyzedSources
from nyl.engine.prepare.repository.workspace import Workspace
from nyl.engine.prepare.units.units import is_terraform, source_analysis
from nyl.engine.rules.advice.enabled_edits import enabled_value, enabling_edit, intended_environments
from nyl.project.loading.discovery import Project
from nyl.project.resources import Environment, EnvironmentSource
from nyl.project.templating.units import rendered_unit
from nyl.project.units import RenderedUnit, UnitDocument


class _Instance(Struct, frozen=True):
    """A unit as it renders in one environment, whether or not it is enabled there."""

    document: UnitDocument
    environment: Environment
    unit: RenderedUnit
    directory: str

    @property
    def is_selected(self) -> bool:
        return self.environment.selects(self.document.labels)

    @property
    def is_enabled(self) -> bool:
        """Whether the environment selects the unit and its spec enables it, so that plans include it."""
        return self.is_selected and self.unit.enabled


def unplanned_root_warnings(changes: ChangedFiles, planned_environments: Collection[str]) -> Iterator[Diagnostic]:
    """Yield NYL-ROOT-UNPLANNED for each changed root or Terragrunt stack file that lacks an enabled unit.

    `planned_environments` are those of the plan that gets the warnings. Raises the errors of the changed project.
    """
    project = changes.workspace.project_at(changes.commit)
    instances = list(_instances(changes.workspace, project, changes.commit))
    yield from _disabled_root_warnings(project, instances, changes, planned_environments)
    yield from _root_without_unit_warnings(project, instances, changes)
    enabled_units = [(each.unit, each.directory) for each in instances if each.is_enabled]
    yield from changed_stack_warnings(project, enabled_units, changes)


def deleted_root_warnings(changes: ChangedFiles, stateless: Collection[str]) -> Iterator[Diagnostic]:
    """Yield NYL-ROOT-UNPLANNED for each deleted root or Terragrunt stack block, unless a plan shows its teardown.

    `stateless` are the environments without nyl's state, which have no teardowns. Raises the project's errors at the
    base and at the pull request's commit.
    """
    removed_block_dirs = removed_block_directories(changes)
    if not changes.deleted_modules and not removed_block_dirs:
        return
    workspace = changes.workspace
    old_project = workspace.project_at(changes.base)
    old_instances = list(_instances(workspace, old_project, changes.base))
    old_units = [instance.unit for instance in old_instances]
    old_roots = {instance.directory for instance in old_instances}
    old_roots.update(undeclared_directories(workspace, old_project, changes.tree_at(changes.base), old_units))
    deleted_roots = (old_roots & changes.deleted_modules) | _roots_of_blocks(removed_block_dirs, old_roots)
    new_project = workspace.project_at(changes.commit)
    new_instances = list(_instances(workspace, new_project, changes.commit))

    def is_planned_or_moved(old: _Instance) -> bool:
        if old.is_enabled and old.environment.name not in stateless:
            return True  # the environment's plan shows what happens to the unit
        for new in new_instances:
            if new.document.name != old.document.name or new.environment.name != old.environment.name:
                continue
            if new.is_enabled:
                return True  # either the root has moved, or the unit's plan fails because the directory is missing
            # The unit may now point to a deleted module that was not a root before, so check both sets.
            is_deleted = new.directory in deleted_roots or new.directory in changes.deleted_modules
            if not is_deleted and changes.has_directory(new.directory):
                return True  # the root has only moved
        return False

    deleted_instances = [old for old in old_instances if old.directory in deleted_roots]
    planned_or_moved_roots = {old.directory for old in deleted_instances if is_planned_or_moved(old)}
    for directory in sorted(deleted_roots - planned_or_moved_roots):
        message = f"This pull request deletes `{directory}`, but nyl plans no teardown for it, so its resources remain."
        fix = "unless the root has moved or its resources should stay, destroy them before you merge"
        yield Diagnostic(Code.ROOT_UNPLANNED, message, fix, Severity.WARNING)


def _roots_of_blocks(block_directories: Collection[str], known_roots: Collection[str]) -> set[str]:
    """Return the known roots under each stack block's directory, or the directory itself if it has none."""
    roots = set[str]()
    for directory in block_directories:
        inside = {root for root in known_roots if PurePosixPath(root).is_relative_to(directory)}
        roots |= inside or {directory}
    return roots


def _instances(workspace: Workspace, project: Project, commit: str) -> Iterator[_Instance]:
    """Yield each unit that deploys a directory, once per environment, even if it is disabled or not selected.

    A unit is yielded for the environments that select it, or for all if none does. It is skipped if its directory is
    in a pinned revision, and not in the commit itself.
    """
    sources = AnalyzedSources.at(workspace, project, commit)
    enabled_by_environment = {
        name: project.render_adding(environment, Problems()).units  # This omits the units that fail to render.
        for name, environment in project.environments.items()
    }
    for document in project.units:
        driver = workspace.kinds.driver(document.api_version, document.kind)
        kind = workspace.kinds.find(document.api_version, document.kind)
        if kind is None or not hasattr(driver, "source_analysis"):  # the hook that names a unit's directory
            continue
        selecting = [each for each in project.environments.values() if each.selects(document.labels)]
        environments = selecting or list(project.environments.values())
        for environment in environments:
            unit = enabled_by_environment[environment.name].get(document.name) if selecting else None
            # If the unit is disabled or not selected, `enabled_by_environment` lacks it, so render it now.
            if unit is None and (spec := project.spec_of(document, environment)):
                unit = rendered_unit(document, spec, kind)
            if unit is None:
                continue  # Its spec is empty or invalid.
            analysis = source_analysis(unit, driver)
            directory = sources.directory(unit)
            if analysis is not None and analysis.source.revision is None and directory is not None:
                yield _Instance(document, environment, unit, directory)


def _disabled_root_warnings(
    project: Project, instances: Sequence[_Instance], changes: ChangedFiles, planned_environments: Collection[str]
) -> Iterator[Diagnostic]:
    """Yield a warning for each disabled unit whose root still exists and has changes that no plan covers."""
    by_directory = defaultdict[str, list[_Instance]](list)
    for instance in instances:
        by_directory[instance.directory].append(instance)
    for directory in filter(changes.has_directory, sorted(by_directory.keys() - changes.deleted_modules)):
        by_declaration = defaultdict[Location, list[_Instance]](list)
        for instance in _with_unplanned_changes(by_directory[directory], changes):
            by_declaration[instance.document.location].append(instance)
        for unit_instances in by_declaration.values():
            yield from _disabled_unit_warnings(project, unit_instances, planned_environments)


def _with_unplanned_changes(instances: Sequence[_Instance], changes: ChangedFiles) -> Iterator[_Instance]:
    """Yield the disabled units of one directory that have a changed file which its enabled units do not read.

    Suppose that a root is enabled in `dev` and disabled in `prod`. The plan of `dev` covers an edit to `main.tf`, and
    the root may not be meant for `prod` at all. No plan covers an edit to `prod.tfvars`, so that yields the unit.
    """
    enabled = [each for each in instances if each.is_enabled]
    for instance in (each for each in instances if not each.is_enabled):
        try:
            changed = changes.of_unit(instance.unit)
        except NylError:
            # An input is missing, such as `prod.tfvars`. That is normal if the root is only for other environments.
            changed = set() if enabled else changes.in_directory(instance.directory)
        for other in enabled:
            if not changed:
                break
            with suppress(NylError):  # its plan reports the error
                changed -= changes.of_unit(other.unit)
        if changed:
            yield instance


def _disabled_unit_warnings(
    project: Project, group: Sequence[_Instance], planned_environments: Collection[str]
) -> Iterator[Diagnostic]:
    """Yield at most one warning for `group`, which is one unit and directory in the environments that disable it."""
    first = group[0]
    document = first.document
    enabled_text = enabled_value(project.spec_text(document))
    # Prefer the environments that appear in `spec.enabled` or the path, so that the fix does not enable `live/prod`
    # in `dev`.
    environments = intended_environments(enabled_text, first.directory, sorted(each.environment.name for each in group))
    if all(_has_separate_plan(project, name, planned_environments) for name in environments):
        return
    edits = []
    if not first.is_selected:
        labels = project.environments[environments[0]].match_labels
        entries = ", ".join(f'{key}: "{label}"' for key, label in labels.items())
        edits.append(f"add `{{{entries}}}` to `metadata.labels`")
    if not first.unit.enabled:
        edits.append(enabling_edit(enabled_text, environments))
    cause = f"unit {document.name} is not enabled in {enumerated(environments)}"
    fix = f"to plan it, check the unit's settings in `{document.location.file}`, then {' and '.join(edits)}"
    yield _unplanned_root_warning(first.directory, cause, fix, document.location)


def _has_separate_plan(project: Project, environment: str, planned_environments: Collection[str]) -> bool:
    """Return whether another CI job plans the environment, and so puts the warning into its own comment."""
    runs_checked_out_commit = project.environments[environment].source == EnvironmentSource()  # no `spec.source`
    return project.config.github.separate_plans and runs_checked_out_commit and environment not in planned_environments


def _root_without_unit_warnings(
    project: Project, instances: Sequence[_Instance], changes: ChangedFiles
) -> Iterator[Diagnostic]:
    units = [instance.unit for instance in instances]
    tree = changes.tree_at(changes.commit)
    for directory, location in sorted(undeclared_directories(changes.workspace, project, tree, units).items()):
        if changes.in_directory(directory):
            yield _undeclared_warning(directory, location, can_discover=any(map(is_terraform, units)))


def _undeclared_warning(directory: str, location: Location, *, can_discover: bool) -> Diagnostic:
    fix: str = "to plan it, declare a unit for the directory"
    if can_discover:
        fix = Sentence("to plan it, run ", command("discover", write=True))
    return _unplanned_root_warning(directory, "it has no unit", fix, location)


def _unplanned_root_warning(directory: str, cause: str, fix: str, location: Location) -> Diagnostic:
    message = f"This pull request changes `{directory or '.'}`, but nyl does not plan it, because {cause}."
    return Diagnostic(Code.ROOT_UNPLANNED, message, fix, Severity.WARNING, location=location)
