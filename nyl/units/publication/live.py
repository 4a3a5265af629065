"""An Argo CD Application as the cluster reports it, and the obstacles that only a person can remove. Pure."""

from collections.abc import Iterator, Mapping
from datetime import datetime
from typing import Any

from msgspec import Struct

from nyl.core.text import enumerated
from nyl.kubernetes.publication.applications import (
    ApplicationSource,
    application_source,
    automated_sync,
    confirming_command,
)

REFRESH = "argocd.argoproj.io/refresh"
"""The annotation that makes Argo CD read the branch again. Argo CD removes it when it has done so."""
_APPROVED = "argocd.argoproj.io/deletion-approved"
_MAX_LISTED = 3


class _Fields(Struct, frozen=True, rename="camel"):
    """The part of a Kubernetes object that nyl reads."""


class _Metadata(_Fields, frozen=True):
    namespace: str
    name: str
    annotations: Mapping[str, str] = {}
    deletion_timestamp: datetime | None = None


class _Health(_Fields, frozen=True):
    status: str = "Unknown"
    message: str = ""


class _Resource(_Fields, frozen=True):
    group: str = ""
    kind: str = ""
    namespace: str = ""
    name: str = ""
    status: str = ""
    health: _Health = _Health()
    requires_pruning: bool = False
    requires_deletion_confirmation: bool = False

    def __str__(self) -> str:
        return f"{self.kind} {self.name}"


class _Condition(_Fields, frozen=True):
    type: str = ""
    message: str = ""


class _Sync(_Fields, frozen=True):
    status: str = "Unknown"
    revision: str = ""
    compared_to: Mapping[str, Any] = {}


class _Request(_Fields, frozen=True):
    sync: _Sync = _Sync()


class _Operation(_Fields, frozen=True):
    phase: str = ""
    message: str = ""
    started_at: datetime | None = None
    finished_at: datetime | None = None
    operation: _Request = _Request()
    sync_result: _Sync = _Sync()


class _Status(_Fields, frozen=True):
    sync: _Sync = _Sync()
    health: _Health = _Health()
    operation_state: _Operation = _Operation()
    reconciled_at: datetime | None = None
    conditions: tuple[_Condition, ...] = ()
    resources: tuple[_Resource, ...] = ()


class Obstacle(Struct, frozen=True):
    """The reason that Argo CD has not finished, as a clause, and its fix."""

    problem: str
    fix: str = ""


class LiveApplication(_Fields, frozen=True):
    """An Application in the cluster."""

    metadata: _Metadata
    spec: Mapping[str, Any] = {}
    operation: Mapping[str, Any] | None = None
    status: _Status = _Status()

    def __str__(self) -> str:
        return f"{self.metadata.namespace}/{self.metadata.name}"

    @property
    def source(self) -> ApplicationSource:
        """The source in its spec."""
        return application_source({"spec": self.spec})

    @property
    def compared_source(self) -> ApplicationSource:
        """The source that its status describes."""
        return application_source({"spec": self.status.sync.compared_to})

    @property
    def automation(self) -> frozenset[str] | None:
        """The enabled settings of its automated sync, or None if it is synced manually."""
        return automated_sync({"spec": self.spec})

    @property
    def is_syncing(self) -> bool:
        """Whether an operation is in progress, or finished after the status was computed."""
        finished, reconciled = self.status.operation_state.finished_at, self.status.reconciled_at
        return self.operation is not None or (finished is not None and (reconciled is None or reconciled < finished))

    @property
    def failed_revision(self) -> str | None:
        """The revision of its last operation if that failed, or else None."""
        last = self.status.operation_state
        if last.phase not in ("Failed", "Error"):
            return None
        return last.sync_result.revision or last.operation.sync.revision

    @property
    def children(self) -> tuple[str, ...]:
        """The other Applications that it manages, including those that it has yet to create or prune."""
        resources = (
            each for each in self.status.resources if (each.group, each.kind) == ("argoproj.io", "Application")
        )
        names = (f"{each.namespace}/{each.name}" for each in resources)
        return tuple(name for name in names if name != str(self))


def deletion_obstacles(application: LiveApplication) -> Iterator[Obstacle]:
    """Yield the obstacles to deleting an Application, or to pruning its objects."""
    metadata, status = application.metadata, application.status
    confirm = f"confirm the deletion with `{confirming_command(metadata.namespace, metadata.name)}`"
    protected = [resource for resource in status.resources if resource.requires_deletion_confirmation]
    if metadata.deletion_timestamp is not None:
        for condition in status.conditions:
            if condition.type == "DeletionError":
                problem = f"Argo CD cannot delete Application {application}: {one_line(condition.message)}"
                yield Obstacle(problem, "fix the cause of this DeletionError")
        if protected and not _is_confirmed(application, metadata.deletion_timestamp):
            yield Obstacle(_awaiting(application, protected), confirm)
    elif _awaits_pruning_confirmation(application):
        if pruned := [resource for resource in protected if resource.requires_pruning]:
            yield Obstacle(_awaiting(application, pruned), confirm)
        else:  # Confirming would delete objects that the branch contains again.
            problem = f"Application {application} awaits confirmation to delete objects that were since restored"
            yield Obstacle(problem, f"stop that sync with `argocd app terminate-op {application}`")


def one_line(message: str) -> str:
    """Format Argo CD's message as a clause."""
    return " ".join(message.split()).rstrip(".")


def _awaiting(application: LiveApplication, resources: list[_Resource]) -> str:
    return f"Application {application} awaits confirmation to delete {enumerated(resources, _MAX_LISTED)}"


def _awaits_pruning_confirmation(application: LiveApplication) -> bool:
    # Only the message shows this: `requiresDeletionConfirmation` is also set by `Delete=confirm`, which allows pruning.
    last = application.status.operation_state
    is_waiting = last.phase == "Running" and "pruning confirmation" in last.message
    return is_waiting and not _is_confirmed(application, last.started_at)


def _is_confirmed(application: LiveApplication, since: datetime | None) -> bool:
    """Argo CD ignores a confirmation that is invalid or older than the deletion."""
    try:
        approved = datetime.fromisoformat(application.metadata.annotations.get(_APPROVED, ""))
    except ValueError:
        return False
    return approved.tzinfo is not None and since is not None and approved >= since
