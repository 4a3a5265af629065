"""Propose a unit for each deployment of a root module, and relate the units through their states.

The states reveal shared states, dependencies and cycles.
"""

import posixpath
import re
from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from pathlib import Path
from typing import Any

from msgspec import Struct

from nyl.core.codes import Code
from nyl.core.diagnostics import Diagnostic, Location, NylError, Severity
from nyl.core.structs import replace
from nyl.engine.discovery.job_variables import (
    job_variables,
    review_job_variables,
    review_unset_variables,
    unreadable_module_warnings,
)
from nyl.engine.discovery.terragrunt import TERRAGRUNT_STATE, TerragruntRoot
from nyl.engine.model.references import cycle_of, dependency_order
from nyl.project.files.paths import local_path
from nyl.project.loading.discovery import Project
from nyl.project.resources import UNITS, Environment
from nyl.project.templating.templates import Templates, TemplateText
from nyl.project.units import UnitAddress
from nyl.units.admission import covers
from nyl.units.source_tree import SourceTree
from nyl.units.terraform.credentials import credential_variables, services
from nyl.units.terraform.discovery import (
    PROGRAMS,
    AdoptionProblem,
    Role,
    RootModule,
    review_ignored_files,
    review_module,
)
from nyl.units.terraform.inputs import unit_schema
from nyl.units.terraform.layouts.deployments import RootDeployment
from nyl.units.terraform.replacements import ROUTINE_REPLACEMENTS

ENVIRONMENT_NAME = "{{ environment.metadata.name }}"
_WORKSPACE_UNKNOWN = AdoptionProblem(
    "Which workspace has the state? Workspace names are stored only in the backend.",
    "set spec.workspace to the existing workspace, or generate the unit with --workspace",
    True,
)
_STATES_UNKNOWN = AdoptionProblem(
    "What gives each environment its own state? The module has several variable files, but one backend.",
    "check spec.workspace if you use workspaces; otherwise replace it with your settings in spec.backend",
    True,
)
_TASK_DEFINITION = "aws_ecs_task_definition"
_ALSO_CALLED = AdoptionProblem(
    "The module has a backend, but another module calls it.", "check that it is also applied directly", True
)


class TargetEnvironments(Struct, frozen=True):
    """The environments that generated units belong to."""

    environments: Sequence[Environment]
    labels: Mapping[str, str]
    restricted_to: str | None = None
    """The chosen environment. Without it, the labels alone decide where the units run."""


class ProposedUnit(Struct, frozen=True):
    """A generated unit, for the environments in which its spec is the same."""

    name: str
    kind: str
    directory: str
    spec: Mapping[str, Any]
    instances: Mapping[str, RootModule]
    """The module as it runs in each environment."""
    reviews: tuple[AdoptionProblem, ...]
    depends_on: tuple[str, ...] = ()
    """The units whose state it reads, as `unit` or `environment/unit`."""
    after: tuple[str, ...] = ()
    """The units that only have to run first."""
    is_selected: bool = True
    """False in the environments that -e or DIR leave out. The unit's file describes them, but does not enable them."""
    remote_states: Mapping[str, Sequence[tuple[str, Location, str | None]]] = {}
    """The result of `RootModule.remote_states` in each environment."""
    warnings: tuple[AdoptionProblem, ...] = ()
    """Possible problems that many units share. They are printed once, and not written into each file."""

    @property
    def enabled(self) -> bool:
        """Whether the unit is safe to run without manual changes."""
        return not any(review.disables for review in self.reviews)

    @property
    def has_placeholder_workspace(self) -> bool:
        """Whether `spec.workspace` must still be confirmed."""
        return _WORKSPACE_UNKNOWN in self.reviews or _STATES_UNKNOWN in self.reviews


class ExistingUnit(Struct, frozen=True):
    """A declared unit in one environment, even if it is disabled or not selected there."""

    name: str
    kind: str
    file: str
    environment: str
    directory: str
    spec: Mapping[str, Any]
    is_selected: bool

    @property
    def enabled(self) -> bool:
        """Whether the unit runs in the environment."""
        return self.is_selected and bool(self.spec.get("enabled", True))


