"""Define a *volume*: an object whose deletion can lose data. Rollbacks, confirmations and moves all guard these.

An object of an unknown kind counts, because an operator may keep a database for it. Its fields cannot tell: a
CloudNativePG Cluster has `storage.size`, but an operator's RDS instance need not.
"""

from enum import Enum, auto

from nyl.kubernetes.model.manifests import BUILT_IN_SCOPES, Manifest, kind_of


class VolumeKind(Enum):
    """Why an object is a volume."""

    CLAIM = auto()
    PERSISTENT_VOLUME = auto()
    STATEFUL_SET = auto()
    """A StatefulSet whose claims Kubernetes deletes together with it."""
    CRD = auto()
    """Deleting it deletes every object of its kind."""
    NAMESPACE = auto()
    """Deleting it deletes every object in it, including those that nyl has not published."""
    UNKNOWN = auto()


_BY_KIND = {
    ("", "PersistentVolumeClaim"): VolumeKind.CLAIM,
    ("", "PersistentVolume"): VolumeKind.PERSISTENT_VOLUME,
    ("apiextensions.k8s.io", "CustomResourceDefinition"): VolumeKind.CRD,
    ("", "Namespace"): VolumeKind.NAMESPACE,
}


def volume_kind(manifest: Manifest) -> VolumeKind | None:
    """Return why an object is a volume, or None if it is not one."""
    kind = kind_of(manifest.value)
    if kind not in BUILT_IN_SCOPES:
        return VolumeKind.UNKNOWN
    if kind == ("apps", "StatefulSet") and _deletes_claims(manifest):
        return VolumeKind.STATEFUL_SET
    return _BY_KIND.get(kind)


def _deletes_claims(stateful_set: Manifest) -> bool:
    match stateful_set.value.get("spec"):
        case {"volumeClaimTemplates": [_, *_], "persistentVolumeClaimRetentionPolicy": {"whenDeleted": "Delete"}}:
            return True
        case _:
            return False
