"""Recognize objects that move between two DeploymentTargets of one cluster, which are *neighbours*.

Suppose that a commit moves the Deployment `shop/web` from `prod` to `staging`. The two publish their manifests, or
*trees*, at different times, so Argo CD may delete the Deployment from `prod` after `staging` has taken it over.

When `prod` publishes, `departure_warnings` reports that risk. When `staging` does, `keeps_object` tells the move from
a conflict. It compares `neighbour.files`, the published tree, with `neighbour.declared`, the next one.
"""

from collections.abc import Collection, Iterable, Iterator, Mapping

from nyl.core.diagnostics import Diagnostic
from nyl.kubernetes.declared.cluster_routes import with_assumption
from nyl.kubernetes.model.layout import ObjectKey
from nyl.kubernetes.publication.applications import TreeApplication, TreeFiles, is_lost
from nyl.kubernetes.publication.neighbours import Neighbour
from nyl.kubernetes.publication.removals import move_warnings


def departure_warnings(old: TreeFiles, new: TreeFiles, neighbours: Iterable[Neighbour]) -> Iterator[Diagnostic]:
    """Warn about objects that move from this target to a neighbour, if Argo CD may delete them on the way."""
    leaving = {key: found for key, found in old.objects.items() if key not in new.objects}
    staying_namespaces = {key for key in new.objects if key.defined_namespace}
    for neighbour in (each for each in neighbours if each.shares_cluster):
        new_owners = {}
        for key, found in leaving.items():
            is_namespace = key.defined_namespace is not None
            if not is_namespace and (owner := owner_in_neighbour(neighbour, key, found.application)):
                new_owners[key] = neighbour.describe(owner)
        warnings = warn_about_moves(old, new_owners, new.applications, staying_namespaces)
        yield from with_assumption(warnings, neighbour.cluster_assumption)


def keeps_application(neighbour: Neighbour, application: TreeApplication) -> bool:
    """Predict whether the neighbour's next publication will still have one of its published Applications."""
    if neighbour.is_ahead:  # It was published from this source commit or a later one, so no removal is pending.
        return True
    if neighbour.declared.selection is None:
        # Its declarations cannot be read, so guess. Before a move, users set `applicationDeletionPolicy: Orphan`, which
        # turns `cascades` off. Assume that such an Application is moving, and that any other stays. The catalog, which
        # is the parent of all Applications, has `Orphan` by default, so it counts as staying.
        return application.cascades or application.is_catalog
    return str(application) in neighbour.declared.application_names


def keeps_object(neighbour: Neighbour, key: ObjectKey) -> bool:
    """Predict whether the neighbour's next publication will still have one of its published objects."""
    if neighbour.is_ahead or key in neighbour.declared.objects:
        return True
    found = neighbour.files.objects[key]
    application = found.application
    remaining_application = application if keeps_application(neighbour, application) else None
    has_declarations = neighbour.declared.selection is not None
    if has_declarations and _unrendered_application(neighbour, application) is None:
        return False  # Its Release renders or is gone, so the object's absence from `declared` is certain.
    # The Release cannot be rendered, so guess. Users protect an object before they move it, such as with `Prune=false`.
    # So assume that only an unprotected object stays. `is_lost` tests for that: Argo CD would delete it if it left.
    manifest = neighbour.files.manifests([found.path]).get(found.path)
    return manifest is not None and is_lost(manifest, application, remaining_application)


def owner_in_neighbour(neighbour: Neighbour, key: ObjectKey, application: TreeApplication) -> str | None:
    """Return the name of the neighbour's Application that has, or will have, an object of our `application`."""
    if key in neighbour.files.objects:
        return str(neighbour.files.objects[key].application)
    declared = neighbour.declared
    if key in declared.objects:
        return declared.applications.get(declared.objects[key].release.address)
    # The object may be in a Release that cannot be rendered. If such a Release has the name and namespace of
    # `application`, and the neighbour has not published it yet, assume that the object is moving there.
    likely_owner = _unrendered_application(neighbour, application)
    is_published = any(str(child) == likely_owner for child in neighbour.files.children)
    return None if is_published else likely_owner


def _unrendered_application(neighbour: Neighbour, application: TreeApplication) -> str | None:
    """Find a Release that the neighbour cannot render, and whose name and namespace match those of `application`.

    Returns the name of that Release's Application. A Release cannot be rendered if it is broken or needs unit outputs.
    """
    _group_directory, _, release_name = application.directory.rpartition("/")
    for release in neighbour.declared.unrendered:
        if release.document.name == release_name and release.destination == application.destination_namespace:
            return neighbour.declared.applications.get(release.address)
    return None


def warn_about_moves(
    files: TreeFiles,
    new_owners: Mapping[ObjectKey, str],
    remaining_applications: Mapping[str, TreeApplication],
    staying_namespaces: Collection[ObjectKey],
) -> Iterator[Diagnostic]:
    """Warn about objects that leave the tree `files`. `new_owners` describes the Application that each moves to.

    The last two arguments are the Applications, by file, and the Namespaces that the tree still has after the move.
    """
    owner_by_namespace = {key.namespace: owner for key, owner in new_owners.items()}
    moved: dict[TreeApplication, dict[str, str]] = {}
    for key, found in files.objects.items():
        new_owner = new_owners.get(key)
        # A Namespace that leaves the tree is reported together with the moving objects that it contains.
        contains_moving_objects = key.defined_namespace in owner_by_namespace
        if contains_moving_objects and key not in staying_namespaces:
            new_owner = owner_by_namespace[key.defined_namespace or ""]
        if new_owner is not None:
            moved.setdefault(found.application, {})[found.path] = new_owner
    for application, owner_by_path in moved.items():
        yield from move_warnings(files, application, remaining_applications.get(application.file), owner_by_path)
