"""Propose a unit for each deployment of a root module.

A *deployment* is one way in which the repository applies a module, such as `infra` with `prod.tfvars` in `prod`.
`Proposer.propose` turns it into a spec and its *reviews*: the `AdoptionProblem`s that a person must check, such as an
unknown workspace. Some of them disable the unit. A function named `_review_X` returns the reviews about X.
`links.py` then adds the dependencies between the proposals.

`defaults` are the spec fields that nyl.toml sets for all units of a kind. An environment *admits* a variable if its
`spec.admission` allows units to request it.
"""

import posixpath
import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
from pathlib import Path
from typing import Any

from msgspec import Struct

from nyl.adoption.terraform.credentials import credential_variables, services
from nyl.adoption.terraform.job_variables import job_variables
from nyl.adoption.terraform.layouts.deployments import RootDeployment
from nyl.adoption.terraform.review import AdoptionProblem, review_ignored_files, review_module
from nyl.adoption.terraform.terragrunt import TerragruntRoot
from nyl.adoption.terraform.variable_reviews import (
    review_job_variables,
    review_unset_variables,
    unreadable_module_warnings,
)
from nyl.core.codes import Code
from nyl.core.diagnostics import Diagnostic, Location, NylError, Severity
from nyl.core.structs import replace
from nyl.project.loading.discovery import Project
from nyl.project.resources import Environment
from nyl.project.templating.templates import Templates, TemplateText
from nyl.project.units import UnitAddress
from nyl.units.allow_lists import covers
from nyl.units.source_tree import SourceTree
from nyl.units.terraform.discovery import PROGRAMS, Role
from nyl.units.terraform.inputs import unit_schema
from nyl.units.terraform.root_module import RootModule

ENVIRONMENT_NAME = "{{ environment.metadata.name }}"
_WORKSPACE_UNKNOWN = AdoptionProblem(
    "Which workspace has the state? Workspace names are stored only in the backend.",
    "set spec.workspace to the existing workspace, or generate the unit with --workspace",
    disables=True,
    hint="for several workspaces, keep spec.workspace and name one Environment after each",
)
_STATES_UNKNOWN = AdoptionProblem(
    "What gives each environment its own state? The module has several variable files, but one backend.",
    "check spec.workspace if you use workspaces; otherwise replace it with your settings in spec.backend",
    disables=True,
)
_ALSO_CALLED = AdoptionProblem(
    "The module has a backend, but another module calls it.", "check that it is also applied directly", disables=True
)


class TargetEnvironments(Struct, frozen=True):
    """The environments that generated units belong to."""

    environments: Sequence[Environment]
    labels: Mapping[str, str]
    restricted_to: str | None = None
    """The environment that the units are limited to. If None, they run in every environment that selects `labels`."""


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
    """The units that must run first, although it may not read their state."""
    is_requested: bool = True
    """False if `nyl discover -e` or its directory argument leaves these environments out.

    The unit's file describes them, but does not enable them.
    """
    remote_states: Mapping[str, Sequence[tuple[str, Location, str | None]]] = {}
    """By environment, the name and location of each block that reads a state, with that state if it is known."""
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


