"""Read the `.terraform-version` or `.opentofu-version` file that is the default of a unit's `spec.version`."""

import posixpath
import re
from collections.abc import Callable, Mapping
from pathlib import Path, PurePosixPath
from typing import Any

from msgspec import Struct

ReadFile = Callable[[str], bytes | None]
"""Returns the content of a file by its path from the repository root, or None if it does not exist."""

_EXACT = re.compile(r"v?(\d+\.\d+\.\d+(?:-[0-9A-Za-z.-]+)?)")
_COMMENT = re.compile("#.*")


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


def required_version(kind: str, spec: Mapping[str, Any], folder: str, read: ReadFile) -> str:
    """Return the version that a unit of the project in `folder` requires, or ''. The spec need not be valid."""
    if "version" in spec:
        return str(spec["version"])
    source = spec.get("source")
    if not isinstance(source, Mapping) or source.keys() & {"repository", "repositoryRef"}:
        return ""
    directory = posixpath.normpath(posixpath.join("/", folder, str(source.get("path", "")))).lstrip("/")
    file = nearest_version_file(kind, directory, read)
    return file.version if file else ""


def read_file(root: Path, path: str) -> bytes | None:
    """Implement `ReadFile` for a working tree."""
    try:
        return (root / path).read_bytes()
    except (OSError, ValueError):  # ValueError: the path has a null byte
        return None
