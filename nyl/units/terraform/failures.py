"""Explain why `plan` or `apply` failed. A state lock is reported, and only `nyl force-unlock` releases it."""

import json
import re
import shlex
from collections.abc import Iterator

from nyl.core.tool_result import ToolResult
from nyl.units.outcomes import FailureCategory
from nyl.units.terraform.error import TerraformError
from nyl.units.terraform.workdir import Workdir

_LOCK_FIELD = re.compile(r"^\s*(ID|Operation|Who|Created):[ \t]*(\S.*?)\s*$", re.MULTILINE)
_HOLDER = re.compile(r"\bID=(\S+)")
_PROBE_TARGET = "terraform_data.nyl_asks_for_the_lock"
_NO_EXTRA_ARGUMENTS = {"TF_CLI_ARGS": "", "TF_CLI_ARGS_plan": ""}
_NO_SAVED_PLANS = "Saving a generated plan is currently not supported"


def command_error(workdir: Workdir, command: str, result: ToolResult, *, locks: bool = True) -> TerraformError:
    """Return the error for a failed `plan` or `apply`. Raises TerraformError if the state is locked."""
    if any(_NO_SAVED_PLANS in line for line in result.last_lines):
        return TerraformError(
            "the remote backend cannot save the plan of a remote run, and nyl only applies saved plans; set the "
            "workspace's execution mode to Local, or replace the backend with a `cloud` block"
        )
    # A plan that ran without the lock did not fail because of it, and the probe would write a lock to the backend.
    if locks:
        _refuse_locked(workdir)
    return workdir.failed(command, result)


def _refuse_locked(workdir: Workdir) -> None:
    """Raise TerraformError (category `locked`) if the state is locked.

    Locks appear only in diagnostics, and the unit's plan prints those as text, so this runs an empty plan with `-json`.
    """
    # The target matches no resource, so the plan does little more than take the lock, and it does not wait for it.
    options = ("-input=false", "-refresh=false", "-lock-timeout=0s", f"-target={_PROBE_TARGET}")
    result = workdir.read("plan", "-json", *options, environ=_NO_EXTRA_ARGUMENTS)
    if result.exit_code == 0:
        return
    for detail in _details(result.stdout):
        lock = _parse_lock(detail)
        if lock is not None:
            raise _lock_error(workdir, lock)


def _details(output: bytes) -> Iterator[str]:
    for line in output.splitlines():
        try:
            detail = json.loads(line)["diagnostic"]["detail"]
        except ValueError, KeyError, TypeError, RecursionError:
            continue
        if isinstance(detail, str):
            yield detail


def _parse_lock(detail: str) -> dict[str, str] | None:
    message, _, info = detail.partition("Lock Info:")
    lock = dict(_LOCK_FIELD.findall(info))
    if "ID" not in lock or "Who" not in lock:
        return None
    holder = _HOLDER.search(message)
    # The http backend lists the requested lock under "Lock Info". The held lock's id appears only in the message.
    return lock if holder is None or holder[1] == lock["ID"] else {"ID": holder[1]}


def _lock_error(workdir: Workdir, lock: dict[str, str]) -> TerraformError:
    who = f" by {lock['Who']}" if "Who" in lock else " (holder unknown)"
    since = f" since {lock['Created']}" if "Created" in lock else ""
    operation = f" ({lock['Operation']})" if "Operation" in lock else ""
    unlock = f"nyl force-unlock -e {workdir.unit.environment} --unit {workdir.unit.name} {shlex.quote(lock['ID'])}"
    return TerraformError(
        f"the state is locked{who}{operation}{since}, lock {lock['ID']}; wait for that operation to finish, or "
        f"confirm that it has stopped and run `{unlock}`",
        FailureCategory.LOCKED,
    )
