"""Check a project's templates, references, PromotionPaths and claims without reading state.

For example, the pre-push hook rejects a commit in which `app` reads an output that `db` does not declare. The hook
calls three independent functions:

1. `problems_of` checks each environment's units, and the dependencies and PromotionPaths between environments. It uses
   `ProjectCheck`, which `nyl validate` calls directly. `path_errors` and the functions after it check the paths.
2. `tree_problems` checks the Kubernetes resources. It imports their packages only if the project has any.
3. `claim_problems` finds two units that claim one resource, among those that `declared_claimants` lists.

`project.declared` has the Environments in the project's files. `project.environments` adds the command's previews.
"""

from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Set
from contextlib import suppress
from functools import cache, cached_property, partial
from operator import attrgetter
from typing import TYPE_CHECKING, Self, cast

from msgspec import Struct

from nyl.core.canonical import digest
from nyl.core.codes import Code
from nyl.core.diagnostics import Diagnostic, NylError, Problems, Severity
from nyl.core.text import did_you_mean, enumerated, suggest
from nyl.engine.model.unit_graph import collect_cycles, cycle_of, cycles_of, dependency_order
from nyl.engine.prepare.content import rooted
from nyl.engine.prepare.units import (
    CheckedUnit,
    KnownUnits,
    ReferenceScope,
    Renderings,
    analyzes_sources,
    call_driver_hook,
    check_units,
    declared_inputs,
    environment_dependencies,
    expand_units,
    expansion_errors,
    inputs_of,
    requires_directories,
)
from nyl.engine.rules.claim_conflicts import duplicate_errors
from nyl.engine.rules.claims import Claimant
from nyl.engine.rules.stages import matching_pipelines
from nyl.git.repository import Repository, own_place
from nyl.project.files.trees import WholeTree
from nyl.project.loading.discovery import Project
from nyl.project.parsing.values import ValidatedResource, resource_error
from nyl.project.resources import Environment, EvidenceLevel, PromotionPath
from nyl.project.templating.units import Rendering
from nyl.project.units import SCRIPT_KIND, RenderedUnit
from nyl.state.model.documents import Claims, Data
from nyl.units.claims import ABSENT, ClaimSource, ClaimsResources
from nyl.units.completion import Expansion
from nyl.units.driver import Driver

if TYPE_CHECKING:
    from nyl.engine.prepare.derived.directories import DirectoryEdges
    from nyl.engine.prepare.derived.resources import ResourceEdges
    from nyl.engine.prepare.workspace import Workspace
    from nyl.units.source_tree import SourceTree

DriverOf = Callable[[RenderedUnit], Driver]
_Tree = Callable[[], "SourceTree"]


class _Rendered(Struct, frozen=True):
    """An environment's units, the additions that drivers made to their specs, and the errors of both steps."""

    rendering: Rendering
    expansions: Mapping[str, Expansion]
    problems: Problems


def problems_of(
    project: Project, folder: str, driver_of: DriverOf, tree: _Tree | None = None
) -> tuple[Diagnostic, ...]:
    """Return the errors that `ProjectCheck` finds in all environments. `folder` is the project's directory."""
    check = ProjectCheck(project, folder, driver_of, tree, infers=False)
    environments = [project.environments[name] for name in sorted(project.environments)]
    found = [problem for environment in environments for problem in check.problems(environment)]
    return (*found, *check.cycle(), *check.promotions())


