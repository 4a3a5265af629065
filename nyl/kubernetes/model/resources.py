"""Data types for validated `k8s.gitops.nyl/v1` resources.

A DeploymentTarget (a "target") selects ApplicationGroups by label, and each group has a directory of Releases. nyl
renders these Releases for the target's Cluster, and publishes the resulting "tree" of files to a directory of a Git
branch. The tree also has an Argo CD Application for each Release, and a "catalog" Application that syncs those.
"""

from collections.abc import Mapping
from dataclasses import dataclass
from enum import StrEnum
from typing import Any

from msgspec import Struct

from nyl.core.diagnostics import Location
from nyl.project.repositories import RepositoryLocation


class ProjectManagement(StrEnum):
    """Whether nyl renders an AppProject."""

    RENDERED = "Rendered"
    EXTERNAL = "External"


class ResourcePolicy(StrEnum):
    """Whether Argo CD may prune or delete a Namespace."""

    AUTOMATIC = "Automatic"
    CONFIRM = "Confirm"
    RETAIN = "Retain"


class ApplicationDeletionPolicy(StrEnum):
    """How deleting an Application affects its resources."""

    FOREGROUND = "Foreground"
    BACKGROUND = "Background"
    ORPHAN = "Orphan"


class SyncDefaults(StrEnum):
    """How a group's Applications sync and compare objects, unless their own options differ."""

    ARGOCD = "ArgoCD"
    SERVER_SIDE = "ServerSide"


class NamespaceOwnerKind(StrEnum):
    """The type of owner of a shared Namespace."""

    RELEASE = "Release"
    DEDICATED = "Dedicated"
    EXTERNAL = "External"


class Destination(Struct, frozen=True):
    """An Argo CD destination. Exactly one of `server` and `name` is set."""

    server: str | None = None
    name: str | None = None


class Cluster(Struct, frozen=True):
    """A destination cluster and its Helm capabilities."""

    name: str
    destination: Destination
    kube_version: str | None
    api_versions: tuple[str, ...]
    values: Mapping[str, Any]
    context: str | None
    """The kubeconfig context for commands that contact the cluster, such as `nyl apply`. Templates cannot read it."""
    document: Mapping[str, Any]
    """The `cluster` template variable: the resource without `spec.live`."""
    location: Location


class Publication(Struct, frozen=True):
    """Where a target's tree is published."""

    repository: RepositoryLocation | None
    """None for the project's repository."""
    revision: str
    """The branch, without refs/heads/."""
    prefix: str
    """The tree's directory, without a leading or trailing slash; '' is the branch root."""


class DeploymentTarget(Struct, frozen=True):
    """An independently rendered and published tree."""

    name: str
    labels: Mapping[str, str]
    cluster: str
    match_labels: Mapping[str, str]
    """Empty selects every ApplicationGroup."""
    values: Mapping[str, Any]
    publication: Publication
    catalog: Mapping[str, Any]
    """The raw `spec.catalogApplication`. Defaults come from the ArgoCDInstance."""
    argocd: str | None
    """The name of its ArgoCDInstance. None selects the project's only instance, or an implicit one if it has none."""
    release_inputs: Mapping[str, Mapping[str, Mapping[str, Any]]]
    """`<group>/<release>` -> input name -> the source of its value as written, such as `{"value": 3}`."""
    document: Mapping[str, Any]
    """The `target` template variable: the resource without `spec.releaseInputs`."""
    location: Location
    is_template: bool = False
    """Whether each preview environment gets a copy of this target. Only the copies are published."""
    copy_of: str | None = None
    """In a preview's copy, the name of the target that was copied."""


class ArgoCDInstance(Struct, frozen=True):
    """An Argo CD installation."""

    name: str
    namespace: str
    cluster: str | None
    catalog_defaults: Mapping[str, Any]
    location: Location | None
    """None for the default instance of a project that declares none."""


class AppProjectDefinition(Struct, frozen=True):
    """An AppProject that ApplicationGroups refer to."""

    name: str
    management: ProjectManagement
    manifest: Mapping[str, Any]
    location: Location


class GroupDocument(Struct, frozen=True):
    """An unrendered ApplicationGroup."""

    name: str
    labels: Mapping[str, str]
    location: Location
    spec: str
    """The text of `spec:` with its key; it may be a template."""
    spec_line: int


