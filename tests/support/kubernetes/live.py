"""A client for the Argo CD that `scripts/with-argocd` starts."""

import os
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

from tests.support.servers.argocd import ARGO, DIRECTORY, PORT, REFRESH
from tests.support.servers.kube_api import CERTIFICATE, KubeApi
from tests.support.servers.workloads import GROUPS, now, settle

_PATIENCE_SECONDS = 200


class ArgoCD:
    """Tests share the instance, so each uses its own names for Applications and namespaces."""

    def __init__(self) -> None:
        self.directory = Path(os.environ[DIRECTORY])
        self.api = KubeApi(int(os.environ[PORT]), self.directory / CERTIFICATE)

    def application(self, name: str) -> Any:
        """Return an Application, or None."""
        return self.api.get(f"{ARGO}/applications/{name}")

    def applications(self, repository: Path) -> list[Any]:
        """Return the Applications that read a repository."""
        return [item for item in self.api.get(f"{ARGO}/applications")["items"] if str(repository) in str(item["spec"])]

    def get(self, resource: str, namespace: str, name: str) -> Any:
        """Return a workload or a core object, or None."""
        return self.api.get(f"{GROUPS.get(resource, '/api/v1')}/namespaces/{namespace}/{resource}/{name}")

    def uids(self, *namespaces: str) -> dict[str, str]:
        """Return the UIDs of namespaces and their workloads, which show whether Argo CD recreated one."""
        return {path: item["metadata"]["uid"] for namespace in namespaces for path, item in self._objects(namespace)}

    def annotate(self, name: str, key: str, value: str) -> None:
        self.api.request("PATCH", f"{ARGO}/applications/{name}", {"metadata": {"annotations": {key: value}}})

    def refresh(self, *names: str) -> None:
        """Make Applications read the head of their branch, which Argo CD otherwise caches for three minutes."""
        for name in names:
            self.annotate(name, REFRESH, "normal")
        for name in names:
            self.until(lambda name=name: not _awaits_refresh(self.application(name)), name)

    def confirm_deletion(self, name: str) -> None:
        self.annotate(name, "argocd.argoproj.io/deletion-approved", now())

    def settle(self, resource: str, namespace: str, name: str) -> None:
        """Let a workload with a `slow` image finish."""
        settle(self.api, resource, self.until(lambda: self.get(resource, namespace, name)))

    def wait_until_synced(self, *names: str, health: str = "Healthy") -> None:
        """Refresh each Application in turn, and wait until it is Synced and idle."""
        for name in names:
            self.until(lambda name=name: self.application(name), name)
            self.refresh(name)
            self.until(lambda name=name: self._has_synced(name, health), name)

    def sync_message(self, name: str) -> str:
        """Return the message of an Application's latest sync. A sync that has just started has none."""
        return self.application(name).get("status", {}).get("operationState", {}).get("message", "")

    def until[T](self, condition: Callable[[], T], *shown: str) -> T:
        """Return the first true value of `condition`. A timeout shows the Applications `shown`."""
        deadline = time.monotonic() + _PATIENCE_SECONDS
        while not (value := condition()):
            assert time.monotonic() < deadline, "\n".join(_summary(self.application(name)) for name in shown)
            time.sleep(0.2)
        return value

    def forget(self, repository: Path) -> None:
        """Delete a repository's Applications but not their objects, so that the controller stops working on them."""
        while applications := self.applications(repository):
            for path in (f"{ARGO}/applications/{item['metadata']['name']}" for item in applications):
                self.api.request("PATCH", path, {"metadata": {"finalizers": None}})
                self.api.request("DELETE", path)

    def _has_synced(self, name: str, health: str) -> bool:
        state = _state(self.application(name))
        if state and state[0] == "Synced" and state[1] != health:
            # After creating a CRD, Argo CD can keep an outdated health until its next refresh.
            time.sleep(1)
            self.refresh(name)
        return state == ("Synced", health)

    def _objects(self, namespace: str) -> Iterator[tuple[str, Any]]:
        if found := self.api.get(f"/api/v1/namespaces/{namespace}"):
            yield namespace, found
        for resource in GROUPS.keys() - {"jobs"}:
            for item in self.api.get(f"{GROUPS[resource]}/namespaces/{namespace}/{resource}")["items"]:
                yield f"{namespace}/{resource}/{item['metadata']['name']}", item


def _awaits_refresh(application: Any) -> bool:
    return application is not None and REFRESH in application["metadata"].get("annotations", {})


def _state(application: Any) -> tuple[str, str] | None:
    status = application.get("status", {})
    if "operation" in application:
        return None
    return status.get("sync", {}).get("status"), status.get("health", {}).get("status")


def _summary(application: Any) -> str:
    if application is None:
        return "The Application does not exist."
    status = application.get("status", {})
    message = status.get("operationState", {}).get("message")
    return f"{_state(application)} {message} {status.get('conditions')} {status.get('resources')}"