class StateProducer(Struct, frozen=True):
    """A unit in one environment, with the location of its state if that is known."""

    environment: str
    unit: str
    state: str | None
    enabled: bool = True
    is_placeholder: bool = False
    needs: tuple[str, ...] = ()
    """The dependencies of an existing unit, as `environment/unit`."""
    backend_state: str | None = None
    """The location that `terraform_remote_state` names. A Terragrunt unit's `state` is its directory."""

    def __str__(self) -> str:
        return f"{self.environment}/{self.unit}"


_Owners = Mapping[str | None, Sequence[StateProducer]]


class Proposer(Struct, frozen=True):
    """Generates units for a project. `workspace` is the template given with `--workspace`."""

    worktree: Path
    tree: SourceTree
    project: Project
    placement: TargetEnvironments
    workspace: str | None

    def propose(
        self, directory: str, role: Role, name: str, kind: str, deployment: RootDeployment | None = None
    ) -> ProposedUnit:
        """Build a module's unit, without dependencies. Defaults from nyl.toml override guessed settings."""
        deployment = deployment or RootDeployment(directory)
        defaults = self.project.config.unit_defaults.get(kind, {})
        files = {"backendFiles": deployment.backend_files, "varFiles": deployment.var_files}
        spec: dict[str, Any] = {"source": {"path": self._path(directory)}, "deletionPolicy": "Retain"}
        spec |= {field: list(map(self._path, paths)) for field, paths in files.items() if paths}
        if role is Role.TERRAGRUNT_UNIT:
            return self._propose_terragrunt(name, kind, deployment, {**spec, "terragrunt": True})
        spec |= {field: _over(defaults.get(field), value) for field, value in deployment.settings.items()}
        if spec.get("workspace") == "default" and "workspace" not in defaults:
            del spec["workspace"]
        root = self._module(directory, kind, {**defaults, **spec})
        reviews = [*deployment.problems, *([_ALSO_CALLED] if role is Role.AMBIGUOUS and not deployment.project else [])]
        if root.backend_type is None and not root.module.syntax_errors:
            spec["backendType"] = "local"
        spec |= _routine_replacements(root, defaults)
        uses_workspaces = root.uses_workspaces or _has_selected_workspace(self.worktree / directory)
        if "workspace" not in deployment.settings and (uses_workspaces or deployment.needs_workspace):
            if self.workspace:
                spec["workspace"] = self._workspace_for(self.workspace, posixpath.basename(directory) or name)
            elif "workspace" not in defaults:
                spec["workspace"] = ENVIRONMENT_NAME
                reviews.append(_WORKSPACE_UNKNOWN if uses_workspaces else _STATES_UNKNOWN)
        instances = {
            env.name: self._module(directory, kind, {**defaults, **render_workspace(spec, env)})
            if "workspace" in spec or "backendType" in spec
            else root
            for env in self.placement.environments
        }
        reviews += [review for module in instances.values() for review in review_module(self.tree, module)]
        ignored = {path for module in set(instances.values()) for path in module.ignored_paths(self.worktree)}
        reviews += review_ignored_files(self.tree, self.worktree, directory, ignored)
        used = services(root.modules, (source for _, source in root.remote_modules))
        if "env" in defaults:
            reviews += _review_default_env(defaults["env"], used)
        else:
            wanted = credential_variables(used)
            reviews += self._review_admission(wanted)
            if not any(review.disables for review in reviews):
                wanted += _unset_variables(root)
            if admitted := list(filter(self._is_admitted, wanted)):
                spec["env"] = {**spec.get("env", {}), "optional": admitted}
        reviews += self._review_variables(deployment, instances, spec, defaults)
        states = {environment: list(module.remote_states()) for environment, module in instances.items()}
        return ProposedUnit(name, kind, directory, spec, instances, tuple(dict.fromkeys(reviews)), remote_states=states)

    def _propose_terragrunt(
        self, name: str, kind: str, deployment: RootDeployment, spec: dict[str, Any]
    ) -> ProposedUnit:
        defaults = self.project.config.unit_defaults.get(kind, {})
        directory = deployment.directory
        root = TerragruntRoot(self.tree, directory, PROGRAMS[kind], {**defaults, **spec}, self.project.folder)
        used = services(root.modules, (source for _, source in root.remote_modules))
        spec |= _routine_replacements(root, defaults)
        wanted = sorted({*credential_variables(used), *root.variables})
        reviews = [*deployment.problems, *root.problems(), *root.ignored_files(self.worktree)]
        if "env" not in defaults:
            reviews += self._review_admission(wanted)
            if not any(review.disables for review in reviews):
                wanted += [name for name in _unset_variables(root) if name not in wanted]
            if admitted := list(filter(self._is_admitted, wanted)):
                spec["env"] = {"optional": admitted}
        elif missing := [entry for entry in wanted if not covers(_listed_variables(defaults["env"]), entry)]:
            problem = f"The default env in nyl.toml does not list {', '.join(missing)}."
            reviews.append(AdoptionProblem(problem, "add those that the unit needs to its `optional` list"))
        instances = {environment.name: root for environment in self.placement.environments}
        for environment in instances:
            reviews += root.review_required_variables(self.project.config.github.passed(environment))
        reviews += self._review_variables(deployment, instances, spec, defaults)
        states = dict.fromkeys(instances, tuple(root.remote_states()))
        unit = ProposedUnit(name, kind, directory, spec, instances, tuple(dict.fromkeys(reviews)), remote_states=states)
        found = job_variables(self.tree, deployment)
        warnings = unreadable_module_warnings(found, instances, {**defaults, **spec}, self.project.config.github)
        return replace(unit, warnings=tuple(warnings))

    def _review_variables(
        self,
        deployment: RootDeployment,
        instances: Mapping[str, RootModule],
        spec: Mapping[str, Any],
        defaults: Mapping[str, Any],
    ) -> Iterator[AdoptionProblem]:
        found = job_variables(self.tree, deployment)
        for root in instances.values():
            yield from review_unset_variables(found, root)
        yield from review_job_variables(found, instances, spec, defaults, self.project.config.github)

    def _review_admission(self, wanted: Iterable[str]) -> Iterator[AdoptionProblem]:
        if denied := [variable for variable in wanted if not self._is_admitted(variable)]:
            fix = "list the admitted credential variables in spec.env.optional"
            yield AdoptionProblem(f"The environment does not admit {', '.join(denied)}.", fix)

    def _workspace_for(self, template: str, module: str) -> str:
        """Fill in `{module}`. Raises NYL-RESOURCE-INVALID if the template is invalid with any module's name."""
        pattern = unit_schema("terraform")["properties"]["workspace"]["pattern"]
        for environment in self.placement.environments:
            name = render_workspace({"workspace": template.replace("{module}", "module")}, environment)["workspace"]
            if not re.search(pattern, name):
                message = f"--workspace results in {name!r}, which is not a valid workspace name."
                raise NylError(Code.RESOURCE_INVALID, message, "use letters, digits, dots, hyphens and underscores")
        return template.replace("{module}", module)

    def _module(self, directory: str, kind: str, spec: Mapping[str, Any]) -> RootModule:
        return RootModule(self.tree, directory, PROGRAMS[kind], spec, self.project.folder)

    def _path(self, path: str) -> str:
        relative = posixpath.relpath(f"/{path}", f"/{self.project.folder}")
        return f"/{path}" if relative.split("/")[0] == ".." else relative

    def _is_admitted(self, entry: str) -> bool:
        return all(covers(env.admission.passthrough, entry) for env in self.placement.environments)


