"""The types of a project's resources: the YAML documents that declare Environments, Policies and so on.

Loading a project takes two steps, and this module has the result types of both:

1. Each file is parsed separately into a `FileRecord`, which is cached and contains the other `...Record` types.
2. The records of all files are combined into types such as `Environment` and `PromotionPath`. A field that refers to a
   repository, by name or by URL, becomes a `RepositoryLocation` through `resolve_repository`.

A resource's *envelope* is its `apiVersion`, `kind` and `metadata`. It is always plain YAML, whereas the `spec` of some
kinds is a template that is rendered later.
"""

from collections.abc import Mapping
from datetime import timedelta
from enum import StrEnum
from typing import Any

from msgspec import Struct, to_builtins

from nyl.core.codes import Code
from nyl.core.diagnostics import Location, NylError
from nyl.core.text import suggest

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

_OWN_REPOSITORY = ""
"""Identifies the project's repository when it has no URL."""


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


class DriftRepair(StrEnum):
    """How a reconcile handles a drifted unit."""

    CONVERGE = "converge"
    MANUAL = "manual"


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
    """The state's directory in the commits of both refs, without leading or trailing slashes; '' is the root."""
    coordination_prefix: str = "refs/nyl"
    """The prefix of the environment's other refs, such as its lease and its run refs."""
    is_disposable: bool = False
    """Whether the refs are deleted with the environment, and may later contain an unrelated state."""

    @classmethod
    def usual(cls, environment: str) -> "StateLocation":
        """Return an environment's default state location."""
        return cls(
            desired_ref=f"refs/heads/nyl/{environment}/desired", observed_ref=f"refs/heads/nyl/{environment}/observed"
        )

    @classmethod
    def of_preview(cls, name: str) -> "StateLocation":
        """Return a preview's state location."""
        return cls(desired_ref=PREVIEW_REFS + name, observed_ref=PREVIEW_REFS + name, is_disposable=True)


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
    """The refs that a source commit must be reachable from. None means the default branch."""
    allow_unprotected_source: bool
    drift_repair: DriftRepair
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


def resolve_repository(
    value: Mapping[str, Any], repositories: Mapping[str, GitRepository], location: Location | None = None
) -> RepositoryLocation | None:
    """Resolve a mapping's `repositoryRef` or `repository` field. Return None if it has neither.

    Raises NYL-REPOSITORY-UNKNOWN, NYL-URL-REFUSED, or NYL-RESOURCE-INVALID if it has both.
    """
    prefix = f"{location}: " if location else ""
    reference = value.get("repositoryRef")
    inline = value.get("repository")
    if reference is not None and inline is not None:
        message = f"{prefix}`repositoryRef` and `repository` are mutually exclusive."
        raise NylError(Code.RESOURCE_INVALID, message, "remove one of the two fields", location=location)
    if reference is not None:
        return named_repository(str(reference["name"]), repositories, location)
    if inline is not None:
        return repository_location(inline, location)
    return None


def named_repository(
    name: str, repositories: Mapping[str, GitRepository], location: Location | None
) -> RepositoryLocation:
    """Look up a GitRepository by name. Raises NYL-REPOSITORY-UNKNOWN."""
    if name not in repositories:
        prefix = f"{location}: " if location else ""
        message = f"{prefix}`repositoryRef` refers to GitRepository {name}, which is not declared."
        fix = suggest(name, repositories, "GitRepository")
        raise NylError(Code.REPOSITORY_UNKNOWN, message, fix, location=location)
    return repositories[name].repository


def repository_location(value: Mapping[str, Any], location: Location | None) -> RepositoryLocation:
    """Read and validate `repoURL` and `publishURL`. Raises NYL-URL-REFUSED."""
    publish = value.get("publishURL")
    _check_url(value["repoURL"], location)
    if publish is not None:
        _check_url(publish, location)
    return RepositoryLocation(value["repoURL"], publish)


def spellings(repository: RepositoryLocation | None, own_url: str | None) -> frozenset[str]:
    """Return a repository's normalized fetch and push URLs. Two locations with a URL in common are the same repository.

    If `repository` is None, it is the project's repository, whose URL is `own_url`.
    """
    from nyl.git.config import comparable_url

    if repository is None:
        return frozenset({comparable_url(own_url) if own_url else _OWN_REPOSITORY})
    return frozenset(comparable_url(url) for url in (repository.url, repository.pushed_to))


def _check_url(url: str, location: Location | None) -> None:
    from nyl.git.refs import check_url

    try:
        check_url(url)
    except NylError as error:
        raise error.at(location) from None
