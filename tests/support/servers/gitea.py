"""A Gitea server on the loopback interface, with one private repository."""

import os
import pwd
import shutil
import socket
import subprocess
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import requests
from tenacity import Retrying, stop_after_delay, wait_fixed

from tests.support.tools import tool

_CONFIGURATION = """\
RUN_USER = {user}
WORK_PATH = {directory}
[server]
HTTP_ADDR = 127.0.0.1
HTTP_PORT = {port}
ROOT_URL = http://127.0.0.1:{port}/
OFFLINE_MODE = true
DISABLE_SSH = true
[database]
DB_TYPE = sqlite3
SQLITE_JOURNAL_MODE = MEMORY
[indexer]
ISSUE_INDEXER_TYPE = db
[queue]
TYPE = channel
[security]
INSTALL_LOCK = true
PASSWORD_HASH_ALGO = pbkdf2_v1
[cron.update_checker]
ENABLED = false
[actions]
ENABLED = false
"""


@dataclass(frozen=True)
class Gitea:
    """The server's URL, and tokens for `acme/shop`."""

    url: str
    read_token: str
    write_token: str
    directory: Path

    def reset(self) -> None:
        """Wait for the server, and replace `acme/shop` with an empty repository."""
        with requests.Session() as session:
            session.trust_env = False
            session.headers["Authorization"] = f"token {self.write_token}"
            retry = Retrying(stop=stop_after_delay(90), wait=wait_fixed(0.1))
            retry(session.delete, f"{self.url}/api/v1/repos/acme/shop")
            repository = {"name": "shop", "private": True, "default_branch": "main"}
            session.post(f"{self.url}/api/v1/user/repos", json=repository).raise_for_status()
        # Each hook starts Gitea again. Keep only pre-receive, which checks permissions.
        for hook in ("update", "post-receive"):
            (self.directory / "data/gitea-repositories/acme/shop.git/hooks" / hook).unlink()


@contextmanager
def serve_gitea() -> Iterator[Gitea]:
    """Start a server. Gitea needs an ordinary user, so root runs it as `nobody`, outside its private directories."""
    user = pwd.getpwuid(os.getuid()) if os.getuid() else pwd.getpwnam("nobody")
    with socket.create_server(("127.0.0.1", 0)) as probe:
        port = probe.getsockname()[1]
    with tempfile.TemporaryDirectory(dir="/tmp") as directory:
        configuration = Path(directory, "app.ini")
        configuration.write_text(_CONFIGURATION.format(user=user.pw_name, directory=directory, port=port))
        for path in (directory, configuration):
            os.chown(path, user.pw_uid, -1)
        command = [shutil.copy(tool("gitea"), directory), "-c", configuration]
        environ = {"HOME": directory, "USER": user.pw_name, "PATH": os.defpath, "GOGC": "800"}
        options: dict[str, Any] = {"user": user.pw_uid, "cwd": directory, "env": environ}

        def run(arguments: str) -> str:
            return subprocess.check_output([*command, *arguments.split()], text=True, **options).strip()

        run("migrate")
        run("admin user create --username acme --random-password --email acme@example.com --must-change-password=false")
        token = "admin user generate-access-token -u acme --raw"
        read, write = run(f"{token} -t read --scopes read:repository"), run(f"{token} -t write --scopes all")
        server = Gitea(f"http://127.0.0.1:{port}", read, write, Path(directory))
        with subprocess.Popen([*command, "web"], stdout=subprocess.DEVNULL, **options) as process:
            try:
                yield server
            finally:
                process.kill()
