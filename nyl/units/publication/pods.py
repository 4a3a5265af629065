"""Find out why a workload's Pods do not run, and recognize a crash loop. Pure.

`pod_problem` finds the Pods of one workload and describes a problem, such as "container web exited with code 1;
4 restarts". `may_be_crash_looping` checks a single Pod, without its owner or events.

The containers of a Deployment, StatefulSet or DaemonSet should keep running. Those of a Job or a standalone Pod, a
"task", are expected to exit.

A container's output can contain secrets. That output also appears in termination messages, in the events of probes and
lifecycle hooks, and in the runtime's errors. From those texts, only the phrases in `_SAFE_TO_QUOTE` are reported.
"""

import re
from collections.abc import Iterator, Mapping, Sequence
from datetime import UTC, datetime, timedelta

from msgspec import Struct

from nyl.core.structs import replace
from nyl.core.text import counted
from nyl.units.publication.health import State
from nyl.units.publication.live import Fields, Resource, one_line

STABLE_AFTER = timedelta(minutes=1)
"""The time that a container must run after a crash to count as recovered."""
_SHORT_RUN = timedelta(minutes=10)
"""Only a crash within this time suggests a loop. kubelet uses the same limit to reset a container's back-off."""
_RESTARTS_OF_A_LOOP = 3
_EXIT_CODES_OF_A_STOP = (0, 137, 143)
"""The exit codes after a graceful shutdown, SIGKILL and SIGTERM."""
_NEVER = datetime.fromtimestamp(0, UTC)
_LONG_RUNNING_KINDS = (("apps", "Deployment"), ("apps", "StatefulSet"), ("apps", "DaemonSet"))
_TASK_KINDS = (("batch", "Job"), ("", "Pod"))
_IGNORE_HEALTH = "argocd.argoproj.io/ignore-healthcheck"
_REVISION = "deployment.kubernetes.io/revision"
_TEMPLATE_GENERATION = "deprecated.daemonset.template.generation"
_CONFIGURATION_ERRORS = (
    "ErrImagePull",
    "ImagePullBackOff",
    "InvalidImageName",
    "ErrImageNeverPull",
    "CreateContainerConfigError",
)
_SETUP_EVENTS = ("FailedMount", "FailedAttachVolume", "FailedCreatePodSandBox")
_RESTARTING_PROBES = ("Liveness probe", "Startup probe")
_PROBES = ("Readiness probe", *_RESTARTING_PROBES)
_SAFE_TO_QUOTE = re.compile(
    r"HTTP probe failed with statuscode: \d{3}|connection refused|context deadline exceeded|timed out|"
    "executable file not found|no such file or directory|permission denied"
)


class _Reference(Fields, frozen=True):
    uid: str = ""
    field_path: str = ""


class _Metadata(Fields, frozen=True):
    name: str = ""
    uid: str = ""
    generation: int = 0
    labels: Mapping[str, str] = {}
    annotations: Mapping[str, str] = {}
    owner_references: tuple[_Reference, ...] = ()
    creation_timestamp: datetime | None = None
    deletion_timestamp: datetime | None = None


class _Condition(Fields, frozen=True):
    type: str = ""
    status: str = ""
    reason: str = ""
    message: str = ""


class _StateDetails(Fields, frozen=True):
    """The fields of a container's `waiting`, `running` or `terminated` state. A terminated state describes one run."""

    reason: str = ""
    message: str = ""
    exit_code: int = 0
    started_at: datetime | None = None
    finished_at: datetime | None = None

    @property
    def was_short(self) -> bool:
        if self.reason == "StartError":
            return True
        # The times of a container that was lost, as in a node's restart, are unknown.
        return bool(self.started_at and self.finished_at and self.finished_at - self.started_at < _SHORT_RUN)

    @property
    def was_complete(self) -> bool:
        """Whether the container ran stably and then exited with code 0, as a queue worker with a time limit does."""
        if self.exit_code or not (self.started_at and self.finished_at):
            return False
        return self.finished_at - self.started_at >= STABLE_AFTER


class _ContainerState(Fields, frozen=True):
    waiting: _StateDetails | None = None
    running: _StateDetails | None = None
    terminated: _StateDetails | None = None


class _Container(Fields, frozen=True):
    name: str = ""
    ready: bool = False
    restart_count: int = 0
    state: _ContainerState = _ContainerState()
    last_state: _ContainerState = _ContainerState()

    @property
    def is_being_created(self) -> bool:
        waiting = self.state.waiting
        return waiting is not None and waiting.reason in ("ContainerCreating", "PodInitializing")


