"""A unit's working directory: its root module, initialized with its variables, backend and workspace.

    with open_workdir("tofu", unit, context) as workdir:  # runs `tofu init`
        workdir.run("plan")

`open_workdir` deletes the files that it generated on exit. `prepared` leaves them, for `nyl exec`. "The tool" is
Terraform or OpenTofu, which Terragrunt may wrap.

In two cases, an override file replaces the backend with an empty local state, the *scratch state*. Despite its name,
`Workdir.workspace_exists` is False in both:

* The workspace does not exist. Planning must not create it, but most backends would as soon as a command reads it.
  Before a command writes state, `with_workspace` restores the real backend and creates the workspace.
* A plan finds that the state does not exist, and cannot create it, as with read-only credentials.

`Workdir` runs the tool's commands. The private functions after it, starting with `_prepare`, initialize the module.
"""

import json
import os
import re
import tempfile
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager, nullcontext, suppress
from enum import Enum
from functools import cached_property
from itertools import dropwhile, takewhile
from pathlib import Path
from typing import TYPE_CHECKING, Any

from msgspec import Struct

from nyl.core.structs import replace
from nyl.core.tool_result import ToolResult
from nyl.git.worktree.scans import remove
from nyl.units.commands.steps import (
    interruption_reason,
    timeout_advice,
    warn_about_killed_processes,
    write_private_json,
)
from nyl.units.context import UnitContext, filtering_capture, show_progress
from nyl.units.driver import ExecutionContext, ResolvedUnit
from nyl.units.outcomes import FailureCategory, NativeCommand
from nyl.units.terraform.analysis.configuration import SUFFIXES
from nyl.units.terraform.backend import (
    BACKEND_RECORD,
    DEFAULT_WORKSPACE,
    LOCK_FILE,
    Backend,
    cache_variables,
    check_backend,
    lock_plugin_cache,
    locked_providers,
    plugin_cache_for_init,
    read_backend,
    write_backend_block,
)
from nyl.units.terraform.binary import (
    COLLECT_RARELY,
    PRIVATE,
    Binary,
    TerraformError,
    path_variable,
    planned_by,
    query_version,
    select_binary,
    var_command,
)
from nyl.units.terraform.inputs import SOURCE

if TYPE_CHECKING:
    from nyl.units.terraform.terragrunt.session import TerragruntSession

_MAX_SOCKET_DIRECTORY = 80
"""Providers listen on a Unix socket in TMPDIR, and a socket's whole path is limited to about 104 bytes."""
_DATA = ".terraform"
"""The default data directory. It is part of a downloaded module's `path.module`, which ends up in states."""
_SELECTED_WORKSPACE = "environment"
"""The file in the data directory that `workspace select` writes, as in a Terragrunt hook."""
_BACKEND_FILE = "nyl_backend.tf"
_SCRATCH_FILE = "zz_nyl_override.tf"
"""Override files apply in lexical order, and this one must be last."""
_REAL_BACKEND = "real-backend.json"
"""Where `BACKEND_RECORD`, the backend settings that `init` saved, is moved while the scratch state is in use."""
_PREAMBLE = "encountered problems during initiali"
"""Part of a generic error that precedes the specific ones."""
_PLAIN_ERROR = re.compile(r"Error [a-z]|Failed to ")
"""The start of an error that is not a diagnostic, such as `Error refreshing state:`."""
_LOCATION = re.compile(r"^\s*on (.+? line \d+)[,:]", re.MULTILINE)
"""Captures `main.tf line 3` in `on main.tf line 3, in module "vpc":`."""
_CANNOT_CREATE_STATE = re.compile(r'loading state:? (failed to lock azure state|writing "gs://[^"]+\.tflock" failed)')
"""During `init`, the azurerm and gcs backends take the lock only to create a state that they did not find."""
_SETUP_COMMANDS = ("init", "workspace", "plan")
"""The commands that run in `as_setup`. `plan` is included because its changes are printed only after it has exited."""
_INIT = ("init", "-input=false", "-no-color")
_THROUGH_TERRAGRUNT = ("init", "plan", "apply", "destroy", "import", "refresh", "console")
"""The commands that need Terragrunt's hooks and `extra_arguments`."""


