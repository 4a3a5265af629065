"""Interrupt a command at a fault point, such as `before push of results #1`."""

import signal
import subprocess
from collections.abc import Callable

from tests.support.faults.crashes import until
from tests.support.process.forks import Faults
from tests.support.process.processes import Invocation
from tests.support.process.warm import warm_forks
from tests.support.worlds.world import World


def cancel_at(world: World, point: str, *arguments: str) -> Invocation:
    """Run nyl, and press Ctrl-C when it reaches the point."""
    forks = warm_forks()
    faults = Faults(die_at=point, signal=signal.SIGINT)
    return forks.wait(forks.start(arguments, cwd=world.project, environ=world.environ, faults=faults))


def suspend_at(world: World, point: str, *arguments: str, meanwhile: Callable[[], object]) -> Invocation:
    """Run nyl, and suspend it at the point until `meanwhile` has returned."""
    forks = warm_forks()
    faults = Faults(die_at=point, signal=signal.SIGSTOP)
    call = forks.start(arguments, cwd=world.project, environ=world.environ, faults=faults)
    try:
        until(lambda: _is_suspended(call.pid))
        meanwhile()
    finally:
        call.signal(signal.SIGCONT)
    return forks.wait(call)


def _is_suspended(pid: int) -> bool:
    state = subprocess.run(["ps", "-o", "stat=", "-p", str(pid)], capture_output=True, text=True, check=False).stdout
    assert state, "the command ended before it reached the fault point"
    return state.strip().startswith("T")
