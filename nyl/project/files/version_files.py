"""Find the default of a unit's `spec.version`: an exact `required_version`, or a file such as `.terraform-version`."""

import posixpath
import re
from collections.abc import Callable, Iterable, Mapping
from pathlib import Path, PurePosixPath
from typing import Any

from msgspec import Struct

ReadFile = Callable[[str], bytes | None]
"""Returns the content of a file by its path from the repository root, or None if it does not exist."""
ListFiles = Callable[[str], Iterable[str]]
"""Returns the paths of the files in a directory, from the repository root."""

_EXACT = re.compile(r"v?(\d+\.\d+\.\d+(?:-[0-9A-Za-z.-]+)?)")
_COMMENT = re.compile("#.*")
_REQUIRED_VERSION = re.compile(
    r"""
    "?\brequired_version"?\s*[=:]\s*"(?P<constraint>[^"\n]*)"
    | "(?:\\.|[^"\\\n])*" | (?:\#|//)[^\n]* | /\*.*?\*/ | <<-?(?P<marker>\w+)\r?\n.*?^\s*(?P=marker)\b
    """,
    re.VERBOSE | re.DOTALL | re.MULTILINE,
)
"""The other alternatives skip strings, comments and heredocs."""


class VersionFile(Struct, frozen=True):
    """A file that specifies an exact version."""

    path: str
    version: str


def nearest_version_file(kind: str, directory: str, read: ReadFile) -> VersionFile | None:
    """Return the nearest version file of a module's directory, unless it has a range or a word such as `latest`.

    The file in the repository root does not count. It selects the version that comes first on PATH.
    """
    module = PurePosixPath(directory)
    for each in (module, *module.parents):
        path = str(each / f".{kind.lower()}-version")
        if each.name and (content := read(path)) is not None:
            match = _EXACT.fullmatch(_COMMENT.sub("", content.decode(errors="replace")).strip())
            return VersionFile(path, match[1]) if match else None
    return None


def module_version(kind: str, files: Iterable[str], read: ReadFile) -> VersionFile | None:
    """Return the exact `required_version` of the module in a directory that has these files, unless they disagree."""
    paths = {path for path in files if not posixpath.basename(path).startswith(".")}
    loaded = {path for path in paths if path.endswith((".tf", ".tf.json"))}
    if kind == "OpenTofu":
        own = {path for path in paths if path.endswith((".tofu", ".tofu.json"))}
        loaded = own | (loaded - {".tf".join(path.rsplit(".tofu", 1)) for path in own})
    found = {version: path for path in sorted(loaded) for version in _exact_versions(read(path) or b"")}
    if len(found) != 1:
        return None
    [(version, path)] = found.items()
    return VersionFile(path, version)


def _exact_versions(content: bytes) -> list[str]:
    if b"required_version" not in content:
        return []
    constraints = (match["constraint"] or "" for match in _REQUIRED_VERSION.finditer(content.decode(errors="replace")))
    return [exact[1] for text in constraints if (exact := _EXACT.fullmatch(text.strip("= ")))]


def required_version(kind: str, spec: Mapping[str, Any], folder: str, read: ReadFile, files_in: ListFiles) -> str:
    """Return the version that a unit of the project in `folder` requires, or ''. The spec need not be valid."""
    if "version" in spec:
        return str(spec["version"])
    source = spec.get("source")
    if not isinstance(source, Mapping) or source.keys() & {"repository", "repositoryRef"}:
        return ""
    directory = posixpath.normpath(posixpath.join("/", folder, str(source.get("path", "")))).lstrip("/")
    file = module_version(kind, files_in(directory), read) or nearest_version_file(kind, directory, read)
    return file.version if file else ""


def read_file(root: Path, path: str) -> bytes | None:
    """Implement `ReadFile` for a working tree."""
    try:
        return (root / path).read_bytes()
    except (OSError, ValueError):  # ValueError: the path has a null byte
        return None


def list_files(root: Path, directory: str) -> list[str]:
    """Implement `ListFiles` for a working tree."""
    try:
        return [posixpath.join(directory, path.name) for path in (root / directory).iterdir()]
    except (OSError, ValueError):
        return []
