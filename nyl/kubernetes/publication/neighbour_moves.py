"""Recognize objects that move between two DeploymentTargets of one cluster, which are *neighbours*.

Suppose that a commit moves the Deployment `shop/web` from `prod` to `staging`. The two publish their manifests, or
*trees*, at different times, so Argo CD may delete the Deployment from `prod` after `staging` has taken it over.

When `prod` publishes, `departure_warnings` reports that risk. When `staging` does, `keeps_object` tells the move from
a conflict. It compares `neighbour.files`, the published tree, with `neighbour.declared`, rendered from today's source.
"""

from collections.abc import Collection, Iterable, Iterator, Mapping

from nyl.core.diagnostics import Diagnostic
from nyl.kubernetes.declared.cluster_routes import with_assumption
from nyl.kubernetes.model.layout import ObjectKey
from nyl.kubernetes.publication.applications import TreeApplication, TreeFiles, TreeObject, is_lost
from nyl.kubernetes.publication.neighbours import Neighbour
from nyl.kubernetes.publication.removals import move_warnings


def departure_warnings(old: TreeFiles, new: TreeFiles, neighbours: Iterable[Neighbour]) -> Iterator[Diagnostic]:
    """Warn about objects that move from this target to a neighbour."""
    leaving = {key: entry.application for key, entry in old.objects.items() if key not in new.objects}
    staying_namespaces = {key for key in new.objects if key.is_namespace}
    for neighbour in (each for each in neighbours if each.shares_cluster):
        new_owners = {}
        for key, application in leaving.items():
            # Targets may share a Namespace, so finding it in the neighbour is no sign of a move.
            if not key.is_namespace and (owner := owner_in_neighbour(neighbour, key, application)):
                new_owners[key] = neighbour.describe(owner)
        warnings = warn_about_moves(old, new_owners, new.applications, staying_namespaces)
        # If nyl only assumes that the cluster is the same, each warning says so.
        yield from with_assumption(warnings, neighbour.cluster_assumption)


def keeps_application(neighbour: Neighbour, application: TreeApplication) -> bool:
    """Predict whether the neighbour's next publication will still have one of its published Applications."""
    if neighbour.is_ahead:  # It was published from this source commit or a later one, so no removal is pending.
        return True
    if not neighbour.declared.is_readable:
        # Guess. Before a move, users set `applicationDeletionPolicy: Orphan`, which turns `cascades` off, so only such
        # an Application counts as moving. The catalog, the parent of all Applications, has `Orphan` by default.
        return application.cascades or application.is_catalog
    return str(application) in neighbour.declared.application_names


def keeps_object(neighbour: Neighbour, key: ObjectKey) -> bool:
    """Predict whether the neighbour's next publication will still have one of its published objects."""
    if neighbour.is_ahead or key in neighbour.declared.objects:
        return True
    published = neighbour.files.objects[key]
    if neighbour.declared.is_readable and _unrendered_application(neighbour, published.application) is None:
        return False  # Its Release renders or is gone, so the object's absence from `declared` is certain.
    # The Release cannot be rendered, so guess. Users protect an object before they move it, such as with `Prune=false`.
    return _is_unprotected(neighbour, published)


def _is_unprotected(neighbour: Neighbour, published: TreeObject) -> bool:
    """Check whether Argo CD would delete the object if it left the neighbour's tree."""
    application = published.application
    successor = application if keeps_application(neighbour, application) else None
    manifest = neighbour.files.manifests([published.path]).get(published.path)
    return manifest is not None and is_lost(manifest, application, successor)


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
    is_published = any(str(published) == likely_owner for published in neighbour.files.children)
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
    """Warn about objects that move from the tree `files` to their `new_owners`, if Argo CD may delete them on the way.

    `remaining_applications` (by file) and `staying_namespaces` are those that the tree still has after the move.
    """
    owner_by_namespace = {key.namespace: owner for key, owner in new_owners.items()}
    moved: dict[TreeApplication, dict[str, str]] = {}
    for key, entry in files.objects.items():
        new_owner = new_owners.get(key)
        # If the Namespace `shop` leaves the tree while `shop/web` moves, it is reported with that move.
        if key.defined_namespace in owner_by_namespace and key not in staying_namespaces:
            new_owner = owner_by_namespace[key.defined_namespace or ""]
        if new_owner is not None:
            moved.setdefault(entry.application, {})[entry.path] = new_owner
    for application, owner_by_path in moved.items():
        yield from move_warnings(files, application, remaining_applications.get(application.file), owner_by_path)
