"""Run a unit's `init`, `plan` and `apply` through Terragrunt.

Terragrunt can skip the *tool*, terraform or tofu, and still exit with code 0. nyl therefore makes it call a *relay*
script, `relay.py`, in place of the tool. For a plan, each of these programs starts the next:

    relay --launch            redirects Terragrunt's own output to stderr
    terragrunt run -- plan    reads the dependencies and runs the hooks
    relay plan                records the call, as a `_Call`
    tofu plan

The record shows whether the tool ran at all, and whether the tool or Terragrunt caused a failure. Terragrunt and the
tool usually run the same command, but the relay can replace or drop the tool's command:

    Operation                     Terragrunt's command    The tool's command
    apply a destroy plan          destroy                 apply
    retry a failed `init`         plan                    none, except the `init` that Terragrunt runs before a plan

nyl's other commands, such as `show` and `state pull`, run the tool directly, in the directory and with the environment
that Terragrunt gave it last. They trigger no hooks and read no dependencies.
"""

import json
import os
import re
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Any

from nyl.core.structs import replace
from nyl.core.tool_result import ToolResult
from nyl.git.worktree.scans import remove
from nyl.units.context import is_rollback
from nyl.units.driver import ExecutionContext, ResolvedUnit
from nyl.units.inputs import Exclusion
from nyl.units.outcomes import FailureCategory, NativeCommand
from nyl.units.terraform.analysis.terragrunt.config import strings
from nyl.units.terraform.analysis.terragrunt.exclusions import lists_action
from nyl.units.terraform.analysis.values import ANY
from nyl.units.terraform.backend import DEFAULT_WORKSPACE, Backend, read_backend
from nyl.units.terraform.error import TerraformError
from nyl.units.terraform.terragrunt import by_command, relay
from nyl.units.terraform.terragrunt.binary import find_terragrunt
from nyl.units.terraform.terragrunt.checks import (
    SAME_WORKSPACE,
    checkout_root,
    config_problems,
    read_config,
    shared_variables,
    spec_problems,
)
from nyl.units.terraform.terragrunt.errors import (
    ERROR_STARTS,
    dependency_error,
    is_missing_output,
    unresolved_dependencies,
)
from nyl.units.terraform.terragrunt.mocks import MockFiles
from nyl.units.terraform.terragrunt.relay_installation import install_relay
from nyl.units.terraform.tool_version import Binary
from nyl.units.terraform_arguments import STOPPING, options_in

_TERRAGRUNT_VARIABLES = {
    **dict.fromkeys(("TG_NON_INTERACTIVE", "TG_NO_COLOR", "TG_NO_TIPS", "TG_TF_FORWARD_STDOUT"), "true"),
    "TG_NO_AUTO_RETRY": "true",  # A retry would apply a saved plan twice.
    "TG_NO_AUTO_PROVIDER_CACHE_DIR": "true",  # nyl manages the provider cache.
    "TG_NO_DEPENDENCY_FETCH_OUTPUT_FROM_STATE": "true",  # The relay must see the dependencies' outputs to record them.
    # Do not run other units, create the backend's storage, start a provider cache server or download `source` again.
    **dict.fromkeys(("TG_ALL", "TG_GRAPH", "TG_BACKEND_BOOTSTRAP", "TG_PROVIDER_CACHE", "TG_SOURCE_UPDATE"), "false"),
    "TG_LOG_CUSTOM_FORMAT": "%msg",
}
_NO_MOCKS = "nyl never applies mocks, so apply the dependency first, or move the value from `mock_outputs` to `inputs`"
_FIND_VARIABLES = {**_TERRAGRUNT_VARIABLES, "TG_LOG_LEVEL": "error", "TG_NO_FILTERS_FILE": "true"}
_EXCLUSION_FIXES = {
    "apply": "change the block, or run `nyl hold` so that the unit's consumers can run",
    "destroy": "deploy the unit without the block, or hold it and run `destroy` with `nyl exec`",
}
_SUMMARY_START = re.compile(r"(\d+ )?errors? occurred:|\w+ invocation failed in ")
_RunProcess = Callable[[NativeCommand], ToolResult]
_Call = Mapping[str, Any]
"""The relay's record of a call of the tool, with its `directory`, `arguments` and environment (`variables`).

`status` is the tool's exit code, or None if it did not finish. `unplanned` lists the settings that differ between an
apply and its plan, and `by_command` those that differ because the configuration reads the command. If there are any,
the relay does not start the tool.
"""
_Recorded = tuple[ToolResult, _Call | None]


