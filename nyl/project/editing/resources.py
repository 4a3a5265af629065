"""Edit project files for `nyl create` and `nyl delete`.

Edits are applied in memory first, so that the result can be validated before it is written.
"""

import os
import posixpath
import re
from collections.abc import Collection, Mapping
from enum import StrEnum
from pathlib import Path
from typing import Any

from msgspec import Struct

from nyl.core.canonical import digest_bytes
from nyl.core.codes import Code
from nyl.core.diagnostics import Diagnostic, Location, NylError
from nyl.core.system import write_atomically
from nyl.core.text import NAME_RULE, is_name, suggest
from nyl.project.files.paths import ancestor_directories, check_no_symlink
from nyl.project.files.trees import ProjectTree
from nyl.project.loading.discovery import Project
from nyl.project.resources import RESOURCES, UNITS
lazy from nyl.core.yaml.io import dump
lazy from nyl.project.editing.new_environments import new_environment_spec

_SEPARATOR = re.compile(rb"---(?=\s|$)")
_COMMAND_HINTS = """\
  # A rollback runs this command's older version. For a migration or a one-off script, set true to skip it.
  forwardOnly: false
  # List the files that the command reads. Editing one of them runs it again.
  # files: [deploy.sh, 'src/**']
  # If running the command twice is harmless, let nyl retry it after a failure.
  # idempotent: true
  # Apart from basic ones such as PATH, the command receives only the environment variables that it requests.
  # env: {passthrough: [DATABASE_URL]}
"""
_MAX_FILE_NAME = 240
"""File systems allow 255 bytes, and a file is first written under a longer, temporary name."""


class Editable(StrEnum):
    """The resource types that can be created and deleted, as spelled on the command line."""

    ENVIRONMENT = "environment"
    UNIT = "unit"


class Edit(Struct, frozen=True):
    """A file's new content, or None to delete it. `path` is relative to the repository root."""

    path: str
    content: bytes | None
    copied: tuple[str, ...] = ()
    """The fields that a new environment copies from the others."""
    unset: tuple[str, ...] = ()
    """The fields that the user has to fill in."""
    warnings: tuple[Diagnostic, ...] = ()


class EditedTree:
    """A tree with edits applied in memory, for checking the resulting project."""

    def __init__(self, tree: ProjectTree, edit: Edit | None = None, *more: Edit) -> None:
        self.name = tree.name
        self.project_folder = tree.project_folder
        self._tree = tree
        self._contents = {change.path: change.content for change in (edit, *more) if change is not None}

    def files(self, suffixes: tuple[str, ...]) -> Mapping[str, str]:
        """List files by suffix. An edited file's identity is the digest of its new content."""
        identities = {
            path: identity for path, identity in self._tree.files(suffixes).items() if path not in self._contents
        }
        for path, content in self._contents.items():
            if content is not None and path.endswith(suffixes):
                identities[path] = digest_bytes(content)
        return identities

    def read_many(self, paths: Collection[str]) -> dict[str, bytes]:
        """Read files, with the edits applied."""
        edited = {path: content for path in paths if (content := self._contents.get(path)) is not None}
        return self._tree.read_many([path for path in paths if path not in edited]) | edited


def creation_edit(
    project: Project,
    tree: ProjectTree,
    what: Editable,
    name: str,
    kind: str = "Command",
    labels: Mapping[str, str] | None = None,
) -> Edit:
    """Return the edit that creates an environment or unit.

    Raises NYL-RESOURCE-INVALID for an invalid name, NYL-NAME-TAKEN or NYL-FILE-EXISTS.
    """
    check_resource_name(name)
    if existing := _locations(project, what, name):
        location = existing[0]
        message = f"The {what} {name} is already declared at {location}."
        raise NylError(Code.NAME_TAKEN, message, "choose another name", location=location)
    path = posixpath.join(resource_directory(project, tree, what), f"{name}.yaml")
    if path in tree.files((".yaml",)):
        fix = f"add the {what} to the file manually, or rename the file"
        raise NylError(Code.FILE_EXISTS, f"{path} already exists.", fix, location=Location(path))
    if what is Editable.UNIT:
        return Edit(path, (dump(_unit_document(kind, name, labels or {})) + _COMMAND_HINTS).encode())
    spec = new_environment_spec(project, name)
    text = dump(_envelope(RESOURCES, "Environment", name, labels or {})) + spec.text
    return Edit(path, text.encode(), spec.copied, spec.unset)