class ProjectCheck:
    """Checks environments individually, then the dependencies between them.

    Call `problems` for each environment first, as `problems_of` does. That makes it a *checked* environment. The other
    results cover the checked environments: `cycle` finds dependency cycles, `promotions` and `path_warnings` check the
    PromotionPaths, and `units` and `order` describe the environments.

    `folder` is the project's directory in the repository. The arguments from `tree` on concern the dependencies that
    drivers derive from the units' files. If `tree` provides the repository's files, there are two kinds:

    * On a directory, as with Terragrunt's `dependency` blocks.
    * On a resource that a unit reads, as with `terraform_remote_state`. These never cause an error, and `infers=False`
      skips them.

    A unit's files may be in another revision or in a submodule. Pass `workspace` to fetch those. Otherwise they are
    left out, and `repository` identifies the project's own URL.
    """

    def __init__(
        self,
        project: Project,
        folder: str,
        driver_of: DriverOf,
        tree: _Tree | None = None,
        workspace: "Workspace | None" = None,
        repository: "Repository | None" = None,
        *,
        infers: bool = True,
    ) -> None:
        self._infers_resource_dependencies = infers
        self._tree = tree
        self._workspace = workspace
        self._repository = repository
        self._project = project
        self._folder = folder
        self._driver_of = driver_of
        self._rendered: dict[str, _Rendered] = {}
        self.units: dict[str, Mapping[str, CheckedUnit]] = {}
        """The units of each checked environment."""
        self._producers: dict[str, frozenset[str]] = {}
        """The environments that each checked environment depends on."""

    @classmethod
    def of_worktree(cls, workspace: "Workspace", *, infers: bool = True) -> Self:
        """Return the check that finds all dependencies in the working tree, and may fetch for that."""
        from nyl.engine.prepare.inputs import worktree_source_tree  # too slow to load in the pre-push hook

        tree = partial(worktree_source_tree, workspace)
        return cls(workspace.worktree, workspace.project_folder, workspace.driver_of, tree, workspace, infers=infers)

    def problems(self, environment: Environment) -> tuple[Diagnostic, ...]:
        """Return an environment's rendering errors and the errors in its rendered units."""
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
        """Return an environment's warnings about templates and derived dependencies."""
        return self._render(environment).rendering.warnings

    def _check_units(self, environment: Environment, problems: Problems) -> Mapping[str, CheckedUnit]:
        rendered = self._render(environment)
        scope = ReferenceScope(
            others=self._known_units,
            environments=self._project.declared,
            broken=rendered.rendering.broken,
            unreadable=self._project.unreadable_named,
            paths=self._project.promotion_paths,
        )
        return check_units(environment, rendered.rendering.units, self._driver_of, scope, problems, rendered.expansions)

    def _check_input_globs(self, units: Iterable[CheckedUnit], problems: Problems) -> None:
        """Report each unit with an input glob that leads out of its repository, for which `rooted` raises."""
        for unit in units:
            try:
                inputs = declared_inputs(unit)
                remote_fields = {
                    source.pointer for source in inputs.sources if source.repository or source.repository_ref
                }
                for files in inputs.files:
                    base = "" if files.source in remote_fields else self._folder
                    for glob in files.globs:
                        rooted(base, glob)
            except NylError as error:
                problems.add(unit.located(error))

    @property
    def unit_count(self) -> int:
        """The number of unit declarations that the checked environments select."""
        project = self._project
        environments = (project.environments[name] for name in self._producers)
        return len({unit.location for environment in environments for unit in project.selected(environment)})

    def order(self) -> tuple[str, ...]:
        """Return the checked environments with producers first, or in check order if they form a cycle."""
        return tuple(self._producers) if cycle_of(self._producers) else dependency_order(self._producers)

    def cycle(self) -> tuple[Diagnostic, ...]:
        """Return NYL-DEPENDENCY-CYCLE if a checked environment is part of a cycle or depends on one."""
        problems = Problems()
        collect_cycles(self.dependencies(), "Environments", problems)
        return problems.diagnostics

    def promotions(self) -> tuple[Diagnostic, ...]:
        """Return the errors in the PromotionPaths from or to the checked environments."""
        return tuple(error.diagnostic for error in path_errors(self._project, self.units.keys(), self._known_units))

    def path_warnings(self) -> tuple[Diagnostic, ...]:
        """Warn about unused PromotionPaths to the checked environments, unless an error may be the cause."""
        project = self._project
        if self.promotions():
            return ()
        for environment in project.environments.values():
            if list(source_errors(project, environment)):
                return ()
        return tuple(warning for name in self.units for warning in unused_path_warnings(project, name))

    def dependencies(self) -> Mapping[str, frozenset[str]]:
        """Return the producers of each checked environment, and of the environments that those depend on."""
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
            rendering = self._project.render_adding(environment, problems)
            rendering = self._with_derived_dependencies(environment, rendering)
            expanded, expansions = expand_units(environment.name, rendering, self._driver_of, self._project, problems)
            for error in expansion_errors(environment.name, expanded, expansions):
                problems.add(error)
            self._rendered[environment.name] = _Rendered(expanded, expansions, problems)
        return self._rendered[environment.name]

    def _with_derived_dependencies(self, environment: Environment, rendering: Rendering) -> Rendering:
        if self._tree is None:
            return rendering
        if requires_directories(rendering, self._driver_of):
            rendering = self._directory_edges.add(environment, rendering)
        if self._infers_resource_dependencies and analyzes_sources(rendering.units.values(), self._driver_of):
            rendering = self._resource_edges.add(environment, rendering)
        return rendering

    @cached_property
    def _directory_edges(self) -> "DirectoryEdges":
        from nyl.engine.prepare.derived.directories import DirectoryEdges
        from nyl.engine.prepare.derived.sources import AnalyzedSources

        assert self._tree is not None
        sources = AnalyzedSources(self._project, self._tree(), self._driver_of, self._workspace, self._repository)
        return DirectoryEdges(sources)

    @cached_property
    def _resource_edges(self) -> "ResourceEdges":
        from nyl.engine.prepare.derived.resources import ResourceEdges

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


