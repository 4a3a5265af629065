"""Decide whether Argo CD has rolled out a published tree. Pure.

A "tree" is the directory of manifests that nyl has pushed to a branch. It has one Argo CD Application per Release, and
usually a "catalog": the parent Application that creates and prunes these children (the app-of-apps pattern).

`judge_rollout` compares the tree's Applications with those in the cluster. Previews use `judge_preview`, because an
ApplicationSet creates their Applications. Both return a "finding" (an `UnhealthyApplication`) for each problem, such as
"Application argocd/web is Degraded". `_judge` lists the checks that each Application must pass.

An object that was removed from the tree but is kept on purpose, as with `Prune=false`, does not cause a finding.
"""

from collections.abc import Collection, Mapping, Sequence
from enum import IntEnum

from msgspec import Struct

from nyl.core.structs import replace
from nyl.core.text import enumerated
from nyl.kubernetes.publication.applications import BOOTSTRAP_COMMAND, TreeApplication, orphaning_command
from nyl.units.publication.deletion_obstacles import deletion_obstacles
from nyl.units.publication.live import LiveApplication, Obstacle, Resource, is_commit, one_line

_MAX_LISTED = 3
_CHECK_APPLICATION_SET = "check that the previews' ApplicationSet uses this repository, branch and destination"
_REJECTED_DRY_RUN = "error running server side apply in dryrun mode"


class State(IntEnum):
    """The state of an Application's rollout, from least to most severe. A tree has the most severe state in it."""

    HEALTHY = 0
    BLOCKED = 1
    """Argo CD continues only after a person acts."""
    WAITING = 2
    """Argo CD has not started the rollout, or has paused it."""
    UNKNOWN = 3
    """No recent status describes the destination."""
    PROGRESSING = 4
    UNSYNCED = 5
    """Argo CD cannot apply the tree at present."""
    DEGRADED = 6
    FAILED = 7
    """A sync of the tree failed, and Argo CD does not repeat it."""

    @property
    def is_awaited(self) -> bool:
        """Whether the rollout may still become healthy without a person."""
        return State.BLOCKED < self < State.FAILED

    @property
    def fails_at_timeout(self) -> bool:
        """Whether the attestation fails at a timeout, because Argo CD has tried the rollout. If not, it is pending."""
        return self >= State.PROGRESSING


class UnhealthyApplication(Struct, frozen=True):
    """A finding: why an Application is not healthy. `PodInspector` later adds the problems of its Pods."""

    application: str
    state: State
    obstacle: Obstacle
    suspects: tuple[Resource, ...] = ()
    """The objects that may be unhealthy, if the obstacle is the Application's health or a sync that waits for them."""
    command: str = ""
    """The kubectl command that shows more, if the obstacle includes a Pod's problem."""
    is_undecided: bool = False
    """Whether a container has crashed, and has neither recovered nor entered a crash loop yet."""
    is_retrying: bool = False
    """Whether a hook has failed, and Argo CD is about to delete its Pods for another attempt."""


class Rollout(Struct, frozen=True):
    """The findings about a tree, the most severe first."""

    findings: tuple[UnhealthyApplication, ...] = ()
    healthy: tuple[str, ...] = ()
    """The Applications that Argo CD reports as healthy."""

    @property
    def state(self) -> State:
        """The state of the whole tree."""
        return self.findings[0].state if self.findings else State.HEALTHY


class ClusterSnapshot(Struct, frozen=True):
    """The cluster's Applications, and additional facts about them, all keyed by `<namespace>/<name>`."""

    live: Mapping[str, LiveApplication]
    revisions: Mapping[str, Collection[str]]
    """The commits that count as the published tree for an Application, because its directory is identical in them."""
    stale: Collection[str] = ()