class Purpose(Enum):
    """The operation for which a module is initialized. Terragrunt's `exclude` can forbid `APPLY` and `DESTROY`."""

    VALIDATE = "validate"
    """Skips `init`. The caller runs it, without the backend."""
    INSPECT = "inspect"
    """A plan, or any other operation that does not validate, apply or destroy."""
    APPLY = "apply"
    DESTROY = "destroy"


class Preparation(Struct, frozen=True):
    """How to initialize a module."""

    purpose: Purpose = Purpose.INSPECT
    before_init: "Callable[[Workdir], None] | None" = None
    """Called once the module's files exist: before `init`, or after it with Terragrunt, which generates them."""
    keeps_mocks: bool = False
    """Whether Terragrunt may use `mock_outputs`."""
    may_lack_state: bool = False
    """Whether to use an empty scratch state if `init` cannot create a missing one. Never apply such a plan."""


class Workdir(Struct, frozen=True, dict=True):
    """An initialized root module."""

    unit: ResolvedUnit
    context: ExecutionContext
    binary: Binary
    folder: Path
    data: Path
    """The tool's TF_DATA_DIR."""
    variables: Mapping[str, str]
    """Environment variables in addition to the unit's."""
    var_files: tuple[Path, ...]
    """In increasing order of precedence, with `spec.variables` last."""
    workspace_exists: bool = True
    """False while commands use the scratch state."""
    terragrunt: "TerragruntSession | None" = None

    @property
    def environment(self) -> dict[str, str]:
        """All environment variables of the tool, including those that Terragrunt sets."""
        return {**self.context.variables, **self.variables, **(self.terragrunt.variables if self.terragrunt else {})}

    @property
    def workspace(self) -> str:
        """The name of the selected workspace."""
        if name := self.environment.get("TF_WORKSPACE"):
            return name
        selection = self.data / _SELECTED_WORKSPACE
        if self.terragrunt and selection.is_file():
            return selection.read_text("utf-8").strip() or DEFAULT_WORKSPACE
        return DEFAULT_WORKSPACE

    @cached_property
    def backend(self) -> Backend:
        """The unit's effective backend. Raises TerraformError."""
        return read_backend(self.data / (BACKEND_RECORD if self.workspace_exists else _REAL_BACKEND))

    @property
    def initialized_by(self) -> str | None:
        """The version that ran `init`, if it recorded one. OpenTofu does not."""
        with suppress(OSError, ValueError, KeyError, TypeError):
            version = json.loads((self.data / BACKEND_RECORD).read_bytes())["terraform_version"]
            return version if isinstance(version, str) else None
        return None

    @cached_property
    def version(self) -> str:
        """The tool's version in this directory. Raises TerraformError."""
        known = self.binary.version or self.initialized_by or planned_by(self.plan_file)
        return known or query_version(self.binary, self.unit, self.context, self.folder)

    @cached_property
    def module_texts(self) -> Mapping[str, bytes]:
        """The contents of the root module's files, by name."""
        return {file.name: file.read_bytes() for file in module_files(self.folder) if file.is_file()}

    @property
    def var_options(self) -> tuple[str, ...]:
        """The options that set variables."""
        inherited = self.terragrunt.var_options if self.terragrunt else ()
        return (*inherited, *(f"-var-file={file}" for file in self.var_files))

    @property
    def plan_file(self) -> Path:
        """The path at which plans are saved."""
        return self.place("plan")

    def place(self, name: str) -> Path:
        """Return a path in the unit's temporary directory."""
        return self.context.temporary / name

    def init(self, *arguments: str) -> ToolResult:
        """Run `init` with the unit's backend settings. Raises TerraformError."""
        options = ["-lockfile=readonly"] if self.unit.spec.get("lockfile") == "readonly" else []
        files = map(self.context.located, self.unit.spec.get("backendFiles", ()))
        options += [_backend_file_option(self, file) for file in files]
        return self.run(*_INIT, *arguments, *options, *_backend_options(self, self.unit.spec.get("backend", {})))

    def with_variables(self, **variables: str) -> "Workdir":
        """Return a copy with additional environment variables."""
        return replace(self, variables={**self.variables, **variables})

    def run(self, *arguments: str, translate: Callable[[bytes], str | None] | None = None) -> ToolResult:
        """Run the tool and show its output. Raises TerraformError if it is interrupted or cannot start.

        `translate` receives each line of stdout and returns the text to show, or None.
        """
        argv = self._argv(arguments)

        def start(command: NativeCommand) -> ToolResult:
            return self.context.run(command.argv, variables=command.variables, cwd=command.cwd, translate=translate)

        with as_setup(self.context) if arguments[0] in _SETUP_COMMANDS else nullcontext():
            if self.terragrunt and arguments[0] in _THROUGH_TERRAGRUNT:
                result = self.terragrunt.run(argv[1:], self.variables, start)
            else:
                result = start(NativeCommand(argv, self._direct_variables, self.folder))
        if arguments[0] == "apply":  # a provisioner may have left processes running
            warn_about_killed_processes(self.context, self.binary.program, result)
        return self._check_result(result)

    def read(
        self, *arguments: str, variables: Mapping[str, str] = PRIVATE, keep: Callable[[bytes], bytes] = bytes
    ) -> ToolResult:
        """Run the tool and capture its stdout. Raises TerraformError if it is interrupted or cannot start.

        `variables` are additional environment variables. The default, `PRIVATE`, clears the user's `TF_CLI_ARGS`.
        `keep` receives each chunk of stdout and returns the bytes to capture.
        """
        argv = self._argv(arguments)
        merged = {**self._direct_variables, **variables}
        with filtering_capture(self.context, keep):
            return self._check_result(self.context.run(argv, variables=merged, cwd=self.folder, capture_stdout=True))

    def read_all(self, *arguments: str) -> bytes:
        """Run the tool and return its stdout, which can be as large as the state. Raises TerraformError."""
        chunks: list[bytes] = []

        def collect(chunk: bytes) -> bytes:
            chunks.append(chunk)
            return b""

        result = self.read(*arguments, keep=collect)
        if result.exit_code != 0:
            raise self.failed(" ".join(takewhile(str.isalpha, arguments)), result)
        return b"".join((*chunks, result.stdout))

    def read_json(self, *arguments: str, **hooks: Any) -> Any:
        """Run the tool and parse its stdout, passing `hooks` to `json.loads`. Raises TerraformError."""
        return self.parse_json(self.read_all(*arguments), arguments, **hooks)

    def parse_json(self, stdout: bytes, arguments: Sequence[str], **hooks: Any) -> Any:
        """Parse the stdout of the command with these arguments. Raises TerraformError."""
        try:
            return json.loads(stdout, **hooks)
        except (ValueError, RecursionError):
            command = f"{self.binary.program} {' '.join(arguments[:2])}"
            raise TerraformError(f"{command} printed invalid JSON") from None

    def native(self, arguments: Sequence[str]) -> NativeCommand:
        """Build the command for `nyl exec`, adding variable files if the subcommand accepts them."""
        words = self._with_var_files(arguments)
        if self.terragrunt and words and words[0] in _THROUGH_TERRAGRUNT:
            return self.terragrunt.native(words, self.variables)
        return NativeCommand([str(self.binary.path), *words], self._direct_variables, self.folder)

    def failed(self, command: str, result: ToolResult) -> TerraformError:
        """Return the error for an unexpected exit code, with the tool's first error and its location."""
        if self.terragrunt is None:
            return self._tool_error(command, result)
        result = self.terragrunt.tidy(result)
        error = self.terragrunt.failure(command, result) or self._tool_error(command, result)
        # nyl first plans without Terragrunt's `mock_outputs`. With this flag, a plan or teardown retries with them.
        error.may_need_mocks = self.terragrunt.mocks.are_removed and command in ("init", "plan")
        return error

    def _tool_error(self, command: str, result: ToolResult) -> TerraformError:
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
    def _direct_variables(self) -> Mapping[str, str]:
        """The environment variables for a command that bypasses Terragrunt, including those that Terragrunt sets."""
        return self.environment if self.terragrunt else self.variables

    def _argv(self, arguments: Sequence[str]) -> list[str]:
        # nyl only applies saved plans, for which `apply_plan` decides whether to pass variables.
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
        reason = interruption_reason(self.binary.program, result, self.unit.timeout)
        if reason is None:
            return result
        if result.start_error is not None and not result.cancelled:
            raise TerraformError(reason, FailureCategory.START)
        raise TerraformError(reason + timeout_advice(result), interrupted=True)