def tree_problems(project: Project, repository: Repository, tree: WholeTree | None = None) -> tuple[Diagnostic, ...]:
    """Return the errors in a project's Kubernetes resources that can be found statically."""
    if project.kubernetes.is_empty:
        return ()
    from nyl.kubernetes.declared.validation import kubernetes_problems

    return (*kubernetes_problems(project, own_place(repository), tree), *_state_branch_errors(project, repository))


def _state_branch_errors(project: Project, repository: Repository) -> Iterator[Diagnostic]:
    """Yield an error for each target that publishes to a state branch."""
    from nyl.engine.prepare.state_refs import StateBranches
    from nyl.kubernetes.declared.declarations import declared_target

    branches = StateBranches.of(project.environments.values(), repository)
    for name in project.kubernetes.target_names():
        with suppress(NylError):  # `kubernetes_problems` reports invalid targets
            target = declared_target(project, name)
            refusal = branches.refusal(target.publication.repository, target.publication.revision)
            if refusal is not None:
                yield refusal.at(target.location, "publication.revision").diagnostic


def declared_claimants(
    project: Project,
    directory: str,
    tree: Callable[[], "SourceTree"],
    driver_of: Callable[[RenderedUnit], Driver],
    environments: Iterable[Environment] | None = None,
) -> Iterator[Claimant]:
    """Yield the enabled units that have claims, by default those of every declared environment.

    `directory` is the project's directory in `tree`. An invalid unit is yielded with `claims=None`, which means that
    its claims are unknown. Validation reports its errors.
    """
    tree = cache(tree)
    if environments is None:
        environments = project.declared.values()
    for environment in sorted(environments, key=attrgetter("name")):
        rendering = project.render_adding(environment, Problems())
        for name in rendering.broken:
            yield Claimant(environment.name, name, kind="", claims=None)
        for unit in rendering.units.values():
            driver = driver_of(unit)
            if has_claims(driver, unit.spec):
                yield _claimant(project, directory, tree, environment.name, unit, driver)


