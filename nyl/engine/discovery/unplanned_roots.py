"""Report the root modules that a pull request changes, but that nyl does not plan because no enabled unit has them.

Suppose that a pull request edits `live/prod/db`, whose unit is disabled. The change would get a green check and never
be deployed. `unplanned_root_warnings` reports such a *root*, and `deleted_root_warnings` reports a deleted one whose
resources would remain.

Both also check Terragrunt's *stack files*. Each block in a `terragrunt.stack.hcl` *generates* a root's directory, which
is not committed. A unit deploys one such directory, after its `spec.prepare` command has generated it.
"""

import posixpath
from collections import defaultdict
from collections.abc import Collection, Iterator, Mapping, Sequence
from contextlib import suppress
from pathlib import PurePosixPath

from msgspec import Struct

from nyl.core.codes import Code
from nyl.core.diagnostics import Diagnostic, Location, NylError, Problems, Severity
from nyl.core.manual import STACK_FILES
from nyl.core.sentences import Sentence, command
from nyl.core.text import enumerated
from nyl.engine.discovery.changed_files import ChangedFiles
from nyl.engine.discovery.missing_units import is_in_other_project, undeclared_directories
from nyl.engine.prepare.derived.sources import AnalyzedSources
from nyl.engine.prepare.units import is_terraform, source_analysis
from nyl.engine.prepare.workspace import Workspace
from nyl.engine.rules.enabled_edits import enabled_value, enabling_edit, intended_environments
from nyl.project.loading.discovery import Project
from nyl.project.resources import Environment, EnvironmentSource
from nyl.project.templating.units import rendered_unit
from nyl.project.units import RenderedUnit, UnitDocument
from nyl.units.source_tree import SourceTree
from nyl.units.terraform.analysis.terragrunt.directories import STACK_FILE, StackUnit, missing_stack_units, stack_units

_MAX_LISTED = 3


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
    """Yield NYL-ROOT-UNPLANNED for each root or stack file that has changed and lacks an enabled unit.

    `planned_environments` are those of the plan that gets the warnings. Raises the errors of the changed project.
    """
    project = changes.workspace.project_at(changes.commit)
    instances = list(_instances(changes.workspace, project, changes.commit))
    yield from _disabled_root_warnings(project, instances, changes, planned_environments)
    yield from _undeclared_root_warnings(project, instances, changes)
    yield from _stack_warnings(project, instances, changes)


def deleted_root_warnings(changes: ChangedFiles, stateless: Collection[str]) -> Iterator[Diagnostic]:
    """Yield NYL-ROOT-UNPLANNED for each root or stack block that was deleted, unless a plan shows its teardown.

    `stateless` are the environments without nyl's state, which have no teardowns. Raises the project's errors at the
    base and at the pull request's commit.
    """
    removed_block_directories = _removed_block_directories(changes)
    if not changes.deleted_modules and not removed_block_directories:
        return
    workspace = changes.workspace
    old_project = workspace.project_at(changes.base)
    old_instances = list(_instances(workspace, old_project, changes.base))
    old_units = [instance.unit for instance in old_instances]
    # Collect the base's roots, with or without a unit, and find those that the pull request deletes.
    old_roots = {instance.directory for instance in old_instances}
    old_roots.update(undeclared_directories(workspace, old_project, _tree_at(workspace, changes.base), old_units))

    removed_stack_roots = _generated_roots(removed_block_directories, old_roots)
    deleted_roots = (old_roots & changes.deleted_modules) | removed_stack_roots
    # A root needs no warning if a plan shows its teardown or fails, or if its unit now has another directory.
    moved_or_failing = _moved_or_failing_units(changes, deleted=changes.deleted_modules | removed_stack_roots)
    for instance in old_instances:
        has_teardown = instance.is_enabled and instance.environment.name not in stateless
        is_moved_or_failing = (instance.document.name, instance.environment.name) in moved_or_failing
        if has_teardown or is_moved_or_failing:
            deleted_roots.discard(instance.directory)
    for directory in sorted(deleted_roots):
        message = f"This pull request deletes `{directory}`, but nyl plans no teardown for it, so its resources remain."
        fix = "unless the root has moved or its resources should stay, destroy them before you merge"
        yield Diagnostic(Code.ROOT_UNPLANNED, message, fix, Severity.WARNING)