def prepared(program: str, unit: ResolvedUnit, context: ExecutionContext, how: Preparation | None = None) -> Workdir:
    """Initialize a unit's module and select its workspace, without creating it. Raises TerraformError."""
    with file_errors():
        return _prepare(program, unit, context, how or Preparation(), ExitStack())


@contextmanager
def open_workdir(
    program: str, unit: ResolvedUnit, context: ExecutionContext, how: Preparation | None = None
) -> Iterator[Workdir]:
    """Initialize a module, and delete the generated files on exit because they include backend credentials."""
    directory = context.located(unit.spec["source"]["path"], SOURCE)
    generated = [name for name in (LOCK_FILE, _BACKEND_FILE, _SCRATCH_FILE) if not os.path.lexists(directory / name)]
    cleanup = ExitStack()
    try:
        with file_errors():
            workdir = _prepare(program, unit, context, how or Preparation(), cleanup)
        yield workdir
    finally:
        with suppress(OSError):
            cleanup.close()
        for name in (_DATA, *([".terragrunt-cache"] if unit.spec.get("terragrunt") else []), *generated):
            with suppress(OSError):  # must not hide the result; the checkout is reset before its next use
                remove(directory / name)


def as_committed(program: str, unit: ResolvedUnit, context: ExecutionContext) -> Workdir:
    """Return a unit's module for reading its files. Its tool has not been selected, so it cannot run commands."""
    directory = context.located(unit.spec["source"]["path"], SOURCE)
    binary = Binary(program, Path(program))
    return Workdir(unit, context, binary, directory, directory / _DATA, {}, _var_files(unit, context))


