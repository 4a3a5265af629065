"""Types for unit documents and rendered units."""

from collections.abc import Mapping
from dataclasses import dataclass
from datetime import timedelta
from enum import StrEnum
from typing import Any, Protocol

from msgspec import Struct

from nyl.core.diagnostics import Location
from nyl.git.config import comparable_url

COMMON_REFERENCE_FIELDS = ("/env/values",)
"""Pointers of the fields that accept references in every kind."""

REFERENCE_KEYS = frozenset({"fromUnit", "fromPromotion"})
"""The keys that make a mapping in a unit's spec a reference."""

_MIN_SIMILARITY = 0.85
"""Accepts `formUnit` as a typo, but not `fromProduction`."""


def intended_reference_key(key: str, body: object) -> str | None:
    """Return `fromUnit` or `fromPromotion` if a mapping entry is a misspelt reference.

    The key must be similar and the value must look like a reference, so `from_unit: kg` remains ordinary data.
    """
    if isinstance(body, list) and body:  # a list is judged by its first item
        body = body[0]
    if not isinstance(body, Mapping) or key in REFERENCE_KEYS:
        return None
    if "unit" in body and any(str(name).startswith(("output", "artifact")) for name in body):
        intended = "fromUnit"
        if key.startswith("from") and key != "from" and len(body) == 2:
            return intended
    elif body.keys() in ({"value"}, {"path", "value"}) and isinstance(body["value"], str):
        intended = "fromPromotion"
    else:
        return None
    from difflib import SequenceMatcher

    letters = "".join(filter(str.isalpha, key.lower()))
    return intended if SequenceMatcher(None, letters, intended.lower()).ratio() >= _MIN_SIMILARITY else None


class DeletionPolicy(StrEnum):
    """What happens to a unit's resources when it leaves the ownership set."""

    TEARDOWN = "Teardown"
    RETAIN = "Retain"


class ApprovalBinding(StrEnum):
    """The subject of an approval."""

    KEY = "key"
    """The execution key."""
    PLAN = "plan"
    """The digest of the driver's plan."""


class ApprovalPolicy(Struct, frozen=True):
    """`approval: manual`: execution and teardown require an approval passed to the command."""

    bind: ApprovalBinding = ApprovalBinding.KEY
    require_digest: bool = False
    """Whether the approval must specify the digest of a reviewed plan."""
    destructive_only: bool = False
    """`when: destructive`: an execution needs approval only if its plan deletes or replaces a resource."""


@dataclass(frozen=True)
class OutputDeclaration:
    """An output that a unit declares. `type` is a JSON Schema type name."""

    type: str
    sensitive: bool = False
    description: str = ""
    nullable: bool = False


class AttestationDeclaration(Struct, frozen=True):
    """An attestation that a unit declares."""

    external: bool = False
    """Whether `nyl attest` reports it instead of the driver."""


def unit_attestations(spec: Mapping[str, Any]) -> dict[str, AttestationDeclaration]:
    """Return the attestations that a rendered, resolved or stored spec declares, by name."""
    field = spec.get("attestations")
    if not isinstance(field, list):  # A kind may define its own field with this name.
        return {}
    entries = (entry for entry in field if isinstance(entry, dict) and "name" in entry)
    return {entry["name"]: AttestationDeclaration(entry.get("from") == "external") for entry in entries}


SCRIPT_KIND = "Command"
"""The kind whose effects nyl can neither plan nor track."""
TERRAFORM_KINDS = ("Terraform", "OpenTofu")
IMAGE_KIND = "OciImage"
PUBLICATION_KIND = "KubernetesPublication"
DEPENDENCY_DIRECTORIES = "dependsOnDirectories"
"""A field that nyl adds to a Terragrunt unit's spec, for each dependency without a unit in its environment or spec.

No unit of such a directory is torn down. Deleting a producer's unit file would otherwise delete its protection too.
"""
DEPENDENCY_RESOURCES = "dependsOnResources"
"""The field that nyl adds to a spec for the resources that the unit reads and that match no declared unit.

They may belong to a removed or disabled unit, whose teardown must wait.
"""
INFERRED = "inferred"
"""Marks the entries that nyl adds to `dependsOn` for `RenderedUnit.inferred`, so that the state shows them too."""