class _Spec(Fields, frozen=True):
    replicas: int | None = None


class _Status(Fields, frozen=True):
    phase: str = ""
    conditions: tuple[_Condition, ...] = ()
    observed_generation: int = 0
    update_revision: str = ""
    desired_number_scheduled: int | None = None
    init_container_statuses: tuple[_Container, ...] = ()
    container_statuses: tuple[_Container, ...] = ()


class Workload(Fields, frozen=True):
    """A Pod, or an object that creates Pods."""

    kind: str = ""
    metadata: _Metadata = _Metadata()
    spec: _Spec = _Spec()
    status: _Status = _Status()

    @property
    def wanted_pods(self) -> int:
        """The number of Pods that it should have, or 1 for a Job."""
        counts = (self.spec.replicas, self.status.desired_number_scheduled)
        return next((count for count in counts if count is not None), 1)

    def condition(self, name: str, status: str = "True") -> _Condition | None:
        """Return the condition of this type if it has the status."""
        return next((each for each in self.status.conditions if (each.type, each.status) == (name, status)), None)

    def is_owned_by(self, owner: "Workload") -> bool:
        """Return whether `owner` created or adopted it."""
        return any(each.uid == owner.metadata.uid for each in self.metadata.owner_references)


class WarningEvent(Fields, frozen=True):
    """An Event of the type Warning."""

    involved_object: _Reference = _Reference()
    reason: str = ""
    message: str = ""
    last_timestamp: datetime | None = None


class NamespaceListing(Struct, frozen=True):
    """The objects of a namespace that explain a workload's status."""

    pods: Sequence[Workload] = ()
    replica_sets: Sequence[Workload] = ()
    events: Sequence[WarningEvent] = ()


class PodProblem(Struct, frozen=True):
    """Why a Pod does not run."""

    text: str
    arguments: str = ""
    """The arguments of a kubectl command that shows more, such as `logs web-0 -c web`."""
    state: State = State.HEALTHY
    """DEGRADED for a crash loop, and PROGRESSING for a crash that may become one.

    HEALTHY, the lowest state, does not mean that the Pod works. Such a problem, as for an image that cannot be pulled,
    only explains the state that Argo CD reports, and never makes it worse.
    """


def runs_pods(resource: Resource) -> bool:
    """Return whether an object is of a kind whose Pods nyl can find."""
    return is_long_running(resource) or (resource.group, resource.kind) in _TASK_KINDS


def is_long_running(resource: Resource) -> bool:
    """Return whether an object's containers are meant to run permanently."""
    return (resource.group, resource.kind) in _LONG_RUNNING_KINDS


def may_be_crash_looping(pod: Workload, now: datetime) -> bool:
    """Return whether a Pod has a container that crashed after a short run, and has not recovered yet."""
    return _is_active(pod) and any(each.state > State.HEALTHY for each in _container_problems(pod, (), now))


def pod_problem(resource: Resource, workload: Workload, listing: NamespaceListing, now: datetime) -> PodProblem | None:
    """Return the worst problem among the Pods of a workload's current revision, or why a Pod is missing."""
    if workload.metadata.annotations.get(_IGNORE_HEALTH) == "true" or workload.condition("Complete"):
        return None
    pods = sorted(_current_pods(workload, listing), key=lambda pod: pod.metadata.creation_timestamp or _NEVER)
    problems = [problem for pod in reversed(pods) for problem in _problems(pod, listing.events, now)]
    if not problems:
        blocker = _blocking_pod(resource, workload, listing, now)
        return blocker or _creation_problem(resource, workload, pods, listing.events)
    if is_long_running(resource) and not resource.requires_pruning:
        return max(problems, key=lambda problem: problem.state)
    # Report the newest Pod's problem as HEALTHY. A task has its own limit for failures, such as `backoffLimit`,
    # and a workload that was removed from Git and is kept on purpose must not fail the rollout.
    return PodProblem(problems[0].text, problems[0].arguments)


def _current_pods(workload: Workload, listing: NamespaceListing) -> list[Workload]:
    if workload.kind == "Pod":
        return [workload]
    if workload.kind == "Job":
        return [pod for pod in listing.pods if pod.is_owned_by(workload)]
    if workload.status.observed_generation < workload.metadata.generation:
        return []
    return [pod for pod in listing.pods if _is_active(pod) and _has_current_revision(pod, workload, listing)]


