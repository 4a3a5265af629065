"""Show a reviewer the types that a pull request adds to `routineReplacements`, and the replacements that they exempt.

If a pull request lists `aws_db_instance`, its own merge could replace a database unattended. Its plan therefore warns
about the type, and still shows that unit's routine replacements as destructions.
"""

from collections import defaultdict
from collections.abc import Iterator, Mapping
from contextlib import suppress

from nyl.core.codes import Code
from nyl.core.diagnostics import Diagnostic, NylError, Problems, Severity
from nyl.core.structs import replace
from nyl.core.text import enumerated
from nyl.engine.model.results import Report, UnitReport
from nyl.engine.prepare.remotes import SourceRemote
from nyl.engine.prepare.workspace import Workspace
from nyl.project.loading.discovery import Project
from nyl.project.units import TERRAFORM_KINDS, UnitAddress
from nyl.units.terraform.replacements import ROUTINE_REPLACEMENTS, routine_types, with_routine

_Types = Mapping[UnitAddress, frozenset[str]]


def with_added_types(workspace: Workspace, report: Report, proposal: str, base_branch: str) -> Report:
    """Warn about each added type, in every environment, because a promotion shows no such comparison."""
    listed = _listed_types(workspace.partial_project_at(proposal))
    if not listed:
        return report
    before = _types_on_branch(workspace, base_branch)
    added = {}
    for unit, types in listed.items():
        if new_types := types - before.get(unit, frozenset()):
            added[unit] = new_types
    sections = []
    for section in report.environments:
        name = section.environment
        units = tuple(_unmarked(row) if UnitAddress(row.unit, name) in added else row for row in section.units)
        sections.append(replace(section, units=units))
    return replace(report, environments=tuple(sections), diagnostics=(*report.diagnostics, *_warnings(added)))


def _types_on_branch(workspace: Workspace, branch: str) -> _Types:
    """A base that cannot be read lists no types, so that every replacement is shown as a destruction."""
    ref = f"refs/heads/{branch}"
    with suppress(NylError):
        if tip := SourceRemote(workspace).tips(ref).get(ref):
            return _listed_types(workspace.partial_project_at(tip))
    return {}


def _listed_types(project: Project) -> _Types:
    if not any(unit.kind in TERRAFORM_KINDS for unit in project.units):
        return {}
    listed = {}
    for name, environment in project.environments.items():
        for unit in project.render_adding(environment, Problems()).units.values():
            if unit.kind in TERRAFORM_KINDS and (types := routine_types(unit.spec)):
                listed[UnitAddress(unit.name, name)] = types
    return listed


def _unmarked(row: UnitReport) -> UnitReport:
    """Treat a unit's routine replacements like any other."""
    resources = row.resources or ()
    routine = [f"{change.address} must be replaced" for change in resources if change.routine]
    if not routine:
        return row
    destructions = row.destructions or ()
    return replace(row, resources=with_routine(resources, types=()), destructions=(*destructions, *routine))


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
