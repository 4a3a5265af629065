"""Run commands in a unit's root module, with its variables, backend and workspace.

`initialization.py` creates the `Workdir`. *The tool* is Terraform or OpenTofu, which Terragrunt may wrap.

    result = workdir.run("plan")                      # shows the output
    outputs = workdir.read_json("output", "-json")    # captures the output

After `run` or `read`, check the exit code, and raise `workdir.failed(...)` if it is unexpected. `read_all` and
`read_json` do that themselves.
"""

import json
import re
import tempfile
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager, nullcontext, suppress
from functools import cached_property
from itertools import dropwhile, takewhile
from pathlib import Path
from typing import TYPE_CHECKING, Any

from msgspec import Struct

from nyl.core.structs import replace
from nyl.core.tool_result import ToolResult
from nyl.units.commands import steps
from nyl.units.context import UnitContext, filtering_capture
from nyl.units.driver import ExecutionContext, ResolvedUnit
from nyl.units.outcomes import FailureCategory, NativeCommand
from nyl.units.terraform.analysis.configuration import SUFFIXES
from nyl.units.terraform.backend import BACKEND_RECORD, DEFAULT_WORKSPACE, Backend, read_backend
from nyl.units.terraform.error import TerraformError
from nyl.units.terraform.tool_version import NO_EXTRA_ARGUMENTS, Binary, planned_by, query_version
from nyl.units.terraform.variable_support import var_command

if TYPE_CHECKING:
    from nyl.units.terraform.terragrunt.session import TerragruntSession
_SELECTED_WORKSPACE = "environment"
"""The file in the data directory that `workspace select` writes, as in a Terragrunt hook."""
REAL_BACKEND_RECORD = "real-backend.json"
"""The file that keeps the real backend's settings while a `Workdir` uses a scratch state."""
_PREAMBLE = "encountered problems during initiali"
"""Part of a generic error that precedes the specific ones. It matches `initialization` and `initialisation`."""
_PLAIN_ERROR = re.compile(r"Error [a-z]|Failed to ")
"""The start of an error that is not a diagnostic, such as `Error refreshing state:`."""
_LOCATION = re.compile(r"^\s*on (.+? line \d+)[,:]", re.MULTILINE)
"""Captures `main.tf line 3` in `on main.tf line 3, in module "vpc":`."""
_SETUP_COMMANDS = ("init", "workspace", "plan")
"""The commands whose progress messages a report may omit if the unit succeeds. It still shows a plan's changes."""
INIT_ARGUMENTS = ("init", "-input=false", "-no-color")
_THROUGH_TERRAGRUNT = ("init", "plan", "apply", "destroy", "import", "refresh", "console")
"""The commands that need Terragrunt's hooks and `extra_arguments`."""


