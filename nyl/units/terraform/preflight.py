"""Check a unit's environment variables before `terraform init`.

A unit does not inherit the whole environment of the runner, the machine or job that runs nyl. A variable that the
runner has and the unit does not receive is "withheld". Suppose that a user runs:

    TF_CLI_ARGS_plan=-target=aws_instance.web nyl reconcile

If that variable is withheld, Terraform would apply the whole module, so nyl stops the unit.
`preflight` runs three checks:

1. `withheld_variables` finds the withheld variables that would have changed the plan or selected another state.
2. `with_overrides` adds the options that the unit does receive, but that its spec overrides.
3. `exposed_secrets` finds secrets in input variables that are not marked sensitive.

The first two report each problem as a `Withheld`, which is a warning unless it `stops` the unit.
"""

from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import suppress
from dataclasses import dataclass, field
from functools import cached_property
from itertools import dropwhile, takewhile
from pathlib import Path
from typing import Any

from nyl.core.codes import Code
from nyl.core.diagnostics import Diagnostic, Severity
from nyl.core.structs import replace
from nyl.units.driver import ExecutionContext
from nyl.units.terraform.analysis.configuration import Module, parse_module
from nyl.units.terraform.backend import DEFAULT_WORKSPACE, Backend
from nyl.units.terraform.inputs import SOURCE
from nyl.units.terraform.state_names import state_location
from nyl.units.terraform.workdir import module_files
from nyl.units.terraform_arguments import SCOPE, STOPPING, options_in
from nyl.units.withheld import Preflight, Start, UnitOperation, Withheld
lazy from nyl.units.terraform.overrides import Override, file_assignments, find_override
lazy from nyl.units.terraform.terragrunt.checks import read_config, withheld_by_terragrunt

_CLI_ARGS = "TF_CLI_ARGS"
_WARNING_OPTIONS = ("refresh", "upgrade", "migrate-state")
"""Withholding these is only a warning, because Terraform still applies the whole module to the declared state."""
_REPLACED_COMMANDS = {UnitOperation.EXECUTE: ("apply",), UnitOperation.TEARDOWN: ("apply", "destroy")}
"""The commands of a manual run that nyl replaces with `plan` and an `apply` of the saved plan."""
_BACKEND_PREFIXES = ("ARM_", "AWS_", "CONSUL_", "GOOGLE_", "KUBE_", "PG", "TF_CLOUD_", "TF_HTTP_")
_INDIRECT_LOCATION: Mapping[str, Mapping[str, tuple[str, ...]]] = {
    "cloud": {"TF_CLOUD_PROJECT": ("project",)},
    "consul": {"CONSUL_HTTP_ADDR": ("address",)},
    "kubernetes": {
        "KUBE_CONFIG_PATH": ("config_path", "config_paths", "host", "in_cluster_config"),
        "KUBE_CONFIG_PATHS": ("config_path", "config_paths", "host", "in_cluster_config"),
        "KUBE_CTX": ("config_context", "host", "in_cluster_config"),
        "KUBE_CTX_CLUSTER": ("config_context_cluster", "host", "in_cluster_config"),
    },
}
"""The variables that select a state but that `state_location` omits, with the settings that override each.

For example, `CONSUL_HTTP_ADDR` selects the state of the `consul` backend, unless the backend sets `address`.
"""


def preflight(program: str, start: Start, context: ExecutionContext) -> Preflight:
    """Check a unit in its checkout. The module is parsed only if the result depends on it."""
    if start.spec.get("terragrunt"):
        return _terragrunt_preflight(program, start, context)
    root = _RootModule(program, start.spec, context)
    problems = withheld_variables(program, start, context.variables, lambda: root.backend)
    problems = with_overrides(problems, start, context.variables, root.override)
    warnings = exposed_secrets(start.spec, lambda: root.module, start.secrets)
    # A job, such as a plan job, may lack GitHub secrets that the unit is deployed with. That fails the unit, except for
    # the `unneeded` ones: `TF_VAR_` variables that Terraform would ignore.
    missing_secrets = (name for name in start.lacking if name.startswith("TF_VAR_"))
    unneeded = (name for name in missing_secrets if not _sets_input_variable(name, start.spec, lambda: root.module))
    return Preflight(tuple(problems), tuple(warnings), tuple(unneeded))


def _terragrunt_preflight(program: str, start: Start, context: ExecutionContext) -> Preflight:
    """Check without the module, which Terragrunt has not downloaded yet. Any variable may be one of its inputs."""
    config = read_config(start.spec, context)
    problems = withheld_variables(program, start, context.variables, lambda: Backend(*config.backend))
    return Preflight((*problems, *withheld_by_terragrunt(config, program, start, context.variables)))


