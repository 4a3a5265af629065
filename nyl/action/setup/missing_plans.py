"""Warn about the parts of a project that the generated workflows cannot plan."""

from collections.abc import Iterator

from nyl.core.codes import Code
from nyl.core.diagnostics import Diagnostic, Location, Problems, Severity
from nyl.core.manual import TREE_DIFFS
from nyl.core.text import enumerated
from nyl.engine.rules.advice.enabled_edits import enabled_value, enabling_edit, intended_environments
from nyl.project.loading.discovery import Project
from nyl.project.units import PUBLICATION_KIND


def has_enabled_unit(project: Project) -> bool:
    """Return whether any environment has a unit to plan."""
    return any(project.render_adding(each, Problems()).units for each in project.environments.values())


def missing_plan_warnings(project: Project) -> Iterator[Diagnostic]:
    """Warn about targets in a project without a publication unit, and about a project without an enabled unit."""
    targets = project.kubernetes.target_names()
    if targets and not any(unit.kind == PUBLICATION_KIND for unit in project.units):
        yield _warning(
            f"The workflows do not plan or publish the manifests of {enumerated(targets)}, because the project has no "
            f"{PUBLICATION_KIND} unit.",
            f"run `nyl diff-tree` in a separate workflow; see {TREE_DIFFS}",
        )
    if has_enabled_unit(project):
        return
    selected = [unit for environment in project.environments.values() for unit in project.selected(environment)]
    if selected:
        unit = selected[0]
        value = enabled_value(project.spec_text(unit))
        selecting = [name for name, environment in project.environments.items() if environment.selects(unit.labels)]
        edit = enabling_edit(value, intended_environments(value, "", selecting))
        yield _warning(
            "Pull requests will have no plan, because every unit is disabled.",
            f"complete the spec of {unit.name}, following any comments in its file, then {edit}",
            unit.location,
        )
    elif project.units or not targets:
        yield _warning(
            "Pull requests will have no plan, because no environment has a unit.",
            "add an environment that selects a unit with `nyl create`, or run `nyl discover --write`",
            Location(project.config.file),
        )


def _warning(message: str, fix: str, location: Location | None = None) -> Diagnostic:
    return Diagnostic(Code.SELECTION_EMPTY, message, fix, Severity.WARNING, location=location)