def deletion_edit(project: Project, tree: ProjectTree, what: Editable, name: str) -> Edit:
    """Return the edit that deletes an environment or unit, preserving the file's other documents.

    Raises NYL-ENVIRONMENT-UNKNOWN, NYL-UNIT-UNKNOWN, or NYL-NAME-TAKEN if the name is ambiguous.
    """
    locations = _locations(project, what, name)
    if not locations:
        names = {unit.name for unit in project.units} if what is Editable.UNIT else set(project.environments)
        code = Code.UNIT_UNKNOWN if what is Editable.UNIT else Code.ENVIRONMENT_UNKNOWN
        raise NylError(code, f"The project has no {what} {name}.", suggest(name, names, what))
    if len(locations) > 1:
        listing = ", ".join(map(str, locations))
        message = f"Several units are named {name}: {listing}."
        raise NylError(Code.NAME_TAKEN, message, "delete the unit from its file manually", location=locations[0])
    location = locations[0]
    data = tree.read_many([location.file])[location.file]
    return Edit(location.file, without_document(data, location.line))


def check_resource_name(name: str) -> None:
    """Raise NYL-RESOURCE-INVALID unless an environment or unit can have this name."""
    if not is_name(name):
        raise NylError(Code.RESOURCE_INVALID, f"Invalid resource name {name!r}.", NAME_RULE)


def check_creatable(root: Path, name: str) -> None:
    """Raise NYL-PATH-REFUSED or NYL-FILE-EXISTS unless a new file can be created in the working tree."""
    if any(len(os.fsencode(part)) > _MAX_FILE_NAME for part in name.split("/")):
        raise NylError(Code.PATH_REFUSED, f"Cannot create {name}: the name is too long.", "use a shorter name")
    check_no_symlink(root, name, "replace the symlink with a directory")
    for path in (*ancestor_directories(name), name):
        if os.path.lexists(root / path) and (path == name or not (root / path).is_dir()):
            message = f"Cannot create {name}: {path} already exists."
            raise NylError(Code.FILE_EXISTS, message, "rename the existing file", location=Location(name))


def apply_edit(root: Path, edit: Edit) -> None:
    """Write an edit to the working tree. Raises NYL-PATH-REFUSED."""
    check_no_symlink(root, edit.path, "edit the file manually")
    path = root / edit.path
    if edit.content is None:
        path.unlink()
    else:
        path.parent.mkdir(parents=True, exist_ok=True)
        write_atomically(path, edit.content)


def without_document(data: bytes, line: int) -> bytes | None:
    """Remove the YAML document at a 1-based line, and one `---` next to it. Return None if no document remains."""
    lines = data.splitlines(keepends=True)
    separators = [number for number, text in enumerate(lines) if _SEPARATOR.match(text)]
    index = line - 1
    own_separator = max((number for number in separators if number < index), default=None)
    next_separator = min((number for number in separators if number > index), default=len(lines))
    is_first = own_separator is None
    kept = lines[next_separator + 1 :] if is_first else lines[:own_separator] + lines[next_separator:]
    stripped = [text.strip() for text in kept]
    has_document = any(text and not text.startswith((b"#", b"---")) for text in stripped)
    return b"".join(kept) if has_document else None


def _locations(project: Project, what: Editable, name: str) -> list[Location]:
    if what is Editable.ENVIRONMENT:
        return [project.environments[name].location] if name in project.environments else []
    return [unit.location for unit in project.units if unit.name == name]


def resource_directory(project: Project, tree: ProjectTree, what: Editable) -> str:
    """Return the directory with the most resources of this type, or else `environments` or `units`."""
    resources = project.environments.values() if what is Editable.ENVIRONMENT else project.units
    directories = [posixpath.dirname(resource.location.file) for resource in resources]
    if directories:
        return max(sorted(set(directories)), key=directories.count)
    return posixpath.join(tree.project_folder, f"{what}s")


def _unit_document(kind: str, name: str, labels: Mapping[str, str]) -> Mapping[str, Any]:
    if kind != "Command":
        message = f"`nyl create` does not support units of kind {kind}."
        raise NylError(
            Code.KIND_UNKNOWN, message, f"create the file manually; run `nyl schema {kind}` to list the fields"
        )
    return {**_envelope(UNITS, kind, name, labels), "spec": {"command": ["true"]}}


def _envelope(api_version: str, kind: str, name: str, labels: Mapping[str, str]) -> Mapping[str, Any]:
    metadata = {"name": name, **({"labels": dict(labels)} if labels else {})}
    return {"apiVersion": api_version, "kind": kind, "metadata": metadata}