def withheld_variables(
    program: str, start: Start, received: Mapping[str, str], backend: Callable[[], Backend]
) -> Iterator[Withheld]:
    """Yield a problem for each withheld variable that matters. `received` are the variables that the unit gets."""
    withheld = {name: value for name, value in start.runner.items() if name not in received}
    yield from _option_problems(start, withheld, received)
    yield from _workspace_problems(start, withheld, backend)
    if "TF_ENCRYPTION" in withheld and program == "tofu":
        yield Withheld.that("TF_ENCRYPTION", "configures state encryption")
    yield from _backend_problems(withheld, received, backend)


def with_overrides(
    withheld: Iterable[Withheld], start: Start, received: Mapping[str, str], find: Callable[[str], Override | None]
) -> Iterator[Withheld]:
    """Yield the `withheld` problems, and one more for each received option that the spec overrides.

    For example, `spec.variables.size` overrides `TF_CLI_ARGS=-var=size=2`. `find` returns the first such option in a
    variable's value.
    """
    for entry in withheld:
        override = find(start.runner[entry.variable]) if entry.variable.startswith(_CLI_ARGS) else None
        if override:  # the usual advice, to pass the variable, would not help
            yield replace(entry, alternative=f"{_advice_to_move(override)}, which overrides the option")
        else:
            yield entry
    for name in _cli_args_variables("init", *_commands_after_init(start)):
        if name not in received or name not in start.runner:
            continue
        if override := find(received[name]):
            problem = f"{name} contains -{override.option}, but {override.origin} overrides its value"
            yield Withheld(name, problem, alternative=_advice_to_move(override))


def exposed_secrets(
    spec: Mapping[str, Any], module: Callable[[], Module], github_secrets: Iterable[str]
) -> Iterator[Diagnostic]:
    """Warn about each secret in an input variable that is neither `sensitive` nor `ephemeral`.

    Terraform prints such a variable's previous value, which nyl recognizes only beside the new one.
    """
    secrets = {variable: f"secret {key}" for variable, key in spec.get("env", {}).get("secrets", {}).items()}
    for variable, secret in (secrets | dict.fromkeys(github_secrets, "a GitHub secret")).items():
        if not _sets_input_variable(variable, spec, module):
            continue
        name = variable.removeprefix("TF_VAR_")
        settings = module().variables[name].settings
        if all(settings.get(mark) in (None, False, "false") for mark in ("sensitive", "ephemeral")):
            yield Diagnostic(
                Code.SECRET_NOT_SENSITIVE,
                f"Variable {name} receives {secret}, but is not sensitive. After the secret is rotated, a plan "
                "can print its previous value.",
                f'add `sensitive = true` to `variable "{name}"` in the module `{spec["source"]["path"]}`',
                Severity.WARNING,
            )


def _sets_input_variable(variable: str, spec: Mapping[str, Any], module: Callable[[], Module]) -> bool:
    """Return whether `variable` is `TF_VAR_x`, the module declares `x`, and `spec.variables` does not override it."""
    name = variable.removeprefix("TF_VAR_")
    return variable.startswith("TF_VAR_") and name not in spec.get("variables", {}) and name in module().variables


@dataclass
class _RootModule:
    """The root module in a checkout. Unreadable files are skipped, because Terraform reports them."""

    program: str
    spec: Mapping[str, Any]
    context: ExecutionContext = field(repr=False)

    @property
    def directory(self) -> Path:
        return self.context.located(self.spec["source"]["path"], SOURCE)

    def override(self, arguments: str) -> Override | None:
        return find_override(arguments, self.spec, self.directory, self.context.located)

    @cached_property
    def module(self) -> Module:
        texts = {}
        for file in module_files(self.directory):
            with suppress(OSError):
                texts[file.name] = file.read_bytes()
        return parse_module(texts, self.program)

    @cached_property
    def backend(self) -> Backend:
        block = self.module.backend
        settings = dict(block.settings) if block else {}
        for file in map(self.context.located, self.spec.get("backendFiles", ())):
            settings |= file_assignments(file)
        settings |= self.spec.get("backend", {})
        kind = block.name if block else self.spec.get("backendType", "")
        return Backend(kind, {name: value for name, value in settings.items() if value is not None})


def _advice_to_move(override: Override) -> str:
    return f"move the value of -{override.option} to {override.origin}"


def _workspace_problems(
    start: Start, withheld: Mapping[str, str], backend: Callable[[], Backend]
) -> Iterator[Withheld]:
    workspace = withheld.get("TF_WORKSPACE", DEFAULT_WORKSPACE)
    selects_workspace = "workspace" not in start.spec and workspace != DEFAULT_WORKSPACE
    if selects_workspace and workspace != _workspaces_block(backend()).get("name"):
        fix = "set it in `spec.env.values`" if start.spec.get("terragrunt") else "set `spec.workspace`"
        yield Withheld.that("TF_WORKSPACE", "selects a workspace", stops=True, alternative=fix)