class TerragruntSession:
    """The Terragrunt commands of one operation on the unit in `directory`.

    1. The constructor checks the configuration and installs the relay. It raises TerraformError or OSError.
    2. Call `run` for `init`, `plan` and `apply`, in this order. An apply reuses the inputs of the plan.
    3. After a failed `run`, call `tidy` to clean up the output. Then call `failure` to get Terragrunt's error, if any.

    Each `run` updates the attributes that describe the last command, which later steps read. A parameter or attribute
    named `variables` has environment variables. Terraform's own variables are called *inputs*.
    """

    def __init__(self, unit: ResolvedUnit, context: ExecutionContext, binary: Binary, directory: Path) -> None:
        self._context = context
        self._binary = binary
        self._unit_directory = directory
        self._root = checkout_root(context)
        self._relay_directory = context.temporary / "terragrunt"
        self.config = read_config(unit.spec, context)
        if not (self._root / self.config.path).is_file():
            message = "the directory in spec.source.path contains no terragrunt.hcl"
            if "prepare" in unit.spec:  # That command may be `terragrunt stack generate`.
                message += "; if a terragrunt.stack.hcl generated it, restore its block there or remove the unit"
            raise TerraformError(message, FailureCategory.START)
        for problem, fix in (*spec_problems(unit.spec), *config_problems(self.config, binary.program)):
            raise TerraformError(f"{problem}; {fix}", FailureCategory.START)  # only the first is reported
        self._terragrunt = find_terragrunt(context, directory)
        self._by_command = by_command.find_settings(self.config)
        self._spec_variables = frozenset(unit.spec.get("variables", ()))
        self._plan_var_options: tuple[str, ...] = ()
        """The variable options of the last plan, including nyl's own."""
        self.tool_directory = directory
        """The directory in which Terragrunt last ran the tool, which can be a copy of the module in its cache."""
        self.variables: Mapping[str, str] = {}
        """The environment of that call, with the unit's inputs."""
        self.var_options: tuple[str, ...] = ()
        """The variable options of the last plan, including those from `extra_arguments`."""
        self._has_destroy_plan = False
        self._terragrunt_failed = False
        """Whether the last command failed in Terragrunt or a hook, and not in the tool."""
        self._relay = self._relay_directory / binary.program
        # Use options, because a hook or provisioner that runs its own Terragrunt would inherit environment variables.
        paths = {"tf-path": self._relay, "working-dir": directory, "download-dir": directory / relay.CACHE}
        self._options = [f"--{name}={path}" for name, path in paths.items()]
        self.mocks = MockFiles(self.config, self._root, context)
        """The caller can remove `mock_outputs` before `init`."""
        for stale in (self._relay_directory, directory / relay.CACHE):
            if os.path.lexists(stale):
                remove(stale)
        install_relay(self._relay, self._relay_directory / "bin")

    def run(self, arguments: Sequence[str], variables: Mapping[str, str], run_process: _RunProcess) -> ToolResult:
        """Run `init`, `plan` or `apply`, and return the tool's exit code unless Terragrunt or a hook failed.

        Raises TerraformError if Terragrunt skipped the tool, added an option such as `-destroy` to a plan, or changed
        the workspace or the inputs since the previous command.
        """
        tool_command, *options = arguments
        if tool_command == "plan":
            self._has_destroy_plan = "-destroy" in options
        terragrunt_command = "destroy" if tool_command == "apply" and self._has_destroy_plan else tool_command
        previous_workspace = self._workspace  # `_run_recorded` updates `self.variables`, and so the workspace.
        if tool_command == "init":
            result, call = self._run_init(arguments, variables, run_process)
        elif tool_command == "apply":
            result, call = self._run_apply([terragrunt_command, *options], variables, run_process)
        else:
            result, call = self._run_deciding_mocks(run_process, self._invocation(arguments, variables, tool_command))

        if result.exit_code is None or result.timed_out or result.cancelled:
            return result
        if call is None and result.exit_code == 0:
            raise _before_any_effect(
                f"Terragrunt skipped `{terragrunt_command}`, because of an `exclude` block, `skip` or an ignored "
                f"error; change {self.config.path}"
            )
        if call is not None and call["by_command"]:
            locations = ", ".join(map(str, sorted(self.config.command_reads)))
            raise _before_any_effect(
                f"Terragrunt's command changes {' and '.join(call['by_command'])}, and nyl would deploy the value for "
                f"`plan`; write the value for `apply` without reading the command ({locations})"
            )
        if call is not None and call["unplanned"]:
            raise _before_any_effect(
                f"`apply` would not use the same variables as the plan, because of {', '.join(call['unplanned'])}; "
                "add `plan` to the `commands` of the hook or `extra_arguments`, or move the values to `inputs`"
            )
        if tool_command == "plan" and self._workspace != previous_workspace:
            raise _before_any_effect(f"`init` and `plan` use different workspaces; {SAME_WORKSPACE}")
        return self._tool_result(tool_command, options, result, call)

    def _run_init(self, arguments: Sequence[str], variables: Mapping[str, str], run_process: _RunProcess) -> _Recorded:
        result, call = self._run_deciding_mocks(run_process, self._invocation(arguments, variables, "init"))
        failed_before_tool = call is None and result.exit_code == 1
        if failed_before_tool and (self._dependency_outputs() or self.config.command_reads):
            # An output may be missing only for `init`: `mock_outputs` are often allowed only for `plan`, and
            # `skip_outputs` can depend on the command. So let Terragrunt run `plan`, which starts with `init`. The
            # relay drops the plan.
            return self._run_deciding_mocks(run_process, self._invocation(["plan"], variables, tool_command=None))
        return result, call

    def _run_deciding_mocks(self, run_process: _RunProcess, invocation: NativeCommand) -> _Recorded:
        """Run Terragrunt. If it rejects a dependency whose mocks are forbidden, empty or restore them and try again."""
        result, call = self._run_recorded(run_process, invocation)
        failed_before_tool = call is None and result.exit_code == 1
        undecided = self.mocks.undecided & unresolved_dependencies(result.last_output)
        if not (failed_before_tool and undecided):
            return result, call
        assumed_enabled = dict.fromkeys(undecided & self.mocks.unknown_to_render, True)
        if self.mocks.decide(self._are_enabled(undecided, invocation.variables) | assumed_enabled):
            return self._run_deciding_mocks(run_process, invocation)
        return result, call

    def _are_enabled(self, labels: Iterable[str], variables: Mapping[str, str]) -> dict[str, bool]:
        """Ask Terragrunt which of the dependencies are enabled. The result is empty if it cannot tell."""
        argv = [str(self._terragrunt), "render", "--json", *self._options]
        environment = self._invocation(["render"], variables, tool_command=None).variables
        result = self._context.run(argv, variables=environment, cwd=self._unit_directory, capture_stdout=True)
        if result.exit_code != 0:
            return {}
        try:
            blocks = json.loads(result.stdout).get("dependency") or {}
        except ValueError:
            return {}
        return {label: blocks.get(label, {}).get("enabled") is not False for label in labels}

    def _run_apply(self, arguments: Sequence[str], variables: Mapping[str, str], run_process: _RunProcess) -> _Recorded:
        settings = by_command.ByCommand() if self._has_destroy_plan else self._by_command
        compared = self._compared_variables(settings)
        by_command.remove_generated_files(self.tool_directory, settings.files)
        # Terragrunt does not override a `TF_VAR_` variable. Pass the plan's values, so that `timestamp()` is the same.
        evaluated_again = _input_names(compared.inputs | compared.ephemeral)
        planned_inputs = {name: value for name, value in self._inputs.items() if name not in evaluated_again}
        # The relay stops an apply that differs from its plan, except in a teardown. These values adjust that check.
        checks: dict[str, Any] = {}
        checks["saved_plan"] = {
            "is_teardown": self._has_destroy_plan,
            "is_rollback": settings != by_command.ByCommand() and is_rollback(self._context),
            "shared": shared_variables(self.config),  # the variables that may differ, such as a token for each command
            "options": STOPPING,  # the options that the apply must not add, such as -target
            "by_command": _input_names(compared.inputs),
            "ephemeral": _input_names(compared.ephemeral),
        }
        if compared.options or settings.has_var_files:
            # Terragrunt drops variable options if the last argument is a plan. To see them, let the relay add the plan.
            appended = [*_variable_options(arguments), arguments[-1]]
            checks["variable_options"] = {"appended": appended, "names": sorted(compared.options)}
            arguments = [word for word in arguments if word not in appended]
        invocation = self._invocation(arguments, {**variables, **planned_inputs}, "apply", **checks)
        return self._run_recorded(run_process, invocation)

    def _compared_variables(self, settings: by_command.ByCommand) -> by_command.ComparedVariables:
        if not (settings.inputs or settings.options):
            return by_command.ComparedVariables()
        module = by_command.read_assembled_module(self.tool_directory, self._binary.program)
        assigned = by_command.assigned_variables(self.tool_directory, self._plan_var_options)
        passed = [name.removeprefix("TF_VAR_") for name in self._inputs]
        return by_command.variables_to_compare(settings, module, assigned, self._spec_variables, passed)

    @property
    def _inputs(self) -> dict[str, str]:
        return {name: value for name, value in self.variables.items() if name.startswith("TF_VAR_")}

    def _tool_result(self, command: str, options: Sequence[str], result: ToolResult, call: _Call | None) -> ToolResult:
        """Put the tool's exit code into Terragrunt's `result`. Set `_terragrunt_failed`, and a plan's `var_options`."""
        if call is None:  # Terragrunt failed before it called the tool.
            self._terragrunt_failed = True
            return replace(result, exit_code=1)
        status = call["status"]
        if status is None or status < 0:  # the tool did not finish, or a signal killed it
            return replace(result, exit_code=None, signal=-status if status else None)
        tool_succeeded = status == 0 or (command, status) == ("plan", 2)  # 2 means that the plan has changes
        self._terragrunt_failed = tool_succeeded and result.exit_code not in (0, status)
        if command == "plan":
            added = [word for word in call["arguments"] if word not in options]
            _check_plan_mode(added)
            self.var_options = _variable_options(added)
            self._plan_var_options = _variable_options(call["arguments"])
        return replace(result, exit_code=1 if self._terragrunt_failed else status)

    def check_not_excluded(self, command: str) -> None:
        """Raise TerraformError if an `exclude` block skips `command`, which is `apply` or `destroy`.

        nyl runs a single unit, for which Terragrunt itself ignores the block unless the block sets `no_run`.
        """
        if not (self.config.blocks("exclude") or self.config.unread):  # a file that nyl cannot read may have a block
            return
        if evaluate_exclusion(self._terragrunt, self._context, self._unit_directory, command):
            raise _before_any_effect(f"an `exclude` block skips `{command}`; {_EXCLUSION_FIXES[command]}")

    @property
    def may_have_plan_hook(self) -> bool:
        """Whether a hook may run before `plan`."""
        return self._may_have_hook("before_hook", "plan")

    @property
    def may_have_hook_after_init(self) -> bool:
        """Whether a hook may run between `init` and `plan`."""
        return self._may_have_hook("after_hook", "init") or self.may_have_plan_hook

    def _may_have_hook(self, kind: str, name: str) -> bool:
        hooks = self.config.blocks("terraform", kind)
        commands = {command for _, attribute in hooks for command in strings(attribute("commands"))}
        # A file that nyl cannot read may have a hook, and `ANY` is a command that nyl cannot evaluate.
        return bool(self.config.unread or commands & {name, ANY})

    def native(self, arguments: Sequence[str], variables: Mapping[str, str]) -> NativeCommand:
        """Build a Terragrunt command for `nyl exec`."""
        return self._invocation(arguments, variables, arguments[0])

    def tidy(self, result: ToolResult) -> ToolResult:
        """Return a result whose last lines have paths from the repository root, and each error only once."""
        lines = [line.replace(f"{self._root}/", "") for line in result.last_lines]
        summary_start = next((index for index, line in enumerate(lines) if _SUMMARY_START.match(line)), len(lines))
        # Terragrunt ends with a summary, such as `1 error occurred: ...`, which can quote the backend's password. Drop
        # the summary if an earlier line reports the error. After a failure in Terragrunt or a hook, only `Error: `
        # counts, because a hook's own line, such as `Failed to connect`, does not identify the hook.
        error_starts = "Error: " if self._terragrunt_failed else ERROR_STARTS
        is_repeated = any(line.startswith(error_starts) for line in lines[:summary_start])
        return replace(result, last_lines=tuple(lines[:summary_start] if is_repeated else lines))

    def failure(self, command: str, result: ToolResult) -> TerraformError | None:
        """Return the error of the last command if Terragrunt or a hook caused it, and not the tool."""
        if not self._terragrunt_failed:
            return None
        lines = result.last_lines
        error_starts = (index for index, line in enumerate(lines) if line.startswith(("Error: ", 'Hook "')))
        start = next(error_starts, len(lines) - 1)
        cause = dependency_error(result.last_output.replace(f"{self._root}/", ""))
        detail = "\n".join(cause or lines[start:])
        summary = detail.partition("\n")[0].removeprefix("Error: ").removeprefix("* ").rstrip(":")
        if location := re.search(r"^\s*on (.+? line \d+)[,:]", detail, re.MULTILINE):
            summary += f" ({location[1]})"
        if self.mocks.are_removed and is_missing_output(detail):
            summary = f"{summary.removesuffix('.')}; {_NO_MOCKS}"
        return TerraformError(
            f"terragrunt {command} exited with code {result.exit_code}: {summary}",
            detail=detail,
            exit_code=result.exit_code,
        )

    def check_backend(self, backend_file: Path, workspace: str) -> None:
        """Raise TerraformError if the state would be in the checkout, as with a path from `get_terragrunt_dir()`.

        `init` stores the backend's settings in `backend_file`.
        """
        backend = read_backend(backend_file) if backend_file.exists() else Backend("local", {})
        path = Path(backend.settings.get("path" if workspace == DEFAULT_WORKSPACE else "workspace_dir", ""))
        if backend.type == "local" and (not path.is_absolute() or path.resolve().is_relative_to(self._root)):
            raise TerraformError(
                "the state is a local file inside the repository, so it would be lost with the checkout; "
                "use a remote backend or a path outside the repository in `remote_state`"
            )

    def dependency_states(self) -> Iterator[Mapping[str, Any]]:
        """Yield each dependency's outputs that Terragrunt has read, as a Terraform state, for masking."""
        yield from ({"outputs": outputs} for outputs in self._dependency_outputs().values())

    @property
    def _workspace(self) -> str:
        return self.variables.get("TF_WORKSPACE") or DEFAULT_WORKSPACE

    def _invocation(
        self, arguments: Sequence[str], variables: Mapping[str, str], tool_command: str | None, **relay_settings: Any
    ) -> NativeCommand:
        """Build `terragrunt run -- ARGUMENTS`.

        `arguments` starts with Terragrunt's command. The relay runs the tool with `tool_command` in its place. If
        `tool_command` is None, the relay records the call without running the tool.
        """
        environment = {**self._context.variables, **variables}
        paths = {"tool": str(self._binary.path), "records": str(self._relay_directory), "root": str(self._root)}
        relay_settings["generated"] = sorted(self._by_command.files)
        # Terragrunt calls the relay several times, and the `expected` words identify the call that nyl requested. For
        # `init`, they include the first option, because Terragrunt may also run a plain `init` for a dependency.
        expected = arguments[: 2 if tool_command == "init" else 1]
        relay_variables = {
            relay.SETTINGS: json.dumps({**paths, **relay_settings, "expected": expected, "command": tool_command}),
            # `bin` has the Python interpreter that runs the relay.
            "PATH": f"{environment.get('PATH', os.defpath)}{os.pathsep}{self._relay_directory / 'bin'}",
            "TG_LOG_LEVEL": environment.get("TG_LOG_LEVEL", "error"),
        }
        init_options = [] if tool_command in (None, "init") else ["--no-auto-init"]
        terragrunt = [str(self._terragrunt), "run", *self._options, *init_options, "--", *arguments]
        argv = [str(self._relay), relay.LAUNCH, *terragrunt]
        return NativeCommand(argv, {**variables, **_TERRAGRUNT_VARIABLES, **relay_variables}, self._unit_directory)

    def _run_recorded(self, run_process: _RunProcess, invocation: NativeCommand) -> _Recorded:
        """Run Terragrunt. If it calls the tool, return that call too, and update `tool_directory` and `variables`."""
        file = self._relay_directory / relay.CALL
        file.unlink(missing_ok=True)
        result = run_process(invocation)
        with suppress(OSError, ValueError):
            call = json.loads(file.read_bytes())
            self.tool_directory = Path(call["directory"])
            self.variables = call["variables"]
            return result, call
        return result, None

    def _dependency_outputs(self) -> dict[str, Mapping[str, Any]]:
        """Return the outputs that the relay has recorded, by the dependency's directory."""
        found = {}
        for file in self._relay_directory.glob(f"{relay.OUTPUTS}*"):
            directory, _, text = file.read_bytes().partition(b"\0")
            with suppress(ValueError):  # like Terragrunt, skip warnings around the JSON
                outputs = json.JSONDecoder().raw_decode(text[text.index(b"{") :].decode())[0]
                found[os.path.relpath(os.fsdecode(directory), self._root)] = outputs
        return found


