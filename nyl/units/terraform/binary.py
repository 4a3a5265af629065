"""Select the terraform or tofu executable that a unit runs.

For example, if `.terraform-version` contains `1.5.7`, the unit may run `~/.tfenv/versions/1.5.7/terraform`.
`select_binary` takes the version from the first of these that specifies one:

1. The unit's `spec.version`.
2. An exact `required_version` in the module, if that version is installed.
3. A version file, such as `.terraform-version`.

`find_binary` then searches PATH and the version managers' directories. Without a version, the unit runs the one that a
shell would run. An executable may be the tool itself, or a script or compiled *shim* that selects a version to run.
"""

import glob
import os
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from functools import partial
from itertools import chain, product
from pathlib import Path
from typing import Any

from msgspec import Struct

from nyl.core.codes import Code
from nyl.core.diagnostics import Diagnostic, Severity
from nyl.core.structs import replace
from nyl.core.text import enumerated
from nyl.core.tool_result import NOT_ON_PATH
from nyl.project.files.version_files import VersionFile, list_files, module_version, nearest_version_file, read_file
from nyl.units.context import UnitContext
from nyl.units.driver import ExecutionContext, ResolvedUnit
from nyl.units.outcomes import FailureCategory
from nyl.units.source_tree import SourceTree
from nyl.units.terraform.error import TerraformError
from nyl.units.terraform.inputs import SOURCE
from nyl.units.terraform.tool_version import PRODUCTS, Binary, query_version, version_in_output

_ANY_VERSION = "[0-9]*.[0-9]*.[0-9]*"
_MAX_LISTED = 8


class _VersionManager(Struct, frozen=True):
    """Where a version manager installs executables: at one of the `layouts` in one of the `roots`.

    For `$HOME/.tenv/OpenTofu/1.9.0/tofu`, `{Product}` is `OpenTofu`, `{product}` is `opentofu` and `{program}` is
    `tofu`. Names in capitals are environment variables. `{script_root}` is `/opt/x` for a script `/opt/x/bin/tofu`.
    """

    roots: Sequence[str]
    layouts: Sequence[str]


_VERSION_MANAGERS = (
    _VersionManager(  # tfenv and tofuenv
        roots=[
            *("{TFENV_CONFIG_DIR}", "{TFENV_ROOT}", "{HOME}/.tfenv", "{XDG_CONFIG_HOME}/tfenv", "{HOME}/.config/tfenv"),
            *("{TOFUENV_CONFIG_DIR}", "{TOFUENV_ROOT}", "{HOME}/.tofuenv", "{script_root}"),
        ],
        layouts=["versions/{version}/{program}"],
    ),
    _VersionManager(  # tenv
        ["{TENV_ROOT}", "{TOFUENV_ROOT}", "{TFENV_ROOT}", "{HOME}/.tenv"], ["{Product}/{version}/{program}"]
    ),
    _VersionManager(["{TF_INSTALL_PATH}", "{HOME}"], [".terraform.versions/{product}_{version}"]),  # tfswitch
    _VersionManager(["{ASDF_DATA_DIR}", "{HOME}/.asdf"], ["installs/{product}/{version}/bin/{program}"]),  # asdf
    _VersionManager(  # mise
        roots=[
            *("{MISE_INSTALLS_DIR}", "{MISE_DATA_DIR}/installs"),
            *("{XDG_DATA_HOME}/mise/installs", "{HOME}/.local/share/mise/installs"),
        ],
        layouts=["{product}/{version}/{program}", "{product}/{version}/bin/{program}"],
    ),
)


def select_binary(
    program: str, unit: ResolvedUnit, context: ExecutionContext, folder: Path
) -> tuple[ResolvedUnit, Binary]:
    """Return the unit, with `spec.version` defaulted from its files, and its executable. Raises TerraformError."""
    required = module_version(PRODUCTS[program], list_files(folder, ""), partial(read_file, folder))
    if required is not None and "version" not in unit.spec:
        pinned = replace(unit, spec={**unit.spec, "version": required.version})
        try:
            return pinned, find_binary(program, pinned, context, folder)
        except TerraformError as error:
            # If the version is not installed, try another. The tool enforces `required_version` itself, and an override
            # file may have relaxed it.
            if not error.is_unusable_tool:
                raise
    unit = _with_version_from_file(program, unit, context, folder)
    return unit, find_binary(program, unit, context, folder)


