"""Apply a Release's rendered objects to a cluster, and run its hooks, for `nyl apply`.

Objects are applied in four *phases*: Namespaces and CRDs, pre-hooks, ordinary objects, and post-hooks. Each phase is
divided into *waves* by Argo CD's `sync-wave` or Helm's `hook-weight` annotation.

A *task* is a hook that runs to completion: a Job, Pod or Workflow. The first matching row applies to an object:

    a hook with `generateName` (`is_generated`)                        created under a new name
    an existing task with an install hook, such as `pre-install`       skipped (`is_kept`), so that it runs only once
    any other task                                                     deleted if it exists, and applied to run it again
    any other object                                                   applied
"""

import time
from collections.abc import Callable, Collection, Sequence
from itertools import groupby

from msgspec import Struct

from nyl.core.clock import Backoff, attempts
from nyl.core.structs import replace
from nyl.kubernetes.direct.kubectl import KubectlVerb, Phase, task_succeeded
from nyl.kubernetes.direct.live_cluster import FIELD_MANAGER, ClusterError, ClusterObject, LiveCluster, declared_scopes
from nyl.kubernetes.model.manifests import ObjectIdentity

_CRD_TIMEOUT_SECONDS = 60


class Applier(Struct, frozen=True):
    """Applies a Release. `hook_timeout` is in seconds; without it, tasks are started but not awaited."""

    cluster: LiveCluster
    announce: Callable[[str], None]
    force_conflicts: bool = False
    hook_timeout: float | None = None

    def apply(self, objects: Sequence[ClusterObject]) -> None:
        """Apply the objects wave by wave. Raises ClusterError at the first wave that fails."""
        ordered = sorted(objects, key=lambda obj: obj.schedule)
        for (phase, _), members in groupby(ordered, key=lambda obj: (obj.schedule.phase, obj.schedule.wave)):
            self._apply_wave(list(members))
            if phase is Phase.DEFINITIONS:
                self._wait_for_definitions(objects)

    def _apply_wave(self, objects: Sequence[ClusterObject]) -> None:
        plain = [obj for obj in objects if not (obj.is_generated or obj.schedule.is_task)]
        self.cluster.submit(KubectlVerb.APPLY, plain, *(["--force-conflicts"] if self.force_conflicts else []))
        started = [(obj, self._create(obj)) for obj in objects if obj.is_generated or obj.schedule.is_task]
        tasks = {identity for obj, identity in started if obj.schedule.is_task}
        if self.hook_timeout is not None:
            self._wait_for_tasks(tasks, self.hook_timeout)

    def _create(self, hook: ClusterObject) -> ObjectIdentity:
        """Create a task or an object with `generateName`, and return its identity in the cluster."""
        cluster = self.cluster
        if hook.is_generated:
            (identity,) = cluster.query(KubectlVerb.CREATE, hook.content, f"--field-manager={FIELD_MANAGER}")
            cluster.output.append(f"{identity} created\n")
            return identity
        if hook.is_kept:
            cluster.output.append(f"{hook.identity} skipped: the install hook exists; delete it to run it again\n")
            return hook.identity
        if hook.live:
            deleted = cluster.kubectl.run(KubectlVerb.DELETE, hook.content, "--ignore-not-found", "--timeout=5m")
            cluster.output.append(cluster.check(deleted).stdout)
        # Without `live`, `submit` applies the new task as nyl, not as the field manager of the deleted one.
        cluster.submit(KubectlVerb.APPLY, [replace(hook, live=None)])
        return hook.identity

    def _wait_for_tasks(self, tasks: set[ObjectIdentity], seconds: float) -> None:
        def poll() -> list[str]:
            nonlocal tasks
            tasks = self._still_running(tasks)
            return [f"hook {task}" for task in tasks]

        self._wait(poll, seconds)

    def _still_running(self, tasks: set[ObjectIdentity]) -> set[ObjectIdentity]:
        """Return the tasks that have not finished. Raises ClusterError if one has failed or was deleted."""
        live = self.cluster.get(tasks)
        for task in sorted(tasks):
            if task not in live:
                raise ClusterError(f"hook {task} was deleted before its result could be read")
            if task_succeeded(live[task]) is False:
                raise ClusterError(
                    f"hook {task} failed; see `kubectl logs -n {task.namespace} {task.kind}/{task.name}`"
                )
        return {task for task in tasks if task_succeeded(live[task]) is None}

    def _wait_for_definitions(self, objects: Sequence[ClusterObject]) -> None:
        """Wait until the cluster serves each kind that the Release both defines with a CRD and uses."""
        needed = declared_scopes(obj.manifest for obj in objects).keys() & {obj.kind for obj in objects}
        if needed:
            self._wait(
                lambda: [f"the CRD of {kind}.{group}" for group, kind in needed - self.cluster.discover()],
                _CRD_TIMEOUT_SECONDS,
            )

    def _wait(self, unfinished: Callable[[], Collection[str]], seconds: float) -> None:
        """Poll until `unfinished` returns no more names."""
        deadline = time.monotonic() + seconds
        for attempt in attempts(time.sleep, None, Backoff()):
            names = ", ".join(sorted(unfinished()))
            if not names:
                return
            if time.monotonic() >= deadline:
                raise ClusterError(f"timed out after {seconds:g}s waiting for {names}")
            if attempt == 1:
                self.announce(f"waiting for {names}")
