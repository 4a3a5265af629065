"""Recognize the objects whose removal from a published tree can lose data."""

from collections.abc import Mapping

from msgspec import Struct

from nyl.kubernetes.model.manifests import BUILT_IN_SCOPES, Manifest, kind_of
from nyl.kubernetes.publication.applications import TreeApplication, TreeFiles
from nyl.kubernetes.publication.removals import is_lost
from nyl.units.outcomes import Volume

_NAMESPACE = ("", "Namespace")
_RESOURCES = {
    ("", "PersistentVolumeClaim"): "pvc",
    ("", "PersistentVolume"): "pv",
    ("apiextensions.k8s.io", "CustomResourceDefinition"): "crd",
}


class _Removal(Struct, frozen=True):
    """An object that leaves its Application. Without a `successor`, that Application is removed too."""

    manifest: Manifest
    application: TreeApplication | None
    successor: TreeApplication | None

    @property
    def is_kept(self) -> bool:
        return self.application is not None and not is_lost(self.manifest, self.application, self.successor)

    @property
    def needs_confirmation(self) -> bool:
        if self.successor is not None:
            return self.successor.option(self.manifest, "Prune") == "confirm"
        return self.application is not None and self.application.option(self.manifest, "Delete") == "confirm"

    @property
    def namespace(self) -> str:
        if kind_of(self.manifest.value) == _NAMESPACE:
            return ""
        # An object of an unknown kind has a namespace only if its manifest specifies one.
        default = self.application.destination_namespace if self.application else ""
        return self.manifest.identity.namespace or default


def removed_volumes(removed: Mapping[str, Manifest], old: TreeFiles, new: TreeFiles) -> dict[str, Volume]:
    """Return the volumes by address. `removed` has the objects of the files that only the `old` tree contains."""
    removals = [_removal(path, manifest, old, new) for path, manifest in removed.items()]
    lost = (each.manifest for each in removals if not each.is_kept)
    lost_namespaces = {each.identity.name for each in lost if kind_of(each.value) == _NAMESPACE}
    volumes = {}
    for removal in removals:
        # No annotation protects an object from the deletion of its Namespace.
        is_protected = (removal.is_kept or removal.needs_confirmation) and removal.namespace not in lost_namespaces
        if volume := _volume(removal, is_protected=is_protected):
            volumes[str(removal.manifest.identity)] = volume
    return volumes


def _removal(path: str, manifest: Manifest, old: TreeFiles, new: TreeFiles) -> _Removal:
    application = old.owner(path)
    return _Removal(manifest, application, application and new.applications.get(application.file))


def _volume(removal: _Removal, *, is_protected: bool) -> Volume | None:
    identity = removal.manifest.identity
    kind = kind_of(removal.manifest.value)
    if kind in _RESOURCES:
        return Volume(_RESOURCES[kind], identity.name, identity.namespace, is_protected)
    if kind == ("apps", "StatefulSet") and _deletes_claims(removal.manifest):
        return Volume("statefulset", identity.name, identity.namespace, is_protected)
    # Otherwise, the generated Namespace would stop the rollback of every new service.
    if is_protected:
        return None
    if kind == _NAMESPACE:
        return Volume("namespace", identity.name)
    if kind in BUILT_IN_SCOPES:
        return None
    resource = f"{identity.kind.lower()}.{identity.group}".removesuffix(".")
    return Volume(resource, identity.name, removal.namespace, is_unknown_kind=True)


def _deletes_claims(stateful_set: Manifest) -> bool:
    match stateful_set.value.get("spec"):
        case {"volumeClaimTemplates": [_, *_], "persistentVolumeClaimRetentionPolicy": {"whenDeleted": "Delete"}}:
            return True
        case _:
            return False
