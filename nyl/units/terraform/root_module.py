"""Evaluate a root module as a unit runs it: its variables, the state that it writes, and the states that it reads.

Suppose that `app` has a `terraform_remote_state` block for the S3 backend of `network`. With a `RootModule` for each:

    network.state          # "Terraform state s3(bucket=b, key=network)"
    app.remote_states()    # yields that same name, so `app` depends on `network`

Terraform is not run, so the `Value` of an expression may be only partly known:

* `ANY` represents an unknown value, or unknown text within a string. `is_known` accepts only strings without it.
* `either([a, b])` is a value that may be `a` or `b`, and `options` lists these alternatives.
* `CLONE` represents the absolute path of the repository root, as in `f"{CLONE}/modules/vpc"`.

A `Scope` evaluates the expressions in one call of a module, so a module that is called twice has two scopes.
"""

import posixpath
from collections.abc import Iterator, Mapping
from functools import cached_property
from pathlib import Path
from typing import Any

from nyl.core.diagnostics import Location
from nyl.units.inputs import DeclaredSource
from nyl.units.source_tree import SourceTree
from nyl.units.terraform.analysis.configuration import NOT_LITERAL, Module, is_local_source, read_backend_files
from nyl.units.terraform.analysis.evaluation import Frame, Scope
from nyl.units.terraform.analysis.file_reads import FileReads
from nyl.units.terraform.analysis.syntax import HclBlock
from nyl.units.terraform.analysis.values import CLONE, Value, is_known, options, text
from nyl.units.terraform.analysis.variables import UNSET, RootVariables, automatic_var_files
from nyl.units.terraform.state_names import state_name
lazy from nyl.units.terraform.analysis.ignored_paths import ignored_paths


