"""Run Helm or Kustomize in a private directory, and find out its version.

    helm.online(["pull", …])       # with the user's credentials, proxies and certificates
    helm.offline(["template", …])  # without them or the network, so that every machine renders the same

`Program` implements both calls. `Helm` here and `Kustomize` in `kustomize.py` supply the executable's name.
"""

import hashlib
import os
import re
import shutil
import tempfile
import threading
import time
from collections.abc import Mapping, Sequence
from contextlib import suppress
from pathlib import Path

from msgspec import Struct

from nyl.core.codes import Code
from nyl.core.diagnostics import NylError
from nyl.core.process.cancellation import CancellationToken
from nyl.core.process.shims import is_asdf_shim, path_with_selected
from nyl.core.process.supervision import MAX_CAPTURED_BYTES, ToolCall
from nyl.core.process.tools import run_tool
from nyl.core.structs import replace
from nyl.core.tool_result import ToolResult

_TIMEOUT = 300.0
_MAX_STDERR = 64 * 1024
_UNREACHABLE_PROXY = "127.0.0.1:9"
"""An unreachable proxy keeps templating offline, even if a chart's schema has remote references."""
_GO_GC = {"GOGC": "400"}
"""Helm is short-lived and otherwise spends a fifth of its time in garbage collection."""
_VERSION_NUMBER = re.compile(r"v?\d+\.\d+[\w.+-]*")
_versions_lock = threading.Lock()


class ProgramOutput(Struct, frozen=True):
    """The output and error message of Helm or Kustomize. `failure` is '' on success."""

    stdout: bytes
    failure: str

    @property
    def needs_network(self) -> bool:
        """Whether an offline run failed because it tried to download something."""
        return f"proxyconnect tcp: dial tcp {_UNREACHABLE_PROXY}:" in self.failure


class Program:
    """Runs a rendering tool in the private directory `scratch`. Thread-safe."""

    name: str
    purpose: str
    """Completes "which is required to …" in the error for a missing program."""
    versions: str
    """The supported versions, which that error tells the user to install."""
    unavailable: Code
    """The code of that error."""

    def __init__(
        self,
        environ: Mapping[str, str],
        scratch: Path,
        cancellation: CancellationToken,
        known_versions: dict[str, str] | None = None,
    ) -> None:
        # A version manager's shim selects a version by the working directory and HOME, which are private here. So the
        # selected executables are put on PATH. Helm is always among them, because Kustomize also starts it.
        self._environ = {**environ, "PATH": path_with_selected(sorted({self.name, "helm"}), environ)}
        self._scratch = scratch
        self._cancellation = cancellation
        self._known_versions = {} if known_versions is None else known_versions

    @property
    def identity(self) -> str:
        """A string for cache keys that changes with the program's version. See `program_identity`."""
        return program_identity(self._environ, self.name, self._known_versions, self._cancellation)

    def offline(self, arguments: Sequence[str], directory: Path | None = None) -> ProgramOutput:
        """Run without the user's configuration or network access, in `directory` if given."""
        home = str(self._scratch / "home")
        proxy = f"http://{_UNREACHABLE_PROXY}"
        proxies = dict.fromkeys(("HTTP_PROXY", "HTTPS_PROXY", "http_proxy", "https_proxy"), proxy)
        variables = {
            "PATH": self._environ["PATH"],
            "HOME": home,
            "HELM_CONFIG_HOME": f"{home}/config",
            "LC_ALL": "C",
            "TZ": "UTC",
            "KUBECONFIG": os.devnull,
            "GIT_ALLOW_PROTOCOL": "none",
            **_GO_GC,
            **self._storage_variables(),
            **proxies,
        }
        return self._run(arguments, variables, directory)

    def online(self, arguments: Sequence[str], variables: Mapping[str, str] | None = None) -> ProgramOutput:
        """Run with the user's credentials, proxies and certificates, and additional `variables`."""
        overrides = {"LC_ALL": "C", "KUBECONFIG": os.devnull, **self._storage_variables(), **(variables or {})}
        return self._run(arguments, {**self._environ, **overrides})

    def _storage_variables(self) -> dict[str, str]:
        home = self._scratch / "home"
        return {"HELM_CACHE_HOME": str(home / "cache"), "HELM_DATA_HOME": str(home / "data")}

    def _run(
        self, arguments: Sequence[str], variables: Mapping[str, str], directory: Path | None = None
    ) -> ProgramOutput:
        errors = bytearray()

        def collect_stderr(data: bytes) -> None:
            if len(errors) < _MAX_STDERR:
                errors.extend(data)

        self._scratch.mkdir(mode=0o700, parents=True, exist_ok=True)
        call = ToolCall(
            argv=(self.name, *arguments),
            cwd=directory or self._scratch,
            variables=variables,
            public=collect_stderr,
            cancellation=self._cancellation,
            deadline=time.monotonic() + _TIMEOUT,
            capture_stdout=True,
        )
        result = run_tool(call)
        if result.exit_code and is_asdf_shim(self.name, self._environ["PATH"]):
            # Without the user's HOME, the shim's own error is misleading.
            result = replace(result, start_error="asdf selects no installed version in this directory")
        return ProgramOutput(result.stdout, _failure_reason(self, result, errors.decode(errors="replace").strip()))