def _routine_replacements(root: RootModule, defaults: Mapping[str, Any]) -> dict[str, list[str]]:
    """Every new image replaces an ECS task definition, which has no data. Other types are for the team to judge."""
    types = {block.labels[0] for module in root.modules for block in module.of_type("resource") if block.labels}
    if _TASK_DEFINITION not in types or ROUTINE_REPLACEMENTS in defaults:
        return {}
    return {ROUTINE_REPLACEMENTS: [_TASK_DEFINITION]}


def render_workspace(spec: Mapping[str, Any], environment: Environment) -> Mapping[str, Any]:
    """Return a proposed spec with the workspace that it selects in an environment."""
    if "workspace" not in spec:
        return spec
    templates = Templates({"values": environment.values, "environment": environment.document})
    return {**spec, "workspace": templates.render(TemplateText(spec["workspace"], "--workspace", 1, "the workspace"))}


def existing_units(project: Project, tree: SourceTree) -> Iterator[ExistingUnit]:
    """Yield the declared Terraform and OpenTofu units whose modules are in this repository."""
    for unit in (unit for unit in project.units if unit.api_version == UNITS and unit.kind in PROGRAMS):
        selecting = [env for env in project.environments.values() if env.selects(unit.labels)]
        for env in selecting or project.environments.values():
            spec = project.spec_of(unit, env)
            if spec is None or spec["source"].keys() & {"repository", "repositoryRef"}:
                continue
            directory = tree.resolve(local_path(spec["source"]["path"], project.folder, unit.location)).path
            if directory is not None:
                yield ExistingUnit(unit.name, unit.kind, unit.location.file, env.name, directory, spec, bool(selecting))


