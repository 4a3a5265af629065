"""Interfaces and types for the sources of input values."""

from collections.abc import Mapping
from typing import Any, Protocol

from msgspec import Struct

from nyl.project.resources import RepositoryLocation


class SourceFile(Struct, frozen=True):
    """A project file. `path` is relative to the repository root."""

    path: str
    content: bytes


class GitLock(Struct, frozen=True):
    """A file at a locked commit. `owner` describes the lock in messages."""

    repository: RepositoryLocation
    revision: str
    commit: str
    path: str
    owner: str

    @property
    def key(self) -> str:
        """The file's key in the ownership index and the vendor snapshot."""
        return f"@git/{self.repository.url}@{self.commit}/{self.path}"


class PublicationState(Protocol):
    """The publication branch commit that a tree is based on."""

    commit: str | None
    """None if the branch does not exist or is unknown offline."""
    is_cached: bool
    """Whether the commit comes from an earlier fetch."""

    def read(self, path: str) -> bytes | None:
        """Read a regular file under the target's prefix, or return None if it does not exist."""


class InputSources(Protocol):
    """Reads binding sources. Every method raises NylError on failure."""

    @property
    def state(self) -> PublicationState:
        """The target's published state, accessed only if a binding needs it."""

    def file(self, path: str) -> SourceFile:
        """Read a `fromFile` source, resolving its path with `local_path`."""

    def git(self, lock: GitLock) -> bytes:
        """Read a `fromGit` source at its locked commit."""

    def carry(self, path: str) -> bytes | None:
        """Read a `carryFileFromWorktree` file, or return None if it does not exist."""


class UnitValues(Struct, frozen=True):
    """The values of a target's `fromUnit` bindings. If `values` is None, all are reported as unknown."""

    values: Mapping[str, Mapping[str, Any]] | None = None
    """Key `<group>/<release>` -> input -> value."""

    def is_known(self, key: str, name: str) -> bool:
        """Check whether a binding's value is known."""
        return self.values is not None and name in self.values.get(key, {})


UNKNOWN = UnitValues()
"""Used to list bindings without resolving them."""


def describe_promotion_reference(reference: Mapping[str, Any]) -> str:
    """Describe a reference, such as `promoted value image of path dev-to-staging`."""
    path = f" of path {reference['path']}" if "path" in reference else ""
    return f"promoted value {reference.get('value')}{path}"


def describe_unit_reference(reference: Mapping[str, Any]) -> str:
    """Describe a reference, such as `output host of unit infra/database`."""
    unit = f"{reference['environment']}/{reference['unit']}" if "environment" in reference else reference["unit"]
    if "output" in reference:
        return f"output {reference['output']} of unit {unit}"
    return f"artifact {reference['artifact']}{reference.get('pointer', '')} of unit {unit}"