class Proposer(Struct, frozen=True):
    """Generates units for a project. `workspace` is the template for Terraform workspace names, from --workspace."""

    worktree: Path
    tree: SourceTree
    project: Project
    placement: TargetEnvironments
    workspace: str | None

    def propose(
        self, directory: str, role: Role, name: str, kind: str, deployment: RootDeployment | None = None
    ) -> ProposedUnit:
        """Build a module's unit, without dependencies. Defaults from nyl.toml override guessed settings.

        `role` is how the repository uses the directory, such as a plain root module or a Terragrunt unit.
        """
        deployment = deployment or RootDeployment(directory)
        defaults = self.project.config.unit_defaults.get(kind, {})
        spec = self._initial_spec(directory, deployment)
        if role is Role.TERRAGRUNT_UNIT:
            return self._propose_terragrunt(name, kind, deployment, {**spec, "terragrunt": True})

        spec |= _deployment_settings(deployment, defaults)
        root = self._read_root(directory, kind, {**defaults, **spec})
        # Without a backend block, Terraform keeps a local state. A file with a syntax error may contain such a block.
        if root.backend_type is None and not root.module.syntax_errors:
            spec["backendType"] = "local"
        workspace_field, workspace_reviews = self._workspace_field(directory, name, root, deployment, defaults)
        spec |= workspace_field
        # The workspace can differ by environment, so each environment gets its own *instance* of the module.
        instances = self._instances_by_environment(directory, kind, root, spec, defaults)

        # A module that another one calls may not be applied directly, unless `atlantis.yaml` has a project for it.
        is_called_by_module = role is Role.AMBIGUOUS
        atlantis_project = deployment.project
        role_reviews = [_ALSO_CALLED] if is_called_by_module and not atlantis_project else []
        reviews = [*deployment.problems, *role_reviews, *workspace_reviews, *self._review_modules(directory, instances)]

        spec, env_reviews = self._request_variables(root, spec, defaults)
        reviews += env_reviews
        reviews += self._review_variables(deployment, instances, spec, defaults)

        states = {environment: list(each.remote_states()) for environment, each in instances.items()}
        return ProposedUnit(name, kind, directory, spec, instances, tuple(dict.fromkeys(reviews)), remote_states=states)

    def _initial_spec(self, directory: str, deployment: RootDeployment) -> dict[str, Any]:
        # With Retain, removing the unit does not destroy the adopted resources.
        spec: dict[str, Any] = {"source": {"path": self._spec_path(directory)}, "deletionPolicy": "Retain"}
        files = {"backendFiles": deployment.backend_files, "varFiles": deployment.var_files}
        return spec | {field: list(map(self._spec_path, paths)) for field, paths in files.items() if paths}

    def _instances_by_environment(
        self, directory: str, kind: str, root: RootModule, spec: Mapping[str, Any], defaults: Mapping[str, Any]
    ) -> dict[str, RootModule]:
        environments = self.placement.environments
        if "workspace" in spec or "backendType" in spec:
            # These fields decide where the state is stored. `root` may have been read without them, so read it again.
            return {
                each.name: self._read_root(directory, kind, {**defaults, **render_workspace(spec, each)})
                for each in environments
            }
        return {each.name: root for each in environments}

    def _request_variables(
        self, root: RootModule, spec: dict[str, Any], defaults: Mapping[str, Any]
    ) -> tuple[dict[str, Any], list[AdoptionProblem]]:
        """Add the module's credentials and unset variables to `spec.env`. If nyl.toml has an `env`, only review it."""
        used_services = _used_services(root)
        if "env" in defaults:
            return spec, list(_review_unlisted_services(defaults["env"], used_services))
        credentials = credential_variables(used_services)
        extended_spec = self._with_optional_env(spec, [*credentials, *_input_variables(root)])
        return extended_spec, list(self._review_admission(credentials))

    def _propose_terragrunt(
        self, name: str, kind: str, deployment: RootDeployment, spec: dict[str, Any]
    ) -> ProposedUnit:
        """Build a Terragrunt unit. It gets no backend or workspace, but needs the variables that Terragrunt reads."""
        defaults = self.project.config.unit_defaults.get(kind, {})
        github = self.project.config.github
        directory = deployment.directory
        root = TerragruntRoot(self.tree, directory, PROGRAMS[kind], {**defaults, **spec}, self.project.folder)
        wanted = sorted({*credential_variables(_used_services(root)), *root.variables})
        instances = {environment.name: root for environment in self.placement.environments}
        reviews = [*deployment.problems, *root.problems(), *root.ignored_files(self.worktree)]

        if "env" in defaults:
            reviews += _review_unlisted_variables(defaults["env"], wanted)
        else:
            inputs = [variable for variable in _input_variables(root) if variable not in wanted]
            spec = self._with_optional_env(spec, [*wanted, *inputs])
            reviews += self._review_admission(wanted)
        for environment in instances:
            reviews += root.review_environment_variables(exported=github.passed(environment))
        reviews += self._review_variables(deployment, instances, spec, defaults)

        states = dict.fromkeys(instances, tuple(root.remote_states()))
        unit = ProposedUnit(name, kind, directory, spec, instances, tuple(dict.fromkeys(reviews)), remote_states=states)
        # Terragrunt's `source` can be remote, so that nyl cannot read which variables the module declares.
        set_by_jobs = job_variables(self.tree, deployment)
        warnings = unreadable_module_warnings(set_by_jobs, instances, {**defaults, **spec}, github)
        return replace(unit, warnings=tuple(warnings))

    def _workspace_field(
        self, directory: str, name: str, root: RootModule, deployment: RootDeployment, defaults: Mapping[str, Any]
    ) -> tuple[dict[str, str], list[AdoptionProblem]]:
        """Return `spec.workspace` if the unit still needs one, and a problem if its value is only a placeholder."""
        uses_workspaces = root.uses_workspaces or _has_selected_workspace(self.worktree / directory)
        needs_workspace = uses_workspaces or deployment.needs_workspace
        if "workspace" in deployment.settings or not needs_workspace:
            return {}, []
        if template := self.workspace:
            module_name = posixpath.basename(directory) or name
            return {"workspace": self._fill_workspace_template(template, module_name)}, []
        if "workspace" in defaults:
            return {}, []
        return {"workspace": ENVIRONMENT_NAME}, [_WORKSPACE_UNKNOWN if uses_workspaces else _STATES_UNKNOWN]

    def _with_optional_env(self, spec: dict[str, Any], variables: Iterable[str]) -> dict[str, Any]:
        if admitted := list(filter(self._is_admitted, variables)):
            return {**spec, "env": {**spec.get("env", {}), "optional": admitted}}
        return spec

    def _review_modules(self, directory: str, instances: Mapping[str, RootModule]) -> list[AdoptionProblem]:
        reviews = [review for module in instances.values() for review in review_module(self.tree, module)]
        ignored = {path for module in set(instances.values()) for path in module.ignored_paths(self.worktree)}
        return [*reviews, *review_ignored_files(self.tree, self.worktree, directory, ignored)]

    def _review_variables(
        self,
        deployment: RootDeployment,
        instances: Mapping[str, RootModule],
        spec: Mapping[str, Any],
        defaults: Mapping[str, Any],
    ) -> Iterator[AdoptionProblem]:
        """Compare the module's variables with those that the repository's own workflows and Makefiles set."""
        set_by_jobs = job_variables(self.tree, deployment)
        for root in instances.values():
            yield from review_unset_variables(set_by_jobs, root, {**defaults, **spec})
        yield from review_job_variables(set_by_jobs, instances, spec, defaults, self.project.config.github)

    def _review_admission(self, wanted: Iterable[str]) -> Iterator[AdoptionProblem]:
        if denied := [variable for variable in wanted if not self._is_admitted(variable)]:
            fix = "list the admitted credential variables in spec.env.optional"
            yield AdoptionProblem(f"The environment does not admit {', '.join(denied)}.", fix)

    def _fill_workspace_template(self, template: str, module: str) -> str:
        """Fill in `{module}`. Raises NYL-RESOURCE-INVALID if the template itself gives an invalid workspace name."""
        pattern = unit_schema("terraform")["properties"]["workspace"]["pattern"]
        with_sample_name = template.replace("{module}", "module")
        for environment in self.placement.environments:
            name = render_workspace({"workspace": with_sample_name}, environment)["workspace"]
            if not re.search(pattern, name):
                message = f"--workspace results in {name!r}, which is not a valid workspace name."
                raise NylError(Code.RESOURCE_INVALID, message, "use letters, digits, dots, hyphens and underscores")
        return template.replace("{module}", module)

    def _read_root(self, directory: str, kind: str, spec: Mapping[str, Any]) -> RootModule:
        return RootModule(self.tree, directory, PROGRAMS[kind], spec, self.project.folder)

    def _spec_path(self, path: str) -> str:
        """Return a path relative to the project. Outside the project, it starts with `/`, the repository's root."""
        relative = posixpath.relpath(f"/{path}", f"/{self.project.folder}")
        return f"/{path}" if relative.split("/")[0] == ".." else relative

    def _is_admitted(self, entry: str) -> bool:
        """Return whether all environments admit a variable, or a pattern such as `AWS_*`."""
        return all(covers(each.admission.passthrough, entry) for each in self.placement.environments)


