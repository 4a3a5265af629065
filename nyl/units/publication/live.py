"""Model an Argo CD Application as the cluster reports it. Pure.

`LiveApplication` is decoded from `kubectl get application --output=json`. The classes before it mirror the parts of
that JSON that nyl reads. Two Argo CD activities write to an Application's status:

* A comparison (or refresh) compares Git with the cluster, and sets `status.sync` and `status.reconciledAt`.
* A sync (or operation) applies the manifests, and sets `status.operationState`.
"""

import re
from collections.abc import Mapping
from datetime import datetime
from typing import Any

from msgspec import Struct, field

from nyl.core.text import abridged, enumerated
from nyl.kubernetes.publication import applications
from nyl.kubernetes.publication.applications import ApplicationSource

REFRESH = "argocd.argoproj.io/refresh"
"""The annotation that makes Argo CD read the branch again. Argo CD removes it when it has done so."""
OWN_CLUSTER = frozenset({"in-cluster", "https://kubernetes.default.svc"})
"""The name and the server of the cluster that runs Argo CD. A destination can use either."""
MAX_LISTED = 3
_LONGEST_MESSAGE = 600
_COMMIT = re.compile("[0-9a-f]{40}|[0-9a-f]{64}")
_UNREACHABLE = re.compile(
    "Failed to load live state|failed to get cluster|error getting cluster|no clusters with this name|"
    "unable to find destination server|"
    # The dry run of a server-side diff connects to the cluster, which in turn may fail to connect to a webhook.
    "to live state: (?!.*webhook).*(dial tcp|connection refused|i/o timeout|handshake timeout)"
)
"""Argo CD's errors for a destination that does not respond or is not registered. No field distinguishes them."""


class Fields(Struct, frozen=True, rename="camel"):
    """The base class for parts of Kubernetes objects. It reads `deletionTimestamp` into `deletion_timestamp`."""


class _Metadata(Fields, frozen=True):
    namespace: str
    name: str
    annotations: Mapping[str, str] = {}
    deletion_timestamp: datetime | None = None


class _Health(Fields, frozen=True):
    status: str = "Unknown"
    message: str = ""


class Resource(Fields, frozen=True):
    """An object that an Application manages, from `status.resources`."""

    group: str = ""
    kind: str = ""
    namespace: str = ""
    name: str = ""
    status: str = ""
    health: _Health | None = None
    hook: bool = False
    requires_pruning: bool = False
    """Whether the object was removed from Git, and is still in the cluster."""
    requires_deletion_confirmation: bool = False

    def __str__(self) -> str:
        return f"{self.kind} {self.name}"

    @property
    def address(self) -> str:
        """The object's name for kubectl, such as `deployment.apps/web`."""
        return f"{self.kind.lower()}.{self.group}".removesuffix(".") + f"/{self.name}"


class _Condition(Fields, frozen=True):
    type: str = ""
    message: str = ""


class _Sync(Fields, frozen=True):
    status: str = "Unknown"
    revision: str = ""
    compared_to: Mapping[str, Any] = {}


class _Task(Fields, frozen=True):
    """The result of one object or hook in a sync."""

    group: str = ""
    kind: str = ""
    namespace: str = ""
    name: str = ""
    status: str = ""
    phase: str = field(default="", name="hookPhase")
    """`Running`, `Succeeded`, `Failed` and so on, for hooks and ordinary objects."""
    message: str = ""

    @property
    def was_rejected(self) -> bool:
        """Whether the object could not be applied. Its `phase` is then `Failed` too, although it never ran."""
        return self.status == "SyncFailed"


class _SyncRun(Fields, frozen=True):
    """The fields of `operation.sync`, `syncResult` and an entry of `status.history`. Each sets only some of them."""

    revision: str = ""
    prune: bool = False
    resources: tuple[_Task, ...] = ()


class _Request(Fields, frozen=True):
    sync: _SyncRun = _SyncRun()


class _Operation(Fields, frozen=True):
    """The running or most recent sync."""

    phase: str = ""
    message: str = ""
    started_at: datetime | None = None
    finished_at: datetime | None = None
    operation: _Request = _Request()
    sync_result: _SyncRun = _SyncRun()

    @property
    def revision(self) -> str:
        return self.sync_result.revision or self.operation.sync.revision

    @property
    def is_running(self) -> bool:
        return self.phase in ("Running", "Terminating")

    @property
    def has_failed(self) -> bool:
        return self.phase in ("Failed", "Error")

    @property
    def has_failed_hook(self) -> bool:
        return any(task.phase == "Failed" and not task.was_rejected for task in self.sync_result.resources)

    @property
    def unfinished(self) -> tuple[Resource, ...]:
        """The objects and hooks that the sync has applied, and that it still waits for or that have failed since."""
        tasks = (task for task in self.sync_result.resources if task.phase in ("Running", "Failed"))
        applied = (task for task in tasks if not task.was_rejected)
        return tuple(Resource(task.group, task.kind, task.namespace, task.name) for task in applied)

    @property
    def details(self) -> str:
        """The sync's message, followed by the objects that failed. The message itself does not name a failed hook."""
        failed = []
        for task in self.sync_result.resources:
            if task.phase in ("Failed", "Error") or task.was_rejected:
                reason = "" if task.message in self.message else f" ({one_line(task.message)})"
                failed.append(f"{task.kind} {task.name}{reason}")
        return one_line(self.message) + (f"; check {enumerated(failed, MAX_LISTED)}" if failed else "")


