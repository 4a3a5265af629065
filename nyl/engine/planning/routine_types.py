"""Show a reviewer the types that a pull request adds to `routineReplacements`, and the replacements that they exempt.

If a pull request lists `aws_db_instance`, its own merge could replace a database unattended. Its plan therefore warns
about the type, and still shows the replacements of that unit's listed types as destructions.
"""

from collections import defaultdict
from collections.abc import Iterator, Mapping
from contextlib import suppress
from typing import Any

from nyl.core.codes import Code
from nyl.core.diagnostics import Diagnostic, NylError, Problems, Severity
from nyl.core.structs import replace
from nyl.core.text import enumerated
from nyl.engine.model.results import Report, UnitReport
from nyl.engine.model.traits import traits_of
from nyl.engine.prepare.repository.remotes import SourceRemote
from nyl.engine.prepare.repository.workspace import Workspace
from nyl.project.loading.discovery import Project
from nyl.project.units import UnitAddress
from nyl.units.terraform.replacements import (
    ROUTINE_REPLACEMENTS,
    default_routine_types,
    replaces,
    routine_types,
    with_routine,
)

_Types = Mapping[UnitAddress, frozenset[str]]
_Specs = Mapping[UnitAddress, Mapping[str, Any]]


def with_added_types(workspace: Workspace, report: Report, proposal: str, base_branch: str) -> Report:
    """Warn about each added type, in every environment, because a promotion shows no such comparison."""
    specs = _terraform_specs(workspace.partial_project_at(proposal))
    listed = {unit: routine_types(spec) - default_routine_types(spec) for unit, spec in specs.items()}
    if not any(listed.values()):
        return report
    before = {unit: routine_types(spec) for unit, spec in _specs_on_branch(workspace, base_branch).items()}
    added = {}
    for unit, types in listed.items():
        if new_types := types - before.get(unit, frozenset()):
            added[unit] = new_types
    sections = []
    for section in report.environments:
        rows = []
        for row in section.units:
            unit = UnitAddress(row.unit, section.environment)
            rows.append(_unmarked(row, default_routine_types(specs[unit])) if unit in added else row)
        sections.append(replace(section, units=tuple(rows)))
    return replace(report, environments=tuple(sections), diagnostics=(*report.diagnostics, *_warnings(added)))


def _specs_on_branch(workspace: Workspace, branch: str) -> _Specs:
    """A base that cannot be read lists no types, so that every listed type counts as added."""
    ref = f"refs/heads/{branch}"
    with suppress(NylError):
        if tip := SourceRemote(workspace).tips(ref).get(ref):
            return _terraform_specs(workspace.partial_project_at(tip))
    return {}


def _terraform_specs(project: Project) -> _Specs:
    if not any(traits_of(unit).has_terraform_plan for unit in project.units):
        return {}
    specs = {}
    for name, environment in project.environments.items():
        for unit in project.render_adding(environment, Problems()).units.values():
            if traits_of(unit).has_terraform_plan:
                specs[UnitAddress(unit.name, name)] = unit.spec
    return specs


def _unmarked(row: UnitReport, defaults: frozenset[str]) -> UnitReport:
    """Treat a unit's routine replacements like any other, except those of the default types."""
    resources = row.resources or ()
    listed = [change for change in resources if change.routine and not replaces(change, defaults)]
    if not listed:
        return row
    destructions = (*(row.destructions or ()), *(f"{change.address} must be replaced" for change in listed))
    return replace(row, resources=with_routine(resources, defaults), destructions=destructions)


def _warnings(added: _Types) -> Iterator[Diagnostic]:
    """Yield one warning per unit, for all environments in which it gets the same types."""
    environments = defaultdict[tuple[str, frozenset[str]], list[str]](list)
    for address, types in added.items():
        environments[address.unit, types].append(str(address.environment))
    for (unit, types), names in environments.items():
        listed = enumerated((f"`{each}`" for each in sorted(types)), len(types))
        yield Diagnostic(
            Code.ROUTINE_REPLACEMENTS_ADDED,
            f"This change adds {listed} to `{ROUTINE_REPLACEMENTS}` of unit {unit} in {enumerated(sorted(names))}. "
            "From this merge on, nyl replaces such resources without waiting for a review.",
            "check that they contain no data; otherwise remove the type",
            Severity.WARNING,
            unit=unit,
        )
