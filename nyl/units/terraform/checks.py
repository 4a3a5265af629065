"""Read the results of `check` blocks. The tool only warns about a failed one, so its exit code does not reveal it."""

import re
from collections.abc import Callable, Mapping
from typing import Any

from nyl.units.terraform.workdir import Workdir, module_files

_CHECK_BLOCK = re.compile(rb'\bcheck\s*("|[\w-]+\s*\{)')
"""Matches the native and the JSON syntax. A match in a comment or string only costs a needless `show -json`."""


def may_have_checks(workdir: Workdir) -> bool:
    """Return whether the root module or a module that it calls may have a `check` block. It starts no process."""
    try:
        directories = {workdir.folder, *workdir.called_modules()}
        return any(_CHECK_BLOCK.search(file.read_bytes()) for each in directories for file in module_files(each))
    except OSError, ValueError, KeyError, TypeError:
        return True


def failed_checks(plan: Mapping[str, Any], readable: Callable[[bytes], str]) -> dict[str, tuple[str, ...]]:
    """Return the messages of a JSON plan's failed `check` blocks by address. `readable` masks a text.

    A check has no message if it would reveal a sensitive value. One whose result is unknown has not failed.
    """

    def shown(text: str) -> str:
        return readable(text.encode(errors="backslashreplace")).strip()

    failed = {}
    for check in plan.get("checks") or ():
        if check["address"]["kind"] != "check":
            continue
        for instance in check.get("instances") or ():
            if instance["status"] in ("fail", "error"):
                address = shown(instance["address"]["to_display"])
                failed[address] = tuple(shown(problem["message"]) for problem in instance.get("problems") or ())
    return failed
