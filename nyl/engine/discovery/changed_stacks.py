"""Find the blocks of Terragrunt's stack files that a pull request changes or removes.

Suppose that the *stack file* `live/dev/terragrunt.stack.hcl` has the block `unit "vpc" { path = "vpc" ... }`.
Terragrunt generates the root module `live/dev/.terragrunt-stack/vpc` from it, which is not committed. nyl plans that
directory only if one of its own units deploys it, and runs Terragrunt in `spec.prepare` to create it.
"""

import posixpath
from collections.abc import Iterator, Sequence
from contextlib import suppress
from pathlib import PurePosixPath

from nyl.core.codes import Code
from nyl.core.diagnostics import Diagnostic, Location, NylError, Problems, Severity
from nyl.core.manual import STACK_FILES
from nyl.core.text import enumerated
from nyl.engine.discovery.changed_files import ChangedFiles
from nyl.engine.discovery.missing_units import is_in_other_project
from nyl.engine.prepare.units.units import is_terraform
from nyl.project.loading.discovery import Project
from nyl.project.units import RenderedUnit
from nyl.units.terraform.analysis.terragrunt.directories import STACK_FILE, StackUnit, missing_stack_units, stack_units

_MAX_LISTED = 3
_UnitWithDirectory = tuple[RenderedUnit, str]


def changed_stack_warnings(
    project: Project, enabled_units: Sequence[_UnitWithDirectory], changes: ChangedFiles
) -> Iterator[Diagnostic]:
    """Yield a warning for each changed stack file that has a block which no unit deploys."""
    changed = _stack_files_to_check(project, changes)
    if not changed:
        return
    blocks = _stack_blocks(project, changes, changes.commit)
    for path in sorted(changed):
        missing = missing_stack_units(blocks, path, set(_deployed_directories(enabled_units, path, changes)))
        if missing:
            names = enumerated([f"`{each or '.'}`" for each in missing], _MAX_LISTED)
            message = f"This pull request changes `{path}`, but nyl does not plan {names}, which no unit generates."
            fix = f"enable a unit for each block, with this file in its `spec.files`; see {STACK_FILES}"
            yield Diagnostic(Code.ROOT_UNPLANNED, message, fix, Severity.WARNING, location=Location(path))


def _deployed_directories(units: Sequence[_UnitWithDirectory], stack_file: str, changes: ChangedFiles) -> Iterator[str]:
    """Yield the directories of the units that have a `spec.prepare`, and the stack file as a changed input."""
    for unit, directory in units:
        if "prepare" not in unit.spec:
            continue
        with suppress(NylError):  # its plan reports the error
            if stack_file in changes.of_unit(unit):
                yield directory


def removed_block_directories(changes: ChangedFiles) -> set[str]:
    """Return the directories of the stack blocks that the pull request removes."""
    if not changes.named(STACK_FILE):
        return set()
    project = changes.workspace.project_at(changes.commit)
    changed = _stack_files_to_check(project, changes)
    new_directories = [PurePosixPath(block.directory) for block in _stack_blocks(project, changes, changes.commit)]
    removed = set()
    for block in _stack_blocks(project, changes, changes.base):
        old_directory = PurePosixPath(block.directory)
        # For a remote stack, nyl knows only a parent, such as `.terragrunt-stack/eu` for `.terragrunt-stack/eu/vpc`.
        # A block may therefore remain if either path contains the other.
        may_remain = any(
            each.is_relative_to(old_directory) or old_directory.is_relative_to(each) for each in new_directories
        )
        if changed.intersection(block.stack_files) and not may_remain:
            removed.add(block.directory)
    return removed


def _stack_blocks(project: Project, changes: ChangedFiles, commit: str) -> list[StackUnit]:
    """Return the blocks of a commit's stack files, without those of other projects."""
    tree = changes.tree_at(commit)
    files = [path for path, _ in changes.workspace.listing(commit).ending_with([STACK_FILE])]
    blocks = stack_units(tree, files)
    return [each for each in blocks if not is_in_other_project(project, tree, posixpath.dirname(each.stack_files[0]))]


def _stack_files_to_check(project: Project, changes: ChangedFiles) -> set[str]:
    """Return the changed stack files, except those that a non-Terraform unit reads: it may deploy every block."""
    changed = changes.named(STACK_FILE)
    if not changed:
        return changed
    for environment in project.environments.values():
        valid_units = project.render_adding(environment, Problems()).units  # discards the errors of the others
        for unit in valid_units.values():
            if is_terraform(unit):
                continue  # It deploys at most one of the file's blocks, so the others must still be checked.
            with suppress(NylError):  # its plan reports the error
                changed -= changes.of_unit(unit)
    return changed
