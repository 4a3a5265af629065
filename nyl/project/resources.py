"""The types of a project's resources: the YAML documents that declare Environments, Policies and so on.

Loading builds them from the records of all files, whose types are in `file_records.py`.
"""

from collections.abc import Mapping
from datetime import timedelta
from enum import StrEnum
from typing import Any

from msgspec import Struct, to_builtins

from nyl.core.diagnostics import Location
from nyl.project.repositories import RepositoryLocation

RESOURCES = "gitops.nyl/v1"
"""The `apiVersion` of Environments, GitRepositories, PromotionPaths and Policies."""
SAVED_RUN = "SavedRun"
"""The `kind` of the file in which a run saves results that it could not push. The file declares no resource."""
UNITS = "units.gitops.nyl/v1"
"""The `apiVersion` of the built-in unit kinds."""
FORMAT = 7
"""The version of cached `FileRecord`s. Increase it when a record type changes, or a check that runs during parsing."""

KUBERNETES = "k8s.gitops.nyl/v1"
"""The `apiVersion` of nyl's resources for Kubernetes, such as ApplicationGroups."""
BUNDLES = "k8s.nyl/v1"
"""The `apiVersion` of nyl's documents among a Release's manifests, such as HelmCharts."""
RELEASES = frozenset({BUNDLES, KUBERNETES})
"""The API versions that a Release may use."""
COMPONENTS = "components.k8s.nyl/v1"
BUILT_IN_API_VERSIONS = frozenset({RESOURCES, UNITS, KUBERNETES, BUNDLES, COMPONENTS})
LFS_POINTER = "https://git-lfs.github.com/spec"
"""Not a real API version. In `FileRecord.foreign`, it marks a file that is only a Git LFS pointer."""
_RESERVED_DOMAINS = ("gitops.nyl", "k8s.nyl")

PREVIEW_REFS = "refs/nyl-previews/"
"""The prefix of each preview's state ref."""


class DriftRepair(StrEnum):
    """How a reconcile handles a drifted unit."""

    CONVERGE = "converge"
    MANUAL = "manual"
    """The repair needs --reapply, and a reconcile exits with code 2 until then."""
    KEEP = "keep"
    """Like `MANUAL`, but a reconcile only warns. This is the default of production, and cannot be declared."""


class EnvironmentSource(Struct, frozen=True):
    """The commit that an environment runs from. The default is the checked-out commit."""

    revision: str | None = None
    commit: str | None = None
    promotion_path: str | None = None
    """`fromPromotion.path`: the environment runs from the commit that was last promoted along this PromotionPath."""
    is_preview: bool = False
    """Whether `commit` is the one that `nyl preview up` last deployed."""

    @property
    def followed_name(self) -> str | None:
        """The name of the branch or tag whose tip the environment runs from, if any."""
        if self.revision is None or self.commit is not None or self.promotion_path is not None:
            return None
        return self.revision.removeprefix("refs/heads/")


class StateLocation(Struct, frozen=True):
    """The location of an environment's state. `repository` is None for the project's repository."""

    repository: RepositoryLocation | None = None
    desired_ref: str = ""
    """Full ref name, such as refs/heads/nyl/dev/desired."""
    observed_ref: str = ""
    path: str = ""
    """The state's directory in the commits of both refs, without leading or trailing slashes; '' is the root."""
    coordination_prefix: str = "refs/nyl"
    """The prefix of the environment's other refs, such as its lease and its run refs."""
    is_disposable: bool = False
    """Whether the refs are deleted with the environment, and may later contain an unrelated state."""

    @classmethod
    def usual(cls, environment: str) -> StateLocation:
        """Return an environment's default state location."""
        return cls(
            desired_ref=f"refs/heads/nyl/{environment}/desired", observed_ref=f"refs/heads/nyl/{environment}/observed"
        )

    @classmethod
    def of_preview(cls, name: str) -> StateLocation:
        """Return a preview's state location."""
        return cls(desired_ref=PREVIEW_REFS + name, observed_ref=PREVIEW_REFS + name, is_disposable=True)


