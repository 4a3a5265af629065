"""Interpret the options that `TF_CLI_ARGS` adds to a command, and choose the time to wait for the state lock."""

import re
import time
from datetime import timedelta

from nyl.core.clock import parse_duration
from nyl.units.terraform.workdir import Workdir
from nyl.units.terraform_arguments import PARTIAL, options_in

_LOCK_TIMEOUT = timedelta(minutes=5)


def extra_options(workdir: Workdir, command: str) -> dict[str, str]:
    """Return the options that are in effect for a command, by name, with the environment variable that sets each."""
    options = {}
    for variable in (f"TF_CLI_ARGS_{command}", "TF_CLI_ARGS"):  # the order in which the tool passes them
        for name, is_on in options_in(workdir.context.variables.get(variable, "")).items():
            options[name] = variable
            if not is_on:
                del options[name]
    return options


def partial_option(workdir: Workdir) -> str:
    """Describe the option that makes plans partial, such as `-target in TF_CLI_ARGS_plan`, or return ''."""
    options = extra_options(workdir, "plan")
    return next((f"-{name} in {options[name]}" for name in PARTIAL if name in options), "")


def lock_options(workdir: Workdir, command: str) -> tuple[str, ...]:
    """Return the `-lock-timeout` option for a command.

    The wait ends before the unit times out, because a timeout would make the result uncertain and hide the lock's ID.
    """
    declared = workdir.unit.spec.get("lockTimeout")
    if declared is None and "lock-timeout" in extra_options(workdir, command):
        return ()
    if declared is None:
        seconds = _LOCK_TIMEOUT.total_seconds()
    else:
        seconds = parse_duration(declared.strip()).total_seconds() if re.search("[1-9]", declared) else 0
    if workdir.context.deadline is not None:
        seconds = min(seconds, max(0, workdir.context.deadline - time.monotonic()) / 2)
    return (f"-lock-timeout={int(seconds)}s",)
