"""Find out what the other DeploymentTargets ("targets") of a cluster deploy.

If `staging` and `prod` share a cluster or an Argo CD, they are "neighbours". Before `staging` is published,
`find_neighbours` yields a `Neighbour` for `prod`, with two views of it:

* `files` is its published "tree" of manifests: the objects that it deploys now.
* `declared` renders it from the current source: the objects that it will deploy.

Both are read on demand. An error leaves that view empty, so that a broken `prod` does not stop `staging`.
"""

from collections.abc import Callable, Iterator, Mapping
from contextlib import suppress
from dataclasses import dataclass
from functools import cached_property

from msgspec import Struct

from nyl.core.diagnostics import NylError
from nyl.git.history import is_ancestor
from nyl.kubernetes.catalog.applications import ApplicationNames, catalog_name
from nyl.kubernetes.declared.cluster_routes import ClusterRoute, SharedContext, is_same_cluster, routed_targets
from nyl.kubernetes.declared.declarations import Declarations
from nyl.kubernetes.declared.group_releases import GroupRelease
from nyl.kubernetes.declared.session import RenderSession
from nyl.kubernetes.declared.targets import EffectiveTarget
from nyl.kubernetes.inputs.reading import InputSource
from nyl.kubernetes.inputs.resolution import ResolvedInputs
from nyl.kubernetes.inputs.sources import UNKNOWN
from nyl.kubernetes.model.index import Index
from nyl.kubernetes.model.layout import ObjectKey, RenderedRelease, object_keys
from nyl.kubernetes.model.resources import Cluster, Publication, ReleaseAddress
from nyl.kubernetes.model.tree import FileFacts
from nyl.kubernetes.publication.applications import TreeFiles
from nyl.kubernetes.publication.branch import PublishedFolder
from nyl.kubernetes.rendering.compiler import CompiledReleases
from nyl.kubernetes.rendering.selection import TargetReleases, release_jobs, select_releases

OpenPublication = Callable[[Publication], PublishedFolder]
NO_FILES = TreeFiles((), lambda paths: {}, "")
_FROM_UNITS = (InputSource.UNIT, InputSource.PROMOTION)


class DeclaredObject(Struct, frozen=True):
    """An object that a Release renders."""

    release: GroupRelease
    facts: FileFacts


@dataclass(frozen=True)
class DeclaredTarget:
    """A target as the source declares it. Parts that cannot be read or rendered are left out instead of raising."""

    target: EffectiveTarget
    open_session: Callable[[], RenderSession]
    open_publication: OpenPublication

    @cached_property
    def selection(self) -> TargetReleases | None:
        """The groups and Releases, or None if they are invalid or unavailable."""
        try:
            selection = select_releases(self.open_session(), self.target.target)
        except NylError:
            return None
        return None if selection.missing_sources else selection

    @property
    def is_readable(self) -> bool:
        """Whether the groups and Releases are known."""
        return self.selection is not None

    @cached_property
    def applications(self) -> Mapping[ReleaseAddress, str]:
        """The `namespace/name` of each Release's Application."""
        names = ApplicationNames(self.target.context)
        applications = {}
        for address, release in self.releases.items():
            namespace = release.group.application_namespace or self.target.argocd.namespace
            with suppress(NylError):
                applications[address] = f"{namespace}/{names.of(release.group, release.document)}"
        return applications

    @cached_property
    def application_names(self) -> frozenset[str]:
        """The `namespace/name` of every Application, including the parent ("catalog") that syncs the others."""
        catalog = catalog_name(self.target.target, self.target.argocd)
        catalogs = [f"{self.target.argocd.namespace}/{catalog}"] if catalog else []
        return frozenset((*self.applications.values(), *catalogs))

    @property
    def releases(self) -> Mapping[ReleaseAddress, GroupRelease]:
        """The Releases, if they are known."""
        return self.selection.releases if self.selection else {}

    @cached_property
    def objects(self) -> Mapping[ObjectKey, DeclaredObject]:
        """The objects of the Releases that can be rendered."""
        # `object_keys` identifies each file's object from its path and namespace, and keeps the keys `(address, path)`.
        paths_and_namespaces = {
            (address, path): (path, self.releases[address].destination or "")
            for address, release in self._rendered.items()
            for path in release.files
        }
        return {
            key: DeclaredObject(self.releases[address], self._rendered[address].files[path])
            for (address, path), key in object_keys(paths_and_namespaces).items()
        }

    @cached_property
    def unrendered(self) -> list[GroupRelease]:
        """The Releases whose objects are unknown, because they are broken or need a unit's output."""
        return [release for address, release in self.releases.items() if address not in self._rendered]

    @property
    def errors(self) -> list[NylError]:
        """The errors of the Releases that are broken."""
        return [result for result in self._results.values() if isinstance(result, NylError)]

    @cached_property
    def _rendered(self) -> Mapping[ReleaseAddress, RenderedRelease]:
        return {address: result for address, result in self._results.items() if isinstance(result, RenderedRelease)}

    @cached_property
    def _results(self) -> Mapping[ReleaseAddress, RenderedRelease | NylError]:
        if self.selection is None:
            return {}
        try:
            # `UNKNOWN` leaves the values from units and promotions unresolved.
            inputs = self.selection.inputs(lambda: self.open_publication(self.target.target.publication), UNKNOWN)
        except NylError:
            inputs = ResolvedInputs({}, {})
        jobs = release_jobs(self.selection, inputs)
        jobs = {address: job for address, job in jobs.items() if _are_inputs_known(self.releases[address], inputs)}
        with suppress(NylError):
            return CompiledReleases(self.selection.session, jobs).releases
        # One broken Release fails the whole batch, so render them separately to get the others.
        results: dict[ReleaseAddress, RenderedRelease | NylError] = {}
        for address, job in jobs.items():
            try:
                results |= CompiledReleases(self.selection.session, {address: job}).releases
            except NylError as error:
                results[address] = error
        return results


