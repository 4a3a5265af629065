"""Find the work and the warnings in a pull request's plan that its base branch already has."""

from collections.abc import Callable, Mapping
from contextlib import closing, suppress
from functools import cache
from typing import Any

from nyl.core.codes import Code
from nyl.core.diagnostics import Diagnostic, NylError, Problems, Severity
from nyl.core.structs import replace
from nyl.engine.discovery.missing_units import missing_unit_warnings
from nyl.engine.model.results import Action, EnvironmentReport, Report, UnitReport
from nyl.engine.prepare.environment import PreparedEnvironment, SourceProjects, prepare_environment, render_environment
from nyl.engine.prepare.invocation import Invocation
from nyl.engine.prepare.promotions import Promotions
from nyl.engine.prepare.remotes import SourceRemote
from nyl.engine.prepare.secrets_files import SecretsFile
from nyl.engine.prepare.sources import Source
from nyl.engine.prepare.units import CheckedUnit
from nyl.engine.prepare.workspace import Workspace
from nyl.engine.rules.execution_key import execution_key
from nyl.engine.run.own_inputs import own_inputs
from nyl.project.units import RenderedUnit

_Prepare = Callable[[str, str], PreparedEnvironment]


def with_base_work(workspace: Workspace, report: Report, base: str) -> Report:
    """Set `on_base` for each unit with work whose declaration, files and producers are the same at commit `base`.

    Also set it for each warning whose cause is the same there. A unit or a warning that cannot be compared counts as
    the pull request's own, so errors are not reported.
    """
    invocation = Invocation.unrendered(workspace)
    with closing(invocation.sources) as sources:
        prepare = cache(lambda name, commit: _prepare(workspace, sources, name, commit))
        report = _with_base_warnings(workspace, report, base, prepare)
        is_same = _comparison(invocation, report, base, prepare)
        sections = (_with_spec_changes(workspace, _marked(section, is_same), base) for section in report.environments)
        return replace(report, environments=tuple(sections))


def _with_spec_changes(workspace: Workspace, section: EnvironmentReport, base: str) -> EnvironmentReport:
    """Set `spec_changes` for an edit that the units' actions do not show, such as a new deletion policy."""
    proposal = workspace.updated_merge or workspace.head
    if proposal is None or section.source != proposal:
        return section
    has_own_work = any(_has_work(row) and not row.on_base for row in section.units)
    if has_own_work or not (section.state_changes or section.is_new):
        return section
    name = section.environment
    with suppress(NylError):
        if SourceRemote(workspace).has_commit(base):
            return replace(section, spec_changes=_specs(workspace, name, base) != _specs(workspace, name, proposal))
    return replace(section, spec_changes=True)


def _specs(workspace: Workspace, environment: str, commit: str) -> Mapping[str, Mapping[str, Any]]:
    project = workspace.project_at(commit)
    if environment not in project.environments:
        return {}
    return {name: unit.spec for name, unit in project.render(project.environments[environment]).units.items()}


def _with_base_warnings(workspace: Workspace, report: Report, base: str, prepare: _Prepare) -> Report:
    proposal = workspace.updated_merge or workspace.head
    has_base = cache(lambda: SourceRemote(workspace).has_commit(base))
    base_sources = {each.environment: base if each.source == proposal else each.source for each in report.environments}

    @cache
    def base_notices(environment: str) -> tuple[Diagnostic, ...]:
        source = base_sources.get(environment)
        with suppress(NylError):
            if source is not None and environment in workspace.project_at(base).environments:
                return prepare(environment, source).notices
        return ()

    def is_on_base(warning: Diagnostic) -> bool:
        name = warning.environment or ""
        match warning.code:
            case Code.UNIT_MISSING:
                return warning in _missing_unit_warnings(workspace, base)
            case Code.SECRET_ROTATED:
                file = SecretsFile(workspace, name, proposal)
                return not file.current.changed_keys(file.at(base))
            case Code.PROMOTION_NEEDED:
                before = workspace.project_at(base).environments.get(name)
                return before is not None and before.values == workspace.worktree.environments[name].values
            case Code.ENVIRONMENT_UNKNOWN:
                return name not in workspace.project_at(base).environments
        return warning in base_notices(name)

    def marked(problem: Diagnostic) -> Diagnostic:
        with suppress(NylError):
            if problem.severity is Severity.WARNING and has_base():
                return replace(problem, on_base=is_on_base(problem))
        return problem

    sections = tuple(replace(each, diagnostics=tuple(map(marked, each.diagnostics))) for each in report.environments)
    return replace(report, environments=sections, diagnostics=tuple(map(marked, report.diagnostics)))


