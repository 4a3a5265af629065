"""Substitutes for public base images, made of this machine's Debian packages, so that no registry is needed."""

import io
import re
import subprocess
import sys
import sysconfig
import tarfile
from functools import cache
from pathlib import Path

from tests.support.servers.docker_engine import DockerEngine
from tests.support.tools import missing, tool

_ROOT = Path("/")
_PACKAGES = ("apt", "ca-certificates", "mawk", "passwd", "python3-pip", "python3-venv")
_GENERATED = ("etc/ld.so.cache", "etc/pam.d/common-*", "usr/lib/python3*/**/*.pyc", "var/lib/dpkg/info/format")
"""Files that the packages' installation scripts create."""
_MIRRORS = (
    "etc/apt/sources.list",
    "etc/apt/sources.list.d/debian.sources",
    "etc/apt/sources.list.d/ubuntu.sources",
    "etc/apt/apt-mirrors.txt",
    "etc/apt/apt.conf.d/*",
    "etc/pip.conf",
    "etc/ssl/certs/*",
    "usr/local/share/ca-certificates/*",
)
"""The settings with which apt and pip download packages on this machine."""
_DEFAULTS = {
    "etc/passwd": "usr/share/base-passwd/passwd.master",
    "etc/group": "usr/share/base-passwd/group.master",
    "etc/nsswitch.conf": "usr/share/libc-bin/nsswitch.conf",
}
_DOCUMENTATION = re.compile(r"/usr/share/(doc|info|locale|man/[^/]+)/")
_PYTHON = Path(sys.executable).resolve()
_LINKS = {"usr/local/bin/python": str(_PYTHON), "usr/bin/awk": "mawk"}


def import_base_image(engine: DockerEngine, name: str) -> None:
    """Create an image with Debian's essential packages, apt, and the Python of the tests."""
    packages = _installed_packages()
    file = engine.directory / "base.tar"
    with tarfile.open(file, "w", format=tarfile.GNU_FORMAT) as archive:
        for path in sorted(_paths(packages) | _python_paths()):
            archive.add(path, recursive=False)
        for target, source in _DEFAULTS.items():
            archive.add(_ROOT / source, target)
        for target, source in _LINKS.items():
            link = tarfile.TarInfo(target)
            link.type, link.linkname = tarfile.SYMTYPE, source
            archive.addfile(link)
        _add_text(archive, "var/lib/dpkg/status", _query("--status", *packages), mode=0o644)
        _add_text(archive, "usr/local/bin/pip", '#!/bin/sh\nexec /usr/local/bin/python -m pip "$@"\n', mode=0o755)
    # Compiling the modules that no test imports would be a large part of a build.
    engine.docker("import", "--change", "ENV PATH=/usr/local/bin:/usr/bin:/usr/sbin PIP_COMPILE=0", file, name)
    file.unlink()


def push_shell_image(engine: DockerEngine, name: str) -> None:
    """Push a small image with `sh`, `head` and `sleep`."""
    programs = ("/bin/sh", "/bin/head", "/bin/sleep")
    linked = subprocess.run(["ldd", *programs], check=True, capture_output=True, text=True).stdout
    file = engine.directory / "shell.tar"
    with tarfile.open(file, "w", dereference=True) as archive:
        for path in sorted({*programs, *re.findall(r"(/\S+) \(", linked)}):
            archive.add(path)
    engine.docker("import", file, name)
    engine.docker("push", name)
    engine.docker("rmi", name)


def _add_text(archive: tarfile.TarFile, path: str, text: str, mode: int) -> None:
    content = text.encode()
    entry = tarfile.TarInfo(path)
    entry.size, entry.mode = len(content), mode
    archive.addfile(entry, io.BytesIO(content))


def _installed_packages() -> set[str]:
    """Return the packages of the image with their dependencies."""
    fields = "${db:Status-Status}\t${Package}\t${Essential}\t${Pre-Depends},${Depends}\n"
    rows = [line.split("\t") for line in _query("--show", "--showformat", fields).splitlines()]
    dependencies = {
        name: re.findall(r"(?:^|[,|] ?)([\w.+-]+)", depends)
        for status, name, _, depends in rows
        if status == "installed"
    }
    if absent := set(_PACKAGES) - dependencies.keys():
        missing(f"Missing Debian packages: {', '.join(sorted(absent))}; run `scripts/tools --system`")
    pending = {*_PACKAGES, *(name for _, name, essential, _ in rows if essential == "yes")}
    # Copying Git's dependencies is faster than letting the Dockerfile install them.
    pending.update(dependencies.get("git", ()))
    packages: set[str] = set()
    while pending := (pending & dependencies.keys()) - packages:
        packages |= pending
        pending = {dependency for name in pending for dependency in dependencies[name]}
    return packages


def _paths(packages: set[str]) -> set[Path]:
    lines = _query("--listfiles", *packages).splitlines()
    listed = [Path(line) for line in lines if line.startswith("/") and not _DOCUMENTATION.match(line)]
    records = [path for path in _ROOT.glob("var/lib/dpkg/info/*") if path.stem.partition(":")[0] in packages]
    matched = [path for pattern in (*_GENERATED, *_MIRRORS) for path in _ROOT.glob(pattern)]
    # Packages list files in /bin and /lib, which are links into /usr.
    resolve = cache(Path.resolve)
    return {resolve(path.parent) / path.name for path in (*listed, *records, *matched) if path.exists()}


def _python_paths() -> set[Path]:
    """Return the interpreter with its libraries, because Debian's own Python is too old for nyl."""
    standard_library = Path(sysconfig.get_path("stdlib")).resolve()
    return {_PYTHON, *standard_library.rglob("*"), *standard_library.parent.glob("*.so*")}


def _query(*arguments: str) -> str:
    program = tool("dpkg-query", "use Debian or Ubuntu")
    return subprocess.run([program, *arguments], check=True, capture_output=True, text=True).stdout