def state_owners(proposer: Proposer, units: Sequence[ExistingUnit]) -> list[StateProducer]:
    """Locate the states of existing units. A unit that is enabled somewhere owns its state only there."""
    owners = []
    for unit in units:
        root = TerragruntRoot if unit.spec.get("terragrunt") else RootModule
        module = root(proposer.tree, unit.directory, PROGRAMS[unit.kind], unit.spec, proposer.project.folder)
        entries = (entry if isinstance(entry, Mapping) else {"unit": entry} for entry in unit.spec.get("dependsOn", ()))
        needs = tuple(f"{entry.get('environment', unit.environment)}/{entry['unit']}" for entry in entries)
        owners.append(
            StateProducer(
                unit.environment,
                unit.name,
                module.state,
                unit.enabled,
                needs=needs if unit.enabled else (),
                backend_state=module.backend_state,
            )
        )
    active = {(owner.unit, owner.state) for owner in owners if owner.enabled}
    return [owner for owner in owners if owner.enabled or (owner.unit, owner.state) not in active]


def link_units(proposals: Sequence[ProposedUnit], existing: Sequence[StateProducer]) -> list[ProposedUnit]:
    """Find the dependencies, and disable the units that share a state or depend on a disabled unit."""
    owners: dict[str | None, list[StateProducer]] = defaultdict(list)
    for owner in (*existing, *(proposed for unit in proposals for proposed in _owners_of(unit))):
        for state in {owner.state, owner.backend_state} - {None}:
            owners[state].append(owner)
    graph = _Graph({str(owner): set(owner.needs) for owner in existing}, proposals)
    # The order that the repository declares comes first, so that it decides which dependency of a cycle is omitted.
    units = [graph.with_order(with_reviews(unit, _shared_states(unit, owners, proposals))) for unit in proposals]
    units = [graph.with_dependencies(unit, owners) for unit in units]
    index = {node: position for position, unit in enumerate(units) for node in _nodes(unit)}
    disabled = {str(owner) for owner in existing if not owner.enabled}
    for node in dependency_order({node: graph.needs[node] for node in index}):
        unit = units[index[node]]
        blockers = sorted(_relative(blocker, node) for blocker in graph.needs[node] & disabled)
        if blockers and unit.is_selected:
            problem = f"Dependencies are disabled: {', '.join(blockers)}."
            unit = units[index[node]] = with_reviews(
                unit, [AdoptionProblem(problem, "review and enable them first", True)]
            )
        if not unit.enabled:
            disabled.update(_nodes(unit))
    return units


