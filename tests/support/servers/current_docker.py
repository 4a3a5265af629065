"""Unpack Debian testing's Docker into `.venv/docker`. The system's packages and apt's files stay unchanged."""

import subprocess
from pathlib import Path
from tempfile import TemporaryDirectory

from tests.support.tools import docker_programs, missing

_DIRECTORY = Path(__file__).parents[3] / ".venv/docker"
_PACKAGES = ("docker.io", "docker-cli", "containerd")
_SOURCE = "deb [signed-by=/usr/share/keyrings/debian-archive-keyring.gpg target=Packages] {mirror} testing main\n"
_APT_CONFIGURATION = """
Dir::Etc::sourcelist "{directory}/sources.list";
Dir::Etc::sourceparts "-";
Dir::State::lists "{directory}/lists";
Dir::Cache "{directory}";
#clear APT::Update::Post-Invoke;
#clear APT::Update::Post-Invoke-Success;
"""
"""The hooks that this clears would update the system's caches."""


def current_docker_programs() -> Path:
    """Return a directory like that of `docker_programs`, with Docker 28 or later. Later calls reuse it."""
    if not _DIRECTORY.exists():
        with TemporaryDirectory(dir=_DIRECTORY.parent) as temporary:
            _unpack(Path(temporary)).rename(_DIRECTORY)
    return _DIRECTORY


def _unpack(directory: Path) -> Path:
    pinned = docker_programs()
    (directory / "lists/partial").mkdir(parents=True)
    (directory / "sources.list").write_text(_SOURCE.format(mirror=_mirror()))
    (directory / "apt.conf").write_text(_APT_CONFIGURATION.format(directory=directory))
    for arguments in (("update",), ("download", *_PACKAGES)):
        subprocess.run(["apt-get", "-qq", "-c", "apt.conf", *arguments], cwd=directory, check=True)
    for archive in directory.glob("*.deb"):
        subprocess.run(["dpkg-deb", "--extract", archive, directory / "root"], check=True)
    programs = directory / "root/usr/bin"
    for program in (directory / "root/usr/sbin").iterdir():
        program.rename(programs / program.name)
    for name in ("docker-buildx", "runc", "tini-static"):
        (programs / name).symlink_to(pinned / name)
    return programs


def _mirror() -> str:
    query = ["apt-get", "indextargets", "--format", "$(REPO_URI)", "Label: Debian"]
    mirrors = subprocess.run(query, check=True, capture_output=True, text=True).stdout.split()
    if not mirrors:
        missing("apt has no Debian source; use Debian, and run `apt-get update`")
    return mirrors[0]