class Admission(Struct, frozen=True):
    """Globs for the environment variables and secret keys that units may request in `env`."""

    passthrough: tuple[str, ...] = ("*",)
    secrets: tuple[str, ...] = ("*",)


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
    """The refs that a source commit must be reachable from. None means the default branch."""
    allow_unprotected_source: bool
    drift_repair: DriftRepair | None
    """None if it is not declared. The default depends on whether the environment is production."""
    admission: Admission
    location: Location
    document: Mapping[str, Any] = {}
    """The merged resource without repository URLs, available in templates as `environment`."""
    template: str | None = None
    """The name of the EnvironmentTemplate, for a preview or for the sample with which validation tests a template."""

    @property
    def is_preview(self) -> bool:
        """Whether it was created from an EnvironmentTemplate, and exists only in state."""
        return self.state.is_disposable

    @property
    def attestations(self) -> tuple[str, ...]:
        """The names of the attestations about the whole environment."""
        return environment_attestations(self.document)

    def selects(self, labels: Mapping[str, str]) -> bool:
        """Return whether the unit selector matches these labels."""
        return all(labels.get(key) == value for key, value in self.match_labels.items())


class EnvironmentTemplate(Struct, frozen=True):
    """Describes previews. `spec` has the fields that they share with an Environment."""

    name: str
    labels: Mapping[str, str]
    spec: Mapping[str, Any]
    ttl: timedelta
    location: Location
    requires_claims: bool = False
    """Whether each Command that has a `teardown` must also list its `claims`."""


class EnvironmentGroup(Struct, frozen=True):
    """A named set of environments and their shared defaults."""

    name: str
    match_labels: Mapping[str, str]
    defaults: Mapping[str, Any]
    location: Location


class EvidenceLevel(StrEnum):
    """The evidence that a version needs before a PromotionPath can promote it."""

    PUBLISHED = "published"
    """Receipts are enough."""
    ATTESTED = "attested"
    """Every declared attestation must pass."""


class ValueSelector(Struct, frozen=True, omit_defaults=True):
    """Selects a unit's value to promote. Exactly one of `output`, `artifact` and `input` is set."""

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
    plan_pull_requests: bool | None = None
    """Whether a pull request also gets a plan for `to_environment`.

    If the field is omitted (None), there is no plan, and nyl warns about units that change only in that environment.
    """


class Enforcement(StrEnum):
    """The effect of a policy that fails."""

    DENY = "deny"
    APPROVAL = "approval"
    WARN = "warn"


class Policy(Struct, frozen=True):
    """A program that checks plans. `spec` has its `command` and `env`."""

    name: str
    spec: Mapping[str, Any]
    enforcement: Enforcement
    files: tuple[str, ...] | None
    """Globs of the files in the program's checkout. None selects the whole repository."""
    timeout: timedelta
    environment_labels: Mapping[str, str]
    unit_labels: Mapping[str, str]
    location: Location

    def selects_environment(self, labels: Mapping[str, str]) -> bool:
        """Return whether the environment selector matches these labels."""
        return self.environment_labels.items() <= labels.items()

    def selects_unit(self, labels: Mapping[str, str]) -> bool:
        """Return whether the unit selector matches these labels."""
        return self.unit_labels.items() <= labels.items()


class ProjectIdentity(Struct, frozen=True):
    """A project's repository and directory. States and rendered manifests record it to identify their project."""

    path: str
    """The directory of nyl.toml, relative to the repository root; '' is the root."""
    repository: str | None = None
    """The URL of the project's remote without credentials; None if it is unknown or differs between clones."""


def is_reserved(api_version: str) -> bool:
    """Return whether an API group is reserved for nyl, in any version."""
    domain = api_version.partition("/")[0].lower()
    return any(domain == reserved or domain.endswith(f".{reserved}") for reserved in _RESERVED_DOMAINS)


def environment_attestations(document: Mapping[str, Any]) -> tuple[str, ...]:
    """Return the attestation names that a merged or stored Environment document declares."""
    return tuple(document.get("spec", {}).get("attestations", ()))