def with_reviews(unit: ProposedUnit, reviews: Iterable[AdoptionProblem]) -> ProposedUnit:
    """Return a unit with more problems."""
    return replace(unit, reviews=tuple(dict.fromkeys((*unit.reviews, *reviews))))


def validation_reviews(unit: ProposedUnit, diagnostics: Iterable[Diagnostic]) -> Iterator[AdoptionProblem]:
    """Yield a unit's problems among the results of `nyl validate`. An error disables the unit."""
    for diagnostic in diagnostics:
        root = unit.instances.get(diagnostic.environment or "")
        if root is None or diagnostic.unit != unit.name:
            continue
        # An unpinned module behaves as it does in a manual run.
        accepted = {location for location, _ in root.remote_modules}
        is_error = diagnostic.severity is Severity.ERROR
        if is_error or diagnostic.location not in accepted:
            yield AdoptionProblem(diagnostic.message, diagnostic.fix, is_error)


def address(text: str) -> UnitAddress:
    """Parse `unit` or `environment/unit`."""
    environment, _, unit = text.rpartition("/")
    return UnitAddress(unit, environment or None)


class _Graph:
    """The dependencies between units, as `environment/unit`. Neither the units nor the environments form a cycle."""

    def __init__(self, existing: Mapping[str, set[str]], proposals: Sequence[ProposedUnit]) -> None:
        self.needs = {**existing, **{node: set[str]() for unit in proposals for node in _nodes(unit)}}
        self._unselected = {node for unit in proposals if not unit.is_selected for node in _nodes(unit)}

    def with_order(self, unit: ProposedUnit) -> ProposedUnit:
        accepted, reviews = self._add(unit, unit.after, is_written=True)
        return replace(with_reviews(unit, reviews), after=accepted)

    def with_dependencies(self, unit: ProposedUnit, owners: _Owners) -> ProposedUnit:
        """Add the dependencies that hold in each of the unit's environments."""
        reviews = []
        found: dict[str, set[str]] = defaultdict(set)
        for environment, states in unit.remote_states.items():
            for block, location, state in states:
                candidates = owners.get(state, ())
                local = [owner for owner in candidates if owner.environment == environment]
                if len(producers := local or candidates) == 1:
                    found[producers[0].unit if local else str(producers[0])].add(environment)
                else:
                    fix = "if a unit manages that state, add it to spec.dependsOn with rerun: true"
                    reviews.append(AdoptionProblem(f"{block} {_unmatched(state, candidates)}.", fix, location=location))
        everywhere = [name for name in sorted(found.keys() - {unit.name}) if found[name] == set(unit.instances)]
        accepted, omitted = self._add(unit, everywhere, is_written=False)
        return replace(with_reviews(unit, (*reviews, *omitted)), depends_on=accepted)

    def _add(
        self, unit: ProposedUnit, producers: Iterable[str], *, is_written: bool
    ) -> tuple[tuple[str, ...], list[AdoptionProblem]]:
        accepted = []
        reviews = []
        for producer in producers:
            edges = {
                f"{env}/{unit.name}": producer if "/" in producer else f"{env}/{producer}" for env in unit.instances
            }
            needs = {**self.needs, **{node: self.needs[node] | {other} for node, other in edges.items()}}
            cycle = [_relative(node, next(iter(edges))) for node in cycle_of(needs)] or cycle_of(_by_environment(needs))
            if cycle:
                problem = f"The dependency on {producer} was omitted to avoid the cycle {' → '.join(cycle)}."
                reviews.append(AdoptionProblem(problem, "check the order of these units in spec.dependsOn"))
            elif any(
                other not in needs or (unit.is_selected and other in self._unselected) for other in edges.values()
            ):
                if not is_written:
                    continue  # nyl derives the dependency once that unit exists
                problem = f"The dependency on {producer} was omitted, because that unit is not being generated."
                reviews.append(AdoptionProblem(problem, "add it to spec.dependsOn once it exists"))
            else:
                self.needs = needs
                accepted.append(producer)
        return tuple(accepted), reviews


