"""The servers that the recipes deploy to. Each function yields its server's address."""

import os
import socket
import subprocess
import sys
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from tempfile import TemporaryDirectory

from tests.support.environment import TOOLS
from tests.support.servers.kube_api import reserved_port, running
from tests.support.tools import missing, tool

MARK = "cnry7q"
"""Identifies a credential. Its length is a multiple of three, so it has a fixed Base64 form at a value's start."""
PASSWORD = f"{MARK}-correct-horse"
READ_ONLY_PASSWORD = f"{MARK}-read-only"

_HINT = "run `scripts/tools --system`"
# PostgreSQL rejects root, and rsync would switch to a user who cannot write the test's files.
_UNPRIVILEGED = ["unshare", "--map-user=65534", "--map-group=65534"] if os.geteuid() == 0 else []


@contextmanager
def postgresql() -> Iterator[str]:
    programs = TOOLS / "postgresql"
    if not programs.exists():
        missing(f"PostgreSQL is not installed; {_HINT}")
    # A test's own directory can be too long for a socket's path.
    with TemporaryDirectory() as directory:

        def run(program: str, *arguments: str) -> None:
            command = [*_UNPRIVILEGED, programs / program, "--pgdata=data", *arguments]
            subprocess.run(command, cwd=directory, env={"LANG": "C.UTF-8"}, check=True)

        Path(directory, "password").write_text(PASSWORD)
        run("initdb", "--username=postgres", "--auth=scram-sha-256", "--pwfile=password", "--no-sync")
        run("pg_ctl", "start", f"--options=-h '' -k {directory}")
        try:
            yield directory
        finally:
            run("pg_ctl", "stop", "--mode=immediate")


@contextmanager
def rsync_daemon(root: Path, password: str) -> Iterator[str]:
    configuration = root.with_name("rsyncd.conf")
    settings = f"[www]\npath = {root}\nread only = no\nuse chroot = no\n"
    if password:
        users = root.with_name("rsyncd.secrets")
        users.write_text(f"deploy:{password}\n")
        users.chmod(0o600)
        settings += f"auth users = deploy\nsecrets file = {users}\n"
    configuration.write_text(settings)
    options = ["--daemon", "--no-detach", "--address=127.0.0.1", f"--config={configuration}", "--port"]
    with _listening([*_UNPRIVILEGED, tool("rsync", _HINT), *options], root.with_name("rsyncd.log")) as address:
        yield f"rsync://deploy@{address}/www"


@contextmanager
def moto(directory: Path) -> Iterator[str]:
    assert [name for _, name in socket.if_nameindex()] == ["lo"], "Run this test with `scripts/soak recipes`."
    with _listening([TOOLS / "recipes/bin/moto_server", "--port"], directory / "moto.log") as address:
        yield f"http://{address}"


@contextmanager
def web_server(root: Path) -> Iterator[str]:
    command = [sys.executable, "-m", "http.server", "--bind=127.0.0.1", f"--directory={root}"]
    with _listening(command, root.with_name("http.log")) as address:
        yield f"http://{address}"


@contextmanager
def _listening(command: list[str | Path], log: Path) -> Iterator[str]:
    """Run a server with a free port as its last argument."""
    with reserved_port() as port, running([*command, str(port)], log, {}):
        deadline = time.monotonic() + 60
        while not _accepts(port):
            assert time.monotonic() < deadline, log.read_text()
            time.sleep(0.05)
        yield f"127.0.0.1:{port}"


def _accepts(port: int) -> bool:
    with socket.socket() as client:
        return client.connect_ex(("127.0.0.1", port)) == 0
