"""Determine what happens to the Kubernetes objects whose manifests are removed from a published directory, or *tree*.

Suppose that a rollback removes a PersistentVolumeClaim. Argo CD prunes it, unless it has a sync option such as
`Prune=false`. If its whole Application is removed, the option `Delete` applies instead. A plan uses two functions:

* `removed_volumes` finds the *volumes*: the objects whose deletion can lose data, so that a rollback waits.
  `volume_kinds.py` defines them.
* `kept_addresses` finds the objects that stay in the cluster, so that a report can list them separately.

Both identify an object by its *address*, such as `Deployment.apps prod/web`.
"""

from collections.abc import Iterable, Mapping

from msgspec import Struct

from nyl.kubernetes.model.manifests import Manifest, kind_of
from nyl.kubernetes.model.volume_kinds import VolumeKind, volume_kind
from nyl.kubernetes.publication.applications import TreeApplication, TreeFiles, is_deleted_with
from nyl.units.outcomes import Volume

_NAMESPACE = ("", "Namespace")
_CRD = ("apiextensions.k8s.io", "CustomResourceDefinition")
_KUBECTL_NAMES = {
    VolumeKind.CLAIM: "pvc",
    VolumeKind.PERSISTENT_VOLUME: "pv",
    VolumeKind.STATEFUL_SET: "statefulset",
    VolumeKind.CRD: "crd",
}
"""The volumes that count even if they are protected, with their short names."""


class _Removal(Struct, frozen=True):
    path: str
    manifest: Manifest
    application: TreeApplication | None
    """The Application that syncs the object in the old tree, if any does."""
    successor: TreeApplication | None
    """The same Application in the new tree, or None if it is removed too."""

    @property
    def is_kept_by_options(self) -> bool:
        if self.application is None:
            return False
        if self.successor is None:
            return not is_deleted_with(self.application, self.manifest)
        return self._prune_options == {"false"}

    @property
    def needs_confirmation(self) -> bool:
        if self.application is None:
            return False
        if self.successor is None:
            return self.application.option(self.manifest, "Delete") == "confirm"
        # One tree has `Prune=confirm`, and neither lets Argo CD prune without asking.
        return "confirm" in self._prune_options and self._prune_options <= {"confirm", "false"}

    @property
    def _prune_options(self) -> set[str]:
        """The values of `Prune` in both trees. Argo CD may sync the removal before it updates the Application."""
        return {each.option(self.manifest, "Prune") for each in (self.application, self.successor) if each}

    @property
    def namespace(self) -> str:
        if kind_of(self.manifest.value) == _NAMESPACE:
            return ""
        # The identity of an object of an unknown kind has a namespace only if the manifest specifies one.
        default = self.application.destination_namespace if self.application else ""
        return self.manifest.identity.namespace or default


def removed_volumes(removed: Mapping[str, Manifest], old: TreeFiles, new: TreeFiles) -> dict[str, Volume]:
    """Return the volumes by address. `removed` has the objects, by path, that only the `old` tree contains."""
    removals = [_removal(path, manifest, old, new) for path, manifest in removed.items()]
    lost_namespaces = _namespace_names(each.manifest for each in removals if not each.is_kept_by_options)
    volumes = {}
    for removal in removals:
        has_protective_option = removal.is_kept_by_options or removal.needs_confirmation
        # No option protects an object from the deletion of its Namespace.
        is_protected = has_protective_option and removal.namespace not in lost_namespaces
        if volume := _volume(removal, is_protected=is_protected):
            volumes[str(removal.manifest.identity)] = volume
    return volumes


def kept_addresses(removed: Mapping[str, Manifest], old: TreeFiles, new: TreeFiles) -> set[str]:
    """Return the addresses of the `removed` objects that Argo CD is set to keep.

    Use them only for display. Argo CD reads the sync options from the live objects, which may lack them.
    """
    left_by_argocd = []
    lost = []
    for path, manifest in removed.items():
        removal = _removal(path, manifest, old, new)
        if _is_left_by_argocd(removal, new):
            left_by_argocd.append(removal)
        else:
            lost.append(manifest)
    # Kubernetes deletes an object together with its Namespace or its CRD.
    lost_namespaces = _namespace_names(lost)
    lost_kinds = set(map(_defined_kind, lost))
    for removal in left_by_argocd:
        if removal.namespace in lost_namespaces or kind_of(removal.manifest.value) in lost_kinds:
            lost.append(removal.manifest)
    # Two objects without a namespace in their manifests can have the same address.
    lost_addresses = {str(manifest.identity) for manifest in lost}
    return {str(manifest.identity) for manifest in removed.values()} - lost_addresses


def _is_left_by_argocd(removal: _Removal, new: TreeFiles) -> bool:
    """Return whether Argo CD leaves the object in the cluster. Kubernetes may still delete it with its Namespace."""
    # The catalog is the Application that manages the other Applications. Deleting the catalog would keep them, but a
    # teardown first makes it prune them.
    if removal.application is None or removal.application.is_catalog:
        return False
    return removal.is_kept_by_options or _moves_with_directory(removal, new)


def _moves_with_directory(removal: _Removal, new: TreeFiles) -> bool:
    """Return whether only the Application's directory moved, as when a Release changes its ApplicationGroup."""
    before = removal.application
    after = removal.successor
    if before is None or after is None:
        return False
    if (before.cluster, before.destination_namespace) != (after.cluster, after.destination_namespace):
        return False
    return removal.path.removeprefix(f"{before.directory}/") in new.contents[after]


def _namespace_names(manifests: Iterable[Manifest]) -> set[str]:
    return {each.identity.name for each in manifests if kind_of(each.value) == _NAMESPACE}


def _defined_kind(manifest: Manifest) -> tuple[str, str] | None:
    """Return the group and kind that a CRD defines, or None for any other object."""
    match manifest.value.get("spec"):
        case {"group": str(group), "names": {"kind": str(kind)}} if kind_of(manifest.value) == _CRD:
            return group, kind
        case _:
            return None


def _removal(path: str, manifest: Manifest, old: TreeFiles, new: TreeFiles) -> _Removal:
    application = old.application_syncing(path)
    successor = new.applications.get(application.file) if application else None
    return _Removal(path, manifest, application, successor)


def _volume(removal: _Removal, *, is_protected: bool) -> Volume | None:
    identity = removal.manifest.identity
    kind = volume_kind(removal.manifest)
    if kind is None:
        return None
    if kind in _KUBECTL_NAMES:
        return Volume(_KUBECTL_NAMES[kind], identity.name, identity.namespace, is_protected)
    # The remaining kinds count only if they are unprotected. A Namespace is protected by default,
    # and counting it would stop the rollback of every new service.
    if is_protected:
        return None
    if kind is VolumeKind.NAMESPACE:
        return Volume("namespace", identity.name)
    resource = f"{identity.kind.lower()}.{identity.group}".removesuffix(".")
    return Volume(resource, identity.name, removal.namespace, is_unknown_kind=True)