class Workdir(Struct, frozen=True, dict=True):
    """An initialized root module."""

    unit: ResolvedUnit
    context: ExecutionContext
    binary: Binary
    folder: Path
    data: Path
    """The tool's TF_DATA_DIR."""
    added_environ: Mapping[str, str]
    """The environment variables that nyl sets. `context.run` adds them to the unit's own."""
    var_files: tuple[Path, ...]
    """In increasing order of precedence, with `spec.variables` last."""
    workspace_exists: bool = True
    """False if the backend lacks the workspace or its state. Commands then use an empty local *scratch state*."""
    terragrunt: TerragruntSession | None = None

    @property
    def needs_scratch_state(self) -> bool:
        """Whether commands use the scratch state, so that a plan creates nothing in the backend."""
        return not self.workspace_exists

    @property
    def environ(self) -> dict[str, str]:
        """All environment variables of the tool, including those that Terragrunt sets."""
        return {
            **self.context.variables,
            **self.added_environ,
            **(self.terragrunt.variables if self.terragrunt else {}),
        }

    @property
    def workspace(self) -> str:
        """The name of the selected workspace."""
        if name := self.environ.get("TF_WORKSPACE"):
            return name
        selection = self.data / _SELECTED_WORKSPACE
        if self.terragrunt and selection.is_file():
            return selection.read_text("utf-8").strip() or DEFAULT_WORKSPACE
        return DEFAULT_WORKSPACE

    @cached_property
    def backend(self) -> Backend:
        """The unit's real backend, even while commands use the scratch state. Raises TerraformError."""
        return read_backend(self.data / (BACKEND_RECORD if self.workspace_exists else REAL_BACKEND_RECORD))

    @property
    def init_version(self) -> str | None:
        """The version that ran the last `init`, with any backend, if it recorded one. OpenTofu does not."""
        with suppress(OSError, ValueError, KeyError, TypeError):
            version = json.loads((self.data / BACKEND_RECORD).read_bytes())["terraform_version"]
            return version if isinstance(version, str) else None
        return None

    @cached_property
    def version(self) -> str:
        """The tool's version in this directory. Raises TerraformError."""
        known = self.binary.version or self.init_version or planned_by(self.plan_file)
        return known or query_version(self.binary, self.unit, self.context, self.folder)

    @cached_property
    def module_texts(self) -> Mapping[str, bytes]:
        """The contents of the root module's files, by name."""
        return {file.name: file.read_bytes() for file in module_files(self.folder) if file.is_file()}

    def called_modules(self) -> list[Path]:
        """Return the directories that `init` recorded for the module calls. Downloaded modules are under `data`.

        Raises OSError, ValueError, KeyError or TypeError if the record cannot be read.
        """
        manifest = self.data / "modules" / "modules.json"
        modules = json.loads(manifest.read_bytes())["Modules"] if manifest.exists() else ()
        return [self.folder / module["Dir"] for module in modules if module["Key"]]  # The root module has no key.

    @property
    def var_options(self) -> tuple[str, ...]:
        """The `-var` and `-var-file` options, which set Terraform's input variables."""
        inherited = self.terragrunt.var_options if self.terragrunt else ()
        return (*inherited, *(f"-var-file={file}" for file in self.var_files))

    @property
    def plan_file(self) -> Path:
        """The path at which plans are saved."""
        return self.temporary_path("plan")

    def temporary_path(self, name: str) -> Path:
        """Return a path in the unit's temporary directory."""
        return self.context.temporary / name

    def init(self, *arguments: str) -> ToolResult:
        """Run `init` with the unit's backend settings. Raises TerraformError."""
        options = ["-lockfile=readonly"] if self.unit.spec.get("lockfile") == "readonly" else []
        files = map(self.context.located, self.unit.spec.get("backendFiles", ()))
        options += [_backend_file_option(self, file) for file in files]
        return self.run(
            *INIT_ARGUMENTS, *arguments, *options, *backend_options(self, self.unit.spec.get("backend", {}))
        )

    def with_environ(self, **variables: str) -> Workdir:
        """Return a copy with additional environment variables."""
        return replace(self, added_environ={**self.added_environ, **variables})

    def run(self, *arguments: str, translate: Callable[[bytes], str | None] | None = None) -> ToolResult:
        """Run the tool and show its output. Raises TerraformError if it is interrupted or cannot start.

        `translate` receives each line of stdout and returns the text to show, or None.
        """
        argv = self._argv(arguments)

        def start(command: NativeCommand) -> ToolResult:
            return self.context.run(command.argv, variables=command.variables, cwd=command.cwd, translate=translate)

        with as_setup(self.context) if arguments[0] in _SETUP_COMMANDS else nullcontext():
            if self.terragrunt and arguments[0] in _THROUGH_TERRAGRUNT:
                result = self.terragrunt.run(argv[1:], self.added_environ, start)
            else:
                result = start(NativeCommand(argv, self._env_for_direct_call, self.folder))
        if arguments[0] == "apply":  # a provisioner may have left processes running
            steps.warn_about_killed_processes(self.context, self.binary.program, result)
        return self._check_result(result)

    def read(
        self, *arguments: str, environ: Mapping[str, str] = NO_EXTRA_ARGUMENTS, keep: Callable[[bytes], bytes] = bytes
    ) -> ToolResult:
        """Run the tool and capture its stdout. Raises TerraformError if it is interrupted or cannot start.

        `environ` has additional environment variables. The default sets `TF_CLI_ARGS` and similar variables to ''.
        `keep` receives each chunk of stdout and returns the bytes to capture.
        """
        argv = self._argv(arguments)
        merged = {**self._env_for_direct_call, **environ}
        with filtering_capture(self.context, keep):
            return self._check_result(self.context.run(argv, variables=merged, cwd=self.folder, capture_stdout=True))

    def read_all(self, *arguments: str) -> bytes:
        """Run the tool and return its stdout, which can be as large as the state. Raises TerraformError."""
        chunks: list[bytes] = []  # Collect the output here, because `result.stdout` has a size limit.

        def collect(chunk: bytes) -> bytes:
            chunks.append(chunk)
            return b""

        result = self.read(*arguments, keep=collect)
        if result.exit_code != 0:
            raise self.failed(" ".join(takewhile(str.isalpha, arguments)), result)  # the subcommand, as in `state pull`
        return b"".join((*chunks, result.stdout))  # Only `UnitContext` calls `keep`. Other contexts fill `stdout`.

    def read_json(self, *arguments: str, **hooks: Any) -> Any:
        """Run the tool and parse its stdout, passing `hooks` to `json.loads`. Raises TerraformError."""
        return self.parse_json(self.read_all(*arguments), arguments, **hooks)

    def parse_json(self, stdout: bytes, arguments: Sequence[str], **hooks: Any) -> Any:
        """Parse the stdout of the command with these arguments. Raises TerraformError."""
        try:
            return json.loads(stdout, **hooks)
        except ValueError, RecursionError:
            command = f"{self.binary.program} {' '.join(arguments[:2])}"
            raise TerraformError(f"{command} printed invalid JSON") from None

    def native(self, arguments: Sequence[str]) -> NativeCommand:
        """Build the command for `nyl exec`, and add the variable files if the subcommand accepts them."""
        words = self._with_var_files(arguments)
        if self.terragrunt and words and words[0] in _THROUGH_TERRAGRUNT:
            return self.terragrunt.native(words, self.added_environ)
        return NativeCommand([str(self.binary.path), *words], self._env_for_direct_call, self.folder)

    def failed(self, command: str, result: ToolResult) -> TerraformError:
        """Return the error for an unexpected exit code, with the tool's first error and its location."""
        if self.terragrunt is None:
            return self._error_from_output(command, result)
        result = self.terragrunt.tidy(result)
        error = self.terragrunt.failure(command, result) or self._error_from_output(command, result)
        # If nyl removed Terragrunt's `mock_outputs`, the caller may repeat a failed `init` or `plan` with them.
        error.may_need_mocks = self.terragrunt.mocks.are_removed and command in ("init", "plan")
        return error

    def _error_from_output(self, command: str, result: ToolResult) -> TerraformError:
        diagnostics = dropwhile(lambda line: not line.startswith("Error: ") or _PREAMBLE in line, result.last_lines)
        plain_errors = dropwhile(lambda line: not _PLAIN_ERROR.match(line), result.last_lines)
        errors = "\n".join(diagnostics) or "\n".join(plain_errors)
        summary, _, rest = errors.removeprefix("Error: ").partition("\n")
        first_error_body = re.split(r"(?m)^(?:Error|Warning): ", rest)[0]
        if location := _LOCATION.search(first_error_body):
            summary += f" ({location[1]})"
        message = f"{self.binary.program} {command} exited with code {result.exit_code}"
        return TerraformError(
            f"{message}: {summary}" if summary else message, detail=errors, exit_code=result.exit_code
        )

    @property
    def _env_for_direct_call(self) -> Mapping[str, str]:
        """The variables to pass to `context.run` when calling the tool itself, including those that Terragrunt set."""
        return self.environ if self.terragrunt else self.added_environ

    def _argv(self, arguments: Sequence[str]) -> list[str]:
        # nyl only applies saved plans, for which the caller decides whether to pass variables.
        return [str(self.binary.path), *(arguments if arguments[0] == "apply" else self._with_var_files(arguments))]

    def _with_var_files(self, arguments: Sequence[str]) -> Sequence[str]:
        """Insert `var_options` after the subcommand, such as `plan`, if it accepts them."""
        if not self.var_options:
            return arguments
        start = next((index for index, word in enumerate(arguments) if not word.startswith("-")), 0)
        texts = self.module_texts.values()
        subcommand = var_command(self.binary.program, tuple(arguments[start:]), texts, lambda: self.version)
        if not subcommand:
            return arguments
        end = start + len(subcommand)
        return [*arguments[:end], *self.var_options, *arguments[end:]]

    def _check_result(self, result: ToolResult) -> ToolResult:
        reason = steps.interruption_reason(self.binary.program, result, self.unit.timeout)
        if reason is None:
            return result
        if result.start_error is not None and not result.cancelled:
            raise TerraformError(reason, FailureCategory.START)
        raise TerraformError(reason + steps.timeout_advice(result), interrupted=True)


