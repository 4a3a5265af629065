"""Find the Namespaces that Argo CD may delete while other Applications still have objects in them.

A *tree* is the directory of manifests and Applications that nyl publishes for a DeploymentTarget. Suppose that the
`new` tree drops the Application `web`, which has the Namespace `shop` in the `old` one, and that `api` still uses it:

| The Namespace `shop` | Result |
| --- | --- |
| Moves to `api`, but `web` may still prune it | Nothing here, because `moves.py` reports such moves |
| Is deleted automatically | An error from `namespace_errors` |
| Is deleted after a manual sync or a confirmation | A warning from `namespace_warnings` |
"""

from collections.abc import Callable, Iterable, Iterator, Sequence

from msgspec import Struct

from nyl.core.codes import Code
from nyl.core.diagnostics import Diagnostic, NylError, Severity
from nyl.core.structs import replace
from nyl.core.text import enumerated
from nyl.kubernetes.catalog.options import SYNC_OPTIONS
from nyl.kubernetes.publication.applications import TreeApplication, TreeFiles, is_deleted_on_removal

_NAMESPACE_DIRECTORY = "/namespace/"
"""Part of the path of every Namespace's file, as in `platform/web/namespace/shop.yaml`."""
OtherUsers = Callable[[str], Sequence[str]]
"""Given a namespace, describes each Application of another target that has objects in it."""


class UsedNamespace(Struct, frozen=True):
    """A Namespace that Argo CD may delete although it still contains deployed objects."""

    error: NylError
    is_reported_as_move: bool
    """Whether it moves to another Application, and only this tree uses it. The report of the move then suffices."""
    is_automatic: bool
    """Whether Argo CD deletes it without a manual sync or a confirmation."""


def no_other_users(namespace: str) -> Sequence[str]:
    """Return no Applications. This is the `OtherUsers` of a target that does not share its cluster."""
    return ()


def namespace_errors(
    old: TreeFiles, new: TreeFiles, others: OtherUsers = no_other_users, *, includes_unconfirmed: bool = False
) -> Iterator[NylError]:
    """Yield the errors. With `includes_unconfirmed`, a deletion that waits for a person is an error too."""
    removes_application = not old.application_files <= new.application_files
    removes_namespace = any(_NAMESPACE_DIRECTORY in path and path not in new.paths for path in old.paths)
    if not removes_application and not removes_namespace:
        return
    for application in old.children:
        for namespace in used_namespaces(old, new, application, others):
            is_deleted = namespace.is_automatic or includes_unconfirmed
            if is_deleted and not namespace.is_reported_as_move:
                yield namespace.error


def used_namespaces(
    old: TreeFiles, new: TreeFiles, application: TreeApplication, others: OtherUsers
) -> Iterator[UsedNamespace]:
    """Yield the Namespaces that leave an Application, and that Argo CD may delete while they are still in use."""
    successor = new.applications.get(application.file)  # the same Application in `new`, unless it is removed
    new_objects = new.contents[successor] if successor else {}
    relative_by_path = {}  # for leaving Namespaces: `platform/web/namespace/shop.yaml` -> `namespace/shop.yaml`
    for relative_path, path in old.contents[application].items():
        is_namespace = f"/{relative_path}".startswith(_NAMESPACE_DIRECTORY)
        if is_namespace and relative_path not in new_objects:
            relative_by_path[path] = relative_path
    for path, namespace in old.manifests(relative_by_path.keys()).items():
        if not is_deleted_on_removal(namespace, application, successor):
            continue  # It has a protection such as `Prune=false`.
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
        if successor:  # The Application stays, so its next sync prunes the Namespace.
            prunes_automatically = "prune" in (successor.automated or ())
            is_automatic = prunes_automatically and successor.option(namespace, "Prune") != "confirm"
        else:  # The Namespace is deleted with the Application.
            is_automatic = not old.needing_confirmation(application)
        is_moved = any(relative_by_path[path] in relative_paths for relative_paths in new.contents.values())
        yield UsedNamespace(error, is_moved and not users_in_other_targets, is_automatic)


def namespace_warnings(namespaces: Iterable[UsedNamespace]) -> Iterator[Diagnostic]:
    """Yield a warning for each Namespace whose deletion waits for a person."""
    for namespace in namespaces:
        if not namespace.is_reported_as_move and not namespace.is_automatic:
            yield replace(namespace.error.diagnostic, severity=Severity.WARNING)