def find_binary(program: str, unit: ResolvedUnit, context: ExecutionContext, folder: Path) -> Binary:
    """Select `spec.version`, or else the version that a shell would run in the module directory. Raises TerraformError.

    If the first executable on PATH is a script, it may alter output and exit codes. A compiled executable later on
    PATH is therefore used instead, provided that both report the same version.
    """
    paths = list(_on_path(program, context.variables))
    compiled = next((path for path in paths if not is_script(path)), None)
    if "version" in unit.spec:  # Try the compiled executable first. Its second occurrence in the list is skipped.
        return _binary_with_spec_version(program, [compiled, *paths] if compiled else paths, unit, context, folder)
    if not paths:
        raise TerraformError(
            f"{program} {NOT_ON_PATH}; install it, or add its directory to PATH", FailureCategory.START
        )
    first = Binary(program, paths[0])
    if compiled == first.path:
        return first  # There is no script to compare with, so the version is not queried yet.
    if compiled is not None:  # `first` is a script
        script_version = version_in_output(first, unit, context, folder)  # ignores other text that the script prints
        compiled_version = query_version(Binary(program, compiled), unit, context, folder)
        if script_version == compiled_version:
            return Binary(program, compiled, compiled_version)
    return Binary(program, first.path, query_version(first, unit, context, folder))  # fails unless it prints only JSON


def version_warnings(program: str, spec: Mapping[str, Any], tree: SourceTree, directory: str) -> Iterator[Diagnostic]:
    """Report a `spec.version` that contradicts the module's exact `required_version`."""
    if "version" not in spec:
        return
    required = module_version(PRODUCTS[program], tree.files(directory, recursive=False), tree.read)
    if required is not None and required.version != spec["version"]:
        message = f"`spec.version` is {spec['version']}, but {required.path} requires {program} {required.version}."
        yield Diagnostic(Code.RESOURCE_INVALID, message, "remove `spec.version` to follow the module", Severity.WARNING)


def _with_version_from_file(program: str, unit: ResolvedUnit, context: ExecutionContext, folder: Path) -> ResolvedUnit:
    """Default `spec.version` to the module's version file. That file is an input, so the execution key covers it."""
    file = _nearest_version_file(program, context, folder)
    if file is None:
        return unit
    version = unit.spec.get("version", file.version)
    if version != file.version:
        problem = f"The unit runs {program} {version} from `spec.version`, but {file.path} specifies {file.version}."
        context.warn(problem, "remove `spec.version` to follow the file")
    return replace(unit, spec={**unit.spec, "version": version})


def installed_versions(program: str, version: str, variables: Mapping[str, str]) -> Iterator[Path]:
    """Yield the executables whose path has a matching version. `version` is a glob. This starts no process.

    They are on PATH with a name such as `terraform1.5.7`, or in a version manager's directory.
    """
    values = {name: glob.escape(value) for name, value in variables.items() if value.startswith("/")}
    if script := next(filter(is_script, _on_path(program, variables)), None):
        values["script_root"] = glob.escape(str(script.resolve().parent.parent))  # wherever tfenv is cloned
    name = PRODUCTS[program]
    values |= {"program": program, "version": version, "Product": name, "product": name.lower()}
    patterns = [f"{glob.escape(str(directory))}/{program}{version}" for directory in _search_path(variables)]
    for manager in _VERSION_MANAGERS:
        for root, layout in product(manager.roots, manager.layouts):
            with suppress(KeyError):  # the root's variable is not set
                patterns.append(f"{root}/{layout}".format_map(values))
    for pattern in patterns:
        yield from filter(_is_program, map(Path, sorted(glob.glob(pattern))))  # noqa: PTH207 (absolute)


