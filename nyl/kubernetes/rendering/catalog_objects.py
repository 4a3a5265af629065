"""List all objects in the *catalog* of a DeploymentTarget: the Argo CD objects that deploy its manifests.

For a target whose group `platform` has the Release `web`, `catalog_objects` builds, in this order:

1. the AppProject of `platform`, if nyl manages it;
2. the Application `web`, with the Release's `applicationOverride`;
3. an Application for each generated Namespace that no Release owns;
4. the parent Application, which syncs the catalog itself.

An error in one object does not stop the others, so that the user sees all errors at once.
"""

from collections.abc import Callable, Collection, Iterator, Mapping
from functools import partial
from typing import Any

from nyl.core.codes import Code
from nyl.core.diagnostics import NylError, Problems
from nyl.git.config import shared_url
from nyl.git.project_remote import checked_remote_name, project_url
from nyl.kubernetes.catalog import applications
from nyl.kubernetes.catalog.app_projects import app_project
from nyl.kubernetes.catalog.applications import ApplicationNames
from nyl.kubernetes.catalog.namespaces import ManagedNamespace
from nyl.kubernetes.catalog.objects import CatalogContext, unique_objects
from nyl.kubernetes.catalog.options import with_matching_diff
from nyl.kubernetes.catalog.overrides import customized
from nyl.kubernetes.declared.group_releases import GroupRelease
from nyl.kubernetes.model.manifests import Manifest
from nyl.kubernetes.model.resources import ReleaseAddress, SyncDefaults
from nyl.kubernetes.rendering.previews import without_protection
from nyl.kubernetes.rendering.selection import TargetReleases

_Overrides = Mapping[ReleaseAddress, Mapping[str, Any]]
"""The `spec.applicationOverride` of each Release."""


def catalog_objects(
    selection: TargetReleases, overrides: _Overrides, managed: Collection[ManagedNamespace], problems: Problems
) -> list[Manifest]:
    """Build the catalog, and add any errors to `problems`. `managed` are the Namespaces that nyl generates."""
    try:
        context = _catalog_context(selection)
    except NylError as error:
        problems.add(error)
        return []
    manifests = []
    for build in _catalog_builders(selection, context, overrides, managed):
        try:
            manifest = build()
        except NylError as error:
            problems.add(error)
            continue
        if manifest is not None:
            # Argo CD must be able to delete a preview's objects without a confirmation.
            is_preview = bool(context.target.copy_of)
            manifests.append(without_protection(manifest) if is_preview else manifest)
    objects, conflicts = unique_objects(manifests)
    for conflict in conflicts:
        problems.add(conflict)
    return objects


def _catalog_builders(
    selection: TargetReleases, context: CatalogContext, overrides: _Overrides, managed: Collection[ManagedNamespace]
) -> Iterator[Callable[[], Manifest | None]]:
    """Yield a function that builds each catalog object, so that the caller can continue after one of them raises."""
    names = ApplicationNames(selection.target.context)
    for group in selection.groups.values():
        yield partial(app_project, context, group)
    for address, release in selection.releases.items():
        yield partial(_release_application, context, names, release, overrides[address])
    for namespace in managed:
        if namespace.owner is None:
            yield partial(applications.namespace_application, context, namespace.group, namespace.name)
    yield partial(applications.catalog_application, context)


def _release_application(
    context: CatalogContext, names: ApplicationNames, release: GroupRelease, override: Mapping[str, Any]
) -> Manifest:
    group = release.group
    document = release.document
    manifest = applications.application(context, group, document, names.of(group, document), release.destination or "")
    manifest = customized(manifest, override, group, document.location)
    # Server-side apply needs matching compare options. They come last, because they depend on the override.
    return with_matching_diff(manifest) if group.sync_defaults is SyncDefaults.SERVER_SIDE else manifest


def _catalog_context(selection: TargetReleases) -> CatalogContext:
    """Build the catalog context. Raises NYL-REPOSITORY-UNKNOWN if the publication has no URL."""
    target = selection.target
    declarations = selection.session.declarations
    return CatalogContext(
        target=target.target,
        cluster=target.cluster,
        argocd=target.argocd,
        argocd_cluster=declarations.clusters[target.argocd_cluster],
        repository=_repository_url(selection),
        values=target.values,
        projects=declarations.projects,
    )


def _repository_url(selection: TargetReleases) -> str:
    """Return the URL from which Argo CD reads the manifests: the target's repository, or else the project's."""
    publication = selection.target.target.publication
    if publication.repository is not None:
        return publication.repository.url
    origin_url = project_url(selection.session.repository)
    if origin_url is not None:
        return shared_url(origin_url)
    checked_remote_name(selection.session.repository)  # raises its own error if the remote is ambiguous
    location = selection.target.target.location
    raise NylError(
        Code.REPOSITORY_UNKNOWN,
        f"{location}: cannot determine the repository URL for Argo CD: DeploymentTarget {selection.target.name} "
        "publishes to the project's repository, which has no remote.",
        "set `spec.publication.repositoryRef` to a GitRepository, or run `git remote add origin <url>`",
        location=location,
    )
