"""Types for validated Environments, EnvironmentGroups, GitRepositories and PromotionPaths."""

from collections.abc import Mapping
from datetime import timedelta
from enum import StrEnum
from typing import Any

from msgspec import Struct, to_builtins

from nyl.core.diagnostics import Location


class DriftRepair(StrEnum):
    """How a reconcile handles a drifted unit."""

    CONVERGE = "converge"
    MANUAL = "manual"


class EnvironmentSource(Struct, frozen=True):
    """The commit that an environment runs from. The default is the checked-out commit."""

    revision: str | None = None
    commit: str | None = None
    promotion_path: str | None = None
    """`fromPromotion.path`: the PromotionPath whose record provides the commit."""


class RepositoryLocation(Struct, frozen=True):
    """A repository's fetch URL and optional push URL."""

    url: str
    publish_url: str | None = None

    @property
    def pushed_to(self) -> str:
        """The effective push URL."""
        return self.publish_url or self.url


class StateLocation(Struct, frozen=True):
    """The location of an environment's state. `repository` is None for the project's repository."""

    repository: RepositoryLocation | None = None
    desired_ref: str = ""
    """Full ref name, such as refs/heads/nyl/dev/desired."""
    observed_ref: str = ""
    path: str = ""
    """The directory in the refs, without leading or trailing slashes; '' is the root."""
    coordination_prefix: str = "refs/nyl"

    @classmethod
    def usual(cls, environment: str) -> "StateLocation":
        """Return an environment's default state location."""
        return cls(
            desired_ref=f"refs/heads/nyl/{environment}/desired", observed_ref=f"refs/heads/nyl/{environment}/observed"
        )


class Admission(Struct, frozen=True):
    """Globs for the environment variables and secret keys that units may request in `env`."""

    passthrough: tuple[str, ...] = ("*",)
    secrets: tuple[str, ...] = ("*",)


class GitRepository(Struct, frozen=True):
    """A named repository of the project."""

    name: str
    repository: RepositoryLocation
    location: Location


class Environment(Struct, frozen=True):
    """An environment with the defaults of its groups merged in."""

    name: str
    labels: Mapping[str, str]
    match_labels: Mapping[str, str]
    """Empty selects every unit."""
    values: Mapping[str, Any]
    source: EnvironmentSource
    state: StateLocation
    protected_refs: tuple[str, ...] | None
    """None: the default branch."""
    allow_unprotected_source: bool
    drift_repair: DriftRepair
    admission: Admission
    location: Location
    document: Mapping[str, Any] = {}
    """The merged resource without repository URLs, available in templates as `environment`."""

    @property
    def attestations(self) -> tuple[str, ...]:
        """The names of the attestations about the whole environment."""
        return environment_attestations(self.document)

    def selects(self, labels: Mapping[str, str]) -> bool:
        """Return whether the unit selector matches these labels."""
        return all(labels.get(key) == value for key, value in self.match_labels.items())


class EnvironmentGroup(Struct, frozen=True):
    """A named set of environments and their shared defaults."""

    name: str
    match_labels: Mapping[str, str]
    defaults: Mapping[str, Any]
    location: Location


def environment_attestations(document: Mapping[str, Any]) -> tuple[str, ...]:
    """Return the attestation names that a merged or stored Environment document declares."""
    return tuple(document.get("spec", {}).get("attestations", ()))


class EvidenceLevel(StrEnum):
    """The evidence that a PromotionPath requires."""

    PUBLISHED = "published"
    """Receipts are enough."""
    ATTESTED = "attested"
    """Every declared attestation must pass."""


class ValueSelector(Struct, frozen=True, omit_defaults=True):
    """Selects a value from a source unit. Exactly one of `output`, `artifact` and `input` is set."""

    unit: str
    output: str | None = None
    artifact: str | None = None
    input: str | None = None
    """A JSON pointer into the unit's resolved spec."""
    pointer: str = ""
    """A JSON pointer into the selected output, artifact or input."""

    @property
    def document(self) -> Mapping[str, str]:
        """The selector as it is written under `select`."""
        return dict(to_builtins(self))


class PromotionPath(Struct, frozen=True):
    """The route and requirements for promoting a source commit and values between two environments."""

    name: str
    from_environment: str
    to_environment: str
    evidence: EvidenceLevel
    required_soak_time: timedelta | None
    values: Mapping[str, ValueSelector]
    location: Location