def _missing_unit_warnings(workspace: Workspace, commit: str) -> list[Diagnostic]:
    project = workspace.project_at(commit)
    renderings = (project.render_adding(environment, Problems()) for environment in project.environments.values())
    units = (unit for rendering in renderings for unit in rendering.units.values())
    tree = workspace.content(commit).source_tree(workspace.objects, workspace.cache)
    return list(missing_unit_warnings(workspace, project, tree, units))


def _marked(section: EnvironmentReport, is_same: Callable[[str, str], bool]) -> EnvironmentReport:
    try:
        units = tuple(
            replace(row, on_base=is_same(section.environment, row.unit)) if _has_work(row) else row
            for row in section.units
        )
    except NylError:
        return section
    return replace(section, units=units)


def _has_work(unit: UnitReport) -> bool:
    return unit.verdict is not Action.NONE or unit.moved_from is not None


def _comparison(invocation: Invocation, report: Report, base: str, prepare: _Prepare) -> Callable[[str, str], bool]:
    """Return a function of an environment and a unit, which raises NylError if either commit cannot be prepared."""
    workspace = invocation.workspace
    planned = {section.environment: section for section in report.environments}
    working = {(each.environment, row.unit) for each in report.environments for row in each.units if _has_work(row)}
    proposal = workspace.updated_merge or workspace.head
    has_base = cache(lambda: SourceRemote(workspace).has_commit(base))

    @cache
    def is_same(environment: str, name: str) -> bool:
        commit = planned[environment].source
        if (
            commit is None
            or not has_base()
            or (before := workspace.project_at(base).environments.get(environment)) is None
        ):
            return False
        declared = workspace.worktree.environments[environment]
        if (before.source, before.state) != (declared.source, declared.state):
            return False
        if commit != proposal:
            return True  # the environment does not follow the base branch, so both deploy the same commit
        old = prepare(environment, base)
        new = prepare(environment, commit)
        if _inputs(old, name) != _inputs(new, name):
            return False
        unit = new.units.get(name)
        if unit is None:
            return True
        if new.contents[name].inputs.fingerprint or hasattr(unit.driver, "complete"):
            values = _fingerprint_values(planned[environment], unit)
            try:
                if _fingerprint(invocation, old, name, values) != _fingerprint(invocation, new, name, values):
                    return False
            except NylError:
                return False  # the environment's other units can still be compared
        local = ((environment, producer) for producer in unit.needs)
        foreign = ((producer.environment or environment, producer.unit) for producer in unit.foreign)
        # A producer without work changes nothing. The plan lists producers first, so their results are cached.
        return all(is_same(*producer) for producer in (*local, *foreign) if producer in working)

    return is_same


def _prepare(workspace: Workspace, sources: SourceProjects, name: str, commit: str) -> PreparedEnvironment:
    project = workspace.project_at(commit)

    def units_of(other: str) -> Mapping[str, RenderedUnit] | None:
        return project.render(project.environments[other]).units if other in project.environments else None

    declared = workspace.worktree.environments[name]
    rendered = render_environment(workspace, declared, Source(commit, is_proposal=True), sources)
    return prepare_environment(workspace, rendered, units_of)


def _inputs(prepared: PreparedEnvironment, name: str) -> object:
    """Return a value that identifies a unit's declaration and files, or None for an undeclared unit."""
    unit = prepared.units.get(name)
    if unit is None:
        return None
    key = execution_key(unit.driver, {**unit.rendered.spec, "dependsOn": []}, prepared.inputs[name].record)
    return unit.rendered.kind, unit.rendered.spec, key


def _fingerprint_values(section: EnvironmentReport, unit: CheckedUnit) -> Mapping[str, Any] | None:
    """Return the reference values with which to evaluate a fingerprint, or None to compare the trees instead."""
    # An evaluation is slow, and with a state, the receipts have already ruled out the unchanged units.
    if not section.is_new or unit.promotions:
        return None
    if not unit.references:
        return {}
    preview = next(row.preview for row in section.units if row.unit == unit.name)
    return preview.fingerprint_values if preview else None


def _fingerprint(
    invocation: Invocation, prepared: PreparedEnvironment, name: str, values: Mapping[str, Any] | None
) -> object:
    """Return a value that identifies a unit's fingerprint or rendered manifests, which can depend on any file."""
    if values is None:
        return invocation.workspace.objects.resolve(prepared.source.commit, "^{tree}")
    with invocation.open_slots() as slots:
        own = own_inputs(invocation, prepared, slots, Promotions())
        spec, inputs = own.evaluate(prepared.units[name], values)
    return spec, inputs.fingerprint