def _claimant(
    project: Project, directory: str, tree: _Tree, environment: str, unit: RenderedUnit, driver: Driver
) -> Claimant:
    """Ask the driver for a unit's claims, and give it the unit's source directories, such as a Terraform module."""
    claims = None
    # The path and a content digest of each directory. A teardown uses them to recognize a renamed unit.
    source_identities = set[str]()
    with suppress(NylError):  # An invalid unit's claims stay unknown.
        # A source field with its own revision reads another commit, whose files are not in `tree`.
        local_fields = [field for field in inputs_of(unit, driver).sources if field.revision is None]
        # For example, `/source` -> (the tree, `infra/db`).
        paths = {field.pointer: (tree(), rooted(directory, field.path)) for field in local_fields}
        for source_tree, path in paths.values():
            content_digest = digest(sorted(entry.oid for _, entry in source_tree.entries.under(path)))
            source_identities |= {path, content_digest}
        claim_source = ClaimSource(paths, project=lambda: project, project_directory=lambda: (tree(), directory))
        claims = static_claims(unit, driver, claim_source)
    return Claimant(
        environment,
        unit.name,
        unit.kind,
        claims,
        location=unit.location,
        sources=frozenset(source_identities),
        namespace=claim_namespace(driver),
        former_names=unit.former_names,
    )


def has_claims(driver: Driver | None, spec: Data | None = None) -> bool:
    """Return whether a unit's driver reports claims. A Command has claims only if it sets `spec.claims`.

    A run reads the other environments' states to check claims, and a Command without any must not depend on them.
    """
    if driver is None or not callable(getattr(driver, "claims", None)):
        return False
    return driver.kind != SCRIPT_KIND or "claims" in (spec or {})


def static_claims(unit: RenderedUnit, driver: Driver, source: ClaimSource) -> Claims | None:
    """Return a unit's claims, or None if they are only known at run time. Raises NYL-DRIVER-INVALID."""

    def query() -> Claims | None:
        names = cast(ClaimsResources, driver).claims(unit.spec, source)
        if names is None:
            return None
        if not isinstance(names, list | tuple) or not all(isinstance(name, str) for name in names):
            raise TypeError(f"expected a list of strings, got {names!r}")
        # `Claims` maps each resource to the ID of its instance. `ABSENT` stands for no ID.
        return dict.fromkeys(names, ABSENT)

    return call_driver_hook(unit, "the claimed resources", query)


def claim_namespace(driver: Driver | None) -> object:
    """Return a key that is equal for drivers that name resources alike, such as Terraform and OpenTofu."""
    return getattr(type(driver), "claims", None)  # Such drivers share this method.


def claim_problems(claimants: Iterable[Claimant], environments: Collection[str]) -> tuple[Diagnostic, ...]:
    """Report the units of the given environments that claim the same resource as a unit of any environment."""
    # Of two conflicting units, the later one gets the error, so the given environments must come last.
    selected_last = sorted(claimants, key=lambda unit: unit.environment in environments)
    found = (error.diagnostic for error in duplicate_errors(selected_last))
    return tuple(problem for problem in found if problem.environment in environments)


def path_errors(project: Project, environments: Set[str], units_of: Renderings) -> Iterator[NylError]:
    """Yield the errors in the PromotionPaths from or to `environments`.

    For a path from dev to prod, `units_of("dev")` returns dev's units, against which the path's `values` and `evidence`
    are checked. If it returns None, those checks are skipped. A path between two undeclared environments is reported
    whatever `environments` contains.
    """
    for path in project.promotion_paths.values():
        ends = {"from": path.from_environment, "to": path.to_environment}
        declared_ends = project.declared.keys() & ends.values()
        if declared_ends and declared_ends.isdisjoint(environments):
            continue
        for field, name in ends.items():
            if name not in declared_ends:
                fix = suggest(name, project.environments, "Environment")
                yield _error(project, path, f"/{field}/environment", f"refers to unknown Environment {name}.", fix)
        if (units := units_of(path.from_environment)) is not None:
            yield from _selector_errors(project, path, units)
            yield from _evidence_errors(project, path, units)
    yield from _cycle_errors(project, environments)


