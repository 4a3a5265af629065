"""Stop a DeploymentTarget ("target") from deleting objects that a *neighbour*, another target in its cluster, deploys.

Suppose that `staging` defines the Namespace `shop`, in which `prod` has a Deployment. If `staging` removed the
Namespace from its *tree*, the manifests that it publishes for Argo CD, Kubernetes would delete that Deployment too.
A teardown removes the whole tree, so it can also delete Applications and objects that both targets define.

Sometimes nyl only *assumes* that the targets share a cluster or an Argo CD, because two kubeconfig contexts have the
same name, and says so in its messages. The messages are still errors, because a deletion cannot be undone.
"""

from collections.abc import Callable, Collection, Iterable, Iterator, Sequence
from functools import partial

from nyl.core.codes import Code
from nyl.core.diagnostics import Diagnostic, NylError
from nyl.core.text import counted, enumerated
from nyl.kubernetes.catalog.options import SYNC_OPTIONS
from nyl.kubernetes.declared.cluster_routes import with_assumption
from nyl.kubernetes.model.layout import ObjectKey
from nyl.kubernetes.publication.applications import TreeFiles, is_deleted_with
from nyl.kubernetes.publication.namespaces import OtherUsers, namespace_errors
from nyl.kubernetes.publication.neighbours import NO_FILES, Neighbour

KEEP_ANNOTATION = f"`{SYNC_OPTIONS}: Prune=false,Delete=false`"
ORPHAN_POLICY = "`applicationDeletionPolicy: Orphan`"
_Keys = Collection[ObjectKey]


def teardown_errors(files: TreeFiles, neighbours: Sequence[Neighbour]) -> Iterator[NylError]:
    """Yield an error for each part of a tree whose deletion would delete a neighbour's objects."""
    if not neighbours:
        return
    # A Namespace with `Delete=confirm` counts as deleted, because the teardown cannot finish until someone confirms.
    problems = namespace_removal_errors(files, NO_FILES, neighbours, ignored=(), includes_unconfirmed=True)
    for neighbour in neighbours:
        if neighbour.shares_argocd:
            problems += with_assumption(_deleted_applications(files, neighbour), neighbour.argocd_assumption)
        if neighbour.shares_cluster:
            problems += with_assumption(_deleted_objects(files, neighbour), neighbour.cluster_assumption)
    yield from map(as_error, problems)


def namespace_removal_errors(
    old: TreeFiles, new: TreeFiles, neighbours: Sequence[Neighbour], ignored: _Keys, includes_unconfirmed: bool = False
) -> list[Diagnostic]:
    """Return an error for each Namespace that Argo CD would delete while it is in use, if `new` replaced `old`.

    `ignored` lists the objects that this target deploys too. A neighbour's copy of them does not count as a use.
    With `includes_unconfirmed`, a deletion counts even if Argo CD would first wait for a person to confirm it.
    """

    def find_errors(users: OtherUsers) -> list[Diagnostic]:
        errors = namespace_errors(old, new, users, includes_unconfirmed=includes_unconfirmed)
        return [error.diagnostic for error in errors]

    return check_with_namespace_users(find_errors, neighbours, ignored)


def check_with_namespace_users(
    check: Callable[[OtherUsers], list[Diagnostic]], neighbours: Sequence[Neighbour], ignored: _Keys
) -> list[Diagnostic]:
    """Return the diagnostics of `check(users)`, and add a note to those that depend on an assumed shared cluster.

    `users("shop")` lists the neighbours' Applications in that Namespace, as in `argocd/web of DeploymentTarget prod`.
    """
    diagnostics = check(partial(_namespace_users, neighbours, ignored))
    assumption = next((each.cluster_assumption for each in neighbours if each.cluster_assumption), None)
    if not diagnostics or assumption is None:
        return diagnostics
    # Check again with only the certain neighbours. A diagnostic that then disappears depends on the assumption.
    certain_neighbours = [neighbour for neighbour in neighbours if not neighbour.cluster_assumption]
    certain_diagnostics = check(partial(_namespace_users, certain_neighbours, ignored))
    return [each if each in certain_diagnostics else assumption.explain(each) for each in diagnostics]


def _namespace_users(neighbours: Iterable[Neighbour], ignored: _Keys, namespace: str) -> list[str]:
    users = set()
    for neighbour in (each for each in neighbours if each.shares_cluster):
        for key, entry in neighbour.files.objects.items():
            if key.namespace == namespace and key not in ignored:
                users.add(neighbour.describe(entry.application))
        # If the published tree is unreadable, use the destination namespaces of the neighbour's declared Releases.
        if neighbour.read_error:
            for address, name in neighbour.declared.applications.items():
                if neighbour.declared.releases[address].destination == namespace:
                    users.add(neighbour.describe(name))
    return sorted(users)


def _deleted_applications(files: TreeFiles, neighbour: Neighbour) -> Iterator[Diagnostic]:
    for application in files.children:
        is_shared = application.file in neighbour.files.paths  # The same path means the same namespace and name.
        if is_shared and application.cascades:
            yield Diagnostic(
                Code.APPLICATION_TAKEN,
                f"DeploymentTarget {neighbour.name} also has Application {application}, so deleting it can delete "
                "that target's objects.",
                f"publish {ORPHAN_POLICY} in its ApplicationGroup, then tear down with --allow-incomplete",
            )


def _deleted_objects(files: TreeFiles, neighbour: Neighbour) -> Iterator[Diagnostic]:
    # Namespaces are checked separately. An object with `generateName` (`is_generated`) is never shared.
    shared = (key for key in files.objects if key in neighbour.files.objects and not key.is_namespace)
    application_by_path = {files.objects[key].path: files.objects[key].application for key in shared}
    lost = [
        str(manifest.identity)
        for path, manifest in files.manifests(application_by_path.keys()).items()
        if is_deleted_with(application_by_path[path], manifest) and not manifest.identity.is_generated
    ]
    if lost:
        yield Diagnostic(
            Code.OBJECT_TAKEN,
            f"The teardown would delete {counted(len(lost), 'object')} that DeploymentTarget {neighbour.name} also "
            f"deploys: {enumerated(lost)}.",
            f"publish the annotation {KEEP_ANNOTATION} on these objects, and wait until Argo CD has synced that change",
        )


def as_error(diagnostic: Diagnostic) -> NylError:
    """Convert a diagnostic to an exception."""
    return NylError(diagnostic.code, diagnostic.message, diagnostic.fix, location=diagnostic.location)
