"""Decide whether Argo CD has rolled out a published tree. Pure."""

from collections.abc import Collection, Iterator, Mapping, Sequence
from enum import IntEnum

from msgspec import Struct

from nyl.core.text import enumerated
from nyl.kubernetes.publication.applications import BOOTSTRAP_COMMAND, TreeApplication, orphaning_command
from nyl.units.publication.live import REFRESH, LiveApplication, Obstacle, deletion_obstacles, one_line

_MAX_LISTED = 3


class State(IntEnum):
    """The state of a rollout. That of a tree is the highest among its Applications."""

    HEALTHY = 0
    PROGRESSING = 1
    BLOCKED = 2
    """Argo CD continues only after a person acts."""
    FAILED = 3


class Finding(Struct, frozen=True):
    """An Application that is not healthy."""

    application: str
    state: State
    obstacle: Obstacle


class Rollout(Struct, frozen=True):
    """The findings about a tree, the most severe first."""

    findings: tuple[Finding, ...] = ()

    @property
    def state(self) -> State:
        """The state of the whole tree."""
        return self.findings[0].state if self.findings else State.HEALTHY


def judge_rollout(
    published: Sequence[TreeApplication], live: Mapping[str, LiveApplication], revisions: Mapping[str, Collection[str]]
) -> Rollout:
    """Compare a tree's Applications with the cluster's. The mappings are keyed by `<namespace>/<name>`.

    `revisions` contains the commits at which each Application's directory is the same as in the publication.
    """
    if absent := _absent_tree(published, live):
        return Rollout((absent,))

    def findings_of(application: TreeApplication, *, may_change: bool) -> Iterator[Finding]:
        name = str(application)
        for state, obstacle in _judge(application, live, revisions.get(name, ()), may_change=may_change):
            yield Finding(name, state, obstacle)

    findings = [found for each in published if each.is_catalog for found in findings_of(each, may_change=False)]
    is_catalog_syncing = bool(findings)
    for child in published:
        if not child.is_catalog:
            findings += findings_of(child, may_change=is_catalog_syncing)
    return Rollout(tuple(sorted(findings, key=lambda finding: -finding.state)))


def _absent_tree(published: Sequence[TreeApplication], live: Mapping[str, LiveApplication]) -> Finding | None:
    """Report a cluster that does not deploy the tree: it lacks the catalog or, if there is none, every Application."""
    roots = [application for application in published if application.is_catalog] or published
    if not roots or any(str(root) in live and live[str(root)].source == root.source for root in roots):
        return None
    root = roots[0]
    prefix = root.source.path.removesuffix(root.directory)
    problem = f"the cluster has no Application {root} that syncs {root.source}"
    fix = f"check `live.context`, or check out {root.source.branch} and run `{BOOTSTRAP_COMMAND} {prefix}{root.file}`"
    return Finding(str(root), State.BLOCKED, Obstacle(problem, fix))


def _judge(
    published: TreeApplication, cluster: Mapping[str, LiveApplication], revisions: Collection[str], *, may_change: bool
) -> list[tuple[State, Obstacle]]:
    """Return why an Application is not healthy. `may_change` means that the catalog may still update its spec."""
    live = cluster.get(str(published))
    if live is None:
        return [(State.PROGRESSING, Obstacle(f"Application {published} does not exist yet"))]
    if live.metadata.deletion_timestamp is not None:
        return [_restored(live)]
    if REFRESH in live.metadata.annotations:
        return [(State.PROGRESSING, Obstacle(f"Application {live} is being refreshed"))]
    is_compared = live.compared_source == published.source and live.status.sync.revision in revisions
    if not is_compared:
        return [(State.PROGRESSING, _described(live, "has not read the published tree yet"))]
    removed = [cluster[name] for name in _pruned_children(live) if name in cluster] if published.is_catalog else []
    if obstacles := [obstacle for each in (live, *removed) for obstacle in deletion_obstacles(each)]:
        return [(State.BLOCKED, obstacle) for obstacle in obstacles]
    if live.is_syncing:
        return [(State.PROGRESSING, _described(live, "is syncing", live.status.operation_state.message))]
    state, obstacle = _judge_current(live, revisions, is_catalog=published.is_catalog)
    if state is State.BLOCKED and may_change:
        return [(State.PROGRESSING, obstacle)]
    return [] if state is State.HEALTHY else [(state, obstacle)]