def _generated_roots(block_directories: Collection[str], known_roots: Collection[str]) -> set[str]:
    """Return the roots that stack blocks generate: those known under each block's directory, or else the directory."""
    generated = set[str]()
    for directory in block_directories:
        inside = {root for root in known_roots if PurePosixPath(root).is_relative_to(directory)}
        generated |= inside or {directory}
    return generated


def _moved_or_failing_units(changes: ChangedFiles, deleted: Collection[str]) -> set[tuple[str, str]]:
    """Return (unit, environment) for the pull request's units that need no warning about a `deleted` directory.

    Either the unit's directory exists, so its root has only moved, or the unit is enabled and its plan fails instead.
    """
    workspace = changes.workspace
    project = workspace.project_at(changes.commit)
    units = set[tuple[str, str]]()
    for instance in _instances(workspace, project, changes.commit):
        has_module = instance.directory not in deleted and changes.has_directory(instance.directory)
        if has_module or instance.is_enabled:
            units.add((instance.document.name, instance.environment.name))
    return units


def _instances(workspace: Workspace, project: Project, commit: str) -> Iterator[_Instance]:
    """Yield each unit that deploys a directory, once per environment, even if it is disabled or not selected.

    A unit is yielded for the environments that select it, or for all if none does. It is skipped if its directory is
    in a pinned revision, and not in the commit itself.
    """
    sources = AnalyzedSources.at(workspace, project, commit)
    enabled_by_environment = {
        name: _enabled_units(project, environment) for name, environment in project.environments.items()
    }
    for document in project.units:
        driver = workspace.kinds.driver(document.api_version, document.kind)
        kind = workspace.kinds.find(document.api_version, document.kind)
        if kind is None or not hasattr(driver, "source_analysis"):  # the hook that names a unit's directory
            continue
        selecting = [each for each in project.environments.values() if each.selects(document.labels)]
        for environment in selecting or project.environments.values():
            unit = enabled_by_environment[environment.name].get(document.name) if selecting else None
            # A disabled or unselected unit is not rendered yet.
            if unit is None and (spec := project.spec_of(document, environment)):
                unit = rendered_unit(document, spec, kind)
            if unit is None:
                continue
            analysis = source_analysis(unit, driver)
            directory = sources.directory(unit)
            if analysis is not None and analysis.source.revision is None and directory is not None:
                yield _Instance(document, environment, unit, directory)


