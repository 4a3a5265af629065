"""Find the terragrunt executable, and check that its version can apply a saved plan."""

import re
import shutil
from contextlib import suppress
from pathlib import Path

from nyl.core.tool_result import NOT_ON_PATH
from nyl.units.commands.steps import replace_private_json
from nyl.units.driver import ExecutionContext
from nyl.units.outcomes import FailureCategory
from nyl.units.terraform.error import TerraformError
from nyl.units.terraform.tool_version import Binary, version_cache_file

_VERSION = re.compile(r"terragrunt version v?((\d+)\.\d+\S*)")


def find_terragrunt(context: ExecutionContext, directory: Path) -> Path:
    """Return the terragrunt on PATH. Raises TerraformError if it is missing or older than 1.0.

    Earlier versions add an option after the plan file, which the tool rejects.
    """
    found = shutil.which("terragrunt", path=context.variables.get("PATH"))
    if found is None:
        raise TerraformError(
            f"terragrunt {NOT_ON_PATH}; install it, or add its directory to PATH", FailureCategory.START
        )
    binary = Binary("terragrunt", Path(found))
    # A shim can select another version in each directory.
    accepted = version_cache_file(binary, context) if binary.is_direct else None
    if accepted is not None and accepted.exists():
        return binary.path
    if _check_version(binary.path, context, directory) and accepted is not None:
        with suppress(OSError):
            replace_private_json(accepted, {}, context.temporary.name)
    return binary.path


def _check_version(path: Path, context: ExecutionContext, directory: Path) -> bool:
    """Raise TerraformError for an old version. Return False if the version is unknown."""

    def output(option: str) -> str:
        result = context.run([str(path), option], cwd=directory, capture_stdout=True)
        return result.stdout.decode(errors="replace") if result.exit_code == 0 else ""

    if match := _VERSION.search(output("--version")):
        if match[2] == "0":
            raise _too_old(f"{path} is version {match[1]}")
        return True
    # Some packages, such as conda-forge's, print `latest` as their version. Every 1.x release has --no-tips.
    usage = output("--help")
    if "no-color" in usage and "--no-tips" not in usage:
        raise _too_old(f"{path} is an earlier version")
    return "--no-tips" in usage


def _too_old(problem: str) -> TerraformError:
    message = f"nyl requires Terragrunt 1.0 or later, but {problem}; install a newer version, and put it first on PATH"
    return TerraformError(message, FailureCategory.VERSION)
