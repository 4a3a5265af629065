"""Check that nyl would deploy a Terragrunt unit in the same way as a manual `terragrunt apply`.

nyl applies a saved plan in a temporary checkout, and passes only the environment variables that the unit lists.
`spec_problems` and `config_problems` report the settings that would then behave differently, such as a state key that
contains the checkout's path. `withheld_by_terragrunt` reports the relevant *withheld* variables: those that the runner
has, but the unit does not receive.

`read_config` evaluates the configuration without Terragrunt. In its values, `ANY` is unknown text, `CLONE` is the
checkout's absolute path, and `CHECKOUT_NAME` is text that is derived from that path. A value can have several
alternatives, which `options` lists. `config.blocks` returns each block's location and a function, `attribute(name)`.
"""

import os
import posixpath
import re
from collections.abc import Collection, Iterable, Iterator, Mapping
from pathlib import Path
from typing import Any

from nyl.core.diagnostics import Location
from nyl.units.driver import ExecutionContext
from nyl.units.terraform.analysis.checkout_tree import CheckoutTree
from nyl.units.terraform.analysis.terragrunt.config import CHECKOUT_NAME, TerragruntConfig, strings
from nyl.units.terraform.analysis.terragrunt.state import SET_VALUE, generated_backends, state_variables
from nyl.units.terraform.analysis.values import ANY, CLONE, Value, elements, is_known, options
from nyl.units.terraform.inputs import SOURCE
from nyl.units.terraform_arguments import STOPPING, options_in
from nyl.units.withheld import Start, Withheld

SAME_WORKSPACE = "list `init`, `plan` and `apply` in the `commands` of the `extra_arguments` that set TF_WORKSPACE"
_UNSUPPORTED_FIELDS = ("backend", "backendFiles", "backendType", "workspace")
_FILE_SETTING = re.compile(r"file|cert|credentials|_path$|encryption_key")
"""The backend settings that refer to a file to read, and so do not select the state."""
_VARIABLES_BY_EFFECT = {
    "selects the module": ("TG_SOURCE", "TG_SOURCE_MAP", "TERRAGRUNT_SOURCE", "TERRAGRUNT_SOURCE_MAP"),
    "sets feature flags": ("TG_FEATURE", "TERRAGRUNT_FEATURE"),
    "selects the credentials": (
        *("TG_IAM_ASSUME_ROLE", "TG_AUTH_PROVIDER_CMD", "TERRAGRUNT_IAM_ROLE", "TERRAGRUNT_AUTH_PROVIDER_CMD"),
    ),
}


def checkout_root(context: ExecutionContext) -> Path:
    """Return the root of the repository that contains the unit."""
    return context.located("/", SOURCE).resolve()


def read_config(spec: Mapping[str, Any], context: ExecutionContext) -> TerragruntConfig:
    """Read the configuration with the environment variables that Terragrunt receives."""
    root = checkout_root(context)
    directory = os.path.relpath(context.located(spec["source"]["path"], SOURCE).resolve(), root)
    return TerragruntConfig(CheckoutTree(root), "" if directory == "." else directory, context.variables.get).evaluate()


def spec_problems(spec: Mapping[str, Any]) -> Iterator[tuple[str, str]]:
    """Yield each field that conflicts with `spec.terragrunt`, as a problem and its fix."""
    for field in filter(spec.__contains__, _UNSUPPORTED_FIELDS):
        yield f"`spec.{field}` cannot be used with `spec.terragrunt`", "remove it, because Terragrunt selects the state"
    if spec.get("checkout") == "files":
        yield "Terragrunt needs the whole repository", "remove `spec.checkout`"


def config_problems(config: TerragruntConfig, program: str) -> Iterator[tuple[str, str]]:
    """Yield each setting with which nyl would behave differently from `terragrunt apply`, and its fix."""
    binary = configured_program(config)
    if binary not in (None, program):
        yield f"`terraform_binary` is {binary}, but the unit's kind runs {program}", "change one of them"
    for location, subject in _checkout_uses(config):
        problem = f"{subject} ({location}) depends on the name or location of the repository's directory"
        yield problem, "write the current value as a literal, because nyl runs in a temporary checkout"
    yield from _extra_argument_problems(config)


def _extra_argument_problems(config: TerragruntConfig) -> Iterator[tuple[str, str]]:
    commands_with_workspace: set[str] = set()
    for location, attribute in config.blocks("terraform", "extra_arguments"):
        commands = set(strings(attribute("commands")))
        cli_options = options_in(" ".join(strings(attribute("arguments"))))
        names = _variable_names(attribute("env_vars"))
        has_files = attribute("required_var_files") or attribute("optional_var_files")
        has_variables = has_files or any(name.startswith("TF_VAR_") for name in names)
        has_plan_options = cli_options.keys() & STOPPING  # those that change a plan, such as -target or -var
        if is_apply_only(commands) and (has_variables or has_plan_options):
            problem = f"the `extra_arguments` at {location} have no effect on the saved plan that nyl applies"
            yield problem, "add `plan` to their `commands`"
        if "TF_WORKSPACE" in names:
            commands_with_workspace |= commands
    has_workspace = [command in commands_with_workspace for command in ("init", "plan", "apply")]
    if ANY not in commands_with_workspace and any(has_workspace) and not all(has_workspace):
        yield "`init`, `plan` and `apply` use different workspaces", SAME_WORKSPACE