def qualified_directory(url: str | None, path: str) -> str:
    """Name a directory by its path from the repository root, with the repository unless it is the project's."""
    return path if url is None else f"{comparable_url(url)}//{path}"


class UnitAddress(Struct, frozen=True):
    """A reference to a unit. `environment` is None for the current environment."""

    unit: str
    environment: str | None = None

    def __str__(self) -> str:
        return f"{self.environment}/{self.unit}" if self.environment else self.unit

    def seen_from(self, environment: str) -> "UnitAddress":
        """Return the address relative to `environment`."""
        return UnitAddress(self.unit) if self.environment == environment else self


class UnitKind(Struct, frozen=True):
    """The driver metadata that discovery and rendering need."""

    api_version: str
    kind: str
    schema_digest: str
    """Changes when the kind's schema does, so that cached renderings are dropped."""
    schema: Mapping[str, Any]
    """JSON Schema of the kind's own spec fields: an object's `properties` and `required`."""
    reference_fields: tuple[str, ...]
    default_timeout: timedelta


class UnitKinds(Protocol):
    """The installed kinds, looked up lazily so that unused drivers are not imported."""

    def groups(self) -> frozenset[str]:
        """Return the API versions that have unit kinds, such as units.gitops.nyl/v1."""

    def find(self, api_version: str, kind: str) -> UnitKind | None:
        """Return the kind, or None if no installed driver provides it."""

    def names(self, api_version: str) -> tuple[str, ...]:
        """Return the kind names in an API version."""


class UnitDocument(Struct, frozen=True):
    """An unrendered unit: its literal envelope and the position of its spec template."""

    api_version: str
    kind: str
    name: str
    labels: Mapping[str, str]
    location: Location
    blob: str
    """Identity of the file's content: a blob id, or a digest for an uncommitted file."""
    index: int
    """The document's zero-based position in the file."""
    spec_line: int
    spec_digest: str
    """SHA-256 of the spec text."""
    templated: bool = True
    """Whether the spec has template tags. If not, it is the same in every environment."""


class RenderedUnit(Struct, frozen=True):
    """A unit rendered for one environment and validated. References are not yet resolved."""

    api_version: str
    kind: str
    name: str
    labels: Mapping[str, str]
    location: Location
    spec: Mapping[str, Any]
    """The whole rendered spec as data, common fields included."""
    enabled: bool
    outputs: Mapping[str, OutputDeclaration]
    depends_on: tuple[UnitAddress, ...]
    approval: ApprovalPolicy | None
    """None if no approval is required."""
    deletion_policy: DeletionPolicy | None
    timeout: timedelta
    passthrough: tuple[str, ...]
    secrets: Mapping[str, str]
    """Maps environment variable names to secret keys."""
    moved_from: str | None = None
    """The last name in `spec.movedFrom`."""

    derived: tuple[UnitAddress, ...] = ()
    """The units of the directories that the unit's files require, as seen from its environment."""
    followed: tuple[UnitAddress, ...] = ()
    """The units whose resources it reads. It runs again after them, but they do not enter its execution key."""
    inferred: tuple[UnitAddress, ...] = ()
    """The `followed` units that nothing else makes it depend on. It waits only if the same command deploys them."""
    sensitive_reads: tuple[str, ...] = ()
    """The names of the sensitive outputs in the Terraform states that it reads."""

    @property
    def former_names(self) -> tuple[str, ...]:
        """All names in `spec.movedFrom`."""
        return moved_from(self.spec)

    @property
    def attestations(self) -> Mapping[str, AttestationDeclaration]:
        """The declared attestations, by name."""
        return unit_attestations(self.spec)


def moved_from(spec: Mapping[str, Any]) -> tuple[str, ...]:
    """Return the names in a spec's `movedFrom`, which is one name or a list."""
    names = spec.get("movedFrom") or ()
    return (names,) if isinstance(names, str) else tuple(names)


def is_forward_only(spec: Mapping[str, Any]) -> bool:
    """Return whether a rendered or stored spec sets `forwardOnly`."""
    return spec.get("forwardOnly") is True


class RenderedKind(Struct, frozen=True):
    """A kind, its defaults from nyl.toml, and a digest of both for cache keys."""

    kind: UnitKind
    defaults: Mapping[str, Any]
    digest: str
