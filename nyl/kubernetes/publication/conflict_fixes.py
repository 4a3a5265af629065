"""Word the fix for an Application or object that two DeploymentTargets, such as `staging` and `prod`, both define.

`target` is the one to change, here `staging`, and `deployed` has the manifests that it has already published.
"""

from collections.abc import Collection

from nyl.kubernetes.model.layout import ObjectKey
from nyl.kubernetes.publication.applications import TreeApplication, TreeFiles
from nyl.kubernetes.publication.shared_deletions import KEEP_ANNOTATION, ORPHAN_POLICY

_KEEP_VOLUMES = (
    f"; if the group is already deployed, first publish the annotation {KEEP_ANNOTATION} on its volumes and "
    "`namespace.policy: Retain`, because Argo CD deletes what its Releases leave in their old namespace"
)


def rename_application(target: str, app: TreeApplication, deployed: TreeFiles, *, is_published_by_both: bool) -> str:
    """Return the advice to rename an Application, such as `web` to `staging-web`, in this target only."""
    if app.is_catalog:  # The catalog is the parent Application that syncs the others, its children.
        return f"set `spec.catalogApplication.name: {target}-catalog` in DeploymentTarget {target}"
    template = f"{{% if target.metadata.name == '{target}' %}}{target}-{{% endif %}}{{{{ release.name }}}}"
    fix = f'set `applicationNameTemplate: "{template}"` in the spec of its ApplicationGroup'
    if is_published_by_both:
        return f"publish {ORPHAN_POLICY} in both targets and wait until Argo CD has synced it, then {fix}"
    if deployed.children:
        fix += f"; if the group is already deployed, first publish {ORPHAN_POLICY}, or Argo CD deletes its volumes"
    return fix


def separate_objects(
    target: str, keys: Collection[ObjectKey], app: TreeApplication, deployed: TreeFiles, *, is_published_by_both: bool
) -> str:
    """Return the advice for those objects of an Application that the other target has too."""
    namespace = app.destination_namespace
    if is_published_by_both:
        return (
            f"publish the annotation {KEEP_ANNOTATION} on these objects and the group's volumes, and "
            "`namespace.policy: Retain` in the group, in both targets; when Argo CD has synced that change, "
            + move_or_exclude(target, keys, namespace, "its ApplicationGroup", caution="")
        )
    # If the Application is already deployed, suggest no other namespace, because its other objects would move too.
    if app.file in deployed.paths:
        return _exclude("each of these objects", target)
    return move_or_exclude(target, keys, namespace, "its ApplicationGroup")


def move_or_exclude(
    target: str, keys: Collection[ObjectKey], namespace: str, group: str, caution: str = _KEEP_VOLUMES
) -> str:
    """Return the advice to move objects from the `group`'s namespace `shop` to `staging-shop`, and exclude the rest."""
    steps = []
    if any(key.namespace != namespace for key in keys):
        steps.append(_exclude(f"each object outside the namespace {namespace}", target))
    if any(key.namespace == namespace for key in keys):
        value = f"{{{{ '{target}-{namespace}' if target.metadata.name == '{target}' else '{namespace}' }}}}"
        steps.append(f'set `destinationNamespace: "{value}"` in the spec of {group}{caution}')
    return ", and ".join(steps)


def _exclude(objects: str, target: str) -> str:
    condition = f"{{% if target.metadata.name != '{target}' %}}"
    return f"enclose {objects} in `{condition}` and `{{% endif %}}`, or give it another name in {target}"
