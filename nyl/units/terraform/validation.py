"""Find a module's own errors, which neither credentials nor another unit's results would fix.

A pull request from a fork is planned without credentials, so its backend fails and the unit counts as not planned. A
syntax error in the module must still fail the check. `diagnose_failure` distinguishes the two cases after a failed
plan. It calls `module_error`, which runs `init -backend=false` and `validate`. A unit that cannot be planned before its
producer has run uses `module_error` directly.

The failure's category tells the caller which case it is. `START` means that the unit cannot start even with
credentials, as with the syntax error. `EXECUTION` means that a command failed, possibly for lack of credentials.
"""

import json
import re
from contextlib import suppress
from typing import Any

from nyl.core.structs import replace
from nyl.units.driver import ExecutionContext, ResolvedUnit
from nyl.units.outcomes import Failed, FailureCategory
from nyl.units.terraform.error import TerraformError
from nyl.units.terraform.initialization import Preparation, Purpose, open_workdir
from nyl.units.terraform.plugin_cache import plugin_cache_for_init
from nyl.units.terraform.sensitive import mask_variables
from nyl.units.terraform.workdir import Workdir

_NEEDS_ACCESS = (
    "Module not installed",
    "No value for required variable",
    "Failed to request input",
    "Unable to compute static value",
)
"""Errors that occur if a private module cannot be downloaded, or if the unit does not receive a `TF_VAR_` variable."""
_NEEDS_FILE = ("Invalid function argument", "Error in function call", "Invalid attribute in provider configuration")
"""Errors that a missing file causes, such as an archive or a kubeconfig."""
_TEMPLATE_ERROR = "vars map does not contain key"
"""Marks an error with a `_NEEDS_FILE` summary whose file does exist: a template uses a variable that is not passed."""
_INIT_ERRORS = re.compile(
    r"Unreadable module directory"
    r"|(Unsupported argument|Missing required argument|Extraneous JSON object property) on [^,]+, in module\b"
    r"|does not match configured version constraint"
    r"|no available releases match"
)
"""The errors of `init` for an invalid module call and for conflicting provider versions.

`validate` reports these cases just as it reports a private module or provider that could not be downloaded.
"""
_TEST_FILES = (".tftest.hcl", ".tftest.json", ".tofutest.hcl", ".tofutest.json")
"""`validate` reads these, but a plan does not."""


def diagnose_failure(
    program: str, unit: ResolvedUnit, context: ExecutionContext, error: TerraformError, *, has_module: bool
) -> Failed:
    """Return a `START` failure if the plan would also fail with credentials, and otherwise the plan's own failure.

    The backend usually fails first and hides all other errors, so this validates the module without it. `has_module` is
    true if the plan got as far as `init`. An error that nyl itself raised after that point needs no validation.
    """
    failed = error.as_failure  # the outcome of an operation that changed no resources
    if failed.category is not FailureCategory.EXECUTION:
        return failed
    is_rejected_by_nyl = error.exit_code is None  # one of nyl's checks failed, and not a command
    if has_module and is_rejected_by_nyl:
        return replace(failed, category=FailureCategory.START)
    return module_error(program, unit, context, awaits_producer=False) or failed


def module_error(
    program: str, unit: ResolvedUnit, context: ExecutionContext, *, awaits_producer: bool
) -> Failed | None:
    """Validate a module without its backend. Returns None if it is valid or cannot be validated here.

    `awaits_producer` means that a unit on which this one depends has not run yet.
    """
    preparation = Preparation(Purpose.VALIDATE, on_module_ready=mask_variables)  # hides sensitive values in the output
    # A producer or a Terragrunt hook may still build a missing file before `plan`.
    may_lack_files = awaits_producer or bool(unit.spec.get("terragrunt"))
    cannot_validate = (TerraformError, OSError, ValueError, KeyError)
    with suppress(*cannot_validate), open_workdir(program, unit, context, preparation) as workdir:
        if awaits_producer and workdir.terragrunt and workdir.terragrunt.may_have_plan_hook:
            return _init_error(workdir)  # The hook may write part of the module, and runs only after `init`.
        return _init_error(workdir) or _validation_error(workdir, may_lack_files=may_lack_files)
    return None


def is_module_error(diagnostic: Any, *, may_lack_files: bool) -> bool:
    """Return whether a diagnostic of `validate -json` would also fail the deployment."""
    if diagnostic["severity"] != "error" or "range" not in diagnostic:
        return False
    if diagnostic["range"]["filename"].endswith(_TEST_FILES):
        return False
    summary = diagnostic["summary"]
    if may_lack_files and summary in _NEEDS_FILE:
        return _TEMPLATE_ERROR in diagnostic.get("detail", "")  # Otherwise, assume that the file is built later.
    # In the deployment, an environment variable may supply a provider's required argument.
    in_provider = (diagnostic.get("snippet", {}).get("context") or "").startswith("provider ")
    if in_provider and summary == "Missing required argument":
        return False
    return not summary.startswith(_NEEDS_ACCESS)


def _init_error(workdir: Workdir) -> Failed | None:
    """Run `init`, and return its failure only if it is one of `_INIT_ERRORS`."""
    try:
        with plugin_cache_for_init(workdir.context, workdir.folder, exclusive=False) as cache:
            result = workdir.with_environ(**cache).run("init", "-backend=false", "-input=false", "-no-color")
            if result.exit_code != 0:
                raise workdir.failed("init", result)  # raised here so that the cache discards incomplete downloads
    except TerraformError as error:
        failed = error.as_failure
        unwrapped = " ".join(failed.detail.split())
        if _INIT_ERRORS.search(unwrapped):
            return replace(failed, category=FailureCategory.START)
    return None


def _validation_error(workdir: Workdir, *, may_lack_files: bool) -> Failed | None:
    if session := workdir.terragrunt:
        has_run_tool = bool(session.variables)  # the environment that Terragrunt passed to Terraform or OpenTofu
        if not has_run_tool:
            return None  # Terragrunt failed before it ran the tool, so the module lacks its generated files.
        workdir = replace(workdir, folder=session.tool_directory)
        mask_variables(workdir)
    # If `init` failed, `validate` still reports the errors that it finds while it loads the module.
    diagnostics = json.loads(workdir.read("validate", "-json").stdout)["diagnostics"]
    errors = [each for each in diagnostics if is_module_error(each, may_lack_files=may_lack_files)]
    if not errors:
        return None
    detail = workdir.context.readable("\n\n".join(map(_describe, errors)).encode())
    # A provider's summary can have several lines.
    first = workdir.context.readable(_heading(errors[0]).encode()).partition("\n")[0]
    return Failed(FailureCategory.START, retryable=True, message=f"the module is invalid: {first}", detail=detail)


def _describe(diagnostic: Any) -> str:
    return f"Error: {_heading(diagnostic)}\n\n{diagnostic.get('detail', '')}".rstrip()


def _heading(diagnostic: Any) -> str:
    place = diagnostic["range"]
    return f"{diagnostic['summary']} ({place['filename']} line {place['start']['line']})"