def judge_rollout(published: Sequence[TreeApplication], seen: ClusterSnapshot) -> Rollout:
    """Compare a tree's Applications with the cluster's."""
    if absent := _absent_tree(published, seen.live):
        return Rollout((absent,))
    catalog_findings = _judge_all([each for each in published if each.is_catalog], seen)
    judged = published
    if catalog_findings:
        # Skip the children that the catalog has yet to create or update. The catalog's finding explains them.
        judged = [each for each in published if each.is_catalog or _is_applied(each, seen.live)]
    child_findings = _judge_all([each for each in judged if not each.is_catalog], seen)
    if child_findings:
        # With a custom health check and sync waves, the catalog's sync waits for its children. Lower the catalog's
        # state, so that the children's states decide the result.
        catalog_findings = [
            replace(each, state=State.WAITING) if each.state is State.PROGRESSING else each for each in catalog_findings
        ]
    findings = sorted((*catalog_findings, *child_findings), key=lambda finding: -finding.state)
    return Rollout(tuple(findings), _without_findings(judged, findings))


def judge_preview(published: Sequence[TreeApplication], seen: ClusterSnapshot) -> Rollout:
    """Compare a preview's Applications with those that its ApplicationSet has created so far."""
    findings = _judge_all(published, seen, _CHECK_APPLICATION_SET)
    healthy = _without_findings(published, findings)
    no_longer_published = seen.live.keys() - set(map(str, published))
    for name in sorted(no_longer_published):
        fix = f"find the remaining objects with `argocd app get {name}`"
        findings.append(_finding(seen.live[name], State.PROGRESSING, "has not been deleted yet", fix=fix))
    return Rollout(tuple(sorted(findings, key=lambda finding: -finding.state)), healthy)


def _without_findings(judged: Sequence[TreeApplication], findings: Sequence[UnhealthyApplication]) -> tuple[str, ...]:
    unhealthy = {finding.application for finding in findings}
    return tuple(name for name in map(str, judged) if name not in unhealthy)


def _absent_tree(
    published: Sequence[TreeApplication], live: Mapping[str, LiveApplication]
) -> UnhealthyApplication | None:
    """Report a cluster that does not deploy the tree: it lacks the catalog or, if there is none, every Application."""
    roots = [application for application in published if application.is_catalog] or published
    if not roots or any(str(root) in live and live[str(root)].source == root.source for root in roots):
        return None
    root = roots[0]
    prefix = root.source.path.removesuffix(root.directory)
    problem = f"the cluster has no Application {root} that syncs {root.source}"
    fix = f"check `live.context`, or check out {root.source.branch} and run `{BOOTSTRAP_COMMAND} {prefix}{root.file}`"
    return UnhealthyApplication(str(root), State.BLOCKED, Obstacle(problem, fix))


def _is_applied(published: TreeApplication, cluster: Mapping[str, LiveApplication]) -> bool:
    """Return whether an Application exists with the published source and destination."""
    live = cluster.get(str(published))
    return live is not None and live.source == published.source and published.cluster in live.destination


def _judge_all(
    published: Sequence[TreeApplication], seen: ClusterSnapshot, fix_if_absent: str = ""
) -> list[UnhealthyApplication]:
    return [finding for application in published for finding in _judge(application, seen, fix_if_absent)]


def _judge(published: TreeApplication, seen: ClusterSnapshot, fix_if_absent: str) -> list[UnhealthyApplication]:
    """Check an Application's existence, status, deletions, last sync and health. Stop at the first check that fails."""
    name = str(published)
    if not _is_applied(published, seen.live):
        problem = f"the cluster has no Application {name} that syncs {published.source} to {published.cluster}"
        return [UnhealthyApplication(name, State.WAITING, Obstacle(problem, fix_if_absent))]
    live = seen.live[name]
    revisions = seen.revisions.get(name, ())
    if live.metadata.deletion_timestamp is not None:
        return [_judge_unwanted_deletion(live)]
    if finding := _judge_status(published, live, revisions, is_stale=name in seen.stale):
        return [finding]
    removed = _removed_children(live, seen.live) if published.is_catalog else []
    if obstacles := [obstacle for each in (live, *removed) for obstacle in deletion_obstacles(each)]:
        return [UnhealthyApplication(name, State.BLOCKED, obstacle) for obstacle in obstacles]
    finding = _judge_operation(live, revisions) or _judge_sync(live, revisions, is_catalog=published.is_catalog)
    if finding is None:
        # A custom health check gives the catalog the health of its children, which are judged separately.
        finding = _judge_removals(live, removed) if published.is_catalog else _judge_health(live)
    return [finding] if finding else []


