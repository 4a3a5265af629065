"""Find the late results with which `nyl recover --accept` can resolve an uncertain unit.

Suppose that a runner seems dead, so `migrate` becomes uncertain, but that the runner finishes `migrate` after all. nyl
keeps that run's checkpoints on an *evidence ref*. `evidence_of` lists them, and a person can *adopt* a successful one
as the unit's receipt. `obsolete_evidence` finds the refs to delete afterwards. See docs/operations/recovery.md.
"""

from collections.abc import Mapping
from typing import Any

from msgspec import Struct

from nyl.engine.rules.recovery.dead_run_entries import is_success
from nyl.engine.rules.recovery.import_decisions import runs_needed
from nyl.state.model.coordination import Checkpoint
from nyl.state.model.documents import DesiredUnit, LifecycleState, ObservedUnit, Work
from nyl.state.model.snapshot import RunRef, StateSnapshot


class EvidenceCheckpoint(Struct, frozen=True):
    """A checkpoint on an evidence ref. `refusal` explains why it cannot be adopted, or is empty."""

    run: str
    checkpoint: Checkpoint
    refusal: str

    @property
    def adoptable(self) -> bool:
        """Whether it can become the unit's receipt."""
        return not self.refusal

    def described(self) -> dict[str, Any]:
        """Return the fields shown in reports."""
        observed = self.checkpoint.observed
        key = None
        finished = None
        if observed.condition is not None:
            key = observed.condition.execution_key
            finished = observed.condition.since
        elif observed.receipt is not None:
            key = observed.receipt.execution_key
            finished = observed.receipt.finished_at
        return {
            "run": self.run,
            "executionKey": key,
            "uid": observed.unit.uid,
            "result": _result(self.checkpoint),
            "finishedAt": finished.iso() if finished else None,
            "adoptable": self.adoptable,
            "why": self.refusal or "its execution key and uid match the unit's desired document",
        }


def obsolete_evidence(
    evidence: Mapping[str, RunRef], before: Mapping[str, ObservedUnit], changes: Mapping[str, ObservedUnit | None]
) -> frozenset[str]:
    """Return the runs whose evidence no uncertain unit needs, once `changes` are applied to the documents `before`.

    In `changes`, None marks a deleted document.
    """
    return frozenset(evidence) - runs_needed(evidence, {**before, **changes})


def evidence_of(unit: str, snapshot: StateSnapshot) -> tuple[EvidenceCheckpoint, ...]:
    """Return a unit's checkpoints on the evidence refs, newest run first."""
    document = snapshot.desired.get(unit)
    return tuple(
        EvidenceCheckpoint(run, ref.checkpoints[unit], _refusal(ref.checkpoints[unit], document))
        for run, ref in sorted(snapshot.evidence_refs.items(), reverse=True)
        if unit in ref.checkpoints
    )


def adoptable_run(unit: str, key: str | None, snapshot: StateSnapshot) -> str | None:
    """Return the newest run with an adoptable receipt for `key`, the unit's current execution key, or None."""
    document = snapshot.desired.get(unit)
    if document is None or document.execution_key != key:
        return None
    return next((each.run for each in evidence_of(unit, snapshot) if each.adoptable), None)


def _result(checkpoint: Checkpoint) -> str:
    if checkpoint.removed:
        return "removed"
    if checkpoint.is_unstarted_teardown:
        return "pending-teardown"
    condition = checkpoint.observed.condition
    if condition is not None:
        return str(condition.state)
    return "executed" if checkpoint.work is Work.EXECUTION else "tearing-down"


def _refusal(checkpoint: Checkpoint, document: DesiredUnit | None) -> str:
    receipt = checkpoint.observed.receipt
    if not is_success(checkpoint) or receipt is None:
        return "it is not a receipt"
    if document is None:
        return "the unit has no desired document"
    if document.lifecycle is LifecycleState.HELD:
        return "the unit is held"
    if checkpoint.observed.unit.uid != document.unit.uid:
        return f"its uid does not match the unit's desired document ({document.unit.uid})"
    if receipt.execution_key != document.execution_key:
        return f"its execution key does not match the unit's desired document ({document.execution_key})"
    return ""