def render_workspace(spec: Mapping[str, Any], environment: Environment) -> Mapping[str, Any]:
    """Return a proposed spec with the workspace that it selects in an environment."""
    if "workspace" not in spec:
        return spec
    templates = Templates({"values": environment.values, "environment": environment.document})
    return {**spec, "workspace": templates.render(TemplateText(spec["workspace"], "--workspace", 1, "the workspace"))}


def with_reviews(unit: ProposedUnit, reviews: Iterable[AdoptionProblem]) -> ProposedUnit:
    """Return a unit with more problems."""
    return replace(unit, reviews=tuple(dict.fromkeys((*unit.reviews, *reviews))))


def validation_reviews(unit: ProposedUnit, diagnostics: Iterable[Diagnostic]) -> Iterator[AdoptionProblem]:
    """Yield a unit's problems among the results of `nyl validate`. An error disables the unit."""
    for diagnostic in diagnostics:
        root = unit.instances.get(diagnostic.environment or "")
        if root is None or diagnostic.unit != unit.name:
            continue
        # Skip the warnings about unpinned remote modules, which behave as they do in a manual run.
        remote_module_calls = {location for location, _ in root.remote_modules}
        is_error = diagnostic.severity is Severity.ERROR
        if is_error or diagnostic.location not in remote_module_calls:
            yield AdoptionProblem(diagnostic.message, diagnostic.fix, disables=is_error)