def with_workspace(workdir: Workdir) -> Workdir:
    """Create the unit's workspace if it does not exist. Call it before writing state. Raises TerraformError."""
    if workdir.workspace_exists:
        return workdir
    with file_errors():
        (workdir.folder / _SCRATCH_FILE).unlink()
        (workdir.data / _REAL_BACKEND).replace(workdir.data / BACKEND_RECORD)
    result = workdir.run("workspace", "new", "-no-color", workdir.workspace)
    if result.exit_code != 0:
        raise workdir.failed("workspace new", result)
    return replace(workdir, workspace_exists=True)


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


@contextmanager
def file_errors() -> Iterator[None]:
    """Convert OSError to TerraformError."""
    try:
        yield
    except OSError as error:  # such as a full disk or a read-only cache
        raise TerraformError(f"the module could not be prepared: {error}", FailureCategory.START) from error


def cannot_create_state(result: ToolResult) -> bool:
    """Return whether `init` found no state and failed to create one, as it does with read-only credentials."""
    words = " ".join(result.last_lines).split()  # the tools wrap a diagnostic's detail
    return result.exit_code != 0 and bool(_CANNOT_CREATE_STATE.search(" ".join(words)))


def _prepare(
    program: str, unit: ResolvedUnit, context: ExecutionContext, how: Preparation, cleanup: ExitStack
) -> Workdir:
    if isinstance(context, UnitContext):
        context.stops_with_sigint = True  # other signals would kill the providers
    directory = Path(os.path.realpath(context.located(unit.spec["source"]["path"], SOURCE)))
    if not (unit.spec.get("terragrunt") or any(module_files(directory))):
        raise TerraformError("the directory in spec.source.path contains no .tf file", FailureCategory.START)
    data = directory / _DATA
    if os.path.lexists(data):  # committed by accident; it would select someone's backend and workspace
        remove(data)
    unit, binary = select_binary(program, unit, context, directory)
    workdir = Workdir(unit, context, binary, directory, data, _tool_variables(unit, context), _var_files(unit, context))
    workdir = workdir.with_variables(**path_variable(binary, context.variables, workdir.place("tool-bin")))
    if unit.spec.get("terragrunt"):
        return _prepare_with_terragrunt(workdir, how, cleanup)
    return _prepare_without_terragrunt(workdir, how)