def _judge_status(
    published: TreeApplication, live: LiveApplication, revisions: Collection[str], *, is_stale: bool
) -> UnhealthyApplication | None:
    """Require a recent comparison of the published tree with its destination."""
    sync = live.status.sync
    reach = f"check with `argocd cluster list` that Argo CD can reach {published.cluster}"
    correct = "publish a correction, or fix the cause in Argo CD"
    if live.is_unreachable:
        return _finding(live, State.UNKNOWN, "cannot reach its destination", live.errors, reach)
    if live.is_invalid:  # Argo CD does not compare such an Application, so the rest of its status is old.
        return _finding(live, State.UNSYNCED, "is invalid", live.errors, correct)
    if live.status.reconciled_at is None:
        return _finding(live, State.WAITING, "has no status yet")
    if published.cluster not in live.compared_destination:
        return _finding(live, State.UNKNOWN, f"has no status for {published.cluster} yet", fix=reach)
    if is_stale:
        fix = (
            "check that Argo CD's application controller is running. If it is, grant `patch` on Applications or `get` "
            "on the ConfigMap `argocd-cm`"
        )
        return _finding(live, State.UNKNOWN, f"has no status newer than {live.status.reconciled_at}", fix=fix)
    # If Argo CD cannot read the branch, it reports the branch's name as the revision.
    failed_to_read = sync.status == "Unknown" and not is_commit(sync.revision)
    has_tried_tree = sync.revision in revisions or failed_to_read
    if not live.is_compared or not has_tried_tree:
        return _finding(live, State.WAITING, "has not read the published tree yet")
    if sync.status == "Unknown":
        fix = _dry_run_fix(live) if _REJECTED_DRY_RUN in live.errors else correct
        return _finding(live, State.UNSYNCED, "cannot be compared with the cluster", live.errors, fix)
    return None


def _dry_run_fix(live: LiveApplication) -> str:
    # A dry run neither replaces objects nor applies CRDs first, so it also rejects manifests that a sync can apply.
    return (
        f"publish a correction or, if the manifest is valid, run `argocd app sync {live}`. If that sync fails too, "
        "publish the object with the annotation `argocd.argoproj.io/sync-options: Replace=true` and sync again"
    )


def _judge_operation(live: LiveApplication, revisions: Collection[str]) -> UnhealthyApplication | None:
    """Require that no sync is running, and that the last one did not fail for the published tree."""
    last = live.status.operation_state
    if live.is_syncing:
        if last.is_running and is_commit(last.revision) and last.revision not in revisions:
            summary = f"is still syncing another tree, from commit {last.revision[:7]}"
            fix = f"stop that sync with `argocd app terminate-op {live}`"
            return _finding(live, State.UNSYNCED, summary, last.message, fix)
        state = State.WAITING if live.status.health.status == "Suspended" else State.PROGRESSING
        fix = f"find the cause with `argocd app get {live}`, or increase the unit's `timeout`"
        finding = _finding(live, state, "is syncing", last.details, fix)
        if not last.is_running:  # Until a requested sync starts, the status describes the previous one.
            return finding
        return replace(finding, suspects=last.unfinished, is_retrying=last.has_failed_hook)
    if last.has_failed and last.revision in revisions:
        fix = f"publish a correction, or fix the cause and run `argocd app sync {live}`"
        return replace(_finding(live, State.FAILED, "failed to sync", last.details, fix), suspects=last.unfinished)
    return None


