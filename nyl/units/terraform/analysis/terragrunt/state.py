"""Find the environment variables that select a Terragrunt unit's Terraform state, module version or inputs.

With `source = "git::https://ci:${get_env("TOKEN")}@example.com/parts.git//app?ref=${get_env("RELEASE")}"`, a new
`RELEASE` selects other code, whereas a new `TOKEN` does not. To tell them apart, nyl evaluates the configuration once
for each variable, with only that one unknown, and checks whether another version or state location appears.
"""

import re
from collections.abc import Iterable, Iterator, Mapping
from fnmatch import fnmatchcase
from typing import Any

from nyl.units.terraform.analysis.configuration import STATE_LOCATION
from nyl.units.terraform.analysis.terragrunt.config import CHECKOUT_NAME, TerragruntConfig, strings
from nyl.units.terraform.analysis.values import ANY, Value, apply, elements, lookup
from nyl.units.terraform.analysis.variables import RootVariables

ALWAYS_PASSED = frozenset({"HOME", "LANG", "PATH", "TMPDIR"})
SET_VALUE = "set it in `spec.env.values`, with one environment for each value"
_VERSION = re.compile(r"[?&](?:ref|rev|version)=([^&]*)")
_BACKEND_BLOCK = re.compile(r'\bbackend\s+"([\w-]+)"\s*\{((?:[^{}]|\{[^{}]*\})*)')
_SETTING = re.compile(r'(\w+)\s*=\s*"([^"\n]*)"')


def state_variables(config: TerragruntConfig, names: Iterable[str]) -> list[str]:
    """Return the `get_env` variables among `names` on which the state's location or workspace depends."""
    candidates = sorted(config.variables.intersection(names) - ALWAYS_PASSED)
    if not candidates:
        return []
    usual = _location(config, unknown="")
    return [name for name in candidates if _location(config, unknown=name) != usual]


def unset_state_variables(config: TerragruntConfig, spec: Mapping[str, Any]) -> list[str]:
    """Return the variables that select the state, but whose values are not in the spec."""
    return state_variables(config, config.variables.difference(spec.get("env", {}).get("values", ())))


def passed_state_variables(config: TerragruntConfig, spec: Mapping[str, Any]) -> list[str]:
    """Return the variables that select the state, and that the unit receives from the runner like credentials."""
    return state_variables(config, passed_variables(config, spec))


def passed_variables(config: TerragruntConfig, spec: Mapping[str, Any]) -> set[str]:
    """Return the `get_env` variables whose values the unit receives from the runner."""
    env = spec.get("env", {})
    patterns = (*env.get("passthrough", ()), *env.get("optional", ()))
    passed = {name for name in config.variables if any(fnmatchcase(name, pattern) for pattern in patterns)}
    return passed.difference(env.get("values", ()))


def generated_backends(contents: Value) -> Iterator[tuple[str, dict[str, str]]]:
    """Yield the type and string settings of each backend in the `contents` of a `generate` block."""
    for text in strings(contents):
        yield from ((kind, dict(_SETTING.findall(body))) for kind, body in _BACKEND_BLOCK.findall(text))


def inputs_by_variable(config: TerragruntConfig, spec: Mapping[str, Any]) -> dict[str, set[str]]:
    """Return the `inputs` that may depend on each `get_env` variable that the unit receives from the runner."""
    passed = passed_variables(config, spec)
    if not passed:
        return {}
    usual_config = _with_unknown(config, unknown="")
    usual = _inputs(usual_config)
    # A function such as `tonumber` hides the difference. The variable may then be in any input that nyl cannot compute.
    uncomputed = {name for name, value in usual.items() if any(ANY in text for text in strings(value))}
    found = {}
    for variable in passed & usual_config.variables:
        inputs = _inputs(_with_unknown(config, variable))
        found[variable] = {name for name, value in inputs.items() if value != usual.get(name)} or uncomputed
    return found


def _inputs(config: TerragruntConfig) -> dict[str, Value]:
    return {name: value for _, get in config.blocks() for name, value in elements(get("inputs"))}


def _with_unknown(unit: TerragruntConfig, unknown: str) -> TerragruntConfig:
    """Return the configuration in which one variable is unknown, and the others have their defaults."""

    def variable(name: str, default: Value) -> Value:
        if name == unknown:
            return CHECKOUT_NAME  # unlike `ANY`, it stays recognizable in the result of `md5` or `substr`
        return "value" if default == ANY else default

    return TerragruntConfig(unit.reads.tree, unit.directory, variable)


def _location(unit: TerragruntConfig, unknown: str) -> list[str]:
    """Return the text that selects the state, if one variable is unknown."""
    config = _with_unknown(unit, unknown)
    generated = (backend for _, get in config.blocks("generate") for backend in generated_backends(get("contents")))
    backends = (config.backend, *generated)
    values = [settings.get(name) for kind, settings in backends for name in _location_settings(kind)]
    for _, get in config.blocks("terraform", "extra_arguments"):
        values.append(apply(lookup, get("env_vars") or {}, "TF_WORKSPACE", None))
        arguments = " ".join(strings(get("arguments")))
        names = "|".join(_location_settings(config.backend[0]) or ["bucket", "key", "prefix"])
        values += re.findall(rf"-backend-config[= ]((?:{names})=\S*|[^=\s]+(?!\S))", arguments)
    for _, get in config.blocks("terraform", "before_hook"):
        values += re.findall(r"workspace (?:select|new) [^;&|\n]*", " ".join(strings(get("execute"))))
    texts = list(strings(values))
    # The unknown text may come from a file that the variable selects.
    is_unknown = any(ANY in text for text in texts)
    return [*texts, *sorted(config.reads.sought)] if is_unknown else texts


def _location_settings(backend: str) -> list[str]:
    """Return the settings that locate a backend's state, without a region or a string that contains credentials."""
    paths = [*STATE_LOCATION.get(backend, {}), *(["workspace_dir"] if backend == "local" else [])]
    # `workspaces.name` is an object in `remote_state`, but `generated_backends` flattens it.
    return [name for path in paths for name in path.split(".") if name not in ("conn_str", "region")]


def passed_version_variables(config: TerragruntConfig, spec: Mapping[str, Any]) -> list[str]:
    """Return the variables that select the module's version, and that the unit receives from the runner."""
    possible = _versions(config)
    can_vary = len(possible) > 1 or any(ANY in version for version in possible)
    passed = passed_variables(config, spec)
    if not (can_vary and passed):
        return []
    declared_value = RootVariables(spec, var_files=()).environment

    def versions_with(unknown: str) -> set[str]:
        def variable(name: str, default: Value) -> Value:
            if name == unknown:
                return CHECKOUT_NAME  # unlike `ANY`, it differs from other unknown text, such as a file's content
            if name in passed:
                return "value" if default == ANY else default
            return declared_value(name, default)

        return _versions(TerragruntConfig(config.reads.tree, config.directory, variable))

    usual = versions_with(unknown="")
    return [name for name in sorted(passed) if versions_with(unknown=name) - usual]


def _versions(config: TerragruntConfig) -> set[str]:
    """Return the versions that a remote `terraform.source` may have, such as `v1.0.0` for `?ref=v1.0.0`."""
    return {version for source in config.sources for version in _VERSION.findall(source)}
