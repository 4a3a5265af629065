"""Protect Namespaces in use."""

from collections.abc import Callable, Iterable, Iterator, Sequence

from msgspec import Struct

from nyl.core.codes import Code
from nyl.core.diagnostics import Diagnostic, NylError, Severity
from nyl.core.structs import replace
from nyl.core.text import enumerated
from nyl.kubernetes.catalog.options import SYNC_OPTIONS
from nyl.kubernetes.model.manifests import Manifest
from nyl.kubernetes.publication.applications import TreeApplication, TreeFiles, is_deleted_with

_NAMESPACE_DIRECTORY = "/namespace/"
"""The directory of an Application's Namespace objects. To compare it with an object's name, prepend `/` to the name."""
OtherUsers = Callable[[str], Sequence[str]]
"""Given a namespace, describes each Application of another target that has objects in it."""


class _UsedNamespace(Struct, frozen=True):
    """A Namespace that Argo CD may delete although it still contains deployed objects."""

    error: NylError
    is_moved: bool
    """Whether another Application of the tree takes it over. `move_warnings` reports that case."""
    is_automatic: bool
    """Whether Argo CD deletes it without a manual sync or a confirmation."""


def no_other_users(namespace: str) -> Sequence[str]:
    """Return no Applications. This is the `OtherUsers` of a target that does not share its cluster."""
    return ()


def namespace_errors(
    old: TreeFiles, new: TreeFiles, others: OtherUsers = no_other_users, *, is_confirmed: bool = False
) -> Iterator[NylError]:
    """Yield an error for each Namespace whose removal would delete objects that stay in the cluster.

    If Argo CD waits for a person before it deletes the Namespace, `removal_warnings` reports it instead. With
    `is_confirmed`, that person is assumed to agree, as a teardown requires, so the Namespace is an error too.
    """
    removes_application = not old.application_files <= new.application_files
    if not removes_application and not _removes_namespace_file(old, new):
        return
    for application in old.children:
        for namespace in _used_namespaces(old, new, application, others):
            is_deleted = namespace.is_automatic or is_confirmed
            if is_deleted and not namespace.is_moved:
                yield namespace.error


def is_lost(manifest: Manifest, application: TreeApplication, successor: TreeApplication | None) -> bool:
    """Check whether Argo CD may delete an object that leaves an Application, by pruning or with the Application."""
    if successor is None:
        return is_deleted_with(application, manifest)
    return successor.option(manifest, "Prune") != "false"


def _removes_namespace_file(old: TreeFiles, new: TreeFiles) -> bool:
    return any(_NAMESPACE_DIRECTORY in path and path not in new.paths for path in old.paths)


def _used_namespaces(
    old: TreeFiles, new: TreeFiles, application: TreeApplication, others: OtherUsers
) -> Iterator[_UsedNamespace]:
    """Yield the Namespaces that leave an Application, and that Argo CD may delete while they are still in use."""
    successor = new.applications.get(application.file)
    new_objects = new.contents[successor] if successor else {}
    names_by_path = {}
    for name, path in old.contents[application].items():
        is_namespace = f"/{name}".startswith(_NAMESPACE_DIRECTORY)
        if is_namespace and name not in new_objects:
            names_by_path[path] = name
    for path, namespace in old.manifests(names_by_path).items():
        if not is_lost(namespace, application, successor):
            continue
        users_in_other_targets = others(namespace.identity.name)
        users = [*map(str, new.users(namespace.identity.name)), *users_in_other_targets]
        if not users:
            continue
        error = NylError(
            Code.NAMESPACE_IN_USE,
            f"{namespace.identity} leaves Application {application}. Deleting it also deletes the objects and volumes "
            f"that {enumerated(users)} {'has' if len(users) == 1 else 'have'} in it.",
            "restore the Namespace and publish it with the group's `spec.namespace.policy: Retain`, or with "
            f"`{SYNC_OPTIONS}: Prune=false,Delete=false` if a Release defines it; remove it after the next sync",
        )
        if successor:
            prunes_automatically = "prune" in (successor.automated or ())
            is_automatic = prunes_automatically and successor.option(namespace, "Prune") != "confirm"
        else:
            is_automatic = not old.needing_confirmation(application)
        # `move_warnings` covers only this tree's objects, so a Namespace that another target uses is never "moved".
        name = names_by_path[path]
        is_moved = not users_in_other_targets and any(name in names for names in new.contents.values())
        yield _UsedNamespace(error, is_moved, is_automatic)


def _namespace_warnings(namespaces: Iterable[_UsedNamespace]) -> Iterator[Diagnostic]:
    for namespace in namespaces:
        if namespace.is_moved or namespace.is_automatic:
            continue  # `move_warnings` or `namespace_errors` reports it.
        yield replace(namespace.error.diagnostic, severity=Severity.WARNING)