def _is_active(pod: Workload) -> bool:
    """Exclude terminating and finished Pods. An evicted Pod remains as Failed until it is garbage-collected."""
    return pod.metadata.deletion_timestamp is None and pod.status.phase not in ("Failed", "Succeeded")


def _has_current_revision(pod: Workload, owner: Workload, listing: NamespaceListing) -> bool:
    annotations = owner.metadata.annotations
    if owner.kind == "Deployment":
        # The newest Pod is not always the current one, because a rollback reuses an older ReplicaSet.
        replica_sets = (each for each in listing.replica_sets if each.is_owned_by(owner) and pod.is_owned_by(each))
        return any(each.metadata.annotations.get(_REVISION) == annotations.get(_REVISION) for each in replica_sets)
    if not pod.is_owned_by(owner):
        return False
    if owner.kind == "StatefulSet":
        return pod.metadata.labels.get("controller-revision-hash") == owner.status.update_revision
    return pod.metadata.labels.get("pod-template-generation") == annotations.get(_TEMPLATE_GENERATION)


def _blocking_pod(resource: Resource, owner: Workload, listing: NamespaceListing, now: datetime) -> PodProblem | None:
    """Find a broken Pod of an earlier revision. By default, a StatefulSet waits for it instead of replacing it."""
    if owner.kind != "StatefulSet":
        return None
    for pod in filter(_is_active, listing.pods):
        is_outdated = pod.is_owned_by(owner) and not _has_current_revision(pod, owner, listing)
        if is_outdated and not pod.condition("Ready") and any(_problems(pod, listing.events, now)):
            delete = f"kubectl -n {resource.namespace} delete pod {pod.metadata.name}"
            # The advice is conditional, because the Pod may only be slow to start, as during a database's recovery.
            text = f"the update waits for an older Pod that is not ready; run `{delete}` if it cannot recover"
            return PodProblem(text, _describe_command(pod))
    return None


def _creation_problem(
    resource: Resource, workload: Workload, pods: Sequence[Workload], events: Sequence[WarningEvent]
) -> PodProblem | None:
    """Describe why the API server rejects a Pod, as for a quota or a missing ServiceAccount."""
    describe = f"describe {resource.address}"
    if condition := workload.condition("ReplicaFailure"):
        return PodProblem(one_line(condition.message), describe)
    # An event remains for an hour after its cause is fixed, so use it only if a Pod is still missing. While another Pod
    # is starting, a missing Pod is normal, because a StatefulSet creates its Pods one at a time.
    is_missing = len(pods) < workload.wanted_pods and all(pod.condition("Ready") for pod in pods)
    if is_missing and (event := _latest_event(events, workload, "FailedCreate")):
        return PodProblem(one_line(event.message), describe)
    return None


def _problems(pod: Workload, events: Sequence[WarningEvent], now: datetime) -> Iterator[PodProblem]:
    if unscheduled := pod.condition("PodScheduled", "False"):
        yield PodProblem(f"a Pod cannot be scheduled: {one_line(unscheduled.message)}", _describe_command(pod))
    yield from _container_problems(pod, events, now)
    containers = (*pod.status.init_container_statuses, *pod.status.container_statuses)
    if all(each.is_being_created for each in containers) and (event := _latest_event(events, pod, *_SETUP_EVENTS)):
        yield PodProblem(f"a Pod cannot start: {one_line(event.message)}", _describe_command(pod))


def _container_problems(pod: Workload, events: Sequence[WarningEvent], now: datetime) -> Iterator[PodProblem]:
    status = pod.status
    # kubelet marks an init container as ready when it has succeeded.
    initializing = [each for each in status.init_container_statuses if not (each.ready and each.state.terminated)]
    for noun, containers in (("init container", initializing), ("container", status.container_statuses)):
        for container in containers:
            # An event's field path looks like `spec.containers{web}`.
            own_events = [each for each in events if each.involved_object.field_path.endswith(f"{{{container.name}}}")]
            if problem := _container_problem(pod, container, own_events, now):
                yield replace(problem, text=f"{noun} {container.name} {problem.text}")


