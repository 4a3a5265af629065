"""Check a project's schemas, templates, references and cycles without reading state."""

from collections.abc import Callable, Iterable, Mapping

from nyl.core.diagnostics import Diagnostic, NylError, Problems
from nyl.engine.context.content import rooted
from nyl.engine.model.graph import cycle_of, dependency_order
from nyl.engine.model.references import collect_cycles
from nyl.engine.prepare.driver_calls import declared_inputs, expand_units
from nyl.engine.prepare.path_checks import path_errors, source_errors
from nyl.engine.prepare.preflight import CheckedUnit, KnownUnits, ReferenceScope, check_units, environment_dependencies
from nyl.project.loading.discovery import Project
from nyl.project.resources import Environment
from nyl.project.templating.units import Rendering
from nyl.project.units import RenderedUnit
from nyl.units.completion import Expansion
from nyl.units.driver import Driver

DriverOf = Callable[[RenderedUnit], Driver]


def problems_of(project: Project, folder: str, driver_of: DriverOf) -> tuple[Diagnostic, ...]:
    """Return all errors in a project. `folder` is its directory in the repository."""
    check = ProjectCheck(project, folder, driver_of)
    environments = [project.environments[name] for name in sorted(project.environments)]
    return (
        tuple(problem for env in environments for problem in check.problems(env)) + check.cycle() + check.promotions()
    )


class ProjectCheck:
    """Checks environments individually, then the dependencies between them."""

    def __init__(self, project: Project, folder: str, driver_of: DriverOf) -> None:
        self._project = project
        self._folder = folder
        self._driver_of = driver_of
        self._renderings: dict[str, tuple[Rendering, Problems]] = {}
        self._expansions: dict[str, Mapping[str, Expansion]] = {}
        self.units: dict[str, Mapping[str, CheckedUnit]] = {}
        """The units of each checked environment."""
        self._needs: dict[str, frozenset[str]] = {}

    def problems(self, environment: Environment) -> tuple[Diagnostic, ...]:
        """Return an environment's rendering errors and the errors in its rendered units."""
        problems = Problems()
        _, rendering_problems = self._rendering(environment)
        units = self.units[environment.name] = self._check_units(environment, problems)
        self._check_paths(units.values(), problems)
        for error in source_errors(self._project, environment):
            problems.add(error)
        self._needs[environment.name] = _needed(environment, units)
        return (*rendering_problems.diagnostics, *problems.diagnostics)

    def warnings(self, environment: Environment) -> tuple[Diagnostic, ...]:
        """Return an environment's template warnings."""
        return self._rendering(environment)[0].warnings

    def _check_units(self, environment: Environment, problems: Problems) -> Mapping[str, CheckedUnit]:
        rendering, _ = self._rendering(environment)
        return check_units(
            environment,
            rendering.units,
            self._driver_of,
            ReferenceScope(
                self._others,
                self._project.environments,
                rendering.broken,
                self._project.unreadable_named,
                self._project.promotion_paths,
            ),
            problems,
            self._expansions[environment.name],
        )

    def _check_paths(self, units: Iterable[CheckedUnit], problems: Problems) -> None:
        for unit in units:
            try:
                inputs = declared_inputs(unit)
                remote = {source.pointer for source in inputs.sources if source.repository or source.repository_ref}
                for files in inputs.files:
                    for glob in files.globs:
                        rooted("" if files.source in remote else self._folder, glob)
            except NylError as error:
                problems.add(unit.located(error))

    @property
    def unit_count(self) -> int:
        """The number of unit declarations that the checked environments select."""
        project = self._project
        return len({unit.location for name in self._needs for unit in project.selected(project.environments[name])})

    def order(self) -> tuple[str, ...]:
        """Return the checked environments with producers first, or in check order if they form a cycle."""
        return tuple(self._needs) if cycle_of(self._needs) else dependency_order(self._needs)

    def cycle(self) -> tuple[Diagnostic, ...]:
        """Return NYL-DEPENDENCY-CYCLE if a checked environment is part of a cycle or depends on one."""
        problems = Problems()
        collect_cycles(self.dependencies(), "Environments", problems)
        return problems.diagnostics

    def promotions(self) -> tuple[Diagnostic, ...]:
        """Return the errors in the PromotionPaths from or to the checked environments."""
        return tuple(error.diagnostic for error in path_errors(self._project, self.units.keys(), self._others))

    def dependencies(self) -> Mapping[str, frozenset[str]]:
        """Return the producers of each checked environment, and of the environments that those depend on."""
        needs = dict(self._needs)
        waiting = sorted(frozenset[str]().union(*needs.values()))
        while waiting:
            environment = self._project.environments.get(waiting.pop())
            if environment is not None and environment.name not in needs:
                needs[environment.name] = _needed(environment, self._check_units(environment, Problems()))
                waiting += sorted(needs[environment.name])
        return needs

    def _rendering(self, environment: Environment) -> tuple[Rendering, Problems]:
        if environment.name not in self._renderings:
            problems = Problems()
            rendered = self._project.render_adding(environment, problems)
            expanded, expansions = expand_units(environment.name, rendered, self._driver_of, self._project, problems)
            self._renderings[environment.name] = (expanded, problems)
            self._expansions[environment.name] = expansions
        return self._renderings[environment.name]

    def _others(self, name: str) -> KnownUnits | None:
        environment = self._project.environments.get(name)
        if environment is None:
            return None
        rendering, _ = self._rendering(environment)
        return {**dict.fromkeys(rendering.broken), **rendering.units}


def _needed(environment: Environment, units: Mapping[str, CheckedUnit]) -> frozenset[str]:
    return environment_dependencies(units.values()) - {environment.name}