def _prepare_without_terragrunt(workdir: Workdir, how: Preparation) -> Workdir:
    spec = workdir.unit.spec
    if "backendType" in spec:
        write_backend_block(workdir.folder / _BACKEND_FILE, spec["backendType"])
    if how.before_init is not None:
        how.before_init(workdir)
    if how.purpose is Purpose.VALIDATE:
        return workdir
    locked_before_init = locked_providers(workdir.folder)
    # The pg backend creates its schema during `init`, and PostgreSQL rejects concurrent attempts, so run one at a time.
    may_use_pg = any(b'"pg"' in text for text in workdir.module_texts.values())
    workdir = _run_init(workdir, exclusive=may_use_pg, may_lack_state=how.may_lack_state)
    check_backend(workdir.backend, workdir.workspace, spec.get("backendType"))
    _warn_unpinned(workdir, locked_before_init)
    init_found_no_state = not workdir.workspace_exists
    if init_found_no_state:
        _use_scratch_state(workdir)
    elif _is_workspace_missing(workdir):
        workdir = _set_backend_aside(workdir)
        _use_scratch_state(workdir)
    return workdir


def _prepare_with_terragrunt(workdir: Workdir, how: Preparation, cleanup: ExitStack) -> Workdir:
    """Terragrunt assembles the module in its cache, so the module's directory is known only after `init`."""
    from nyl.units.terraform.terragrunt.session import TerragruntSession

    session = TerragruntSession(workdir.unit, workdir.context, workdir.binary, workdir.folder)
    if how.purpose is Purpose.VALIDATE:
        return replace(workdir, terragrunt=session)
    # A teardown ignores the deployed commit's `exclude` blocks in a preview, or if nyl has checked the newer ones.
    obeys_exclusions = not isinstance(workdir.context, UnitContext) or workdir.context.obeys_exclusions
    if obeys_exclusions and how.purpose is not Purpose.INSPECT:
        session.check_not_excluded(how.purpose.value)
    if not how.keeps_mocks:
        cleanup.callback(session.mocks.restore)
        session.mocks.remove()
    locked_before_init = locked_providers(workdir.folder)
    # Do not assume an empty state if a hook runs after `init`: it may select another workspace, whose state exists.
    may_lack_state = how.may_lack_state and not session.may_have_hook_after_init
    workdir = replace(workdir, terragrunt=session)
    backend_type = session.config.backend[0]  # for `pg`, see `_prepare_without_terragrunt`
    workdir = _run_init(workdir, exclusive=backend_type == "pg", may_lack_state=may_lack_state)
    if how.before_init is not None:
        how.before_init(workdir)
    if workdir.workspace_exists:
        session.check_backend(workdir.data / BACKEND_RECORD, workdir.workspace)
    else:  # `init` found no state, and could not create one
        _use_scratch_state(workdir)
    _warn_unpinned(workdir, locked_before_init)
    return workdir