class _Published(Struct, frozen=True):
    files: TreeFiles = NO_FILES
    source_commit: str | None = None
    error: NylError | None = None


@dataclass(frozen=True)
class Neighbour:
    """A target that shares the cluster, the Argo CD, or both."""

    declared: DeclaredTarget
    declarations: Declarations
    shares_cluster: bool
    shares_argocd: bool
    cluster_assumption: SharedContext | None
    """Set if `shares_cluster` is only assumed, because two Clusters have the same kubeconfig context name."""
    argocd_assumption: SharedContext | None
    """The same for `shares_argocd`."""

    @property
    def name(self) -> str:
        """The target's name."""
        return self.declared.target.name

    @property
    def files(self) -> TreeFiles:
        """The published tree. It is empty if it does not exist or cannot be read."""
        return self._published.files

    @property
    def read_error(self) -> NylError | None:
        """The reason why the published tree cannot be read, if any."""
        return self._published.error

    @cached_property
    def is_ahead(self) -> bool:
        """Whether the neighbour was published from the current source commit or a later one, as during a rollback.

        `declared` is then no newer than `files`, so it does not show what the neighbour will deploy next.
        """
        session = self.declared.open_session()
        published = self._published.source_commit
        if session.commit is None or published is None:
            return False
        return is_ancestor(session.repository, session.commit, [published])

    def describe(self, application: object) -> str:
        """Describe one of the neighbour's Applications."""
        return f"{application} of DeploymentTarget {self.name}"

    @cached_property
    def _published(self) -> _Published:
        effective = self.declared.target
        try:
            folder = self.declared.open_publication(effective.target.publication)
            index = folder.index
        except NylError as error:
            return _Published(error=error)
        if index is None or index.target != self.name:
            return _Published()
        if was_for_another_cluster(index, effective.cluster, self.declarations):
            return _Published()
        return _Published(TreeFiles.published(folder), index.commit)


def find_neighbours(
    name: str,
    route: ClusterRoute,
    declarations: Declarations,
    open_session: Callable[[], RenderSession],
    open_publication: OpenPublication,
) -> Iterator[Neighbour]:
    """Yield the neighbours of the target `name`, without reading or rendering them.

    `route` has that target's cluster and the cluster of its Argo CD.
    """
    for other, other_route in routed_targets(declarations):
        shares_cluster = route.shares_cluster(other_route)
        shares_argocd = route.shares_argocd(other_route)
        if other.name != name and (shares_cluster or shares_argocd):
            declared = DeclaredTarget(other, open_session, open_publication)
            assumptions = route.cluster_assumption(other_route), route.argocd_assumption(other_route)
            yield Neighbour(declared, declarations, shares_cluster, shares_argocd, *assumptions)


def was_for_another_cluster(index: Index, cluster: Cluster, declarations: Declarations) -> bool:
    """Check whether the tree with this index was published before its target moved to `cluster`."""
    former = declarations.clusters.get(index.cluster)
    return former is not None and not is_same_cluster(former, cluster)


def _are_inputs_known(release: GroupRelease, inputs: ResolvedInputs) -> bool:
    effective = inputs.effective.get(release.address, {})
    return all(name in effective and effective[name].source not in _FROM_UNITS for name in release.document.inputs)
