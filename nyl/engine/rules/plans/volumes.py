"""Decide which runs wait before they remove a volume from a published tree, and explain how to keep it.

A "published tree" is the Kubernetes manifests that a unit publishes for Argo CD. A "volume" is any object in it whose
deletion can lose data: a PersistentVolumeClaim, but also a Namespace, a CRD or an object of an unknown kind.

Suppose that v2 adds a PersistentVolumeClaim and a broken image. A rollback to v1 removes both, and Argo CD would delete
the data. The unit therefore waits until a person approves its plan's digest, and nyl prints `kubectl` commands that
keep the volume. Holding the unit would keep the volume too, but also the broken image.

`volume_guard` selects a run's `VolumeGuard`, which then finds the changes that wait. The rest builds the messages.
"""

import shlex
from collections.abc import Collection, Iterable, Iterator, Sequence
from enum import Enum, auto

from nyl.core.codes import Code
from nyl.core.diagnostics import Diagnostic, Severity
from nyl.core.sentences import Clauses, Sentence
from nyl.core.text import enumerated
from nyl.engine.model.requests import ReconcileRequest
from nyl.engine.model.results import UnitReport
from nyl.state.model.promotions import PromotionRecord
from nyl.units.outcomes import ResourceAction, ResourceChange

_ANNOTATIONS = (
    "argocd.argoproj.io/sync-options=Prune=false,Delete=false",
    "argocd.argoproj.io/compare-options=IgnoreExtraneous",
)
"""The first keeps the object. Without the second, its Application would stay out of sync."""


class VolumeGuard(Enum):
    """The volumes whose removal needs the plan's digest."""

    NONE = auto()
    UNPROTECTED = auto()
    """Those that the published manifests do not protect with a sync option such as `Prune=false`."""
    ALL = auto()
    """Protected ones too, as in `nyl rollback`: a failed run may have published `Prune=false` without deploying it.

    Argo CD obeys only the option that the object has in the cluster.
    """

    def stopped(self, changes: Iterable[ResourceChange]) -> list[ResourceChange]:
        """Return the changes that make the unit wait until a person approves the digest."""
        if self is VolumeGuard.NONE:
            return []
        if self is VolumeGuard.ALL:
            return [change for change in changes if change.volume]
        return [change for change in changes if change.volume and not change.volume.is_protected]


def volume_guard(request: ReconcileRequest, *, has_source: bool, has_promoted_rollback: bool) -> VolumeGuard:
    """Return a run's guard. `has_source` is true for a run with --source.

    Besides `nyl rollback`, a user can roll back with `nyl reconcile --no-destroy`, with --source or after a promotion.
    That command is guarded too, so the messages that suggest it need no warning about volumes.
    """
    if request.is_rollback_command:
        return VolumeGuard.ALL
    # Any --source counts as a rollback. Undoing a hotfix starts no pause, but still removes the hotfix's volumes.
    if request.no_destroy and (has_source or has_promoted_rollback):
        return VolumeGuard.UNPROTECTED
    return VolumeGuard.NONE


def deploys_promoted_rollback(records: Collection[PromotionRecord], source_path: str | None, applied: int) -> bool:
    """Return whether a run deploys a promotion that went back to an earlier version.

    `records` has the latest promotion of each PromotionPath to the environment. Promotions are numbered by `sequence`,
    and earlier runs have used those up to `applied`. `source_path` is the path that supplies the source commit.

    A rollback on `source_path` always counts. The other paths supply only values, but older values can remove a volume
    too. A rollback there with sequence 5 counts until a run has used it, and an ordinary promotion, such as 6, follows.
    """
    last_ordinary = max((each.sequence for each in records if not each.rollback), default=0)
    for rollback in (each for each in records if each.rollback):
        has_ended = rollback.sequence <= applied and rollback.sequence <= last_ordinary
        if rollback.path == source_path or not has_ended:
            return True
    return False


def loss_text(changes: Sequence[ResourceChange]) -> str:
    """Describe the removal of volumes, as in `delete Namespace shop, which can lose data`."""
    text = f"{enumerated(changes)}, which can lose data"
    unknown = sorted({each.volume.resource for each in changes if each.volume and each.volume.is_unknown_kind})
    if not unknown:
        return text
    noun = "kind" if len(unknown) == 1 else "kinds"
    return f"{text} (nyl does not know whether the {noun} {enumerated(unknown)} can store any)"


def keep_commands(changes: Iterable[ResourceChange]) -> list[str]:
    """Return the shell commands that stop Argo CD from deleting a plan's volumes, one per namespace and type."""
    groups: dict[tuple[str, str], list[str]] = {}
    for change in changes:
        if volume := change.volume:
            groups.setdefault((volume.namespace, volume.resource), []).append(volume.name)
    commands = []
    for (namespace, resource), names in groups.items():
        scope = ["-n", namespace] if namespace else []
        # --overwrite is needed because the object may already have sync options, as a large CRD does.
        commands.append(shlex.join(["kubectl", *scope, "annotate", resource, *names, *_ANNOTATIONS, "--overwrite"]))
    return commands


def keep_step(changes: Iterable[ResourceChange], approval: str = "") -> str:
    """Return how to keep a plan's volumes, or "" if it removes none. `approval` explains how to approve the plan."""
    commands = " and ".join(f"`{line}`" for line in keep_commands(changes))
    if not commands:
        return ""
    return Clauses(
        Sentence("to keep the data, first run ", commands),
        approval,
        "without access to the cluster, merge a revert that keeps these objects instead",
    )


def planned_volume_warnings(environment: str, units: Iterable[UnitReport]) -> Iterator[Diagnostic]:
    """Warn about each unit that removes a volume in the plan of a rollback."""
    for unit in units:
        changes = VolumeGuard.ALL.stopped(unit.resources or ())
        if changes:
            message = f"the rollback of unit {unit.unit} would {loss_text(changes)}"
            fix = keep_step(changes)
            yield Diagnostic(Code.OBJECTS_REMOVED, message, fix, Severity.WARNING, environment, unit.unit)


def removal_warnings(environment: str, unit: str, changes: Sequence[ResourceChange]) -> Iterator[Diagnostic]:
    """List the objects that a unit has removed. Volumes come first, because a long list is shortened."""
    removed = [change for change in changes if change.action is ResourceAction.DELETE]
    if not removed:
        return
    removed.sort(key=lambda change: change.volume is None)
    message = f"unit {unit} removed {enumerated(change.address for change in removed)} from its published tree"
    fix = "if you still need one, deploy a commit that declares it; Argo CD can prune any object without `Prune=false`"
    yield Diagnostic(Code.OBJECTS_REMOVED, message, fix, Severity.WARNING, environment, unit)
