"""Report the directories that `terragrunt run --all` deploys, but that no unit declares."""

import posixpath
from collections.abc import Iterator
from contextlib import suppress
from pathlib import PurePosixPath

from nyl.core.codes import Code
from nyl.core.diagnostics import Diagnostic, Location, NylError, Problems, Severity
from nyl.core.sentences import Sentence, command
from nyl.engine.prepare.terragrunt.sources import TerragruntSources
from nyl.engine.prepare.units import is_terraform
from nyl.engine.prepare.workspace import Workspace
from nyl.project.config import FILE_NAME
from nyl.project.loading.discovery import Project
from nyl.units.source_tree import SourceTree
from nyl.units.terraform.analysis.terragrunt.config import UNIT_FILES
from nyl.units.terraform.analysis.terragrunt.directories import unit_directories
from nyl.units.terraform.analysis.terragrunt.exclusions import needs_no_unit
from nyl.units.terraform.discovery import source_files

_FIX = Sentence("run ", command("discover", write=True), ", delete the directory, or add it to .terragrunt-excludes")


def missing_unit_warnings(workspace: Workspace, project: Project, tree: SourceTree) -> Iterator[Diagnostic]:
    """Yield NYL-UNIT-MISSING for each such directory. A disabled unit counts, because someone chose to disable it."""
    files = source_files(tree)
    configs = {posixpath.dirname(path): path for path in files if posixpath.basename(path) in UNIT_FILES}
    missing = set(configs)
    missing.difference_update(_enabled_directories(workspace, project, tree))
    missing = {directory for directory in missing if not _is_in_other_project(project, tree, directory)}
    # The next two steps evaluate every configuration and render every spec, which most runs can skip.
    if missing:
        missing.intersection_update(unit_directories(tree, files))
    if missing:
        from nyl.engine.discovery.units import existing_units

        with suppress(NylError):  # validation reports a path outside the repository
            missing.difference_update(unit.directory for unit in existing_units(project, tree))
    for directory in sorted(missing):
        if not needs_no_unit(tree, directory):
            message = f"nyl does not deploy the Terragrunt directory {directory or '.'}, because it has no unit."
            yield Diagnostic(Code.UNIT_MISSING, message, _FIX, Severity.WARNING, location=Location(configs[directory]))


def _enabled_directories(workspace: Workspace, project: Project, tree: SourceTree) -> Iterator[str]:
    sources = TerragruntSources(project, tree, workspace)
    for environment in project.environments.values():
        for unit in filter(is_terraform, project.render_adding(environment, Problems()).units.values()):
            with suppress(NylError):
                yield sources.directory(unit)


def _is_in_other_project(project: Project, tree: SourceTree, directory: str) -> bool:
    path = PurePosixPath(directory)
    nearest = next((each for each in (path, *path.parents) if tree.is_file(str(each / FILE_NAME))), None)
    return nearest is not None and nearest != PurePosixPath(project.folder)
