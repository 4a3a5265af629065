"""Find the deletions of an Argo CD Application that need a person, such as one that waits for a confirmation. Pure."""

from collections.abc import Iterator
from datetime import datetime

from nyl.core.text import enumerated
from nyl.kubernetes.publication import applications
from nyl.units.publication.live import MAX_LISTED, LiveApplication, Obstacle, Resource, one_line

_APPROVED = "argocd.argoproj.io/deletion-approved"


def deletion_obstacles(application: LiveApplication) -> Iterator[Obstacle]:
    """Yield the obstacles to deleting an Application, or to pruning its objects."""
    metadata = application.metadata
    status = application.status
    confirm = f"confirm the deletion with `{applications.confirming_command(metadata.namespace, metadata.name)}`"
    protected = [resource for resource in status.resources if resource.requires_deletion_confirmation]
    if metadata.deletion_timestamp is not None:
        for condition in status.conditions:
            if condition.type == "DeletionError":
                problem = f"Argo CD cannot delete Application {application}: {one_line(condition.message)}"
                yield Obstacle(problem, "fix the cause of this DeletionError")
        if protected and not _is_confirmed(application, metadata.deletion_timestamp):
            yield Obstacle(_confirmation_problem(application, protected), confirm)
    elif _awaits_pruning_confirmation(application):
        if pruned := [resource for resource in protected if resource.requires_pruning]:
            yield Obstacle(_confirmation_problem(application, pruned), confirm)
        else:  # Confirming would delete objects that the branch contains again.
            problem = f"Application {application} awaits confirmation to delete objects that were since restored"
            yield Obstacle(problem, f"stop that sync with `argocd app terminate-op {application}`")


def _confirmation_problem(application: LiveApplication, resources: list[Resource]) -> str:
    return f"Application {application} awaits confirmation to delete {enumerated(resources, MAX_LISTED)}"


def _awaits_pruning_confirmation(application: LiveApplication) -> bool:
    # Only the sync's message shows this wait. An object's `requiresDeletionConfirmation` does not, because the sync
    # option `Delete=confirm` sets it too, and that option allows pruning without a confirmation.
    last = application.status.operation_state
    is_waiting = last.phase == "Running" and "pruning confirmation" in last.message
    return is_waiting and not _is_confirmed(application, last.started_at)


def _is_confirmed(application: LiveApplication, since: datetime | None) -> bool:
    """Return whether a person has confirmed after `since`. Argo CD ignores an older or invalid confirmation."""
    try:
        approved = datetime.fromisoformat(application.metadata.annotations.get(_APPROVED, ""))
    except ValueError:
        return False
    return approved.tzinfo is not None and since is not None and approved >= since
