"""Determine the version of terraform or tofu, such as `1.9.0`, from its executable or from a plan that it wrote."""

import json
import mmap
import re
import zlib
from contextlib import suppress
from functools import cached_property
from pathlib import Path
from zipfile import BadZipFile, ZipFile

from msgspec import Struct

from nyl.core.canonical import digest
from nyl.units.commands.steps import interruption_reason, replace_private_json
from nyl.units.driver import ExecutionContext, ResolvedUnit
from nyl.units.outcomes import FailureCategory
from nyl.units.terraform.error import TerraformError

PRODUCTS = {"terraform": "Terraform", "tofu": "OpenTofu"}
COLLECT_RARELY = {"GOGC": "400", "GOMEMLIMIT": "512MiB"}
"""Environment variables that reduce Go's garbage collection, which takes a third of a short command's time.

Above the memory limit Go collects as often as necessary, so large plans need no more memory than usual.
"""
_PARSED_COMMANDS = ("version", "show", "output", "workspace_list", "state_pull")
NO_EXTRA_ARGUMENTS = {"TF_CLI_ARGS": "", **{f"TF_CLI_ARGS_{command}": "" for command in _PARSED_COMMANDS}}
"""Environment variables for nyl's own queries, whose output it parses."""
_VERSION_IN_JSON = re.compile(rb'"terraform_version":\s*"([\w.+-]+)"')
_MAIN_PACKAGE = {
    "terraform": "github.com/hashicorp/terraform",
    "tofu": "github.com/opentofu/opentofu/cmd/tofu",
    "terragrunt": "github.com/gruntwork-io/terragrunt",
}
_BUILD_INFO_BYTES = 16 * 1024 * 1024
"""How far from the end of an executable to search for Go's build information. It precedes about 3 MiB of data."""


class Binary(Struct, frozen=True, dict=True):
    """An executable of a tool."""

    program: str
    path: Path
    version: str | None = None
    """The version that it reports in the module directory, or None if it was not queried."""

    @cached_property
    def is_direct(self) -> bool:
        """Whether this is the tool itself according to its Go build information, rather than a shim or wrapper.

        If so, its exit codes are reliable and its version is the same in every directory.
        """
        line = f"path\t{_MAIN_PACKAGE.get(self.program)}\n".encode()
        try:
            with self.path.open("rb") as file, mmap.mmap(file.fileno(), 0, access=mmap.ACCESS_READ) as content:
                return content.rfind(line, max(0, len(content) - _BUILD_INFO_BYTES)) >= 0
        except OSError, ValueError:  # unreadable or empty
            return False


def query_version(binary: Binary, unit: ResolvedUnit, context: ExecutionContext, folder: Path | None) -> str:
    """Return the tool's version in the module directory. Raises TerraformError.

    A shim, such as mise's, selects a version by directory, so its answer is not cached.
    """
    if not binary.is_direct:
        return _uncached_version(binary, unit, context, folder)
    file = version_cache_file(binary, context)
    with suppress(OSError, ValueError):
        return _parse_version(file.read_bytes())
    version = _uncached_version(binary, unit, context, folder)
    with suppress(OSError):
        replace_private_json(file, {"terraform_version": version}, context.temporary.name)
    return version


def version_in_output(script: Binary, unit: ResolvedUnit, context: ExecutionContext, folder: Path | None) -> str | None:
    """Like `query_version`, for a script that may print other text too. Return None if it prints no version."""
    match = _VERSION_IN_JSON.search(_version_output(script, unit, context, folder))
    return match[1].decode() if match else None


def version_cache_file(binary: Binary, context: ExecutionContext) -> Path:
    """Return the path at which an executable's version is cached. It changes whenever the executable does."""
    stat = binary.path.stat()
    key = digest(f"{binary.path!a} {stat.st_ino} {stat.st_size} {stat.st_mtime_ns} {stat.st_ctime_ns}")
    return context.cache / "terraform" / "versions" / f"{key.rpartition(':')[2]}.json"


def check_version(binary: Binary, version: str, unit: ResolvedUnit) -> None:
    """Raise TerraformError if a plan's version differs from `spec.version`, as it can with a wrapper."""
    wanted = unit.spec.get("version")
    if wanted is not None and wanted != version:
        raise _version_error(
            f"the unit requires {binary.program} {wanted}, but {binary.path} planned with version {version}; put the "
            f"{binary.program} {wanted} executable first on PATH"
        )


def planned_by(file: Path) -> str | None:
    """Return the version that wrote a plan file, or None if the file is missing, encrypted or from a prerelease."""
    with suppress(OSError, BadZipFile, KeyError, zlib.error), ZipFile(file) as plan, plan.open("tfstate") as state:
        match = _VERSION_IN_JSON.search(state.read(256))
        # The state omits a suffix such as `-beta1`, so require the same version in field 14 of `tfplan`, a Protocol
        # Buffers message. A string field is encoded as its tag (`number << 3 | 2`), its length and its text.
        if match and bytes([14 << 3 | 2, len(match[1])]) + match[1] in plan.read("tfplan"):
            return match[1].decode()
    return None


def release(version: str) -> tuple[int, ...]:
    """Return a version's release numbers, for comparisons: `1.9.0-beta1` becomes `(1, 9, 0)`."""
    return tuple(map(int, re.findall(r"\d+", version)[:3]))


def _version_output(binary: Binary, unit: ResolvedUnit, context: ExecutionContext, directory: Path | None) -> bytes:
    variables = {**COLLECT_RARELY, **NO_EXTRA_ARGUMENTS, "CHECKPOINT_DISABLE": "1"}
    result = context.run(
        [str(binary.path), "version", "-json"], variables=variables, cwd=directory, capture_stdout=True
    )
    reason = interruption_reason(binary.program, result, unit.timeout)
    if reason is not None:
        category = FailureCategory.START if result.start_error else FailureCategory.EXECUTION
        raise TerraformError(reason, category, interrupted=result.start_error is None)
    if result.exit_code != 0:
        raise _version_error(
            f"`{binary.path} version` exited with code {result.exit_code}: {result.last_line}".rstrip(": ")
        )
    return result.stdout


def _version_error(reason: str) -> TerraformError:
    return TerraformError(reason, FailureCategory.VERSION)


def _uncached_version(binary: Binary, unit: ResolvedUnit, context: ExecutionContext, folder: Path | None) -> str:
    program = binary.program
    path = binary.path
    try:
        return _parse_version(_version_output(binary, unit, context, folder))
    except ValueError:
        raise _version_error(
            f"{path} does not print the JSON of `{program} version -json`; put {program} itself first on PATH, or "
            f"disable the wrapper ({program}_wrapper: false for the setup-{PRODUCTS[program].lower()} action)"
        ) from None


def _parse_version(data: bytes) -> str:
    document = json.loads(data)
    version = document.get("terraform_version") if isinstance(document, dict) else None
    if not isinstance(version, str):
        raise ValueError("no version")
    return version