def _container_problem(
    pod: Workload, container: _Container, events: Sequence[WarningEvent], now: datetime
) -> PodProblem | None:
    """Return a problem such as "cannot start: …", to which the caller prepends the container's name.

    `events` are those of all containers with this name, including the containers of other Pods.
    """
    if container.is_being_created:
        return None
    state = container.state
    if state.waiting and state.waiting.reason in _CONFIGURATION_ERRORS:
        return PodProblem(f"cannot start: {one_line(state.waiting.message)}", _describe_command(pod))
    if crash := _crash(pod, container, events, now):
        return crash
    if state.waiting:
        return PodProblem(
            f"cannot start: {state.waiting.reason}{_safe_excerpt(state.waiting.message)}", _describe_command(pod)
        )
    if container.ready or not state.running:
        return None
    probe = _failed_probe(pod, events, _PROBES, since=state.running.started_at)
    return PodProblem(f"fails {probe}", _describe_command(pod)) if probe else None


def _crash(pod: Workload, container: _Container, events: Sequence[WarningEvent], now: datetime) -> PodProblem | None:
    """Describe the container's latest exit, unless it was a task's success or the container has recovered.

    Looking for CrashLoopBackOff is not enough, because kubelet can report `terminated` for most of the back-off.
    """
    running = container.state.running
    if running and now - (running.started_at or _NEVER) >= STABLE_AFTER:
        return None
    runs = [each for each in (container.state.terminated, container.last_state.terminated) if each]
    if running and container.restart_count and not runs:  # kubelet's garbage collection has removed the previous run.
        text = f"has just started again; {counted(container.restart_count, 'restart')}"
        return PodProblem(text, _describe_command(pod), State.PROGRESSING)
    if not runs:
        return None
    last = runs[0]  # The most recent run comes first.
    has_succeeded = last.exit_code == 0 and (pod.status.phase == "Succeeded" or not container.restart_count)
    if has_succeeded:
        return None
    return _exit_problem(pod, container, last, events, _state_after_crash(runs, container))


def _exit_problem(
    pod: Workload, container: _Container, last: _StateDetails, events: Sequence[WarningEvent], state: State
) -> PodProblem:
    restarts = f"; {counted(container.restart_count, 'restart')}" if container.restart_count else ""
    if last.reason == "OOMKilled":
        return PodProblem(f"ran out of memory and was OOMKilled{restarts}", _describe_command(pod), state)
    if last.reason == "StartError":
        return PodProblem(
            f"cannot start its command{_safe_excerpt(last.message)}{restarts}", _describe_command(pod), state
        )
    # kubelet throttles a Pod's events after a few restarts. If the container was stopped, as kubelet does after a
    # failed probe, the probe's event from an earlier run therefore counts too.
    since = None if last.exit_code in _EXIT_CODES_OF_A_STOP else last.started_at
    probe = _failed_probe(pod, events, _RESTARTING_PROBES, since)
    if last.was_complete and not probe:
        state = State.HEALTHY
    cause = f" after failing {probe}" if probe else ""
    logs = f"logs {pod.metadata.name} -c {container.name}"
    return PodProblem(f"exited with code {last.exit_code}{cause}{restarts}", logs, state)


def _state_after_crash(runs: Sequence[_StateDetails], container: _Container) -> State:
    """Decide whether a crash is a loop. The restart count may be months old, so the latest runs must be short too."""
    if not all(run.was_short for run in runs):
        return State.HEALTHY
    if container.restart_count >= _RESTARTS_OF_A_LOOP and not container.state.running:
        return State.DEGRADED
    return State.PROGRESSING


def _failed_probe(
    pod: Workload, events: Sequence[WarningEvent], probes: tuple[str, ...], since: datetime | None
) -> str:
    """Name the probe among `probes` that failed last, such as "its liveness probe". Return '' if none failed.

    Failures before `since` are ignored.
    """
    event = _latest_event([each for each in events if each.message.startswith(probes)], pod, "Unhealthy")
    if event is None or (event.last_timestamp or _NEVER) < (since or _NEVER):
        return ""
    return f"its {event.message.split()[0].lower()} probe{_safe_excerpt(event.message)}"


def _safe_excerpt(message: str) -> str:
    match = _SAFE_TO_QUOTE.search(message)
    return f": {match[0]}" if match else ""


def _latest_event(events: Sequence[WarningEvent], subject: Workload, *reasons: str) -> WarningEvent | None:
    own = [each for each in events if each.involved_object.uid == subject.metadata.uid and each.reason in reasons]
    return max(own, key=lambda event: event.last_timestamp or _NEVER, default=None)


def _describe_command(pod: Workload) -> str:
    return f"describe pod/{pod.metadata.name}"
