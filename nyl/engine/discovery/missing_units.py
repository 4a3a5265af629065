"""Report the directories that a driver could deploy, but that no unit declares.

Suppose that `live/app` has a Terraform unit, and that someone adds the root module `live/db` without one. A driver's
optional `source_analysis` hook names each unit's directory, and offers a function that searches the repository for more
such directories. `undeclared_directories` runs those searches, and `missing_unit_warnings` reports `live/db`.

A disabled or unselected unit declares its directory too, because someone chose not to deploy it. Rendering every unit
in every environment is slow, so that happens only if the cheaper `_declared_directories` leaves a directory missing.
"""

from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import suppress
from functools import partial
from pathlib import PurePosixPath

from nyl.core.codes import Code
from nyl.core.diagnostics import Diagnostic, Location, NylError, Problems, Severity
from nyl.core.sentences import Sentence, command
from nyl.engine.prepare.derived.sources import AnalyzedSources
from nyl.engine.prepare.repository.workspace import Workspace
from nyl.engine.prepare.units.units import call_driver_hook, is_terraform, source_analysis
from nyl.project.config import FILE_NAME
from nyl.project.loading.discovery import Project
from nyl.project.units import RenderedUnit, UnitDocument
from nyl.units.source_tree import SourceTree

_LEAVE_OUT = "to leave a directory out, set `enabled: false` in its unit"
_Search = Callable[[SourceTree, Callable[[str], bool]], Mapping[str, Location]]
"""A driver's search. It returns the deployable directories for which its second argument, `lacks_unit`, is true."""


class _LazySet:
    """The items of an iterator, which is read only as far as a lookup needs."""

    def __init__(self, items: Iterator[str]) -> None:
        self._unread = items
        self._read: set[str] = set()

    def __contains__(self, item: str) -> bool:
        while item not in self._read:
            next_item = next(self._unread, None)
            if next_item is None:
                return False
            self._read.add(next_item)
        return True


def missing_unit_warnings(
    workspace: Workspace, project: Project, tree: SourceTree, units: Iterable[RenderedUnit]
) -> Iterator[Diagnostic]:
    """Yield one NYL-UNIT-MISSING for all the directories that the drivers of `units` report."""
    analyzed = [unit for unit in units if hasattr(workspace.driver_of(unit), "source_analysis")]
    if missing := undeclared_directories(workspace, project, tree, analyzed):
        yield _warning(missing, can_discover=any(map(is_terraform, analyzed)))


def undeclared_directories(
    workspace: Workspace, project: Project, tree: SourceTree, units: Iterable[RenderedUnit]
) -> dict[str, Location]:
    """Return the directories that the drivers of `units` could deploy, and that have no unit, even a disabled one.

    Each directory has the location to report, such as the file with a module's backend.
    """
    # A driver returns the same function for all of its units, so each search runs once, on behalf of one unit.
    unit_by_search: dict[_Search, RenderedUnit] = {}
    for unit in units:
        analysis = source_analysis(unit, workspace.driver_of(unit))
        if analysis is not None and analysis.undeclared is not None:
            unit_by_search[analysis.undeclared] = unit
    sources = AnalyzedSources(project, tree, workspace.driver_of, workspace)  # resolves a unit's source to a directory
    # Most projects declare every directory in their first environment, so later ones are rendered on demand.
    declared = _LazySet(_declared_directories(workspace, sources))

    def lacks_unit(directory: str) -> bool:
        return directory not in declared and not is_in_other_project(project, tree, directory)

    missing: dict[str, Location] = {}
    for search, unit in unit_by_search.items():
        missing.update(call_driver_hook(unit, what="the undeclared neighbours", ask=partial(search, tree, lacks_unit)))
    if missing:
        # Suppose that one unit deploys `live/dev` in `dev`, and is disabled in `prod`, where it would deploy
        # `live/prod`. `declared` has only `live/dev`, so `live/prod` is removed here.
        for directory in _directories_even_if_disabled(workspace, sources, project.units):
            missing.pop(directory, None)
    return missing


def _warning(missing: Mapping[str, Location], *, can_discover: bool) -> Diagnostic:
    names = ", ".join(directory or "." for directory in sorted(missing))
    cause = "it has no unit" if len(missing) == 1 else "they have no units"
    fix: str = f"declare a unit for each directory; {_LEAVE_OUT}"
    if can_discover:
        fix = Sentence("run ", command("discover", write=True), f"; {_LEAVE_OUT}")
    message = f"nyl does not deploy {names}, because {cause}."
    return Diagnostic(Code.UNIT_MISSING, message, fix, Severity.WARNING, location=missing[min(missing)])


def _declared_directories(workspace: Workspace, sources: AnalyzedSources) -> Iterator[str]:
    """Yield the directories of the enabled units, and then those of the units that are not enabled anywhere."""
    project = sources.project
    enabled_locations = set()
    for environment in project.environments.values():
        ignored_errors = Problems()
        for unit in project.render_adding(environment, ignored_errors).units.values():
            enabled_locations.add(unit.location)
            if (directory := sources.directory(unit)) is not None:
                yield directory
    never_enabled = (each for each in project.units if each.location not in enabled_locations)
    yield from _directories_even_if_disabled(workspace, sources, never_enabled)


def _directories_even_if_disabled(
    workspace: Workspace, sources: AnalyzedSources, documents: Iterable[UnitDocument]
) -> Iterator[str]:
    """Yield each unit's directory in every environment that selects it, or in all environments if none does."""
    project = sources.project
    for document in documents:
        selecting = [each for each in project.environments.values() if each.selects(document.labels)]
        for environment in selecting or project.environments.values():
            with suppress(NylError):  # validation reports an invalid unit once it is enabled
                driver = workspace.kinds.driver(document.api_version, document.kind)
                if hasattr(driver, "source_analysis") and (spec := project.spec_of(document, environment)):
                    yield sources.directory_of(driver.source_analysis(spec).source, document.location)


def is_in_other_project(project: Project, tree: SourceTree, directory: str) -> bool:
    """Return whether the nearest nyl.toml belongs to another project."""
    path = PurePosixPath(directory)
    nearest = next((each for each in (path, *path.parents) if tree.is_file(str(each / FILE_NAME))), None)
    return nearest is not None and nearest != PurePosixPath(project.folder)
