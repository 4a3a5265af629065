"""Look up a root module's variables without running Terraform, for code that evaluates its expressions.

With `region = "eu"` in `terraform.tfvars`, `RootVariables.value("region", default)` returns `"eu"`. In such a `Value`,
the string `ANY` marks what is unknown, and can be part of a longer string. `either([a, b])` may be `a` or `b`.
"""

import posixpath
from collections.abc import Iterable, Mapping
from fnmatch import fnmatchcase
from typing import Any

from nyl.project.units import REFERENCE_KEYS
from nyl.units.source_tree import SourceTree
from nyl.units.terraform.analysis.configuration import NOT_LITERAL, constant, parse_files
from nyl.units.terraform.analysis.values import ANY, Value, either, options

UNSET = sentinel("UNSET")
"""Pass this as the `default` of a lookup. If it is returned, nothing sets the variable."""


def automatic_var_files(tree: SourceTree, root: str) -> list[str]:
    """Return the variable files that the tool loads automatically, in order. The first two need not exist."""
    named = [posixpath.join(root, name) for name in ("terraform.tfvars", "terraform.tfvars.json")]
    return named + [
        path for path in tree.files(root, recursive=False) if path.endswith((".auto.tfvars", ".auto.tfvars.json"))
    ]


class RootVariables:
    """Applies Terraform's precedence: default, `TF_VAR_x`, variable files in order, `TF_CLI_ARGS`, `spec.variables`.

    `spec` is the unit's spec. Each of `var_files` is a path with its tree, because they can be in different commits.
    """

    def __init__(self, spec: Mapping[str, Any], var_files: Iterable[tuple[SourceTree, str]]) -> None:
        self._spec = spec
        self._file_values: list[Value] = []
        for tree, path in var_files:
            for file in parse_files(tree, [path], "json-values" if path.endswith(".json") else "hcl").values():
                values = {name: _as_value(constant(expression)) for name, expression in file.attributes.items()}
                is_invalid = bool(file.blocks)  # a syntax error also appears as a block
                self._file_values.append(ANY if is_invalid else values)
        self._spec_values = _as_value(spec.get("variables", {}))

    @property
    def workspace(self) -> Value:
        """The value of `terraform.workspace`."""
        return _as_value(self._spec.get("workspace")) or self.environment("TF_WORKSPACE", "default")

    @property
    def has_extra_arguments(self) -> bool:
        """Whether `TF_CLI_ARGS` or `TF_CLI_ARGS_<command>` can pass files that the spec does not list."""
        return any(self.environment(f"TF_CLI_ARGS{command}", "") for command in ("", "_init", "_plan", "_apply"))

    def value(self, name: str, default: Value) -> Value:
        """Return the value of an input variable."""
        value = self.environment(f"TF_VAR_{name}", default)
        for layer in self._file_values:
            value = _layered_value(value, layer, name)
        arguments = [self.environment(variable, "") for variable in ("TF_CLI_ARGS", "TF_CLI_ARGS_plan")]
        if any(map(_may_set_variables, arguments)):
            value = either([value, ANY])
        return _layered_value(value, self._spec_values, name)

    def is_assigned(self, name: str) -> bool:
        """Return whether an input variable certainly has a value. A `TF_VAR_x` from the runner may be missing."""
        return UNSET not in options(self.value(name, UNSET))

    def environment(self, name: str, default: Value) -> Value:
        """Return the value of an environment variable. One that comes from the runner or a secret can be anything."""
        env = self._spec.get("env", {})
        patterns = [pattern for field in ("passthrough", "optional", "secrets") for pattern in env.get(field, ())]
        values = _as_value(env.get("values", {}))
        if values == ANY:
            return either([default, ANY])
        if values.get(name) is not None:
            return values[name]
        if any(fnmatchcase(name, pattern) for pattern in patterns):
            return either([default, ANY])
        return default


def _as_value(data: Any) -> Value:
    """Convert data to a `Value`: an expression or a spec's reference, which only a run resolves, is `ANY`."""
    if isinstance(data, Mapping):
        return ANY if REFERENCE_KEYS.intersection(data) else {name: _as_value(item) for name, item in data.items()}
    if isinstance(data, list | tuple):
        return [_as_value(item) for item in data]
    return ANY if data is NOT_LITERAL else data


def _layered_value(value: Value, layer: Value, name: str) -> Value:
    """Override a variable's value with `layer`, a map of assignments. An unknown layer may or may not override it."""
    return either([value, ANY]) if layer == ANY else layer.get(name, value)


def _may_set_variables(cli_arguments: Value) -> bool:
    is_unknown = not isinstance(cli_arguments, str) or ANY in cli_arguments
    return is_unknown or "-var" in cli_arguments