def _run_init(workdir: Workdir, *, exclusive: bool, may_lack_state: bool) -> Workdir:
    """Run `init` with the shared plugin cache. `exclusive` holds the cache's lock, so that other units wait.

    If `may_lack_state` is set and the state cannot be created, the result has `workspace_exists=False`. The caller
    then sets up the scratch state.
    """
    readonly = workdir.unit.spec.get("lockfile") == "readonly"
    with plugin_cache_for_init(workdir.context, workdir.folder, exclusive=exclusive, readonly=readonly) as variables:
        workdir, result = _init_with_cache_fallback(workdir.with_variables(**variables))
        if may_lack_state and _failed_to_create_own_state(workdir, result):
            show_progress(workdir.context, "Planning with an empty state instead, which needs no write access.")
            # Repeat `init`, because it stopped before it installed the providers.
            workdir = _set_backend_aside(_in_init_directory(workdir))
            workdir, result = _init_with_cache_fallback(workdir, "-backend=false")
        if result.exit_code != 0:
            raise _init_failure(workdir, result)
    return _in_init_directory(workdir)


def _in_init_directory(workdir: Workdir) -> Workdir:
    """Return the working directory in which `init` ran. With Terragrunt, it is in Terragrunt's cache."""
    if workdir.terragrunt is None:
        return workdir
    folder = workdir.terragrunt.folder
    return replace(workdir, folder=folder, data=folder / workdir.environment["TF_DATA_DIR"])


def _init_with_cache_fallback(workdir: Workdir, *arguments: str) -> tuple[Workdir, ToolResult]:
    """Run `init`, and repeat it with an empty plugin cache after a checksum error."""
    result = _init_in_either_workspace(workdir, *arguments)
    if result.exit_code != 0 and any("checksum" in line for line in result.last_lines):
        # The lock file may accept a downloaded archive although it rejects the unpacked copy in the cache.
        private = workdir.place("plugins")
        private.mkdir(exist_ok=True)
        workdir = workdir.with_variables(TF_PLUGIN_CACHE_DIR=str(private))
        result = _init_in_either_workspace(workdir, *arguments)
    return workdir, result


def _init_in_either_workspace(workdir: Workdir, *arguments: str) -> ToolResult:
    """Run `init` in the default workspace, and if that fails, in the unit's workspace.

    The unit's workspace may not exist yet, and then `init` would fail or create it, depending on the backend. But the
    default workspace may be unsupported (`remote`, `cloud`) or access-restricted.
    """
    if not _declares_workspace(workdir):
        return workdir.init(*arguments)
    in_default = workdir.with_variables(TF_WORKSPACE="").init(*arguments)
    if in_default.exit_code == 0 or _is_provider_error(in_default):
        return in_default
    in_declared = workdir.init(*arguments)
    if in_declared.exit_code == 0:
        return in_declared
    # Both failed. If the default workspace merely has no state and the unit's workspace exists, the second error is
    # the one that explains the failure.
    if cannot_create_state(in_default) and not _is_workspace_missing(workdir):
        return in_declared
    return in_default


def _is_provider_error(result: ToolResult) -> bool:
    return any("provider" in line for line in result.last_lines if line.startswith("Error: "))


def _init_failure(workdir: Workdir, result: ToolResult) -> TerraformError:
    failure = workdir.failed("init", result)
    if "backendType" in workdir.unit.spec and "Duplicate" in str(failure) and "backend" in str(failure):
        return TerraformError("spec.backendType is set, but the module has a backend block; remove spec.backendType")
    if _failed_to_create_own_state(workdir, result):
        message = f"the Terraform state does not exist, and could not be created: {failure}"
        return TerraformError(message, detail=failure.without_effect.detail, exit_code=result.exit_code)
    return failure


def _failed_to_create_own_state(workdir: Workdir, result: ToolResult) -> bool:
    if not cannot_create_state(result):
        return False
    # Terragrunt prints the same error if a dependency has no state.
    return workdir.terragrunt is None or workdir.terragrunt.failure("init", result) is None


