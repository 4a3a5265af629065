"""Find the objects that make an Argo CD Application unhealthy, which Argo CD 3 does not store in its status.

A *finding* is nyl's report on one Application. It has an `obstacle` (the problem and its fix) and `suspects` (the
objects that may be the cause). The caller reads the `candidates` among the suspects from the cluster, and passes them
to `explained`, which adds each object's symptom, such as "1 of 3 Pods ready", to "Application argocd/web is Degraded".

Only a crashing container changes the finding's state. Other symptoms only improve the message, so it is enough to know
the status fields of common kinds. This module does no I/O.
"""

from collections.abc import Iterable, Mapping, Sequence
from datetime import datetime
from typing import Any

import msgspec

from nyl.core.structs import replace
from nyl.core.text import enumerated
from nyl.units.publication.health import State, UnhealthyApplication
from nyl.units.publication.live import Fields, Obstacle, Resource, one_line
from nyl.units.publication.workloads import PodProblem

_MAX_LISTED = 3
_WORKLOAD_GROUPS = ("apps", "batch", "autoscaling")
_CORE_KINDS = ("PersistentVolumeClaim", "Pod", "Service")
"""The kinds of the core group that have a health check. In particular, nyl must not read Secrets."""
_BAD_CONDITIONS = {
    "False": ("Ready", "Available", "Progressing", "Healthy", "AbleToScale", "ScalingActive"),
    "True": ("Failed", "Degraded", "Stalled", "ReplicaFailure", "Suspended"),
}
"""The types of condition that indicate a problem, by their status: `Ready=False` or `Failed=True`, for example."""


class _Condition(Fields, frozen=True):
    type: str = ""
    status: str = ""
    reason: str = ""
    message: str = ""


class _Metadata(Fields, frozen=True):
    generation: int = 0


class _Spec(Fields, frozen=True):
    type: str = ""
    replicas: int = 0
    suspend: bool = False


class _Status(Fields, frozen=True):
    observed_generation: int = 0
    phase: str = ""
    conditions: tuple[_Condition, ...] = ()
    replicas: int = 0
    updated_replicas: int | None = None
    ready_replicas: int = 0
    desired_number_scheduled: int = 0
    number_ready: int = 0
    active: Any = None
    last_schedule_time: datetime | None = None
    last_successful_time: datetime | None = None
    load_balancer: Mapping[str, Any] = {}


class _Object(Fields, frozen=True):
    kind: str
    metadata: _Metadata = _Metadata()
    spec: _Spec = _Spec()
    status: _Status = _Status()


def candidates(suspects: Iterable[Resource]) -> list[Resource]:
    """Return the objects that may have a health check, workloads first."""
    checked = filter(_may_have_health_check, suspects)
    return sorted(checked, key=lambda each: each.group not in _WORKLOAD_GROUPS)


def explained(
    finding: UnhealthyApplication,
    objects: Mapping[Resource, Mapping[str, Any]],
    problems: Mapping[Resource, PodProblem],
    hint: str = "",
) -> UnhealthyApplication:
    """Return the finding with the symptoms of its suspects.

    `objects` has the suspects that could be read from the cluster, and `problems` has the problems of their Pods. If
    there are no such problems, `hint` is appended. It explains how to give nyl access to the Pods.
    """
    if problems:
        return _with_pod_problems(finding, objects, problems)
    # Only a finding about a sync already has a fix, and its text already lists the objects that the sync waits for.
    obstacle = finding.obstacle if finding.obstacle.fix else _obstacle_with_symptoms(finding, objects)
    if hint:
        obstacle = Obstacle(f"{obstacle.problem}. {hint}", obstacle.fix)
    return replace(finding, obstacle=obstacle)


def _may_have_health_check(resource: Resource) -> bool:
    if not resource.group:
        return resource.kind in _CORE_KINDS
    return resource.group != "rbac.authorization.k8s.io"


def _with_pod_problems(
    finding: UnhealthyApplication,
    objects: Mapping[Resource, Mapping[str, Any]],
    problems: Mapping[Resource, PodProblem],
) -> UnhealthyApplication:
    """List the Pods' problems before the other symptoms, and worsen the finding's state if a container crashes.

    Argo CD does not do that: after a completed rollout, it calls a crash loop Healthy or Progressing, never Degraded.
    """
    worst_first = sorted(problems, key=lambda each: -problems[each].state)
    symptoms = {each: problems[each].text for each in worst_first}
    symptoms |= {each: text for each, text in _symptoms(finding, objects).items() if each not in problems}
    worst_object = worst_first[0]
    worst = problems[worst_object]
    problem = f"{finding.obstacle.problem}: {_format_symptoms(symptoms)}"
    if not worst.arguments:  # No kubectl command shows more about this problem.
        return replace(finding, obstacle=Obstacle(problem, finding.obstacle.fix))
    command = _kubectl_command(worst_object, worst.arguments)
    # A crash that may not be a loop (PROGRESSING) only worsens a HEALTHY finding. If it replaced WAITING, `nyl verify`
    # would keep a passed attestation that it should revoke, because it ignores PROGRESSING findings.
    state = finding.state
    is_crash_loop = worst.state is State.DEGRADED
    if is_crash_loop or finding.state is State.HEALTHY:
        state = max(finding.state, worst.state)
    return replace(
        finding,
        state=state,
        obstacle=Obstacle(problem, _fix(list(symptoms), command)),
        command=command,
        is_undecided=worst.state is State.PROGRESSING,
    )