def _disabled_root_warnings(
    project: Project,
    instances: Sequence[_Instance],
    changes: ChangedFiles,
    planned_environments: Collection[str],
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


def _undeclared_root_warnings(
    project: Project, instances: Sequence[_Instance], changes: ChangedFiles
) -> Iterator[Diagnostic]:
    """Yield a warning for each changed root that has no unit at all."""
    units = [instance.unit for instance in instances]
    tree = _tree_at(changes.workspace, changes.commit)
    for directory, location in sorted(undeclared_directories(changes.workspace, project, tree, units).items()):
        if changes.in_directory(directory):
            yield _undeclared_warning(directory, location, can_discover=any(map(is_terraform, units)))


def _undeclared_warning(directory: str, location: Location, *, can_discover: bool) -> Diagnostic:
    fix: str = "to plan it, declare a unit for the directory"
    if can_discover:
        fix = Sentence("to plan it, run ", command("discover", write=True))
    return _unplanned_root_warning(directory, "it has no unit", fix, location)


def _stack_warnings(project: Project, instances: Sequence[_Instance], changes: ChangedFiles) -> Iterator[Diagnostic]:
    """Yield a warning for each changed stack file that has a block which no unit generates."""
    changed = _changed_stack_files(project, changes)
    if not changed:
        return
    blocks = _stack_blocks(project, changes.workspace, changes.commit)
    for path in sorted(changed):
        missing = missing_stack_units(blocks, path, set(_generating_directories(instances, path, changes)))
        if missing:
            names = enumerated([f"`{each or '.'}`" for each in missing], _MAX_LISTED)
            message = f"This pull request changes `{path}`, but nyl does not plan {names}, which no unit generates."
            fix = f"enable a unit for each block, with this file in its `spec.files`; see {STACK_FILES}"
            yield Diagnostic(Code.ROOT_UNPLANNED, message, fix, Severity.WARNING, location=Location(path))


def _generating_directories(instances: Sequence[_Instance], stack_file: str, changes: ChangedFiles) -> Iterator[str]:
    """Yield the directories of the enabled units that have a `spec.prepare`, and the stack file as a changed input."""
    for each in instances:
        if not each.is_enabled or "prepare" not in each.unit.spec:
            continue
        with suppress(NylError):  # its plan reports the error
            if stack_file in changes.of_unit(each.unit):
                yield each.directory


def _removed_block_directories(changes: ChangedFiles) -> set[str]:
    """Return the directories of the stack blocks that the pull request removes."""
    if not changes.named(STACK_FILE):
        return set()
    workspace = changes.workspace
    project = workspace.project_at(changes.commit)
    changed = _changed_stack_files(project, changes)
    new_directories = [PurePosixPath(block.directory) for block in _stack_blocks(project, workspace, changes.commit)]
    removed = set()
    for block in _stack_blocks(project, workspace, changes.base):
        old_directory = PurePosixPath(block.directory)
        # For a block such as a remote stack, nyl knows only a parent of the directory, so nested paths match too.
        may_remain = any(
            each.is_relative_to(old_directory) or old_directory.is_relative_to(each) for each in new_directories
        )
        if changed.intersection(block.stack_files) and not may_remain:
            removed.add(block.directory)
    return removed


def _stack_blocks(project: Project, workspace: Workspace, commit: str) -> list[StackUnit]:
    """Return the blocks of a commit's stack files, without those of other projects."""
    tree = _tree_at(workspace, commit)
    files = [path for path, _ in workspace.listing(commit).ending_with([STACK_FILE])]
    blocks = stack_units(tree, files)
    return [each for each in blocks if not is_in_other_project(project, tree, posixpath.dirname(each.stack_files[0]))]


def _changed_stack_files(project: Project, changes: ChangedFiles) -> set[str]:
    """Return the changed stack files, except those read by a unit, such as a Command, that may deploy every block."""
    changed = changes.named(STACK_FILE)
    if not changed:
        return changed
    for environment in project.environments.values():
        for unit in _enabled_units(project, environment).values():
            # A Terraform unit deploys at most one of the file's blocks, so the others must still be checked.
            if is_terraform(unit):
                continue
            with suppress(NylError):  # its plan reports the error
                changed -= changes.of_unit(unit)
    return changed


def _unplanned_root_warning(directory: str, cause: str, fix: str, location: Location) -> Diagnostic:
    message = f"This pull request changes `{directory or '.'}`, but nyl does not plan it, because {cause}."
    return Diagnostic(Code.ROOT_UNPLANNED, message, fix, Severity.WARNING, location=location)


def _enabled_units(project: Project, environment: Environment) -> Mapping[str, RenderedUnit]:
    """Return an environment's enabled units, without those that fail to render."""
    return project.render_adding(environment, Problems()).units


def _tree_at(workspace: Workspace, commit: str) -> SourceTree:
    return workspace.content(commit).source_tree(workspace.objects, workspace.cache)
