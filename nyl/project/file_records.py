"""The documents of one project file, as they are parsed and cached.

Each file is parsed separately into a `FileRecord`, which contains the other `...Record` types. Loading then combines
the records of all files into the types of `resources.py`.

A resource's *envelope* is its `apiVersion`, `kind` and `metadata`. It is always plain YAML, whereas the `spec` of some
kinds is a template that is rendered later.
"""

from collections.abc import Mapping
from typing import Any

from msgspec import Struct


class ResourceRecord(Struct, frozen=True, array_like=True):
    """A non-unit resource and its first line number."""

    kind: str
    document: Mapping[str, Any]
    line: int

    @property
    def name(self) -> str:
        """The resource's name."""
        return str(self.document["metadata"]["name"])


class UnitRecord(Struct, frozen=True, array_like=True):
    """A unit's envelope and the position of its spec."""

    api_version: str
    kind: str
    name: str
    labels: Mapping[str, str]
    line: int
    index: int
    """The document's zero-based position in the file."""
    spec_line: int
    spec_digest: str
    templated: bool
    """Whether the spec has template tags."""


class GroupRecord(Struct, frozen=True, array_like=True):
    """An ApplicationGroup's envelope and its spec text, including the `spec:` key."""

    name: str
    labels: Mapping[str, str]
    line: int
    spec: str
    spec_line: int


class ReleaseRecord(Struct, frozen=True, array_like=True):
    """The parts of a Release that are not a template: its envelope, and `spec.inputs` or None."""

    document: Mapping[str, Any]
    inputs: Any
    line: int
    index: int
    """The document's zero-based position in the file."""

    @property
    def name(self) -> str:
        """The Release's name."""
        return str(self.document["metadata"]["name"])


class FileRecord(Struct, frozen=True, array_like=True):
    """The documents of one file."""

    resources: tuple[ResourceRecord, ...] = ()
    units: tuple[UnitRecord, ...] = ()
    foreign: tuple[str, ...] = ()
    """The file's unknown API versions, which an installed driver may provide. `(LFS_POINTER,)` for a file in LFS."""
    groups: tuple[GroupRecord, ...] = ()
    releases: tuple[ReleaseRecord, ...] = ()
    has_mistyped: bool = False
    """Whether a document seems meant for nyl, but has a typo in its envelope."""