class Helm(Program):
    """Runs Helm."""

    name = "helm"
    purpose = "render charts"
    versions = "Helm 3.17 or newer, or Helm 4"
    unavailable = Code.HELM_UNAVAILABLE


def program_identity(
    environ: Mapping[str, str],
    program: str = "helm",
    known: dict[str, str] | None = None,
    cancellation: CancellationToken | None = None,
) -> str:
    """Return the output of `helm version` or `kustomize version`, or '' if the program is not on PATH.

    `known` caches the results. A program that reports no version is identified by its file's path, size and time. That
    is only a fallback, because the file differs between machines, and a wrapper script survives an upgrade.
    """
    known = {} if known is None else known
    with _versions_lock:
        if program not in known:
            known[program] = _query_version(environ, program, cancellation or CancellationToken())
        return known[program]


def version_number(identity: str) -> str:
    """Return the version in a result of `program_identity`, such as `v3.19.0`, or '' if the program reported none."""
    found = _VERSION_NUMBER.search(identity)
    return found[0] if found else ""


def _query_version(environ: Mapping[str, str], name: str, cancellation: CancellationToken) -> str:
    path = path_with_selected([name], environ)
    executable = shutil.which(name, path=path)
    if executable is None:
        return ""
    with suppress(NylError, OSError), tempfile.TemporaryDirectory(prefix="nyl-version-") as scratch:
        program = Helm({**environ, "PATH": path}, Path(scratch), cancellation)
        program.name = name  # Only the executable differs for Kustomize. The errors, worded for Helm, are suppressed.
        output = program.offline(["version"])
        version = output.stdout.decode(errors="replace")
        if not output.failure and version_number(version):
            return version
    return _file_fingerprint(executable)  # A development build reports no version, so only its file can identify it.


def _file_fingerprint(executable: str) -> str:
    real = Path(executable).resolve()
    try:
        stat = real.stat()
    except OSError:
        return ""
    return hashlib.sha256(f"{real} {stat.st_size} {stat.st_mtime_ns}".encode()).hexdigest()


def _failure_reason(program: Program, result: ToolResult, errors: str) -> str:
    """Return why the program failed, or '' if it succeeded. Raises NylError if it was cancelled or did not start."""
    if result.cancelled:
        message = f"The command was cancelled while {program.name} was running."
        raise NylError(Code.RUN_CANCELLED, message, "run the command again")
    if result.start_error is not None:
        raise NylError(
            program.unavailable,
            f"Cannot start {program.name}, which is required to {program.purpose}: {result.start_error}.",
            f"install {program.versions}, and make sure that `{program.name} version` works",
        )
    if result.timed_out:
        return f"it timed out after {_TIMEOUT:g} seconds"
    if result.exit_code != 0:
        return errors or f"it exited with code {result.exit_code}, signal {result.signal}"
    return f"it printed more than {MAX_CAPTURED_BYTES // 1024**2} MiB" if result.truncated else ""
