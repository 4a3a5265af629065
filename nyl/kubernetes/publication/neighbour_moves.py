"""Recognize objects that move between two DeploymentTargets of one cluster, which are *neighbours*.

Suppose that a commit moves the Deployment `shop/web` from `prod` to `staging`. The two publish their manifests, or
*trees*, at different times, so Argo CD may delete the Deployment from `prod` after `staging` has taken it over. When
`prod` publishes, `departure_diagnostics` reports that risk. When `staging` publishes, `will_republish_object` predicts
whether `prod` will keep the Deployment, which would be a conflict instead of a move.

`neighbour.files` is the neighbour's published tree, and `neighbour.declared` is rendered from the current source. If a
Release is broken or needs unit outputs, it is *unrendered*: its objects are unknown, and nyl has to guess.
"""

from collections.abc import Collection, Iterable, Iterator, Mapping

from nyl.core.diagnostics import Diagnostic
from nyl.kubernetes.declared.cluster_routes import with_assumption
from nyl.kubernetes.model.layout import ObjectKey
from nyl.kubernetes.publication.applications import TreeApplication, TreeFiles, is_deleted_on_removal
from nyl.kubernetes.publication.moves import move_diagnostics
from nyl.kubernetes.publication.neighbours import Neighbour


def departure_diagnostics(old: TreeFiles, new: TreeFiles, neighbours: Iterable[Neighbour]) -> Iterator[Diagnostic]:
    """Report objects that move from this target to a neighbour."""
    leaving = {key: entry.application for key, entry in old.objects.items() if key not in new.objects}
    staying_namespaces = {key for key in new.objects if key.is_namespace}
    for neighbour in (each for each in neighbours if each.shares_cluster):
        new_owners = {}
        for key, application in leaving.items():
            # Targets may share a Namespace, so finding it in the neighbour is no sign of a move.
            if not key.is_namespace and (owner := owner_in_neighbour(neighbour, key, application)):
                new_owners[key] = neighbour.describe(owner)
        moves = neighbour_move_diagnostics(old, new_owners, new.applications, staying_namespaces)
        yield from with_assumption(moves, neighbour.cluster_assumption)  # adds a note if the clusters may differ


def will_republish_application(neighbour: Neighbour, application: TreeApplication) -> bool:
    """Predict whether the neighbour's next publication will still have one of its published Applications."""
    if neighbour.is_ahead:  # It was published from this source commit or a later one, so no removal is pending.
        return True
    if neighbour.declared.is_readable:
        return str(application) in neighbour.declared.application_names
    # The declarations are unreadable, so guess. Users prepare a move with `applicationDeletionPolicy: Orphan`, so any
    # other Application stays. The catalog, which is the parent of all Applications, stays too: Orphan is its default.
    is_orphan = not application.cascades
    return application.is_catalog or not is_orphan


def will_republish_object(neighbour: Neighbour, key: ObjectKey) -> bool:
    """Predict whether the neighbour's next publication will still have one of its published objects."""
    if neighbour.is_ahead or key in neighbour.declared.objects:
        return True
    published = neighbour.files.objects[key]
    application = published.application
    if neighbour.declared.is_readable and _unrendered_application_name(neighbour, application) is None:
        return False  # No unrendered Release can contain the object, so it was removed from the source.
    # The source may still have the object, so guess. Before users move an object, they protect it from deletion, such
    # as with `Prune=false`. An object that Argo CD would delete is unprotected, so it is not moving and will stay.
    remaining_application = application if will_republish_application(neighbour, application) else None
    manifest = neighbour.files.manifests([published.path]).get(published.path)
    return manifest is not None and is_deleted_on_removal(manifest, application, remaining_application)


def owner_in_neighbour(neighbour: Neighbour, key: ObjectKey, application: TreeApplication) -> str | None:
    """Return the name of the neighbour's Application that has or will have `key`. In our tree, `application` has it."""
    if key in neighbour.files.objects:
        return str(neighbour.files.objects[key].application)
    declared = neighbour.declared
    if key in declared.objects:
        return declared.applications.get(declared.objects[key].release.address)
    # The object may be moving to an unrendered Release with the same name as ours. Assume so only if that Release is
    # new, which means that the neighbour has not published its Application yet.
    likely_owner = _unrendered_application_name(neighbour, application)
    is_published = any(str(published) == likely_owner for published in neighbour.files.children)
    return None if is_published else likely_owner


def _unrendered_application_name(neighbour: Neighbour, similar: TreeApplication) -> str | None:
    """Find an unrendered Release with the Release name and namespace of `similar`. Return its Application's name."""
    _group_directory, _, release_name = similar.directory.rpartition("/")
    for release in neighbour.declared.unrendered:
        if release.document.name == release_name and release.destination == similar.destination_namespace:
            return neighbour.declared.applications.get(release.address)
    return None


def neighbour_move_diagnostics(
    files: TreeFiles,
    new_owners: Mapping[ObjectKey, str],
    remaining_applications: Mapping[str, TreeApplication],
    staying_namespaces: Collection[ObjectKey],
) -> Iterator[Diagnostic]:
    """Report objects that move from the tree `files` to their `new_owners`, if Argo CD may delete them on the way.

    After the move, the tree still has the `remaining_applications`, keyed by file, and the `staying_namespaces`.
    """
    owner_by_namespace = {key.namespace: owner for key, owner in new_owners.items()}
    moved: dict[TreeApplication, dict[str, str]] = {}
    for key, entry in files.objects.items():
        new_owner = new_owners.get(key)
        # If the Namespace `shop` leaves the tree while `shop/web` moves, report both as moving to the same owner.
        namespace_name = key.defined_namespace  # None unless the object is a Namespace
        if namespace_name is not None and key not in staying_namespaces:
            new_owner = owner_by_namespace.get(namespace_name, new_owner)
        if new_owner is not None:
            moved.setdefault(entry.application, {})[entry.path] = new_owner
    for application, owner_by_path in moved.items():
        yield from move_diagnostics(files, application, remaining_applications.get(application.file), owner_by_path)