def _backend_problems(
    withheld: Mapping[str, str], received: Mapping[str, str], backend: Callable[[], Backend]
) -> Iterator[Withheld]:
    # A -backend-config option that the unit receives may override any of the backend's variables.
    if any("backend-config" in options_in(received.get(name, "")) for name in _cli_args_variables("init")):
        return
    for name, value in sorted(withheld.items()):
        if name.startswith(_BACKEND_PREFIXES) and _selects_state(name, value, backend(), received):
            yield Withheld.that(name, f"selects the state of the {backend().type} backend", stops=True)


def _option_problems(start: Start, withheld: Mapping[str, str], received: Mapping[str, str]) -> Iterator[Withheld]:
    for entry in (*_withheld_options(start, withheld), *_ignored_options(start, withheld, received)):
        if entry.stops and start.operation is UnitOperation.TEARDOWN:
            # The user can only continue by unsetting the variable, and must know that this also drops any -target.
            yield replace(entry, problem=f"{entry.problem} (a teardown destroys the whole module)")
        else:
            yield entry


def _withheld_options(start: Start, withheld: Mapping[str, str]) -> Iterator[Withheld]:
    """Yield a problem for each withheld `TF_CLI_ARGS` variable that has an important option.

    The `STOPPING` options, such as -target and -var, make Terraform plan other changes or use another state.
    """
    for name in _cli_args_variables("init", *_commands_after_init(start)):
        options = _non_default_options(options_in(withheld.get(name, "")), start.operation)
        if option := _first_present((*STOPPING, *_WARNING_OPTIONS), options):
            yield Withheld.that(name, f"contains -{option}", stops=option in STOPPING)


def _ignored_options(start: Start, withheld: Mapping[str, str], received: Mapping[str, str]) -> Iterator[Withheld]:
    """Yield a problem for an option that is set for `apply` or `destroy`, but not for `plan`.

    nyl applies a saved plan, so `TF_CLI_ARGS_apply=-target=x` has no effect even if the unit receives it.
    """
    variables = {**withheld, **received}
    planned = {option for name in _cli_args_variables("plan") for option in options_in(variables.get(name, ""))}
    for command in _REPLACED_COMMANDS.get(start.operation, ()):
        name = f"{_CLI_ARGS}_{command}"
        options = _non_default_options(options_in(start.runner.get(name, "")), start.operation) - planned
        # If the unit receives the variable, report only the `SCOPE` options, such as -target, which `apply` accepts
        # with a saved plan but ignores. `STOPPING` also has those that set values or the state, such as -var.
        reported = STOPPING if name in withheld else SCOPE
        if option := _first_present(reported, options):
            problem = f"{name} contains -{option}, which has no effect on the saved plan that nyl applies"
            yield Withheld(name, problem, stops=True, alternative=f"move the option to {_CLI_ARGS}_plan")


def _first_present(candidates: Iterable[str], options: set[str]) -> str | None:
    return next((option for option in candidates if option in options), None)


def _non_default_options(options: Mapping[str, bool], operation: UnitOperation) -> set[str]:
    defaults = {"refresh": True, "destroy": operation is UnitOperation.TEARDOWN}
    return {name for name, is_on in options.items() if is_on != defaults.get(name, False)}


def _commands_after_init(start: Start) -> tuple[str, ...]:
    """Return `plan`, or the command that the user passed to `nyl exec`: `state` and `state_rm` for `state rm`."""
    if start.operation is not UnitOperation.NATIVE:
        return ("plan",)
    after_global_options = dropwhile(_is_option, start.arguments)
    words = list(takewhile(lambda word: not _is_option(word), after_global_options))[:2]
    return tuple("_".join(words[:count]).replace("-", "_") for count in range(1, len(words) + 1))


def _is_option(word: str) -> bool:
    return word.startswith("-")


def _cli_args_variables(*commands: str) -> list[str]:
    """Return the variables that add arguments to these commands: `TF_CLI_ARGS` and `TF_CLI_ARGS_plan` for `plan`."""
    return [_CLI_ARGS, *(f"{_CLI_ARGS}_{command}" for command in dict.fromkeys(commands))]


def _selects_state(name: str, value: str, backend: Backend, received: Mapping[str, str]) -> bool:
    """Return whether the backend would use another state if the unit also received this variable."""
    if overriding := _INDIRECT_LOCATION.get(backend.type, {}).get(name):
        settings = {**backend.settings, **_workspaces_block(backend)}
        return not any(map(settings.get, overriding))
    return state_location(backend, received) != state_location(backend, {**received, name: value})


def _workspaces_block(backend: Backend) -> Mapping[str, Any]:
    """Return the `workspaces` block of a `cloud` or `remote` backend."""
    block = backend.settings.get("workspaces")
    return block if isinstance(block, Mapping) else {}
