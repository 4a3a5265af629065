"""Report objects that move to another Argo CD Application, because the old one may delete them on the way.

For example, renaming the Release `db` to `postgres` moves its PersistentVolumeClaim. If Argo CD deletes the Application
`db` before `postgres` has taken the claim over, `postgres` starts with an empty volume.

| The old Application | Result |
| --- | --- |
| Keeps the objects, as with `Orphan` or `Prune=false` | Nothing |
| Deletes a volume, as `volume_kinds.py` defines it, without asking | An error |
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
from nyl.kubernetes.model.manifests import Manifest, ObjectIdentity
from nyl.kubernetes.model.volume_kinds import VolumeKind, volume_kind
from nyl.kubernetes.publication.applications import TreeApplication, TreeFiles, is_deleted_on_removal, is_deleted_with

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
    lost_volumes: dict[ObjectIdentity, VolumeKind] = {}
    # Long lists are truncated, so the volumes come first.
    for path, manifest in sorted(old.manifests(moved).items(), key=lambda item: volume_kind(item[1]) is None):
        if manifest.identity.is_generated:
            continue  # An object with `generateName` is recreated by each sync, so it does not move.
        kind = volume_kind(manifest)
        if kind is not None and _is_deleted_without_asking(manifest, application, successor):
            lost_volumes[manifest.identity] = kind
        if manifest.identity in lost_volumes or is_deleted_on_removal(manifest, application, successor):
            at_risk_by_new_owner.setdefault(moved[path], []).append(manifest.identity)
    for new_owner, objects in at_risk_by_new_owner.items():
        volumes = {identity: lost_volumes[identity] for identity in objects if identity in lost_volumes}
        yield _diagnostic(application, new_owner, objects, volumes, remains=successor is not None)


def for_preview(move: Diagnostic) -> Diagnostic:
    """Reduce a move to a warning. A preview's data is disposable, and a preview cannot protect its objects."""
    return replace(move, fix=_PREVIEW_FIX, severity=Severity.WARNING)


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


def _diagnostic(
    old_owner: TreeApplication,
    new_owner: str,
    objects: Sequence[ObjectIdentity],
    volumes: Mapping[ObjectIdentity, VolumeKind],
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
    fix = (
        f"keep the objects in {old_owner.name}, or move them in two steps: publish only {protection}, wait until "
        "Argo CD has synced that change, then publish the move"
    )
    loss = "them and their data"
    if volumes:
        loss = f"them, and any data of {enumerated(list(volumes))},"
        fix += f"; to delete the data on purpose, {_deletion_steps(volumes)}"
    return Diagnostic(
        Code.OBJECT_MOVED,
        f"Application {new_owner} takes over {counted(len(objects), 'object')} from Application {old_owner}: "
        f"{enumerated(objects)}. Argo CD may delete {loss} when it {risk}.",
        fix,
        Severity.ERROR if volumes else Severity.WARNING,
    )


def _deletion_steps(volumes: Mapping[ObjectIdentity, VolumeKind]) -> str:
    """Explain how to turn the move into a removal and a later addition."""
    # nyl refuses to remove a Namespace that a Release still uses, so the Releases have to leave with it.
    namespaces = [identity for identity, kind in volumes.items() if kind is VolumeKind.NAMESPACE]
    if namespaces:
        removal = f"publish the removal of every Release in {enumerated(namespaces)}"
    else:
        removal = f"publish the move without {enumerated(list(volumes))}"
    return f"{removal}, wait until Argo CD has finished deleting, then restore what you still need"