def module_files(folder: Path) -> Iterator[Path]:
    """Yield the configuration files in a directory, without those of the modules that it calls."""
    if folder.is_dir():
        yield from (path for path in folder.iterdir() if path.name.endswith(SUFFIXES))


@contextmanager
def as_setup(context: ExecutionContext) -> Iterator[None]:
    """Mark the unit's output as preparation, which reports may omit if the unit succeeds."""
    if not isinstance(context, UnitContext):
        yield
        return
    context.is_setting_up = True
    try:
        yield
    finally:
        context.is_setting_up = False


def backend_options(workdir: Workdir, settings: Mapping[str, Any]) -> tuple[str, ...]:
    """Write backend settings to a private file, and return the options of `init` that pass it."""
    if not settings:
        return ()
    file = workdir.temporary_path("backend.json")
    steps.write_private_json(file, settings)
    return (_backend_file_option(workdir, file),)


def _backend_file_option(workdir: Workdir, file: Path) -> str:
    """Return the option for a file of backend settings.

    The tool would read a path that contains `=` as `NAME=VALUE`, so such a file is passed through a symlink.
    """
    if "=" in str(file):
        workdir.data.mkdir(exist_ok=True)
        link = Path(tempfile.mkdtemp(prefix="backend-", dir=workdir.data), file.name.replace("=", "-"))
        link.symlink_to(file.absolute())
        file = link.relative_to(workdir.folder)
    return f"-backend-config={file}"
