"""Check a project's declarations, without reading state.

For example, the pre-push hook rejects a commit in which `app` reads an output that `db` does not declare. It gets that
error from `problems_of`, and the errors in the Kubernetes resources from `kubernetes_errors`.

`project.declared` has the Environments in the project's files. `project.environments` adds the command's previews.
"""

from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import suppress
from functools import cached_property, partial
from typing import TYPE_CHECKING, Self

from msgspec import Struct

from nyl.core.codes import Code
from nyl.core.diagnostics import Diagnostic, NylError, Problems
from nyl.core.text import enumerated
from nyl.engine.model.unit_graph import collect_cycles, cycle_of, dependency_order
from nyl.engine.prepare.environments.promotion_paths import path_errors, source_errors, unused_path_warnings
from nyl.engine.prepare.repository.content import rooted
from nyl.engine.prepare.units.checks import KnownUnits, ReferenceScope, check_units
from nyl.engine.prepare.units.spec_hooks import expand_units, expansion_errors
from nyl.engine.prepare.units.units import (
    CheckedUnit,
    analyzes_sources,
    declared_inputs,
    environment_dependencies,
    has_directory_dependencies,
)
from nyl.engine.rules.promotions.stages import matching_pipelines
from nyl.git.project_remote import own_place
from nyl.git.repository import Repository
from nyl.project.files.trees import WholeTree
from nyl.project.loading.discovery import Project
from nyl.project.resources import Environment
from nyl.project.templating.units import Rendering
from nyl.project.units import RenderedUnit
from nyl.units.completion import Expansion
from nyl.units.driver import Driver
lazy from nyl.engine.prepare.derived.directories import DirectoryEdges
lazy from nyl.engine.prepare.derived.resources import ResourceEdges
lazy from nyl.engine.prepare.derived.sources import AnalyzedSources
lazy from nyl.engine.prepare.repository.state_refs import StateBranches
lazy from nyl.engine.prepare.repository.workspace import Workspace
lazy from nyl.engine.prepare.repository.worktree_sources import worktree_source_tree
lazy from nyl.kubernetes.declared.declarations import declared_target
lazy from nyl.kubernetes.declared.validation import kubernetes_problems

if TYPE_CHECKING:
    from nyl.units.source_tree import SourceTree

DriverOf = Callable[[RenderedUnit], Driver]
_Tree = Callable[[], "SourceTree"]


class _Rendered(Struct, frozen=True):
    """An environment's units and errors. An *expansion* has a driver's additions to a spec, such as references."""

    rendering: Rendering
    expansions: Mapping[str, Expansion]
    problems: Problems


def problems_of(
    project: Project, folder: str, driver_of: DriverOf, tree: _Tree | None = None
) -> tuple[Diagnostic, ...]:
    """Return the errors that `ProjectCheck` finds in all environments. `folder` is the project's directory."""
    check = ProjectCheck(project, folder, driver_of, tree, infers_resource_dependencies=False)
    environments = [project.environments[name] for name in sorted(project.environments)]
    found = [problem for environment in environments for problem in check.add_environment(environment)]
    return (*found, *check.cycle_errors(), *check.promotion_errors())


