"""Find the Terraform or OpenTofu versions that a unit can run with.

`required_version` returns the exact version that a unit needs, from the first of these sources that has one:

1. `version: 1.5.7` in the unit's spec.
2. `required_version = "1.5.7"` in its module (`module_version`).
3. A `.terraform-version` or `.opentofu-version` file in the module's directory or a parent (`nearest_version_file`).

`accepted_versions` also understands constraints such as `>= 1.5`, and returns a range. In all functions, `kind` is
`Terraform` or `OpenTofu`, and `folder` is the project directory, relative to the repository root.
"""

import posixpath
import re
from collections.abc import Callable, Iterable, Mapping
from pathlib import Path, PurePosixPath
from typing import Any

from msgspec import Struct

from nyl.project.files.version_constraints import VersionRange

ReadFile = Callable[[str], bytes | None]
"""Returns the content of a file by its path from the repository root, or None if it does not exist."""
ListFiles = Callable[[str], Iterable[str]]
"""Returns the paths of the files in a directory, from the repository root."""

_EXACT_VERSION = re.compile(r"v?(\d+\.\d+\.\d+(?:-[0-9A-Za-z.-]+)?)")
_COMMENT = re.compile("#.*")
_ATTRIBUTES = re.compile(
    r"""
    "?\brequired_version"?\s*[=:]\s*"(?P<constraint>[^"\n]*)"
    | "?\bsource"?\s*[=:]\s*"(?P<local_source>\.\.?/[^"\n]*)"
    | "(?:\\.|[^"\\\n])*" | (?:\#|//)[^\n]* | /\*.*?\*/ | <<-?(?P<marker>\w+)\r?\n.*?^\s*(?P=marker)\b
    """,
    re.VERBOSE | re.DOTALL | re.MULTILINE,
)
"""Matches `required_version = "..."`, or a local module call such as `source = "../network"`, in HCL or JSON.

The pattern's last line consumes strings, comments and heredocs, so that text inside them is not read as an attribute.
"""
_EXISTING_VERSIONS = {"Terraform": VersionRange(), "OpenTofu": VersionRange.parse(">= 1.6.0")}
"""The range that a module without constraints accepts. OpenTofu's first release was 1.6.0."""


class VersionFile(Struct, frozen=True):
    """A file that specifies an exact version."""

    path: str
    version: str


def nearest_version_file(kind: str, directory: str, read: ReadFile) -> VersionFile | None:
    """Return the version file in `directory` or its nearest parent that has one.

    Return None if there is no such file, or if it contains a range or a word such as `latest`. A file in the repository
    root is ignored: nyl then runs the tool on PATH, and leaves that file to a version manager such as tfenv.
    """
    module = PurePosixPath(directory)
    for candidate in (module, *module.parents):
        path = str(candidate / f".{kind.lower()}-version")
        is_repository_root = not candidate.name
        content = None if is_repository_root else read(path)
        if content is not None:
            match = _EXACT_VERSION.fullmatch(_COMMENT.sub("", content.decode(errors="replace")).strip())
            return VersionFile(path, match[1]) if match else None
    return None


def module_version(kind: str, files: Iterable[str], read: ReadFile) -> VersionFile | None:
    """Return the exact `required_version` in a module's `files`, or None if they specify none or different ones."""
    paths_by_version = {}
    for path in _loaded_files(kind, files):
        for version in _exact_versions(read(path) or b""):
            paths_by_version[version] = path
    if len(paths_by_version) != 1:
        return None
    [(version, path)] = paths_by_version.items()
    return VersionFile(path, version)


def _loaded_files(kind: str, files: Iterable[str]) -> list[str]:
    """Return the files that the tool reads as configuration. OpenTofu reads `main.tofu` instead of `main.tf`."""
    paths = {path for path in files if not posixpath.basename(path).startswith(".")}
    tf_files = {path for path in paths if path.endswith((".tf", ".tf.json"))}
    if kind != "OpenTofu":
        return sorted(tf_files)
    tofu_files = {path for path in paths if path.endswith((".tofu", ".tofu.json"))}
    replaced_tf_files = {".tf".join(path.rsplit(".tofu", 1)) for path in tofu_files}
    return sorted(tofu_files | (tf_files - replaced_tf_files))


def _exact_versions(content: bytes) -> list[str]:
    if b"required_version" not in content:
        return []
    constraints = (match["constraint"] or "" for match in _ATTRIBUTES.finditer(content.decode(errors="replace")))
    return [exact[1] for text in constraints if (exact := _EXACT_VERSION.fullmatch(text.strip("= ")))]


def required_version(kind: str, spec: Mapping[str, Any], folder: str, read: ReadFile, files_in: ListFiles) -> str:
    """Return the exact version that a unit requires, or '' if it requires none. The spec need not be valid."""
    if "version" in spec:
        return str(spec["version"])
    directory = module_directory(spec, folder)
    if directory is None:
        return ""
    file = module_version(kind, files_in(directory), read) or nearest_version_file(kind, directory, read)
    return file.version if file else ""


def accepted_versions(
    kind: str, spec: Mapping[str, Any], folder: str, read: ReadFile, files_in: ListFiles
) -> VersionRange:
    """Return the versions that satisfy every `required_version` in a unit's module and the local modules it calls."""
    accepted = _EXISTING_VERSIONS[kind]
    root = module_directory(spec, folder)
    directories = [] if root is None else [root]
    for directory in directories:  # grows with each module that is called
        paths = _loaded_files(kind, files_in(directory))
        if spec.get("terragrunt"):
            paths.append(posixpath.join(directory, "terragrunt.hcl"))  # its `source` may be a local module
        for path in paths:
            for match in _ATTRIBUTES.finditer((read(path) or b"").decode(errors="replace")):
                if match["constraint"]:
                    accepted &= VersionRange.parse(match["constraint"])
                elif match["local_source"]:
                    called_module = _joined(directory, match["local_source"])
                    if called_module not in directories:
                        directories.append(called_module)
    return accepted


def module_directory(spec: Mapping[str, Any], folder: str) -> str | None:
    """Return the directory of a unit's module, or None if it is in another repository."""
    source = spec.get("source")
    if not isinstance(source, Mapping) or source.keys() & {"repository", "repositoryRef"}:
        return None
    return _joined(folder, str(source.get("path", "")))


def _joined(directory: str, path: str) -> str:
    return posixpath.normpath(posixpath.join("/", directory, path)).lstrip("/")


def read_file(root: Path, path: str) -> bytes | None:
    """Implement `ReadFile` for a working tree."""
    try:
        return (root / path).read_bytes()
    except OSError, ValueError:  # ValueError: the path has a null byte
        return None


def list_files(root: Path, directory: str) -> list[str]:
    """Implement `ListFiles` for a working tree."""
    try:
        return [posixpath.join(directory, path.name) for path in (root / directory).iterdir()]
    except OSError, ValueError:
        return []