def _check_plan_mode(added_arguments: Sequence[str]) -> None:
    for option in ("destroy", "refresh-only"):
        matching = " ".join(word for word in added_arguments if word.lstrip("-").startswith(option))
        if options_in(matching).get(option):  # This is false for a disabled option, such as `-destroy=false`.
            raise TerraformError(f"`extra_arguments` adds -{option} to `plan`; remove it")


def _variable_options(words: Sequence[str]) -> tuple[str, ...]:
    """Return the variable options as single words, such as `-var=a=1` for `-var a=1`."""
    return tuple(word for word in relay.joined_variable_options(words) if word.startswith(("-var=", "-var-file=")))


def _input_names(variables: Iterable[str]) -> list[str]:
    return [f"TF_VAR_{name}" for name in sorted(variables)]


def evaluate_exclusion(program: Path, context: ExecutionContext, directory: Path, command: str) -> Exclusion | None:
    """Return an `Exclusion` if Terragrunt finds an `exclude` block that skips `command`. Raises TerraformError."""
    argv = [str(program), "find", "--json", "--exclude"]
    result = context.run(argv, variables=_FIND_VARIABLES, cwd=directory, capture_stdout=True)
    try:
        units = json.loads(result.stdout)
    except ValueError:
        raise _before_any_effect(f"`terragrunt find` could not evaluate `exclude`: {result.last_line}") from None
    block = next((each.get("exclude") for each in units if each["path"] == "."), None)
    if not (block and block["if"] and lists_action(block["actions"] or (), command)):
        return None
    return Exclusion("an `exclude` block", bool(block.get("exclude_dependencies")))


def _before_any_effect(message: str) -> TerraformError:
    """Return an error which reports that no resource was changed."""
    error = TerraformError(message)
    error.started = False
    return error