class _Status(Fields, frozen=True):
    sync: _Sync = _Sync()
    health: _Health = _Health()
    operation_state: _Operation = _Operation()
    reconciled_at: datetime | None = None
    conditions: tuple[_Condition, ...] = ()
    resources: tuple[Resource, ...] = ()
    history: tuple[_SyncRun, ...] = ()


class Obstacle(Struct, frozen=True):
    """Why Argo CD has not finished, such as "Application argocd/web is Degraded", and what the user can do."""

    problem: str
    fix: str = ""


class LiveApplication(Fields, frozen=True):
    """An Application in the cluster."""

    metadata: _Metadata
    spec: Mapping[str, Any] = {}
    operation: Mapping[str, Any] | None = None
    """Set while a sync is requested or running."""
    status: _Status = _Status()

    def __str__(self) -> str:
        return f"{self.metadata.namespace}/{self.metadata.name}"

    @property
    def source(self) -> ApplicationSource:
        """The repository, branch and path in `spec.source`."""
        return applications.application_source({"spec": self.spec})

    @property
    def is_compared(self) -> bool:
        """Whether the last comparison used the present `spec.source` and `spec.ignoreDifferences`."""
        compared = self.status.sync.compared_to
        is_same_source = applications.application_source({"spec": compared}) == self.source
        return is_same_source and _ignore_rules(compared) == _ignore_rules(self.spec)

    @property
    def destination(self) -> frozenset[str]:
        """The names by which `spec.destination` refers to its cluster: a server URL, a cluster name, or both."""
        return _cluster_names(self.spec)

    @property
    def compared_destination(self) -> frozenset[str]:
        """Like `destination`, for the cluster that the last comparison used."""
        return _cluster_names(self.status.sync.compared_to)

    @property
    def errors(self) -> str:
        """The messages of the errors that prevent a comparison."""
        conditions = (each for each in self.status.conditions if each.type != "SyncError")
        return "; ".join(each.message for each in conditions if each.type.endswith("Error"))

    @property
    def is_unreachable(self) -> bool:
        """Whether Argo CD cannot connect to its destination."""
        return self.status.sync.status == "Unknown" and _UNREACHABLE.search(self.errors) is not None

    @property
    def is_invalid(self) -> bool:
        """Whether Argo CD rejects its spec, for example because its AppProject does not allow the destination."""
        has_error = any(each.type == "InvalidSpecError" for each in self.status.conditions)
        return has_error and self.status.sync.status == "Unknown"

    @property
    def automation(self) -> frozenset[str] | None:
        """The enabled settings of the automated sync, such as `prune`, or None if syncs are manual."""
        return applications.automated_sync({"spec": self.spec})

    @property
    def is_syncing(self) -> bool:
        """Whether a sync is in progress, or finished so recently that no comparison has followed."""
        if self.operation is not None:
            return True
        finished = self.status.operation_state.finished_at
        reconciled = self.status.reconciled_at
        return finished is not None and (reconciled is None or reconciled < finished)

    @property
    def synced_revision(self) -> str:
        """The revision of its last successful sync, or ''."""
        last = self.status.operation_state
        history = self.status.history
        if last.phase == "Succeeded":
            return last.revision
        return history[-1].revision if history else ""

    @property
    def commits(self) -> frozenset[str]:
        """The commits of the last comparison, the last attempted sync and the last successful sync."""
        revisions = (self.status.sync.revision, self.status.operation_state.revision, self.synced_revision)
        return frozenset(filter(is_commit, revisions))

    @property
    def children(self) -> tuple[str, ...]:
        """The Applications that this one manages (app of apps), including those that it has yet to create or prune."""
        resources = (
            each for each in self.status.resources if (each.group, each.kind) == ("argoproj.io", "Application")
        )
        names = (f"{each.namespace}/{each.name}" for each in resources)
        return tuple(name for name in names if name != str(self))


def is_commit(revision: str) -> bool:
    """Return whether a revision is a commit ID. After an error, Argo CD reports the branch's name instead."""
    return _COMMIT.fullmatch(revision) is not None


def one_line(message: str) -> str:
    """Format a message from the cluster as a clause, and shorten a long one in the middle."""
    return abridged(" ".join(message.split()).rstrip("."), _LONGEST_MESSAGE)


def _cluster_names(spec: Mapping[str, Any]) -> frozenset[str]:
    """Return the destination's server and name. Argo CD's own cluster gets both, so that either spelling matches."""
    destination = spec.get("destination") or {}
    names = frozenset(destination[key] for key in ("server", "name") if destination.get(key))
    return names | OWN_CLUSTER if names & OWN_CLUSTER else names


def _ignore_rules(spec: Mapping[str, Any]) -> list[dict[str, Any]]:
    """Return `ignoreDifferences` without empty fields, which Argo CD omits from a status."""
    rules = spec.get("ignoreDifferences") or ()
    return [{key: value for key, value in rule.items() if value} for rule in rules]
