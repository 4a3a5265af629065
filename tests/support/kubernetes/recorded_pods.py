"""Workloads with their Pods and Events from a real node. `scripts/soak pods --record` writes them."""

import json
from pathlib import Path
from typing import Any

import msgspec

from nyl.units.publication.workloads import WarningEvent, Workload
from tests.support.kubernetes.live import ArgoCD
from tests.support.servers.workloads import now

_DIRECTORY = Path(__file__).with_name("pod_statuses")
_UNUSED_ANNOTATIONS = ("argocd.argoproj.io/tracking-id", "kubectl.kubernetes.io/last-applied-configuration")


def recorded(case: str) -> dict[str, Any]:
    """Return a case's `time`, its `workload`, and the lists `pods`, `replicasets` and `events`."""
    return json.loads((_DIRECTORY / f"{case}.json").read_text())


def record(case: str, argocd: ArgoCD, namespace: str, kind: str, name: str) -> None:
    """Store the fields that nyl reads."""
    core, apps = f"/api/v1/namespaces/{namespace}", f"/apis/apps/v1/namespaces/{namespace}"
    group = f"/apis/batch/v1/namespaces/{namespace}" if kind == "Job" else apps
    get = argocd.api.get
    workload = get(f"{group}/{kind.lower()}s/{name}")
    # The node has no DNS, which causes an Event for every Pod.
    events = get(f"{core}/events?fieldSelector=type=Warning,reason!=MissingClusterDNS")
    document = {
        "time": now(),
        "workload": _reduced(workload, Workload) | {"status": workload["status"]},
        "pods": _reduced(get(f"{core}/pods")["items"], list[Workload]),
        "replicasets": _reduced(get(f"{apps}/replicasets")["items"], list[Workload]),
        "events": _reduced(events["items"], list[WarningEvent]),
    }
    lines = (f"{json.dumps(key)}: {json.dumps(value)}" for key, value in document.items())
    _DIRECTORY.mkdir(exist_ok=True)
    (_DIRECTORY / f"{case}.json").write_text("{\n" + ",\n".join(lines) + "\n}\n")


def _reduced(value: Any, fields: Any) -> Any:
    return _without_empty_fields(json.loads(msgspec.json.encode(msgspec.convert(value, fields))))


def _without_empty_fields(value: Any) -> Any:
    if isinstance(value, list):
        return [_without_empty_fields(each) for each in value]
    if isinstance(value, dict):
        items = ((key, _without_empty_fields(each)) for key, each in value.items())
        return {key: each for key, each in items if each and key not in _UNUSED_ANNOTATIONS}
    return value