class ProjectCheck:
    """Checks each environment as it is added, and then the dependencies between the added environments.

    `folder` is the project's directory in the repository. The optional arguments decide in which files drivers look for
    dependencies, such as Terragrunt's `dependency` blocks or `terraform_remote_state`:

    * Without `tree`, drivers read no files.
    * With `tree`, they read the files that it returns. They skip submodules and sources at other revisions.
    * With `repository` too, they also recognize a source whose URL is that of the project's own repository.
    * With `workspace` instead of `repository`, they recognize that URL, and also fetch the skipped files.

    A dependency on a resource never causes an error, so `infers_resource_dependencies=False` can skip those for speed.
    """

    def __init__(
        self,
        project: Project,
        folder: str,
        driver_of: DriverOf,
        tree: _Tree | None = None,
        workspace: Workspace | None = None,
        repository: Repository | None = None,
        *,
        infers_resource_dependencies: bool = True,
    ) -> None:
        self._infers_resource_dependencies = infers_resource_dependencies
        self._tree = tree
        self._workspace = workspace
        self._repository = repository
        self._project = project
        self._folder = folder
        self._driver_of = driver_of
        self._rendered: dict[str, _Rendered] = {}
        self.units: dict[str, Mapping[str, CheckedUnit]] = {}
        self._producers: dict[str, frozenset[str]] = {}
        """The environments that each added environment depends on."""

    @classmethod
    def of_worktree(cls, workspace: Workspace, *, infers_resource_dependencies: bool = True) -> Self:
        """Return the check that finds all dependencies in the working tree, and may fetch for that."""
        tree = partial(worktree_source_tree, workspace)
        project, folder = workspace.worktree, workspace.project_folder
        infers = infers_resource_dependencies
        return cls(project, folder, workspace.driver_of, tree, workspace, infers_resource_dependencies=infers)

    def add_environment(self, environment: Environment) -> tuple[Diagnostic, ...]:
        """Record an environment's units and dependencies, and return its errors."""
        problems = Problems()
        rendering_problems = self._render(environment).problems
        units = self._check_units(environment, problems)
        self.units[environment.name] = units
        self._check_input_globs(units.values(), problems)
        for error in (*source_errors(self._project, environment), *_pipeline_errors(self._project, environment)):
            problems.add(error)
        self._producers[environment.name] = _producer_environments(environment, units)
        return (*rendering_problems.diagnostics, *problems.diagnostics)

    def warnings(self, environment: Environment) -> tuple[Diagnostic, ...]:
        """Return an environment's warnings about templates, and about the dependencies found in files."""
        return self._render(environment).rendering.warnings

    def _check_units(self, environment: Environment, problems: Problems) -> Mapping[str, CheckedUnit]:
        rendered = self._render(environment)
        scope = ReferenceScope(
            others=self._known_units,  # returns another environment's units
            environments=self._project.declared,
            broken=rendered.rendering.broken,  # the units that failed to render
            unreadable=self._project.unreadable_named,
            paths=self._project.promotion_paths,
        )
        return check_units(environment, rendered.rendering.units, self._driver_of, scope, problems, rendered.expansions)

    def _check_input_globs(self, units: Iterable[CheckedUnit], problems: Problems) -> None:
        """Report each unit with an input glob that leads out of its repository."""
        for unit in units:
            try:
                inputs = declared_inputs(unit)
                remote_fields = {
                    source.pointer for source in inputs.sources if source.repository or source.repository_ref
                }
                for files in inputs.files:
                    base = "" if files.source in remote_fields else self._folder
                    for glob in files.globs:
                        rooted(base, glob)  # raises for such a glob
            except NylError as error:
                problems.add(unit.located(error))

    @property
    def unit_count(self) -> int:
        """The number of unit declarations that the added environments select."""
        project = self._project
        environments = (project.environments[name] for name in self._producers)
        return len({unit.location for environment in environments for unit in project.selected(environment)})

    def order(self) -> tuple[str, ...]:
        """Return the added environments with producers first, or in the order of addition if they form a cycle."""
        return tuple(self._producers) if cycle_of(self._producers) else dependency_order(self._producers)

    def cycle_errors(self) -> tuple[Diagnostic, ...]:
        """Return NYL-DEPENDENCY-CYCLE if an added environment is part of a cycle or depends on one."""
        problems = Problems()
        collect_cycles(self.dependencies(), "Environments", problems)
        return problems.diagnostics

    def promotion_errors(self) -> tuple[Diagnostic, ...]:
        """Return the errors in the PromotionPaths from or to the added environments."""
        return tuple(error.diagnostic for error in path_errors(self._project, self.units.keys(), self._known_units))

    def path_warnings(self) -> tuple[Diagnostic, ...]:
        """Warn about unused PromotionPaths to the added environments, unless an error may be the cause."""
        project = self._project
        if self.promotion_errors():
            return ()
        for environment in project.environments.values():
            if list(source_errors(project, environment)):
                return ()
        return tuple(warning for name in self.units for warning in unused_path_warnings(project, name))

    def dependencies(self) -> Mapping[str, frozenset[str]]:
        """Return the producers of each added environment, and of the environments that those depend on."""
        producers = dict(self._producers)
        to_visit = sorted(frozenset[str]().union(*producers.values()))
        while to_visit:
            environment = self._project.environments.get(to_visit.pop())
            if environment is not None and environment.name not in producers:
                units = self._check_units(environment, Problems())
                producers[environment.name] = _producer_environments(environment, units)
                to_visit += sorted(producers[environment.name])
        return producers

    def _render(self, environment: Environment) -> _Rendered:
        if environment.name not in self._rendered:
            problems = Problems()
            rendering = self._project.render_adding(environment, problems)  # adds its errors to `problems`
            rendering = self._with_dependencies_from_files(environment, rendering)
            expanded, expansions = expand_units(environment.name, rendering, self._driver_of, self._project, problems)
            for error in expansion_errors(environment.name, expanded, expansions):
                problems.add(error)
            self._rendered[environment.name] = _Rendered(expanded, expansions, problems)
        return self._rendered[environment.name]

    def _with_dependencies_from_files(self, environment: Environment, rendering: Rendering) -> Rendering:
        if self._tree is None:
            return rendering
        if has_directory_dependencies(rendering, self._driver_of):
            rendering = self._directory_edges.add(environment, rendering)
        if self._infers_resource_dependencies and analyzes_sources(rendering.units.values(), self._driver_of):
            rendering = self._resource_edges.add(environment, rendering)
        return rendering

    @cached_property
    def _directory_edges(self) -> DirectoryEdges:
        assert self._tree is not None
        sources = AnalyzedSources(self._project, self._tree(), self._driver_of, self._workspace, self._repository)
        return DirectoryEdges(sources)

    @cached_property
    def _resource_edges(self) -> ResourceEdges:
        return ResourceEdges(self._directory_edges.sources)

    def _known_units(self, name: str) -> KnownUnits | None:
        """Return a declared environment's units, with None for each that failed to render. Otherwise return None."""
        environment = self._project.declared.get(name)
        if environment is None:
            return None
        rendering = self._render(environment).rendering
        return {**dict.fromkeys(rendering.broken), **rendering.units}