def _by_environment(needs: Mapping[str, set[str]]) -> dict[str, set[str]]:
    environments: dict[str, set[str]] = defaultdict(set)
    for node, producers in needs.items():
        own = node.partition("/")[0]
        environments[own] |= {producer.partition("/")[0] for producer in producers} - {own}
    return environments


def _nodes(unit: ProposedUnit) -> list[str]:
    return [f"{environment}/{unit.name}" for environment in unit.instances]


def _relative(node: str, origin: str) -> str:
    return node.removeprefix(f"{origin.partition('/')[0]}/")


def _unset_variables(root: RootModule) -> list[str]:
    return [f"TF_VAR_{name}" for name in root.unset_variables if name.isidentifier() and name.isascii()]


def _over(default: Any, value: Any) -> Any:
    """Keep the entries of a default, because a unit's field replaces it as a whole."""
    return {**default, **value} if isinstance(default, Mapping) else value


def _listed_variables(env: Mapping[str, Any]) -> list[str]:
    return [name for field in ("passthrough", "optional", "secrets", "values") for name in env.get(field, ())]


def _review_default_env(env: Mapping[str, Any], used: Iterable[str]) -> Iterator[AdoptionProblem]:
    """Report the services for which a default `env` lists no variable at all. It may list a few on purpose."""
    listed = _listed_variables(env)
    for service in sorted(used):
        wanted = credential_variables({service})
        is_listed = any(covers(wanted, name) for name in listed) or any(covers(listed, name) for name in wanted)
        if wanted and not is_listed:
            fix = f"add {', '.join(wanted)} to its `optional` list, unless the credentials come from a file"
            yield AdoptionProblem(f"The default env in nyl.toml has no variable for {service}.", fix)


def _owners_of(unit: ProposedUnit) -> list[StateProducer]:
    # Placeholder names collide where the real workspaces do not, so they are not checked for conflicts.
    guessed = unit.has_placeholder_workspace
    return [
        StateProducer(environment, unit.name, root.state, not guessed, guessed, backend_state=root.backend_state)
        for environment, root in unit.instances.items()
    ]


def _unmatched(state: str | None, candidates: Sequence[StateProducer]) -> str:
    if state is None:
        return "reads a state whose location cannot be determined statically"
    if candidates:
        return f"reads the state of {' or '.join(map(str, candidates))}"
    if state.startswith(TERRAGRUNT_STATE):
        return f"refers to {state.removeprefix(TERRAGRUNT_STATE)}, which has no unit"
    return "reads a state that matches no unit's backend and workspace"


def _shared_states(unit: ProposedUnit, owners: _Owners, proposals: Sequence[ProposedUnit]) -> Iterator[AdoptionProblem]:
    for own in _owners_of(unit):
        sharing = [owner for owner in owners.get(own.state, ()) if not owner.is_placeholder]
        if own.state is None and unit.enabled:  # the same settings select the same state, wherever it is
            twins = (other for other in proposals if _state_settings(other) == _state_settings(unit))
            sharing = [owner for other in twins for owner in _owners_of(other) if other is unit or owner.state is None]
            sharing = sharing if len(sharing) > len(unit.instances) else []
        environments = [owner.environment for owner in sharing]
        if len({owner.unit for owner in sharing}) > 1:
            fix = "give each unit its own spec.backend or spec.workspace, or enable only one of them"
            yield AdoptionProblem(f"Units {', '.join(map(str, sharing))} would share one state.", fix, True)
        elif len(sharing) > 1:
            fix = "include the environment name in spec.backend, or enable the unit in only one of them"
            yield AdoptionProblem(f"Environments {', '.join(environments)} would share one state.", fix, True)


def _state_settings(unit: ProposedUnit) -> list[object]:
    return [unit.spec.get(field) for field in ("source", "backend", "backendFiles", "workspace")]


def _has_selected_workspace(module: Path) -> bool:
    """Return whether `workspace new` or `workspace select` was run in this directory."""
    return (module / ".terraform/environment").is_file() or (module / "terraform.tfstate.d").is_dir()