def _judge_current(live: LiveApplication, revisions: Collection[str], *, is_catalog: bool) -> tuple[State, Obstacle]:
    """Judge an Application whose status describes the published tree."""
    status, failed = live.status, live.failed_revision
    sync = f"`argocd app sync {live}`"
    if failed is not None and failed in revisions:
        obstacle = _described(live, "failed to sync", status.operation_state.message)
        return State.FAILED, Obstacle(obstacle.problem, f"publish a correction, or fix the cause and run {sync}")
    if status.sync.status == "OutOfSync":
        return _out_of_sync(live)
    if status.sync.status != "Synced":
        return State.PROGRESSING, _described(live, f"has the sync status {status.sync.status}")
    unhealthy = (each for each in status.resources if each.health.message and each.health.status != "Healthy")
    details = status.health.message or enumerated((f"{each}: {each.health.message}" for each in unhealthy), _MAX_LISTED)
    health = _described(live, f"is {status.health.status}", details)
    # A custom health check gives the catalog the health of its children, which may describe an older tree.
    if status.health.status == "Degraded" and not is_catalog:
        return State.FAILED, Obstacle(
            health.problem, f"find the failing object with `argocd app get {live}` and fix it"
        )
    if failed is not None:
        # Hooks are not compared, so a change to a hook starts no sync.
        problem = f"the last sync of Application {live} failed for an older tree, and Argo CD will not start another"
        return State.BLOCKED, Obstacle(problem, f"sync it manually with {sync}")
    return State.HEALTHY if status.health.status == "Healthy" else State.PROGRESSING, health


def _out_of_sync(live: LiveApplication) -> tuple[State, Obstacle]:
    differing = [resource for resource in live.status.resources if resource.status == "OutOfSync"]
    pruned = [resource for resource in differing if resource.requires_pruning]
    names, automation = enumerated(differing, _MAX_LISTED), live.automation
    fix = f"sync it manually with `argocd app sync {live}{' --prune' if pruned else ''}`"
    if automation is None:
        return State.BLOCKED, Obstacle(_described(live, "is OutOfSync and has no automated sync", names).problem, fix)
    if pruned and pruned == differing and "prune" not in automation:
        return State.BLOCKED, Obstacle(_described(live, "does not prune automatically", names).problem, fix)
    if pruned and len(pruned) == len(live.status.resources) and "allowEmpty" not in automation:
        return State.BLOCKED, Obstacle(_described(live, "does not prune its last objects", names).problem, fix)
    return State.PROGRESSING, _described(live, "is OutOfSync", names)


def _restored(live: LiveApplication) -> tuple[State, Obstacle]:
    """Judge an Application that is being deleted although the tree contains it."""
    problem = f"Application {live} is published, but is still being deleted"
    if not any(deletion_obstacles(live)):
        return State.PROGRESSING, Obstacle(problem)
    # Confirming the deletion would also delete the volumes of a Release that is declared.
    command = orphaning_command(live.metadata.namespace, live.metadata.name)
    return State.BLOCKED, Obstacle(problem, f"delete only the Application and keep its objects with `{command}`")


def _pruned_children(catalog: LiveApplication) -> list[str]:
    pruned = {f"{each.namespace}/{each.name}" for each in catalog.status.resources if each.requires_pruning}
    return [name for name in catalog.children if name in pruned]


def _described(live: LiveApplication, predicate: str, message: str = "") -> Obstacle:
    """Describe an Application with Argo CD's message, or else its error conditions."""
    errors = "; ".join(each.message for each in live.status.conditions if each.type.endswith("Error"))
    details = one_line(message or errors)
    return Obstacle(f"Application {live} {predicate}" + (f": {details}" if details else ""))