def _obstacle_with_symptoms(finding: UnhealthyApplication, objects: Mapping[Resource, Mapping[str, Any]]) -> Obstacle:
    problem = finding.obstacle.problem
    if symptoms := _symptoms(finding, objects):
        culprits = list(symptoms)
        command = _kubectl_command(culprits[0], f"describe {culprits[0].address}")
        return Obstacle(f"{problem}: {_format_symptoms(symptoms)}", _fix(culprits, command))
    fix = f"find the cause with `argocd app get {finding.application}` and publish a correction"
    names = enumerated(candidates(finding.suspects), _MAX_LISTED)
    return Obstacle(f"{problem}; check {names}" if names else problem, fix)


def _symptoms(finding: UnhealthyApplication, objects: Mapping[Resource, Mapping[str, Any]]) -> dict[Resource, str]:
    symptoms = {}
    for suspect in finding.suspects:
        symptom = _symptom_from_argocd(suspect) if suspect.health else _symptom_from_status(objects.get(suspect, {}))
        if symptom:
            symptoms[suspect] = one_line(symptom)
    return symptoms


def _format_symptoms(symptoms: Mapping[Resource, str]) -> str:
    return enumerated((f"{each} ({symptom})" for each, symptom in symptoms.items()), _MAX_LISTED)


def _kubectl_command(resource: Resource, arguments: str) -> str:
    namespace = f" -n {resource.namespace}" if resource.namespace else ""
    return f"kubectl{namespace} {arguments}"


def _fix(culprits: Sequence[Resource], command: str) -> str:
    # An object that `requires_pruning` is no longer on the branch, so publishing a correction cannot change it.
    repair = "correct it in the cluster" if culprits[0].requires_pruning else "publish a correction"
    fix = f"find the cause with `{command}` and {repair}"
    # Publishing does not change the result of a CronJob's last run either.
    if lasting := [each for each in culprits if each.requires_pruning or each.kind == "CronJob"]:
        return f'{fix}, or annotate {lasting[0]} with `argocd.argoproj.io/ignore-healthcheck: "true"`'
    return fix


def _symptom_from_argocd(resource: Resource) -> str:
    """Describe the bad health that Argo CD stored for an object, or return ''."""
    health = resource.health
    if health is None or health.status == "Healthy":
        return ""
    return health.message or health.status


def _symptom_from_status(document: Mapping[str, Any]) -> str:
    """Describe why an object looks unhealthy, or return ''."""
    try:
        parsed = msgspec.convert(document, _Object)
    except msgspec.ValidationError:  # The object could not be read, or its kind uses these fields differently.
        return ""
    status = parsed.status
    for condition in status.conditions:
        # An autoscaler reports `ScalingActive=False` with the reason `ScalingDisabled` if its target has no replicas.
        if condition.type in _BAD_CONDITIONS.get(condition.status, ()) and condition.reason != "ScalingDisabled":
            return condition.message or condition.reason or f"{condition.type} is {condition.status}"
    if status.phase in ("Pending", "Lost", "Failed"):
        return status.phase
    if 0 < status.observed_generation < parsed.metadata.generation:
        return "its controller has not processed the latest change"
    return _symptom_of_kind(parsed)


def _symptom_of_kind(parsed: _Object) -> str:
    status = parsed.status
    if parsed.kind == "CronJob":
        return "its last run failed" if _has_failed_run(parsed) else ""
    if parsed.kind == "Job":
        return "still running" if status.active else ""
    if parsed.kind == "Ingress" or parsed.spec.type == "LoadBalancer":
        return "" if status.load_balancer.get("ingress") else "no address yet"
    if parsed.kind == "DaemonSet" and status.number_ready < status.desired_number_scheduled:
        return f"{status.number_ready} of {status.desired_number_scheduled} Pods ready"
    if parsed.kind in ("Deployment", "StatefulSet", "ReplicaSet"):
        return _replica_symptom(parsed.spec, status)
    return ""


def _has_failed_run(cron_job: _Object) -> bool:
    status = cron_job.status
    if status.active or cron_job.spec.suspend or not (status.last_schedule_time and status.last_successful_time):
        return False
    return status.last_successful_time < status.last_schedule_time


def _replica_symptom(spec: _Spec, status: _Status) -> str:
    wanted = max(spec.replicas, status.replicas)
    if status.ready_replicas < wanted:
        return f"{status.ready_replicas} of {wanted} Pods ready"
    if status.updated_replicas is not None and status.updated_replicas < wanted:
        return f"{status.updated_replicas} of {wanted} Pods updated"
    return ""
