"""Find the work in a pull request's plan that is already pending on its base branch."""

from collections.abc import Callable, Mapping
from contextlib import closing
from functools import cache

from nyl.core.diagnostics import NylError
from nyl.core.structs import replace
from nyl.engine.model.results import Action, EnvironmentReport, Report, UnitReport
from nyl.engine.prepare.environment import PreparedEnvironment, SourceProjects, prepare_environment, render_environment
from nyl.engine.prepare.remotes import SourceRemote
from nyl.engine.prepare.sources import Source
from nyl.engine.prepare.workspace import Workspace
from nyl.engine.rules.execution_key import execution_key
from nyl.project.units import RenderedUnit

_Prepare = Callable[[str, str], PreparedEnvironment]


def with_base_work(workspace: Workspace, report: Report, base: str) -> Report:
    """Set `on_base` for each unit with work whose declaration, files and producers are the same at commit `base`.

    A unit that cannot be compared counts as changed by the pull request, so errors are not reported.
    """
    with closing(SourceProjects(workspace)) as sources:
        prepare = cache(lambda name, commit: _prepare(workspace, sources, name, commit))
        is_same = _comparison(workspace, report, base, prepare)
        return replace(report, environments=tuple(_marked(section, is_same) for section in report.environments))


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


def _comparison(workspace: Workspace, report: Report, base: str, prepare: _Prepare) -> Callable[[str, str], bool]:
    """Return a function of an environment and a unit, which raises NylError if either commit cannot be prepared."""
    planned = {section.environment: section.source for section in report.environments}
    working = {(each.environment, row.unit) for each in report.environments for row in each.units if _has_work(row)}
    proposal = workspace.updated_merge or workspace.head
    has_base = cache(lambda: SourceRemote(workspace).has_commit(base))

    @cache
    def is_same(environment: str, name: str) -> bool:
        commit = planned[environment]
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
        if _inputs(workspace, old, name) != _inputs(workspace, new, name):
            return False
        unit = new.units.get(name)
        if unit is None:
            return True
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


def _inputs(workspace: Workspace, prepared: PreparedEnvironment, name: str) -> object:
    """Return a value that is equal at two commits only if the unit is. It is None for an undeclared unit."""
    unit = prepared.units.get(name)
    if unit is None:
        return None
    # A fingerprint or a rendered chart can depend on any file.
    reads_tree = prepared.contents[name].inputs.fingerprint or hasattr(unit.driver, "complete")
    tree = workspace.objects.resolve(prepared.source.commit, "^{tree}") if reads_tree else None
    key = execution_key(unit.driver, {**unit.rendered.spec, "dependsOn": []}, prepared.inputs[name].record)
    return unit.rendered.kind, unit.rendered.spec, key, tree