class RootModule:
    """A root module as one unit runs it in one environment.

    The module is at `module_directory` in `tree`, and `program` is `terraform` or `tofu`. Paths in the unit's `spec`
    are relative to `project_directory`. That is in `tree` too, or in `project_tree` if the unit pins its module to
    another commit or repository.

    Subclasses for Terragrunt override `_value`, `is_readable`, `state` and `backend_state`, among others.
    """

    def __init__(
        self,
        tree: SourceTree,
        module_directory: str,
        program: str,
        spec: Mapping[str, Any],
        project_directory: str = "",
        project_tree: SourceTree | None = None,
    ) -> None:
        self._spec = spec
        self._file_reads = FileReads(tree, module_directory, program)
        """Loads modules, and records the paths that evaluated expressions read, as in `file("init.sh")`."""
        self._project = DeclaredSource(project_tree or tree, project_directory)
        var_files = [(tree, path) for path in automatic_var_files(tree, module_directory)]
        var_files += [(self._project.tree, self._project.locate(path)) for path in spec.get("varFiles", ())]
        self.var_files = tuple(path for _, path in var_files)
        """The automatically loaded variable files, such as `terraform.tfvars`, and then `spec.varFiles`."""
        self._variables = RootVariables(spec, var_files)
        self.module = self._file_reads.module(module_directory)
        self._scope = Scope(self.module, self._value, self._variables.workspace, self._file_reads)

    def _value(self, name: str, default: Value) -> Value:
        """Return the value of an input variable. The subclass for Terragrunt adds its `inputs`."""
        return self._variables.value(name, default)

    @cached_property
    def _scopes(self) -> list[Scope]:
        return list(_scope_tree(self._scope))

    @property
    def modules(self) -> list[Module]:
        """The root module and the local modules that it calls, directly or indirectly."""
        return list({scope.module.directory: scope.module for scope in self._scopes}.values())

    @property
    def remote_modules(self) -> list[tuple[Location, str]]:
        """The location and source of each call of a remote module, also in the local modules."""
        calls: list[tuple[Location, str]] = []
        for scope in self._scopes:
            for call in scope.module.of_type("module"):
                for source in options(scope.attribute(call, "source")):
                    if isinstance(source, str) and not is_local_source(source):
                        calls.append((call.location, source))
        return calls

    @property
    def is_readable(self) -> bool:
        """Whether the module is in the repository. Only Terragrunt can download a root module from elsewhere."""
        return True

    def variable(self, name: str) -> Value:
        """Return an input variable's value or its declared default, or else UNSET. Ignores Terragrunt's inputs."""
        declared = self.module.variables.get(name)
        return self._variables.value(name, declared.settings.get("default", UNSET)) if declared else UNSET

    @property
    def workspace(self) -> str:
        """The workspace that the spec selects."""
        return str(self._spec.get("workspace", "default"))

    @property
    def has_computed_backend(self) -> bool:
        """Whether the backend block refers to variables or local values."""
        return self.module.backend is not None and NOT_LITERAL in self.module.backend.settings.values()

    @property
    def backend_type(self) -> str | None:
        """The backend type from the module or the spec."""
        return self.module.backend.name if self.module.backend else self._spec.get("backendType")

    @property
    def may_run_remotely(self) -> bool:
        """Whether the backend is HCP Terraform or a compatible service."""
        return self.backend_type in ("cloud", "remote")

    @cached_property
    def backend_settings(self) -> Mapping[str, Any]:
        """The module's backend settings, overridden by `spec.backendFiles` and `spec.backend`."""
        settings = dict(self.module.backend.settings if self.module.backend else {})
        if self.has_computed_backend:
            terraform_blocks = self.module.of_type("terraform")
            backends = [nested for block in terraform_blocks for nested in block.nested("backend", "cloud")]
            backend = backends[-1]
            # `settings` has only the literals. Evaluate the rest, such as `key = "${var.stage}.tfstate"`.
            for name in backend.attributes:
                value = self._scope.attribute(backend, name)
                if is_known(value):
                    settings[name] = value
        backend_files = map(self._project.locate, self._spec.get("backendFiles", ()))
        from_files = read_backend_files(self._project.tree, backend_files) or {}
        return {**settings, **from_files, **self._spec.get("backend", {})}

    @property
    def uses_workspaces(self) -> bool:
        """Whether the configuration expects a workspace to be selected."""
        settings = self.backend_settings
        if self.may_run_remotely:
            workspaces = settings.get("workspaces")
            has_fixed_workspace = isinstance(workspaces, Mapping) and "name" in workspaces
            return not has_fixed_workspace
        is_configured = "workspace_key_prefix" in settings or "workspace_dir" in settings
        return is_configured or any(module.uses_workspace for module in self.modules)

    @property
    def unset_variables(self) -> list[str]:
        """The required input variables that have no value."""
        required = [name for name, variable in self.module.variables.items() if "default" not in variable.settings]
        return sorted(name for name in required if self._value(name, UNSET) is UNSET)

    def is_assigned(self, name: str) -> bool:
        """Return whether a variable file or the spec certainly gives an input variable its value."""
        return self._variables.is_assigned(name)

    @property
    def state(self) -> str | None:
        """The name by which other units refer to this state. For Terragrunt, `nyl discover` uses the directory."""
        return self.backend_state

    @property
    def backend_state(self) -> str | None:
        """The state's location, such as `Terraform state s3(bucket=b, key=k)`, or None if it is unknown."""
        return self._state_name(self.backend_type or "local", self.backend_settings, self._variables.workspace)

    @property
    def keeps_state_in_checkout(self) -> bool:
        """Whether the state is a local file whose path starts at the repository, and therefore contains `CLONE`."""
        return self.state is not None and CLONE in self.state

    def ignored_paths(self, worktree: Path) -> list[str]:
        """Return the paths that the modules read, but that Git ignores, such as a Lambda function's `build/`.

        They are missing from nyl's clean checkout, unless the unit has a `spec.prepare` command, which may build them.
        """
        if "prepare" in self._spec:
            return []
        if not self.module.files:
            # Git may ignore the module itself, as with a generated Terragrunt `source`. Add it to the paths to check.
            self._file_reads.needed.add(self.module.directory)
        scopes = _scope_tree(self._scope, only_instantiated=True)
        blocks = [(scope, each) for scope in scopes for each in scope.module.blocks if _may_have_instances(scope, each)]
        return ignored_paths(blocks, self._file_reads, worktree)

    def unprepared_archives(self) -> Iterator[Location]:
        """Yield the `archive_file` blocks that pack a directory, whose built files may be missing without `prepare`."""
        if "prepare" in self._spec:
            return
        for scope in _scope_tree(self._scope, only_instantiated=True):
            for block in scope.module.blocks:
                packs_directory = block.labels[:1] == ("archive_file",) and "source_dir" in block.attributes
                if packs_directory and _may_have_instances(scope, block):
                    yield block.location

    def remote_states(self) -> Iterator[tuple[str, Location, str | None]]:
        """Yield each data source that reads a state: its address, its position, and that state's name if known."""
        for scope in _scope_tree(self._scope, only_instantiated=True):
            for block in scope.module.of_type("data"):
                is_remote_state = block.labels[:1] in (("terraform_remote_state",), ("tfe_outputs",))
                if is_remote_state and _may_have_instances(scope, block):
                    address = ".".join(("data", *block.labels))
                    # A block with `for_each` is evaluated once per element, in a `Frame` that sets `each`.
                    file_frame = Frame(files=(block.location.file,))
                    for frame in scope.instances(block, file_frame):
                        yield address, block.location, self._state_read_by(block, scope, frame)

    def _state_read_by(self, block: HclBlock, scope: Scope, frame: Frame) -> str | None:
        arguments = {name: scope.evaluate(expression, frame) for name, expression in block.attributes.items()}
        workspace = arguments.get("workspace") or "default"
        if block.labels[0] == "tfe_outputs":
            return self._state_name("cloud", arguments, workspace)
        return self._state_name(arguments.get("backend"), arguments.get("config", {}), workspace)

    def _state_name(self, backend: Value, settings: Value, workspace: Value) -> str | None:
        """Format a state's location as in `backend_state`. Return None unless it is fully known."""
        if not (is_known(backend) and is_known(workspace) and isinstance(settings, Mapping)):
            return None
        if backend == "local":
            path = self._file_reads.absolute(_local_state_file(settings, workspace))
            # `state_name` requires a leading slash, which a path that starts with `CLONE` lacks.
            name = state_name(backend, {"path": posixpath.join("/", path)}) if is_known(path) else None
        else:
            name = state_name(backend, settings, workspace)
        return name if is_known(name) else None


def _scope_tree(scope: Scope, *, only_instantiated: bool = False) -> Iterator[Scope]:
    """Yield a module's scope and those of the local modules under it.

    `only_instantiated` omits the calls with `count = 0` or an empty `for_each`.
    """
    yield scope
    for call in scope.module.of_type("module"):
        if only_instantiated and not _may_have_instances(scope, call):
            continue
        for child in scope.children(call):
            yield from _scope_tree(child, only_instantiated=only_instantiated)


def _may_have_instances(scope: Scope, block: HclBlock) -> bool:
    """Return False if a block certainly has `count = 0` or an empty `for_each`."""
    return scope.attribute(block, "count") != 0 and scope.attribute(block, "for_each") not in ({}, [])


def _local_state_file(settings: Mapping[str, Any], workspace: str) -> str:
    if workspace == "default":
        return text(settings.get("path", "terraform.tfstate"))
    return f"{text(settings.get('workspace_dir', 'terraform.tfstate.d'))}/{workspace}/terraform.tfstate"
