"""Build and deduplicate the objects of a *catalog*: the Argo CD Applications and AppProjects of a DeploymentTarget.

`applications.py` and `app_projects.py` compute each metadata and spec from a `CatalogContext`, and pass them to
`argocd_object`. Two ApplicationGroups may generate the same AppProject, so `unique_objects` finally removes duplicates.
"""

from collections.abc import Iterable, Mapping
from typing import Any

from msgspec import Struct

from nyl.core.codes import Code
from nyl.core.diagnostics import Location, NylError
from nyl.kubernetes.model.manifests import Manifest, ObjectIdentity
from nyl.kubernetes.model.resources import AppProjectDefinition, ArgoCDInstance, Cluster, DeploymentTarget, Destination

ARGOCD_API_VERSION = "argoproj.io/v1alpha1"
RESOURCES_FINALIZER = "resources-finalizer.argocd.argoproj.io"
"""Makes Argo CD finish deleting an object's resources before the object itself disappears."""


class CatalogContext(Struct, frozen=True):
    """The settings of a DeploymentTarget that its Applications and AppProjects depend on."""

    target: DeploymentTarget
    cluster: Cluster
    argocd: ArgoCDInstance
    argocd_cluster: Cluster
    repository: str
    """The URL that Argo CD reads the published tree from."""
    values: Mapping[str, Any]
    """The target's values merged over its Cluster's values."""
    projects: Mapping[str, AppProjectDefinition]

    def application_source(self, folder: str) -> dict[str, Any]:
        """Return an Application source that recursively syncs a directory of the published tree."""
        publication = self.target.publication
        return {
            "repoURL": self.repository,
            "targetRevision": publication.revision,
            "path": "/".join(filter(None, (publication.prefix, folder))),
            "directory": {"recurse": True},
        }


def destination(cluster: Destination) -> dict[str, str]:
    """Return the Argo CD `destination` fields for a cluster."""
    return {"server": cluster.server} if cluster.server is not None else {"name": cluster.name or ""}


def argocd_object(
    kind: str, metadata: Mapping[str, Any], spec: Mapping[str, Any], origin: str, at: Location
) -> Manifest:
    """Build an Argo CD object without empty metadata fields. `origin` appears in a comment in the published file."""
    value = {
        "apiVersion": ARGOCD_API_VERSION,
        "kind": kind,
        "metadata": {key: item for key, item in metadata.items() if item},
        "spec": spec,
    }
    return Manifest(value, (f"synthesized {kind} of {origin}",), at)


def unique_objects(manifests: Iterable[Manifest]) -> tuple[list[Manifest], list[NylError]]:
    """Deduplicate catalog objects, and return an error for each name with conflicting contents."""
    by_identity: dict[ObjectIdentity, Manifest] = {}
    conflicts = []
    for manifest in manifests:
        first = by_identity.setdefault(manifest.identity, manifest)
        if first.value != manifest.value:
            conflicts.append(_conflict(first, manifest))
    return list(by_identity.values()), conflicts


def _conflict(first: Manifest, second: Manifest) -> NylError:
    return NylError(
        Code.CATALOG_CONFLICT,
        f"{first.identity} is generated twice with different contents: {_origin(first)} and {_origin(second)}.",
        "rename one of them, for example with `spec.applicationNameTemplate` in its ApplicationGroup",
        location=second.location,
    )


def _origin(manifest: Manifest) -> str:
    return f"{manifest.provenance[0]} ({manifest.location})"


def without_repeats(items: Iterable[Any]) -> list[Any]:
    """Return the first of each set of equal items, which need not be hashable."""
    unique: list[Any] = []
    for item in items:
        if item not in unique:
            unique.append(item)
    return unique