def address(text: str) -> UnitAddress:
    """Parse `unit` or `environment/unit`."""
    environment, _, unit = text.rpartition("/")
    return UnitAddress(unit, environment or None)


def _used_services(root: RootModule) -> set[str]:
    """Return the providers and backends, such as `aws`, whose credentials a module may need."""
    return services(root.modules, (source for _, source in root.remote_modules))


def _input_variables(root: RootModule) -> list[str]:
    """Return `TF_VAR_NAME` for each variable without a value, assuming that the team sets it in the environment."""
    return [f"TF_VAR_{name}" for name in root.unset_variables if name.isidentifier() and name.isascii()]


def _deployment_settings(deployment: RootDeployment, defaults: Mapping[str, Any]) -> dict[str, Any]:
    settings = {field: _merged(defaults.get(field), value) for field, value in deployment.settings.items()}
    # The default workspace needs to be named only to override another one in nyl.toml.
    if settings.get("workspace") == "default" and "workspace" not in defaults:
        del settings["workspace"]
    return settings


def _merged(default: Any, value: Any) -> Any:
    """Copy a default mapping's entries into the unit's value, which would otherwise replace the whole mapping."""
    return {**default, **value} if isinstance(default, Mapping) else value


def _listed_variables(env: Mapping[str, Any]) -> list[str]:
    return [name for field in ("passthrough", "optional", "secrets", "values") for name in env.get(field, ())]


def _review_unlisted_variables(env: Mapping[str, Any], wanted: Iterable[str]) -> Iterator[AdoptionProblem]:
    if missing := [entry for entry in wanted if not covers(_listed_variables(env), entry)]:
        problem = f"The default env in nyl.toml does not list {', '.join(missing)}."
        yield AdoptionProblem(problem, "add those that the unit needs to its `optional` list")


def _review_unlisted_services(env: Mapping[str, Any], used: Iterable[str]) -> Iterator[AdoptionProblem]:
    """Report the services for which a default `env` lists no variable at all. It may list a few on purpose."""
    listed = _listed_variables(env)
    for service in sorted(used):
        wanted = credential_variables({service})
        # Either side can have patterns, such as `AWS_*`, that cover a name on the other side.
        is_listed = any(covers(wanted, name) for name in listed) or any(covers(listed, name) for name in wanted)
        if wanted and not is_listed:
            fix = f"add {', '.join(wanted)} to its `optional` list, unless the credentials come from a file"
            yield AdoptionProblem(f"The default env in nyl.toml has no variable for {service}.", fix)


def _has_selected_workspace(module: Path) -> bool:
    """Return whether `workspace new` or `workspace select` was run in this directory."""
    return (module / ".terraform/environment").is_file() or (module / "terraform.tfstate.d").is_dir()