def path_variable(binary: Binary, variables: Mapping[str, str], directory: Path) -> dict[str, str]:
    """Return a PATH on which a provisioner finds `binary` first, or {} to keep the PATH. Raises OSError.

    The PATH starts with `directory`, which gets a symlink, because the directory of `binary` may have other programs.
    If a script is first on PATH, it stays first, because it may add credentials or select the version by directory.
    The PATH is also kept if `binary` is a script or a shim. `Binary.is_direct` is true only for the tool itself.
    """
    first = next(_on_path(binary.program, variables), None)
    if first == binary.path or (first and is_script(first)) or not binary.is_direct:
        return {}
    directory.mkdir(exist_ok=True)
    link = directory / binary.program
    link.unlink(missing_ok=True)
    link.symlink_to(binary.path)
    return {"PATH": f"{directory}{os.pathsep}{variables.get('PATH', os.defpath)}"}


def is_script(path: Path) -> bool:
    """Return whether a file starts with a shebang."""
    try:
        with path.open("rb") as file:
            return file.read(2) == b"#!"
    except OSError:  # an executable need not be readable
        return False


def _nearest_version_file(program: str, context: ExecutionContext, folder: Path) -> VersionFile | None:
    root = context.located("/", SOURCE).resolve()
    directory = os.path.relpath(folder, root)
    return nearest_version_file(PRODUCTS[program], directory, partial(read_file, root))


def _binary_with_spec_version(
    program: str, on_path: Sequence[Path], unit: ResolvedUnit, context: ExecutionContext, folder: Path | None
) -> Binary:
    wanted = unit.spec["version"]
    # The tool receives only `context.variables`, but locating it may need others, such as TENV_ROOT.
    runner_variables = context.runner_variables if isinstance(context, UnitContext) else {}
    variables = {**runner_variables, **context.variables}
    rejected: dict[Path, str] = {}  # describes each executable for the error message
    for path in chain(on_path, installed_versions(program, wanted, variables)):
        real_path = _with_resolved_directory(path)
        if real_path in rejected:
            continue
        try:
            version = query_version(Binary(program, path), unit, context, folder)
        except TerraformError as error:  # a shim fails if no version is selected, although the wanted one may exist
            if not error.is_unusable_tool:
                raise
            rejected[real_path] = f"an unusable executable ({error})"
            continue
        if version == wanted:
            return Binary(program, path, version)
        rejected[real_path] = f"{path} ({version})"
    for path in installed_versions(program, _ANY_VERSION, variables):
        rejected.setdefault(_with_resolved_directory(path), str(path))
    # A teardown or `nyl verify` runs the version that was deployed, so the advice is not to change `spec.version`.
    reason = _missing_version_message(
        f"{program} {wanted}", list(rejected.values()), in_actions="GITHUB_ACTIONS" in variables
    )
    file = _nearest_version_file(program, context, folder) if folder else None
    if file and file.version == wanted:
        reason += (
            f". The version is set in {file.path}; if that file is outdated, commit a correction and deploy the unit, "
            "or pass that commit to `nyl teardown --source` to finish a teardown"
        )
    raise TerraformError(reason, FailureCategory.VERSION)


def _missing_version_message(tool: str, found: Sequence[str], *, in_actions: bool) -> str:
    others = f"; found {enumerated(found, _MAX_LISTED)}" if found else ""
    advice = "install it with a version manager such as tenv or mise, or add its directory to PATH"
    if in_actions:
        advice = "add a step that installs it to .github/actions/nyl-setup/action.yml, or to your own workflow"
    return f"the unit requires {tool}, which is not installed{others}; {advice}"


def _search_path(variables: Mapping[str, str]) -> Iterator[Path]:
    return filter(Path.is_absolute, map(Path, variables.get("PATH", os.defpath).split(os.pathsep)))


def _on_path(program: str, variables: Mapping[str, str]) -> Iterator[Path]:
    for path in filter(_is_program, (directory / program for directory in _search_path(variables))):
        # The GitHub Actions setup-terraform and setup-opentofu install a wrapper, and rename the tool to this.
        wrapped = path.with_name(f"{program}-bin")
        yield wrapped if is_script(path) and _is_program(wrapped) and not is_script(wrapped) else path


def _with_resolved_directory(path: Path) -> Path:
    """Resolve a linked directory such as /bin, but not the file: a shim can depend on its symlink's name."""
    return path.parent.resolve() / path.name


def _is_program(path: Path) -> bool:
    return os.access(path, os.X_OK) and path.is_file()  # `is_file` raises in a directory that the user cannot enter
