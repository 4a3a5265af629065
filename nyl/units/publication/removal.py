"""Watch the cluster during a teardown, until Argo CD has deleted a unit's Applications.

A teardown removes the Applications from the unit's "tree", its directory of manifests on a branch. The "catalog", their
parent Application in the app-of-apps pattern, then prunes them. In a preview, an ApplicationSet does that instead.

In the wrong cluster, the Applications would appear to be deleted already. A teardown therefore calls `check_cluster`
first, and then `await_removal`. The teardown of a preview needs only `await_preview_removal`.

`kubectl.cluster` is the kubeconfig context. `kubectl.context` is the unit's `ExecutionContext`, which shows progress.
"""

from collections.abc import Collection, Iterable, Sequence

from nyl.kubernetes.publication.applications import TreeApplication
from nyl.units.context import show_progress
from nyl.units.publication.application_set import ApplicationSet
from nyl.units.publication.deletion_obstacles import deletion_obstacles
from nyl.units.publication.kubectl import ClusterClient, QueryFailed, QueryTooWide, polls
from nyl.units.publication.live import LiveApplication
from nyl.units.publication.waiting import ClusterObservation, describe_applications


def check_cluster(kubectl: ClusterClient, applications: Sequence[TreeApplication]) -> str:
    """Check that kubectl reaches the cluster that deploys the tree. Return the problem, or '' if there is none.

    It is the right cluster if the catalog, or else any other Application, exists there with its published source.
    """
    catalog = [application for application in applications if application.is_catalog]
    children = [application for application in applications if not application.is_catalog]
    problems = []
    for group in filter(None, (catalog, children)):
        sources = {str(application): application.source for application in group}
        try:
            if any(live.source == sources[name] for name, live in kubectl.read(sources).items()):
                return ""
            problems.append(f"context {kubectl.cluster} has no Application {group[0]} that syncs {group[0].source}")
        except QueryFailed as error:
            problems.append(str(error))
    return problems[0] if problems else "the branch no longer contains the tree's Applications"


def await_removal(
    kubectl: ClusterClient, applications: Collection[str], catalog: TreeApplication | None, until: float
) -> tuple[tuple[str, ...], ClusterObservation]:
    """Poll until the Applications are deleted, a query fails, or `time.monotonic()` reaches `until`.

    Return the awaited names, which are `applications` and any other children of the catalog, and the last observation.
    """
    awaited = dict.fromkeys(applications)
    shown = set[str]()
    for _ in polls(kubectl.context, until):
        try:
            status = _remaining(kubectl, awaited, catalog)
        except QueryFailed as error:
            if isinstance(error, QueryTooWide) and catalog and awaited:  # forbidden or too large with the catalog
                return _await_without_catalog(kubectl, awaited, catalog, until)
            return tuple(awaited), ClusterObservation(problem=str(error))
        awaited |= dict.fromkeys(status.left)
        if not status.left:
            break
        is_first_poll = not shown
        if status.has_catalog and is_first_poll:
            kubectl.refresh([str(catalog)])  # Make Argo CD read the branch now.
        _show_new_lines(kubectl, status, shown)
    return tuple(awaited), status


def await_preview_removal(
    application_set: ApplicationSet, applications: Collection[str], until: float
) -> tuple[tuple[str, ...], ClusterObservation]:
    """Like `await_removal`, for the Applications that an ApplicationSet created.

    Refreshing the ApplicationSet fails in a cluster that lacks it. That detects the wrong cluster, even if the preview
    has no Application.
    """
    awaited = dict.fromkeys(applications)
    shown = set[str]()
    is_deleting = False
    for _ in polls(application_set.kubectl.context, until):
        try:
            # Argo CD can drop a refresh request, so repeat it until all deletions have started.
            if not is_deleting:
                application_set.refresh()
            live = application_set.applications(awaited)
            # A running hook would block its Application's deletion. Without `revisions`, other syncs keep running.
            application_set.stop_obsolete_syncs(live, revisions={})
        except QueryFailed as error:
            return tuple(awaited), ClusterObservation(problem=str(error))
        status = ClusterObservation(tuple(sorted(live)), obstacles=_obstacles(live.values()), has_application_set=True)
        awaited |= dict.fromkeys(status.left)
        if not status.left:
            break
        is_deleting = all(each.metadata.deletion_timestamp for each in live.values())
        _show_new_lines(application_set.kubectl, status, shown)
    return tuple(awaited), status


def _remaining(
    kubectl: ClusterClient, applications: Collection[str], catalog: TreeApplication | None
) -> ClusterObservation:
    """Find which Applications remain: those of `applications` that exist, and the catalog's children.

    The children include Applications whose earlier removal is stuck, and those that the catalog may still create from
    an old commit. Raises QueryFailed.
    """
    live = kubectl.read(applications, str(catalog) if catalog else "")
    names = set(live.keys() & applications)
    watched = []
    live_catalog = live.get(str(catalog))
    has_catalog = False
    if catalog and live_catalog and live_catalog.source == catalog.source:
        has_catalog = True
        names.update(live_catalog.children)
        watched.append(live_catalog)
    left = sorted(names)
    watched.extend(live[name] for name in left if name in live)
    return ClusterObservation(tuple(left), obstacles=_obstacles(watched), has_catalog=has_catalog)


def _obstacles(applications: Iterable[LiveApplication]) -> tuple[str, ...]:
    found = (obstacle for application in applications for obstacle in deletion_obstacles(application))
    return tuple(f"{obstacle.problem}: {obstacle.fix}" for obstacle in found)


def _show_new_lines(kubectl: ClusterClient, status: ClusterObservation, shown: set[str]) -> None:
    for line in (f"Waiting for Argo CD to remove {describe_applications(status.left)}", *status.obstacles):
        if line not in shown:
            shown.add(line)
            show_progress(kubectl.context, line)


def _await_without_catalog(
    kubectl: ClusterClient, applications: Collection[str], catalog: TreeApplication, until: float
) -> tuple[tuple[str, ...], ClusterObservation]:
    """Wait without reading the catalog, because kubectl's RBAC role may cover only the other Applications."""
    awaited, status = await_removal(kubectl, applications, None, until)
    if not status.problem:
        kubectl.context.warn(
            f"Cannot read Application {catalog}, so the teardown does not wait for earlier removals.",
            f"grant `get` on `applications.argoproj.io` in the namespace {catalog.namespace}",
        )
    return awaited, status