def _judge_sync(live: LiveApplication, revisions: Collection[str], *, is_catalog: bool) -> UnhealthyApplication | None:
    """Require that the published objects are live, and that Argo CD has nothing left to do."""
    status = live.status
    automation = live.automation
    last = status.operation_state
    was_synced = live.synced_revision in revisions
    never_prunes = automation is not None and "prune" not in automation

    # "Leftovers" are objects that were removed from the tree, and are still in the cluster.
    out_of_sync = [resource for resource in status.resources if resource.status == "OutOfSync"]
    leftovers = [resource for resource in out_of_sync if resource.requires_pruning]
    only_leftovers_differ = bool(leftovers) and leftovers == out_of_sync
    # A leftover is kept on purpose if it has survived a sync, or if the sync policy never prunes. The catalog is
    # stricter, because a leftover Application keeps its workloads running: a sync with pruning must have skipped it.
    survived_pruning = was_synced and last.operation.sync.prune
    accepts_leftovers = survived_pruning if is_catalog else (was_synced or never_prunes)

    prune_option = " --prune" if leftovers and not accepts_leftovers else ""
    fix = f"sync it manually with `argocd app sync {live}{prune_option}`"
    if status.sync.status == "Synced" or (only_leftovers_differ and accepts_leftovers):
        if last.has_failed and not was_synced:
            # Argo CD does not compare hooks, so publishing a correction to a failed hook starts no sync.
            summary = "failed to sync an older tree, and Argo CD will not start another sync"
            return _finding(live, State.BLOCKED, summary, fix=fix)
        return None

    if accepts_leftovers:
        out_of_sync = [resource for resource in out_of_sync if not resource.requires_pruning]
    names = enumerated(out_of_sync, _MAX_LISTED)
    if automation is None:
        return _finding(live, State.BLOCKED, "is OutOfSync and has no automated sync", names, fix)
    # An automated sync prunes all of an Application's objects only with `allowEmpty`.
    needs_allow_empty = len(leftovers) == len(status.resources) and "allowEmpty" not in automation
    if only_leftovers_differ and (never_prunes or needs_allow_empty):
        return _finding(live, State.BLOCKED, "does not prune these objects automatically", names, fix)
    if was_synced and "selfHeal" in automation:
        fix = f"run `argocd app diff {live}`, and correct the difference or add it to `ignoreDifferences`"
        return _finding(live, State.UNSYNCED, "is OutOfSync after its sync", names, fix)
    return _finding(live, State.WAITING, "is OutOfSync, and Argo CD has not started a sync", names, fix)


def _judge_health(live: LiveApplication) -> UnhealthyApplication | None:
    """Require healthy objects. By default, Argo CD 3 omits each object's health, so all of them become suspects."""
    health = live.status.health
    objects = [each for each in live.status.resources if not each.hook]
    unhealthy = [each for each in objects if each.health and each.health.status != "Healthy"]
    unhealthy_in_tree = [each for each in unhealthy if not each.requires_pruning]
    only_leftovers_are_unhealthy = unhealthy and not unhealthy_in_tree
    if health.status == "Healthy" or only_leftovers_are_unhealthy:
        return None
    state = {"Degraded": State.DEGRADED, "Suspended": State.WAITING}.get(health.status, State.PROGRESSING)
    finding = _finding(live, state, f"is {health.status}", health.message)
    return replace(finding, suspects=tuple(unhealthy_in_tree or objects))


def _judge_removals(catalog: LiveApplication, removed: Sequence[LiveApplication]) -> UnhealthyApplication | None:
    """Require that the Applications that the catalog pruned are deleted."""
    deleting = [each for each in removed if each.metadata.deletion_timestamp is not None]
    if not deleting:
        return None
    fix = f"find the remaining objects with `argocd app get {deleting[0]}`"
    return _finding(catalog, State.PROGRESSING, "is still deleting", enumerated(deleting, _MAX_LISTED), fix)


def _judge_unwanted_deletion(live: LiveApplication) -> UnhealthyApplication:
    """Judge an Application that is being deleted although the tree contains it."""
    summary = "is published, but is still being deleted"
    if not any(deletion_obstacles(live)):
        return _finding(live, State.WAITING, summary)
    # Do not suggest confirming the deletion. That would also delete the volumes of a Release that is still wanted.
    command = orphaning_command(live.metadata.namespace, live.metadata.name)
    fix = f"delete only the Application and keep its objects with `{command}`"
    return _finding(live, State.BLOCKED, summary, fix=fix)


def _removed_children(catalog: LiveApplication, cluster: Mapping[str, LiveApplication]) -> list[LiveApplication]:
    """Return the catalog's children that were removed from the tree, and are still in the cluster."""
    to_prune = {f"{each.namespace}/{each.name}" for each in catalog.status.resources if each.requires_pruning}
    return [cluster[name] for name in catalog.children if name in to_prune and name in cluster]


def _finding(
    live: LiveApplication, state: State, summary: str, details: str = "", fix: str = ""
) -> UnhealthyApplication:
    problem = f"Application {live} {summary}" + (f": {one_line(details)}" if details else "")
    return UnhealthyApplication(str(live), state, Obstacle(problem, fix))