class GroupSource(Struct, frozen=True):
    """The source of a group's Releases. Without `commit`, it is in the project's source tree."""

    path: str
    """Relative to the repository root, with no leading or trailing slash."""
    include: tuple[str, ...]
    exclude: tuple[str, ...]
    recursive: bool
    repository: RepositoryLocation | None = None
    revision: str | None = None
    commit: str | None = None

    @property
    def is_remote(self) -> bool:
        """Whether the Releases are read from a pinned commit."""
        return self.commit is not None


class NamespacePolicy(Struct, frozen=True):
    """`spec.namespace` of a group."""

    create: bool = True
    prune: ResourcePolicy = ResourcePolicy.CONFIRM
    delete: ResourcePolicy = ResourcePolicy.CONFIRM


class NamespaceOwner(Struct, frozen=True):
    """The declared owner of a shared namespace. `kind` determines whether `group` and `release` are set."""

    kind: NamespaceOwnerKind
    group: str | None = None
    release: str | None = None


class ProjectTemplate(Struct, frozen=True):
    """`spec.projectTemplate`: the settings of a group's generated AppProject."""

    name: str
    destination_namespaces: tuple[str, ...] = ()
    cluster_resource_whitelist: tuple[Mapping[str, str], ...] = ()
    namespace_resource_whitelist: tuple[Mapping[str, str], ...] | None = None
    source_namespaces: tuple[str, ...] | None = None
    finalizers: tuple[str, ...] = ()


class ReleaseCustomization(Struct, frozen=True):
    """The fields of its Application that a Release may override, as dotted globs. Denied paths take precedence."""

    allowed_paths: tuple[str, ...] = ()
    denied_paths: tuple[str, ...] = ()
    allowed_sync_options: tuple[str, ...] = ()


class ApplicationGroup(Struct, frozen=True):
    """An ApplicationGroup rendered for one target."""

    name: str
    labels: Mapping[str, str]
    enabled: bool
    project_ref: str | None
    project_template: ProjectTemplate | None
    application_namespace: str | None
    """None: the namespace of the target's ArgoCDInstance."""
    destination_namespace: str | None
    """None: the namespace of each Release."""
    output_path: str
    """Relative to the target's prefix, before `release_folder` percent-encodes it. Defaults to the group's name."""
    application_name_template: str | None
    application_labels: Mapping[str, str]
    application_annotations: Mapping[str, str]
    source: GroupSource
    sync_policy: Mapping[str, Any]
    deletion_policy: ApplicationDeletionPolicy
    namespace: NamespacePolicy
    shared_namespaces: Mapping[str, NamespaceOwner]
    customization: ReleaseCustomization
    location: Location
    sync_defaults: SyncDefaults = SyncDefaults.SERVER_SIDE

    @property
    def marks_large_objects(self) -> bool:
        """Whether nyl annotates very large objects with `ServerSideApply=true`.

        It does so if the group's Applications use client-side apply, which fails for objects over about 250 KB.
        """
        options = self.sync_policy.get("syncOptions") or ()
        is_client_side = "ServerSideApply=true" not in options and "Replace=true" not in options
        return self.sync_defaults is SyncDefaults.ARGOCD and is_client_side


@dataclass(frozen=True, order=True)
class ReleaseAddress:
    """Identifies a Release within a target."""

    group: str
    release: str

    def __str__(self) -> str:
        return f"{self.group}/{self.release}"


class InputDeclaration(Struct, frozen=True):
    """An input that a Release declares. `type` is a JSON Schema type name."""

    name: str
    type: str
    description: str = ""
    has_default: bool = False
    default: Any = None
    enum: tuple[Any, ...] | None = None


class ReleaseDocument(Struct, frozen=True):
    """The fields of a Release that are not templated, and so are known before rendering."""

    name: str
    namespace: str | None
    inputs: Mapping[str, InputDeclaration]
    location: Location
    """The file and line on which the Release's YAML document starts."""
    index: int
    """Zero-based position of the document in its file."""
    document: Mapping[str, Any] = {}
    """The raw apiVersion, kind and metadata."""


class ReleaseSpec(Struct, frozen=True):
    """A Release's rendered spec, without its inputs."""

    include: tuple[str, ...] = ()
    """Globs of the Release's other files. Those that match `include_raw` are included too, but without templating."""
    additional_namespaces: tuple[str, ...] = ()
    application_override: Mapping[str, Any] = {}
    include_raw: tuple[str, ...] = ()