def unused_path_warnings(project: Project, target: str, only: str | None = None) -> Iterator[Diagnostic]:
    """Warn about each PromotionPath to the environment `target` that provides neither its commit nor any values.

    This is not an error, because a team may use `nyl promote` as a gate. `only` limits the check to one path.
    """
    environment = project.environments.get(target)
    if environment is None:
        return
    for path in project.paths_to(target):
        if only is not None and path.name != only:
            continue
        provides_commit = environment.source.promotion_path == path.name
        if provides_commit or path.values:
            continue
        yield Diagnostic(
            Code.PROMOTION_UNUSED,
            f"PromotionPath {path.name} does not change what {target} deploys, because it has no values and "
            f"{target} does not take its commit from it.",
            f"set `source: {{fromPromotion: {{path: {path.name}}}}}` in Environment {target}, "
            "unless the path is only a gate",
            Severity.WARNING,
            target,
            location=path.location,
        )


def source_errors(project: Project, environment: Environment) -> Iterator[NylError]:
    """Yield an error if the environment's `source.fromPromotion` is not a path that leads to it."""
    name = environment.source.promotion_path
    incoming = [path.name for path in project.paths_to(environment.name)]
    if name is None or name in incoming:
        return
    problem = f"refers to unknown PromotionPath {name}."
    if path := project.promotion_paths.get(name):
        problem = f"refers to PromotionPath {name}, which leads to {path.to_environment}."
    fix = suggest(name, incoming, f"PromotionPath to {environment.name}")
    yield _error(project, environment, "/source/fromPromotion/path", problem, fix).about(environment=environment.name)


def _error(
    project: Project,
    resource: PromotionPath | Environment,
    pointer: str,
    problem: str,
    fix: str,
    code: Code = Code.PROMOTION_INVALID,
) -> NylError:
    """Return an error located at `pointer` in the resource's spec."""
    line_of = partial(project.resource_line, resource.location)
    subject = ValidatedResource(f"{type(resource).__name__} {resource.name}", resource.location.file, line_of)
    return resource_error(subject, f"/spec{pointer}", problem, fix, code)


def _selector_errors(project: Project, path: PromotionPath, units: KnownUnits) -> Iterator[NylError]:
    for name, selector in path.values.items():
        pointer = f"/values/{name}/select"
        output = selector.output
        if selector.unit not in units:
            problem = f"refers to {selector.unit}, which is not an enabled unit of Environment {path.from_environment}."
            yield _error(project, path, f"{pointer}/unit", problem, suggest(selector.unit, units, "unit"))
        unit = units.get(selector.unit)
        if unit is None or output is None:
            continue
        if output not in unit.outputs:
            fix = did_you_mean(output, unit.outputs, f"add {output} to `spec.outputs` of {unit.name}")
            problem = f"refers to unknown output {output} of unit {unit.name}."
            yield _error(project, path, f"{pointer}/output", problem, fix)
        elif unit.outputs[output].sensitive:
            fix = "pass the value through the secrets provider; sensitive outputs cannot be promoted"
            problem = f"refers to sensitive output {output} of unit {unit.name}."
            yield _error(project, path, f"{pointer}/output", problem, fix)


def _evidence_errors(project: Project, path: PromotionPath, units: KnownUnits) -> Iterator[NylError]:
    source = project.environments[path.from_environment]
    # A unit that failed to render may declare attestations.
    declares_any = source.attestations or any(unit is None or unit.attestations for unit in units.values())
    if path.evidence is EvidenceLevel.ATTESTED and not declares_any:
        yield _error(
            project,
            path,
            "/evidence",
            f"is `attested`, but Environment {source.name} and its units declare no attestations.",
            f"add `spec.attestations` to {source.name} or one of its units, or set `evidence: published`",
            Code.ATTESTATIONS_UNSUPPORTED,
        )


def _cycle_errors(project: Project, environments: Set[str]) -> Iterator[NylError]:
    paths = project.promotion_paths
    successors = {name: {after.name for after in project.paths_from(paths[name].to_environment)} for name in paths}
    for cycle in cycles_of(successors):
        route = [paths[name].from_environment for name in cycle]
        if not environments.isdisjoint(route):
            problem = f"creates a cycle of paths: {' → '.join(route)}."
            fix = f"remove or redirect PromotionPath {' or '.join(sorted(set(cycle)))}"
            yield _error(project, paths[cycle[0]], "/to/environment", problem, fix)
