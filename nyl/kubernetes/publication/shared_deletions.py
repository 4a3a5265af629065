"""Stop a DeploymentTarget ("target") from deleting objects that a *neighbour*, another target in its cluster, deploys.

Suppose that `staging` defines the Namespace `shop`, in which `prod` has a Deployment. If `staging` removed the
Namespace from its *tree*, the manifests that it publishes for Argo CD, Kubernetes would delete that Deployment too.

An update is checked with `namespace_removal_errors`, through `check_with_namespace_users`. `teardown_errors` checks the
removal of a whole tree, which can also delete Applications and objects that both targets define.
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


def teardown_errors(files: TreeFiles, neighbours: Sequence[Neighbour]) -> Iterator[NylError]:
    """Yield an error for each part of a tree whose deletion would delete a neighbour's objects."""
    if not neighbours:
        return
    problems = check_with_namespace_users(partial(_deleted_namespaces, files), neighbours)
    for neighbour in neighbours:
        if neighbour.shares_argocd:
            problems += with_assumption(_deleted_applications(files, neighbour), neighbour.argocd_assumption)
        if neighbour.shares_cluster:
            problems += with_assumption(_deleted_objects(files, neighbour), neighbour.cluster_assumption)
    yield from map(as_error, problems)


def namespace_removal_errors(old: TreeFiles, new: TreeFiles, users: OtherUsers) -> list[Diagnostic]:
    """Return an error for each Namespace that the `new` tree removes although it is still in use."""
    return [error.diagnostic for error in namespace_errors(old, new, users)]


def check_with_namespace_users(
    check: Callable[[OtherUsers], list[Diagnostic]],
    neighbours: Sequence[Neighbour],
    ignored: Collection[ObjectKey] = (),
) -> list[Diagnostic]:
    """Call `check(users)`, where `users` finds the neighbours' Applications in a namespace, and return its diagnostics.

    For example, `users("shop")` returns `["argocd/web of DeploymentTarget prod"]`. It skips the `ignored` objects,
    which this target deploys too.
    """
    diagnostics = check(partial(_namespace_users, neighbours, ignored))
    assumption = next((each.cluster_assumption for each in neighbours if each.cluster_assumption), None)
    if not diagnostics or assumption is None:
        return diagnostics
    # nyl only assumes that some neighbours share this cluster, because their kubeconfig contexts have the same name.
    # Check again without them. A diagnostic that disappears depends on that assumption, so its message must say so.
    certain_neighbours = [neighbour for neighbour in neighbours if not neighbour.cluster_assumption]
    certain = check(partial(_namespace_users, certain_neighbours, ignored))
    return [each if each in certain else assumption.explain(each) for each in diagnostics]


def _namespace_users(neighbours: Iterable[Neighbour], ignored: Collection[ObjectKey], namespace: str) -> list[str]:
    """Describe the neighbours' Applications that have objects in a namespace, other than the `ignored` ones."""
    users = set()
    for neighbour in (each for each in neighbours if each.shares_cluster):
        for key, found in neighbour.files.objects.items():
            if key.namespace == namespace and key not in ignored:
                users.add(neighbour.describe(found.application))
        # Without the published tree, only the declarations show who uses the namespace.
        if neighbour.read_error:
            for address, name in neighbour.declared.applications.items():
                if neighbour.declared.releases[address].destination == namespace:
                    users.add(neighbour.describe(name))
    return sorted(users)


def _deleted_namespaces(files: TreeFiles, users: OtherUsers) -> list[Diagnostic]:
    # Include Namespaces that Argo CD deletes only after a person confirms: the teardown cannot finish without that.
    return [error.diagnostic for error in namespace_errors(files, NO_FILES, users, is_confirmed=True)]


def _deleted_applications(files: TreeFiles, neighbour: Neighbour) -> Iterator[Diagnostic]:
    for application in files.children:
        if application.cascades and application.file in neighbour.files.paths:
            yield Diagnostic(
                Code.APPLICATION_TAKEN,
                f"DeploymentTarget {neighbour.name} also has Application {application}, so deleting it can delete "
                "that target's objects.",
                f"publish {ORPHAN_POLICY} in its ApplicationGroup, then tear down with --allow-incomplete",
            )


def _deleted_objects(files: TreeFiles, neighbour: Neighbour) -> Iterator[Diagnostic]:
    shared = (key for key in files.objects if key in neighbour.files.objects and key.defined_namespace is None)
    owners = {files.objects[key].path: files.objects[key].application for key in shared}
    lost = [
        str(manifest.identity)
        for path, manifest in files.manifests(owners).items()
        if is_deleted_with(owners[path], manifest) and not manifest.identity.is_generated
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
