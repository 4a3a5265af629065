"""Run the Action's real scripts, but fork the warm process for `nyl action run` instead of starting Python.

The Action finds a stub in place of nyl. The stub saves the environment that the scripts have prepared, and the fork
then runs with that environment.
"""

import os
import shlex
from pathlib import Path

from tests.support.environment import nyl_executable
from tests.support.process.warm import warm_forks

_STUB = """\
#!/usr/bin/env bash
# The Action checks the installation with --version.
[ "$*" != --version ] || [ -z "${{NYL_ACTION_PYTHON+set}}" ] || exit 0
[ "$*" != 'action run' ] || exec /usr/bin/env -0 > {saved}
exec {nyl} "$@"
"""


def install_stub(program: Path, temp: Path) -> None:
    """Write the stub to `program`. `temp` is the runner's temporary directory."""
    program.write_text(_STUB.format(saved=shlex.quote(str(_saved(temp))), nyl=shlex.quote(str(nyl_executable()))))
    program.chmod(0o755)


def finish_step(temp: Path, directory: Path, timeout: float) -> tuple[int, str] | None:
    """Run nyl if the last script called the stub. Return the exit code and the merged stdout and stderr."""
    saved = _saved(temp)
    if not saved.exists():
        return None
    variables = dict(entry.split("=", 1) for entry in os.fsdecode(saved.read_bytes()).split("\0")[:-1])
    saved.unlink()
    forks, log = warm_forks(), temp / "nyl.log"
    call = forks.start(["action", "run"], cwd=directory, environ=variables, outputs=(log, log))
    result = forks.wait(call, timeout)
    return result.code, result.stdout


def _saved(temp: Path) -> Path:
    return temp / "nyl-variables"