def _pipeline_errors(project: Project, environment: Environment) -> Iterator[NylError]:
    """If nyl.toml groups environments with `[github.pipelines]`, require a declared one to be in exactly one group.

    Otherwise, a mistyped label could let it deploy without waiting for its staging environment.
    """
    pipelines = project.config.github.pipelines
    matching = matching_pipelines(pipelines, environment)
    if not pipelines or len(matching) == 1 or environment.is_preview:
        return
    setting = f"`[github.pipelines]` in {project.config.file}"
    if matching:
        message = f"Environment {environment.name} is in several pipelines: {enumerated(matching)}."
        fix = f"change {setting} so that only one entry matches it"
    else:
        message = f"Environment {environment.name} is in no pipeline."
        fix = f"correct its name or labels, or add it to an entry of {setting}"
    yield NylError(Code.CONFIG_INVALID, message, fix, environment=environment.name, location=environment.location)


def _producer_environments(environment: Environment, units: Mapping[str, CheckedUnit]) -> frozenset[str]:
    return environment_dependencies(units.values()) - {environment.name}


def kubernetes_errors(project: Project, repository: Repository, tree: WholeTree) -> tuple[Diagnostic, ...]:
    """Return the errors in a project's Kubernetes resources that can be found statically."""
    if project.kubernetes.is_empty:  # Other projects skip the slow import below.
        return ()
    project_url = own_place(repository)
    return (*kubernetes_problems(project, project_url, tree), *_state_branch_errors(project, repository))


def _state_branch_errors(project: Project, repository: Repository) -> Iterator[Diagnostic]:
    """Yield an error for each DeploymentTarget that would publish to a branch that conflicts with a state branch."""
    branches = StateBranches.of(project.environments.values(), repository)
    for name in project.kubernetes.target_names():
        with suppress(NylError):  # `kubernetes_problems` reports invalid targets
            target = declared_target(project, name)
            refusal = branches.refusal(target.publication.repository, target.publication.revision)
            if refusal is not None:
                yield refusal.at(target.location, "publication.revision").diagnostic


def environment_producers(workspace: Workspace, *, infers: bool = True) -> Mapping[str, frozenset[str]]:
    """Return the environments that each environment reads from. `infers` includes Terraform's remote states."""
    check = ProjectCheck.of_worktree(workspace, infers_resource_dependencies=infers)
    for environment in workspace.worktree.environments.values():
        check.add_environment(environment)
    return check.dependencies()
