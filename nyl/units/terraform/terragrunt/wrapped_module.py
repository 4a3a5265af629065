"""Evaluate the module that a Terragrunt unit runs, with the inputs and the backend that Terragrunt gives it.

For example, `inputs = { region = "eu" }` in `terragrunt.hcl` removes `region` from `WrappedModule.unset_variables`.

Terragrunt is not run, so a `Value` may be only partly known. `ANY` stands for unknown text, which `is_known` rejects,
and `CLONE` for the repository root. `either([a, b])` may be `a` or `b`, and `options` lists these alternatives.
"""

from collections.abc import Mapping
from functools import cached_property
from typing import Any

from nyl.units.source_tree import SourceTree
from nyl.units.terraform.analysis.terragrunt.config import TerragruntConfig, strings
from nyl.units.terraform.analysis.terragrunt.state import generated_backends
from nyl.units.terraform.analysis.values import ANY, CLONE, Value, either, is_known, options
from nyl.units.terraform.analysis.variables import RootVariables, automatic_var_files
from nyl.units.terraform.root_module import RootModule


class WrappedModule(RootModule):
    """The module of the Terragrunt unit in `directory`. The other arguments are those of `RootModule`.

    `config` is `terragrunt.hcl` with its includes. `config.blocks("generate")` returns a pair `(location, get)` for
    each `generate` block, and `get("path")` evaluates that block's `path`. `config.blocks()` does so for whole files.
    """

    def __init__(
        self,
        tree: SourceTree,
        directory: str,
        program: str,
        spec: Mapping[str, Any],
        project_directory: str = "",
        project_tree: SourceTree | None = None,
    ) -> None:
        get_env = RootVariables(spec, var_files=()).environment  # looks up a variable in `spec.env`
        self.config = TerragruntConfig(tree, directory, get_env).evaluate()
        # The module is in `terraform.source`. If that is remote or unknown, the unit's directory takes its place.
        local_paths = (source[len(f"{CLONE}/") :] for source in self.config.sources if _is_in_repository(source))
        module_directory = tree.resolve(next(local_paths, directory)).path or directory
        # Terragrunt copies the unit's files, such as `terraform.tfvars`, into the module.
        self._unit_var_files = RootVariables({}, [(tree, path) for path in automatic_var_files(tree, directory)])
        super().__init__(tree, module_directory, program, spec, project_directory, project_tree)

    @property
    def is_readable(self) -> bool:
        """False if Terragrunt's `source` is remote, or if only Terragrunt can determine it."""
        return all(map(_is_in_repository, self.config.sources))

    def _value(self, name: str, default: Value) -> Value:
        """Return the value of an input variable, applying its sources from the lowest precedence to the highest."""
        value = default
        if self.config.unread:  # a Terragrunt file that nyl cannot find or parse may set any input
            value = either([value, ANY])
        for _, get in self.config.blocks():  # the `inputs` of the includes, and then those of `terragrunt.hcl`
            value = either(_terragrunt_input(inputs, name, value) for inputs in options(get("inputs") or {}))
        if self._may_set_any_variable:
            value = either([value, ANY])
        value = self._unit_var_files.value(name, value)
        return super()._value(name, value)  # the module's own variable files, and the spec

    def is_assigned(self, name: str) -> bool:
        """Return whether a variable file or the spec certainly sets a variable. `TF_VAR_x` can override `inputs`."""
        return super().is_assigned(name) or self._unit_var_files.is_assigned(name)

    @cached_property
    def _may_set_any_variable(self) -> bool:
        """Whether `extra_arguments` or a generated variable file may set any variable."""
        for _, get in self.config.blocks("terraform", "extra_arguments"):
            if get("required_var_files") or get("optional_var_files"):
                return True
            names = list(get("env_vars")) if isinstance(get("env_vars"), dict) else []
            words = (*strings(get("arguments")), *names)
            if any(word.startswith(("-var", "TF_VAR_", ANY)) for word in words):
                return True
        return any(".tfvars" in path for _, get in self.config.blocks("generate") for path in strings(get("path")))

    @property
    def backend_state(self) -> str | None:
        """The location of the state according to `remote_state`, a generated backend block, or the module."""
        # Each backend is a type and its settings. `config.backend` is `remote_state`, with an empty type if unknown.
        generated = (each for _, get in self.config.blocks("generate") for each in generated_backends(get("contents")))
        for kind, settings in (self.config.backend, *generated):
            if kind:
                return self._state_name(kind, {**self.backend_settings, **settings}, self._variables.workspace)
        return super().backend_state


def _is_in_repository(source: str) -> bool:
    return source.startswith(CLONE) and is_known(source)


def _terragrunt_input(inputs: Value, name: str, default: Value) -> Value:
    """Return the value that Terragrunt's `inputs` give a variable. A key that is not known may be that variable."""
    if not isinstance(inputs, dict):
        return ANY
    are_names_known = all(map(is_known, inputs))
    return inputs.get(name, default if are_names_known else ANY)
