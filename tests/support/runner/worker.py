"""Starts `Runner.Worker`, the process of GitHub's runner that runs one job, and sends it messages."""

import json
import os
import shutil
import struct
import subprocess
import time
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path
from typing import Any, BinaryIO

from tests.support.tools import actions_runner

_NEW_JOB, _CANCEL = 1, 2
_SECONDS = 600
_NAMESPACES = ("unshare", "--pid", "--kill-child", "--mount-proc", "bash", "-c", '"$@"; exit', "init")
"""The worker searches all processes for orphans to kill, so it must see only its own. The shell reaps them."""
_DOTNET = {"DOTNET_SYSTEM_GLOBALIZATION_INVARIANT": "1", "DOTNET_EnableDiagnostics": "0"}


def install_worker(root: Path, services: str) -> None:
    """Copy the worker to `root`, because it finds its settings, Node.js and work directory relative to itself."""
    package = actions_runner()
    shutil.copytree(package / "lib/actions-runner/bin", root / "bin")
    # Only `hashFiles` runs on Node.js here, and the package's older version is enough for that.
    (root / "externals").mkdir()
    (root / "externals/node20").symlink_to(package)
    settings = {"agentName": "loopback", "workFolder": "_work", "serverUrl": services, "gitHubUrl": services}
    (root / ".runner").write_text(json.dumps(settings))


def run_worker(root: Path, job: Mapping[str, Any], environ: Mapping[str, str], cancel_when: Callable[[], bool]) -> None:
    """Run a job until it ends. It is cancelled as soon as `cancel_when` returns true."""
    deadline = time.monotonic() + _SECONDS
    with _started(root, environ) as (worker, pipe):
        _send(pipe, _NEW_JOB, json.dumps(job))
        while worker.poll() is None:
            assert time.monotonic() < deadline, diagnostics(root)
            if cancel_when():
                _send(pipe, _CANCEL, "")
                worker.wait(_SECONDS)
            time.sleep(0.1)


def diagnostics(root: Path) -> str:
    """Return the end of the worker's own log."""
    return "".join(file.read_text() for file in root.glob("_diag/Worker_*.log"))[-8000:]


@contextmanager
def _started(root: Path, environ: Mapping[str, str]) -> Iterator[tuple[subprocess.Popen[bytes], BinaryIO]]:
    worker_input, messages = os.pipe()
    replies, worker_output = os.pipe()
    command = [*_NAMESPACES, root / "bin/Runner.Worker", "spawnclient", str(worker_input), str(worker_output)]
    inherited = (worker_input, worker_output)
    worker = subprocess.Popen(command, pass_fds=inherited, stdin=subprocess.DEVNULL, cwd=root, env=environ | _DOTNET)
    for descriptor in inherited:
        os.close(descriptor)
    with worker, os.fdopen(messages, "wb") as pipe, os.fdopen(replies, "rb"):
        try:
            yield worker, pipe
        finally:
            worker.kill()


def _send(pipe: BinaryIO, kind: int, text: str) -> None:
    data = text.encode("utf-16-le")
    pipe.write(struct.pack("<ii", kind, len(data)) + data)
    pipe.flush()
