"""Make mise's shims work outside the user's working tree. A shim selects a version from the nearest mise.toml."""

import os
import shutil
import time
from collections.abc import Collection, Iterable, Mapping
from pathlib import Path

from nyl.core.process.cancellation import CancellationToken
from nyl.core.process.supervision import ToolCall
from nyl.core.process.tools import run_tool

_TRUSTED = "MISE_TRUSTED_CONFIG_PATHS"
_TIMEOUT_SECONDS = 30


def with_trusted_paths(variables: Mapping[str, str], checkouts: Collection[Path]) -> dict[str, str]:
    """Let mise read the checkouts whose code nyl runs anyway. `mise trust` cannot, because their paths change."""
    if not checkouts:
        return dict(variables)
    paths = [*variables.get(_TRUSTED, "").split(os.pathsep), *map(str, checkouts)]
    return {**variables, _TRUSTED: os.pathsep.join(dict.fromkeys(filter(None, paths)))}


def path_with_selected(programs: Iterable[str], environ: Mapping[str, str]) -> str:
    """Return a PATH that starts with the executables that the programs' shims select in the working directory."""
    path = environ.get("PATH", os.defpath)
    directories = []
    for program in programs:
        executable = Path(shutil.which(program, path=path) or os.devnull).resolve()
        if executable.name == "mise" and (selected := _which(executable, program, environ)):
            directories.append(str(selected.parent))
    return os.pathsep.join([*directories, path])


def _which(mise: Path, program: str, environ: Mapping[str, str]) -> Path | None:
    """Return None if mise selects no version. The shim then runs the next program on PATH, or reports an error."""
    call = ToolCall(
        argv=(str(mise), "which", program),
        cwd=Path.cwd(),
        variables=environ,
        public=lambda _: None,
        cancellation=CancellationToken(),
        deadline=time.monotonic() + _TIMEOUT_SECONDS,
        capture_stdout=True,
    )
    result = run_tool(call)
    if result.exit_code != 0:
        return None
    return Path(os.fsdecode(result.stdout.strip()))
