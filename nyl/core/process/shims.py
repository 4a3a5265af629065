"""Make the shims of mise and asdf work outside the user's working tree, whose files select their versions."""

import os
import re
import shutil
import time
from collections.abc import Collection, Iterable, Mapping
from contextlib import suppress
from pathlib import Path

from nyl.core.process.cancellation import CancellationToken
from nyl.core.process.supervision import ToolCall
from nyl.core.process.tools import run_tool

_TRUSTED = "MISE_TRUSTED_CONFIG_PATHS"
_TIMEOUT_SECONDS = 30
_ASDF_SHIM = re.compile(rb"#!.*\n(?:# asdf-plugin: .*\n)+exec (.*?asdf) exec ")
"""Captures asdf's command. Before asdf 0.16, it is an absolute path, whose directory need not be on PATH."""
_MAX_SHIM_BYTES = 16384


def with_trusted_paths(variables: Mapping[str, str], checkouts: Collection[Path]) -> dict[str, str]:
    """Let mise read the checkouts whose code nyl runs anyway. `mise trust` cannot, because their paths change."""
    if not checkouts:
        return dict(variables)
    paths = [*variables.get(_TRUSTED, "").split(os.pathsep), *map(str, checkouts)]
    return {**variables, _TRUSTED: os.pathsep.join(dict.fromkeys(filter(None, paths)))}


def path_with_selected(programs: Iterable[str], environ: Mapping[str, str]) -> str:
    """Return a PATH that finds the executables that the programs' shims select in the working directory."""
    path = environ.get("PATH", os.defpath)
    directories = path.split(os.pathsep)
    for program in programs:
        shim = Path(shutil.which(program, path=path) or os.devnull)
        selected = _selected(shim, environ)
        if selected is None:
            continue
        others = [directory for directory in directories if Path(directory) != shim.parent]
        if shutil.which(program, path=os.pathsep.join(others)) == str(selected):
            # This is the version `system`. Putting /usr/bin first could hide another program's selected version.
            directories = [*others, str(shim.parent)]
        else:
            directories = [str(selected.parent), *directories]
    return os.pathsep.join(directories)


def is_asdf_shim(program: str, path: str) -> bool:
    """Check whether PATH finds asdf's shim. After `path_with_selected`, asdf then has no version for the program."""
    return _asdf_command(Path(shutil.which(program, path=path) or os.devnull)) is not None


def _manager(shim: Path) -> str | None:
    """Return the version manager that a shim starts, or None for any other program."""
    executable = shim.resolve()
    if executable.name == "mise":
        return str(executable)
    return _asdf_command(executable)


def _asdf_command(shim: Path) -> str | None:
    with suppress(OSError), shim.open("rb") as file:
        if match := _ASDF_SHIM.match(file.read(_MAX_SHIM_BYTES)):
            return os.fsdecode(match[1])
    return None


def _selected(shim: Path, environ: Mapping[str, str]) -> Path | None:
    """Return None if no version is selected. A shim then runs the next program on PATH, or reports an error."""
    manager = _manager(shim)
    if manager is None:
        return None
    call = ToolCall(
        argv=(manager, "which", shim.name),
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