def _checkout_uses(config: TerragruntConfig) -> Iterator[tuple[Location, str]]:
    """Yield the location and description of each setting that depends on the checkout's name or path."""
    for name in ("remote_state", "generate"):  # as attributes; the blocks are checked below
        if _has_checkout_name(config.setting(name)):
            yield Location(config.path), f"`{name}`"
    for location, attribute in config.blocks("remote_state")[-1:]:  # the last block takes precedence
        kind = attribute("backend")
        settings = attribute("config")
        if _has_checkout_name(settings) or _state_depends_on_path(kind, elements(settings)):
            yield location, "`remote_state`"
    for location, attribute in config.blocks("generate"):
        backends = generated_backends(attribute("contents"))
        depends_on_path_by_backend = (_state_depends_on_path(kind, settings.items()) for kind, settings in backends)
        if _has_checkout_name(attribute("contents")) or any(depends_on_path_by_backend):
            yield location, "the `generate` block"
    inputs = {
        key: (location, value)
        for location, attribute in config.blocks()
        for key, value in elements(attribute("inputs"))
    }
    for key, (location, value) in inputs.items():
        if _has_checkout_name(value):
            yield Location(location.file), f"input `{key}`" if is_known(key) else "an input"


def checkout_name_in_commands(config: TerragruntConfig) -> Iterator[Location]:
    """Yield the hooks and `extra_arguments` that use the checkout's name, and may pass it to a plan.

    Unlike an input, such a block may be harmless, as when a hook only prints the name.
    """
    for kind in ("extra_arguments", "before_hook", "after_hook"):
        for location, attribute in config.blocks("terraform", kind):
            if _has_checkout_name([attribute(name) for name in ("arguments", "env_vars", "execute")]):
                yield location


def _has_checkout_name(value: Value) -> bool:
    return any(CHECKOUT_NAME in text for text in strings(value))


def _state_depends_on_path(backend: Value, settings: Iterable[tuple[Value, Value]]) -> bool:
    """Return whether the checkout's path selects the state, as in `key = "${get_terragrunt_dir()}/tfstate"`."""
    texts = ((str(name), text) for name, value in settings for text in options(value) if isinstance(text, str))
    for name, text in texts:
        # A credentials file may be in the checkout. A local state must not be, but has a separate error.
        is_file = text.startswith(CLONE) and (backend == "local" or _FILE_SETTING.search(name))
        if CLONE in text and not is_file:
            return True
    return False


def is_apply_only(commands: Collection[str]) -> bool:
    """Return whether the `commands` of a hook or `extra_arguments` are known to include `apply` but not `plan`."""
    return "apply" in commands and "plan" not in commands and ANY not in commands


def shared_variables(config: TerragruntConfig) -> list[str]:
    """Return the `TF_VAR_` variables that one `extra_arguments` block sets for both `plan` and `apply`.

    When nyl compares an apply with its plan, it lets these variables differ, because a token can be new each time.
    """
    shared: list[str] = []
    for _, attribute in config.blocks("terraform", "extra_arguments"):
        commands = set(strings(attribute("commands")))
        if commands >= {"plan", "apply"} or ANY in commands:
            shared += [name for name in _variable_names(attribute("env_vars")) if name.startswith("TF_VAR_")]
    return shared


def _variable_names(variables: Value) -> list[str]:
    return [name for name, _ in elements(variables) if is_known(name)]


def configured_program(config: TerragruntConfig) -> str | None:
    """Return `terraform` or `tofu` if `terraform_binary` selects it."""
    binary = config.setting("terraform_binary")
    return _program_at(binary) if is_known(binary) else None


def program_in_variables(variables: Mapping[str, str]) -> tuple[str, str] | None:
    """Return the variable that selects Terragrunt's tool and the tool's name, such as `("TG_TF_PATH", "tofu")`."""
    name = next(filter(variables.get, ("TG_TF_PATH", "TERRAGRUNT_TFPATH")), "")
    program = _program_at(variables.get(name, ""))
    return (name, program) if program else None


def _program_at(path: str) -> str | None:
    match = re.fullmatch(r"(terraform|tofu)[-_\d.]*", posixpath.basename(path))
    return match[1] if match else None


def withheld_by_terragrunt(
    config: TerragruntConfig, program: str, start: Start, received: Mapping[str, str]
) -> Iterator[Withheld]:
    """Yield the variables with which Terragrunt would use another configuration, state, module or tool than nyl.

    `start.runner` has the runner's variables, and `received` those that nyl passes to Terragrunt.
    """
    variable, selected = program_in_variables({**start.runner, **received}) or ("", program)
    if selected != program:
        problem = f"{variable} selects {selected}, but the unit's kind runs {program}"
        kind = "OpenTofu" if selected == "tofu" else "Terraform"
        yield Withheld(variable, problem, stops=True, alternative=f"declare the unit with `kind: {kind}`")
    yield from _withheld_settings(config, start, received)
    for name in ("TG_CONFIG", "TERRAGRUNT_CONFIG"):
        if start.runner.get(name, "terragrunt.hcl") != "terragrunt.hcl":
            problem = f"{name} selects another file, but nyl runs terragrunt.hcl"
            yield Withheld(name, problem, stops=True, alternative="rename the file to terragrunt.hcl")


def _withheld_settings(config: TerragruntConfig, start: Start, received: Mapping[str, str]) -> Iterator[Withheld]:
    effects = dict.fromkeys(sorted(config.variables | config.dependency_variables()), "is read by `get_env`")
    effects |= {name: effect for effect, names in _VARIABLES_BY_EFFECT.items() for name in names}
    withheld = [name for name in effects if name in start.runner and name not in received]
    selecting_state = state_variables(config, withheld)
    for name in withheld:
        if name in selecting_state:
            yield Withheld.that(name, "selects the state", stops=True, alternative=SET_VALUE)
        else:
            yield Withheld.that(name, effects[name], stops=True)