def _declares_workspace(workdir: Workdir) -> bool:
    return "workspace" in workdir.unit.spec and workdir.workspace != DEFAULT_WORKSPACE


def _is_workspace_missing(workdir: Workdir) -> bool:
    """Return whether `spec.workspace` names a workspace that the backend does not list."""
    if not _declares_workspace(workdir):
        return False
    result = workdir.read("workspace", "list", "-no-color", variables={**PRIVATE, "TF_WORKSPACE": ""})
    if result.exit_code != 0:
        raise workdir.failed("workspace list", result)
    return workdir.workspace.encode() not in (line.strip(b"* ") for line in result.stdout.splitlines())


def _set_backend_aside(workdir: Workdir) -> Workdir:
    """Set aside the record of the backend, so that no command contacts it."""
    (workdir.data / BACKEND_RECORD).replace(workdir.data / _REAL_BACKEND)
    return replace(workdir, workspace_exists=False)


def _use_scratch_state(workdir: Workdir) -> None:
    """Run `init` again with a local backend in the temporary directory. The real backend must have been set aside."""
    write_backend_block(workdir.folder / _SCRATCH_FILE, "local")
    scratch = workdir.place("workspaces")
    (scratch / workdir.workspace).mkdir(parents=True, exist_ok=True)
    options = _backend_options(workdir, {"path": str(scratch / "default.tfstate"), "workspace_dir": str(scratch)})
    with lock_plugin_cache(workdir.context):
        result = workdir.read(*_INIT, *options, variables={**PRIVATE, "TF_CLI_ARGS_init": ""})
        if result.exit_code != 0:
            raise workdir.failed("init", result)


def _warn_unpinned(workdir: Workdir, locked_before_init: frozenset[str]) -> None:
    spec = workdir.unit.spec
    warn = workdir.context.warn
    program = "terragrunt" if workdir.terragrunt else workdir.binary.program
    if unlocked := sorted(locked_providers(workdir.folder) - locked_before_init):
        warn(
            f"Providers that are not in {LOCK_FILE} can change version between runs: {', '.join(unlocked)}.",
            f"run `{program} init` in {spec['source']['path']} and commit {LOCK_FILE}",
        )
    if "workspace" not in spec and not workdir.terragrunt and workdir.workspace != DEFAULT_WORKSPACE:
        warn(
            f"Workspace {workdir.workspace} is selected by the environment variable TF_WORKSPACE.",
            "set spec.workspace, so that every run and the teardown use the same workspace",
        )


def _tool_variables(unit: ResolvedUnit, context: ExecutionContext) -> dict[str, str]:
    """Return the environment variables that nyl sets. `spec.env` can override only the cache and memory settings."""
    defaults = {**cache_variables(context), **COLLECT_RARELY}
    if len(os.fsencode(context.variables["TMPDIR"])) > _MAX_SOCKET_DIRECTORY:
        defaults["PLUGIN_UNIX_SOCKET_DIR"] = "/tmp"
    variables = {name: value for name, value in defaults.items() if name not in context.variables}
    if "workspace" in unit.spec:
        variables["TF_WORKSPACE"] = unit.spec["workspace"]
    return {**variables, "TF_DATA_DIR": _DATA, "TF_IN_AUTOMATION": "1", "TF_INPUT": "0", "CHECKPOINT_DISABLE": "1"}


def _var_files(unit: ResolvedUnit, context: ExecutionContext) -> tuple[Path, ...]:
    declared = tuple(context.located(path) for path in unit.spec.get("varFiles", ()))
    values = unit.spec.get("variables", {})
    if not values:
        return declared
    generated = context.temporary / "unit.tfvars.json"
    write_private_json(generated, values)
    return (*declared, generated)


def _backend_options(workdir: Workdir, settings: Mapping[str, Any]) -> tuple[str, ...]:
    if not settings:
        return ()
    file = workdir.place("backend.json")
    write_private_json(file, settings)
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
