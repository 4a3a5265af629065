"""A real Docker engine on its own Unix socket. It shares no files with an engine that the machine may run."""

import os
import secrets
import subprocess
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from pathlib import Path
from tempfile import TemporaryDirectory

from tests.support.environment import SYSTEM_PATH
from tests.support.servers.current_docker import current_docker_programs
from tests.support.tools import docker_programs, missing

STORE = os.environ.get("NYL_TEST_DOCKER_STORE")
"""The image store that `scripts/soak images` selects."""
_STORE_OPTIONS = {
    None: "",
    "classic": "--feature=containerd-snapshotter=false",
    "containerd": "--feature=containerd-snapshotter=true",
}
# The kernel ends all processes and mounts in these namespaces when the script exits. The script exits when its standard
# input closes, so the engine does not outlive a killed test.
_NAMESPACES = ("unshare", "--mount", "--pid", "--fork", "--mount-proc", "tini-static", "--")
_SCRIPT = """
for directory in /etc/docker /opt/containerd /run/containerd /run/docker /run/runc "$PWD/data"; do
  mount --no-mtab -t tmpfs -o X-mount.mkdir,mode=755 tmpfs "$directory"
done
dockerd --host "$DOCKER_HOST" --data-root "$PWD/data" --pidfile "$PWD/pid" \
  --cgroup-parent "/$1" --exec-opt native.cgroupdriver=cgroupfs \
  --bridge none --iptables=false --ip6tables=false --ip-forward=false --ip-masq=false $2 &
read -r _
"""
_CLIENT = """#!/bin/sh
[ "$1 $2" != 'buildx build' ] || set -- "$@" --network host
exec '{programs}/docker' "$@"
"""
"""RUN steps need a bridge unless they use the host's network, and a bridge would change the machine's routes."""


@dataclass(frozen=True)
class DockerEngine:
    """A running engine. Builds use the host's network, and containers have none."""

    directory: Path
    programs: Path

    @property
    def environ(self) -> dict[str, str]:
        """The variables that select this engine, its client and the buildx plugin."""
        return {
            "PATH": f"{self.directory}/bin:{self.programs}:{SYSTEM_PATH}",
            "DOCKER_HOST": f"unix://{self.directory}/socket",
            "DOCKER_CONFIG": str(self.directory),
        }

    def docker(self, *arguments: str | Path) -> str:
        """Run a docker command that must succeed, and return its output."""
        result = subprocess.run(["docker", *arguments], env=self.environ, capture_output=True, text=True, timeout=900)
        assert result.returncode == 0, result.stdout + result.stderr
        return result.stdout


@contextmanager
def docker_engine(store: str | None = STORE) -> Iterator[DockerEngine]:
    """Start the distribution's engine, or a current one with the `classic` or `containerd` image store."""
    programs = current_docker_programs() if store else docker_programs()
    if os.geteuid() != 0:
        missing("The Docker engine needs root")
    cgroup = f"nyl-test-{secrets.token_hex(4)}"
    with ExitStack() as stack:
        # pytest's directories can exceed the maximum length of a socket's path.
        directory = Path(stack.enter_context(TemporaryDirectory()))
        (directory / "cli-plugins").symlink_to(programs)
        client = directory / "bin/docker"
        client.parent.mkdir()
        client.write_text(_CLIENT.format(programs=programs))
        client.chmod(0o755)
        engine = DockerEngine(directory, programs)
        stack.callback(_remove_cgroup, cgroup)
        log = stack.enter_context((directory / "log").open("wb"))
        command = [*_NAMESPACES, "sh", "-ec", _SCRIPT, "sh", cgroup, _STORE_OPTIONS[store]]
        process = stack.enter_context(
            subprocess.Popen(command, cwd=directory, env=engine.environ, stdin=subprocess.PIPE, stdout=log, stderr=log)
        )
        _wait_until_ready(process, directory / "log")
        yield engine


def _wait_until_ready(process: subprocess.Popen[bytes], log: Path) -> None:
    deadline = time.monotonic() + 120
    while "API listen on" not in log.read_text():
        assert process.poll() is None, log.read_text()
        assert time.monotonic() < deadline, log.read_text()
        time.sleep(0.1)


def _remove_cgroup(name: str) -> None:
    """Remove the containers' parent cgroup, which cgroup v1 has once per controller."""
    root = Path("/sys/fs/cgroup")
    for parent in (root / name, *root.glob(f"*/{name}")):
        for directory, _, _ in os.walk(parent, topdown=False):
            Path(directory).rmdir()
