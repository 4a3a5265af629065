"""Report objects that move to another Argo CD Application, because the old one may delete them on the way.

For example, renaming the Release `db` to `postgres` moves its PersistentVolumeClaim. If Argo CD deletes the Application
`db` before `postgres` has taken the claim over, `postgres` starts with an empty volume.

| The old Application | Result |
| --- | --- |
| Keeps the objects, as with `Orphan` or `Prune=false` | Nothing |
| Deletes a volume without asking, directly or with its StatefulSet or Namespace | An error |
| Deletes only other objects, or waits for a confirmation or a manual sync | A warning |

The `old` tree is the directory of manifests that is published now. An Application's `successor` is the same Application
in the new tree, or None if it is removed.
"""

from collections.abc import Iterator, Mapping, Sequence

from nyl.core.codes import Code
from nyl.core.diagnostics import Diagnostic, Severity
from nyl.core.structs import replace
from nyl.core.text import counted, enumerated
from nyl.kubernetes.catalog.options import SYNC_OPTIONS
from nyl.kubernetes.model.manifests import Manifest, ObjectIdentity, kind_of
from nyl.kubernetes.publication.applications import TreeApplication, TreeFiles, is_deleted_on_removal, is_deleted_with

_NAMESPACE = ("", "Namespace")
_STATEFUL_SET = ("apps", "StatefulSet")
_CLAIM = ("", "PersistentVolumeClaim")
_VOLUME = ("", "PersistentVolume")
_PREVIEW_FIX = (
    "if the rollout fails, remove the preview and deploy it again; a preview ignores deletion policies, so check the "
    "other environments' plans for the steps that keep their data"
)


def move_diagnostics(
    old: TreeFiles, application: TreeApplication, successor: TreeApplication | None, moved: Mapping[str, str]
) -> Iterator[Diagnostic]:
    """Yield NYL-OBJECT-MOVED for each Application that takes over objects which `application` may delete.

    `moved` maps each object's old path to the name of its new Application.
    """
    at_risk_by_new_owner: dict[str, list[ObjectIdentity]] = {}
    lost_volumes = set()
    for path, manifest in old.manifests(moved).items():
        if manifest.identity.is_generated:
            continue  # An object with `generateName` is recreated by each sync, so it does not move.
        if _is_deleted_without_asking(manifest, application, successor) and _takes_volume_with_it(old, manifest):
            lost_volumes.add(manifest.identity)
        if manifest.identity in lost_volumes or is_deleted_on_removal(manifest, application, successor):
            at_risk_by_new_owner.setdefault(moved[path], []).append(manifest.identity)
    for new_owner, objects in at_risk_by_new_owner.items():
        volumes = [identity for identity in objects if identity in lost_volumes]
        yield _diagnostic(application, new_owner, objects, volumes, remains=successor is not None)


def for_preview(move: Diagnostic) -> Diagnostic:
    """Reduce a move to a warning. A preview's data is disposable, and a preview cannot protect its objects."""
    return replace(move, fix=_PREVIEW_FIX, severity=Severity.WARNING)


def deletes_claims(stateful_set: Manifest) -> bool:
    """Check whether Kubernetes deletes a StatefulSet's PersistentVolumeClaims together with it."""
    match stateful_set.value.get("spec"):
        case {"volumeClaimTemplates": [_, *_], "persistentVolumeClaimRetentionPolicy": {"whenDeleted": "Delete"}}:
            return True
        case _:
            return False


def _is_deleted_without_asking(
    manifest: Manifest, application: TreeApplication, successor: TreeApplication | None
) -> bool:
    if successor is None:
        # Only the object's own confirmation counts. That of its Namespace ends when the Namespace has been taken over.
        return is_deleted_with(application, manifest) and application.option(manifest, "Delete") != "confirm"
    # Argo CD may sync the move before it updates the Application, so the settings of both trees count.
    return _prunes_without_asking(application, manifest) or _prunes_without_asking(successor, manifest)


def _prunes_without_asking(application: TreeApplication, manifest: Manifest) -> bool:
    is_protected = application.option(manifest, "Prune") in ("false", "confirm")
    return "prune" in (application.automated or ()) and not is_protected


def _takes_volume_with_it(tree: TreeFiles, manifest: Manifest) -> bool:
    """Check whether deleting an object deletes a PersistentVolume or a claim."""
    kind = kind_of(manifest.value)
    if kind == _STATEFUL_SET:
        return deletes_claims(manifest)
    if kind == _NAMESPACE:
        return _has_claims(tree, manifest.identity.name)
    return kind in (_CLAIM, _VOLUME)


def _has_claims(tree: TreeFiles, namespace: str) -> bool:
    """Check whether a namespace has a claim. No sync option protects an object from the deletion of its Namespace."""
    paths = [found.path for key, found in tree.objects.items() if key.namespace == namespace]
    manifests = tree.manifests(paths, containing=(b"VolumeClaim", b"volumeClaimTemplates")).values()
    return any(kind_of(manifest.value) == _CLAIM or _uses_claim(manifest.value) for manifest in manifests)


def _uses_claim(value: object) -> bool:
    """Search an object for a StatefulSet's claim templates, or for a claim that a Pod template mounts."""
    match value:
        case {"volumeClaimTemplates": [_, *_]} | {"persistentVolumeClaim": {"claimName": str()}}:
            return True
        case dict():
            return any(map(_uses_claim, value.values()))
        case list():
            return any(map(_uses_claim, value))
        case _:
            return False


def _diagnostic(
    old_owner: TreeApplication,
    new_owner: str,
    objects: Sequence[ObjectIdentity],
    volumes: Sequence[ObjectIdentity],
    *,
    remains: bool,
) -> Diagnostic:
    if remains:
        risk = f"syncs {old_owner.name} with pruning"
        protection = f"the annotation `{SYNC_OPTIONS}: Prune=false` on these objects"
        if any(identity.kind == "Namespace" for identity in objects):
            protection += " (for a Namespace, the group's `spec.namespace.policy: Retain`)"
    else:
        risk = f"deletes {old_owner.name}"
        protection = f"`applicationDeletionPolicy: Orphan` in the ApplicationGroup of {old_owner.name}"
    # Long lists are truncated, so the objects that contain data come first.
    data_kinds = (_NAMESPACE, _STATEFUL_SET, _CLAIM, _VOLUME)
    objects = sorted(objects, key=lambda identity: (identity.group, identity.kind) not in data_kinds)
    loss = f"them, and the volume data of {enumerated(volumes)}," if volumes else "them and their data"
    return Diagnostic(
        Code.OBJECT_MOVED,
        f"Application {new_owner} takes over {counted(len(objects), 'object')} from Application {old_owner}: "
        f"{enumerated(objects)}. Argo CD may delete {loss} when it {risk}.",
        f"keep the objects in {old_owner.name}, or move them in two steps: publish only {protection}, wait until "
        "Argo CD has synced that change, then publish the move",
        Severity.ERROR if volumes else Severity.WARNING,
    )
