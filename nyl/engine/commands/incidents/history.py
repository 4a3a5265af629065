"""`nyl history`: list the transitions of an environment's state."""

from collections.abc import Mapping, Sequence

from msgspec import Struct

from nyl.core.clock import Instant
from nyl.engine.commands.incidents.audit_records import recorded_approvers, recorded_reason
from nyl.engine.model.activity import Approvers
from nyl.engine.prepare.repository.workspace import Workspace
from nyl.engine.prepare.states.environment_lookup import state_of
from nyl.state.model.commit_message import OPERATION, RUNNER, SOURCE_COMMIT
from nyl.state.storage.history import TransitionCommit, history


class PastTransition(Struct, frozen=True):
    """One transition of an environment, as `nyl history` lists it."""

    at: Instant
    operation: str
    author: str
    source: str | None
    run: str | None
    commit: str
    results: Mapping[str, str]
    """Unit -> its result or verification finding."""
    promotion: int | None = None
    """The sequence of the promotion that it recorded or applied."""
    attestation: Mapping[str, str] | None = None
    """The `unit`, `name` and `result` that `nyl attest` recorded."""
    waived: Mapping[str, Sequence[str]] | None = None
    """Unit -> the failed policies that an approval of its plan waived."""
    rollback: bool | None = None
    """True if it promoted or deployed a rollback."""
    approvers: Sequence[Approvers] = ()
    reason: str | None = None
    """The reason that a person gave."""
    runner: str | None = None
    """The CI run or workstation that wrote it."""
    until: str | None = None
    """The end of the freeze that it started."""


def past_transitions(workspace: Workspace, name: str, unit: str | None, limit: int | None) -> list[PastTransition]:
    """List an environment's transitions, newest first, optionally only those that affected `unit`."""
    store = state_of(workspace, name)
    return [_past_transition(entry) for entry in history(store.access, store.read(), unit, limit)]


def _past_transition(entry: TransitionCommit) -> PastTransition:
    record = entry.record
    results: dict[str, str] = {}
    for unit, summary in record.units.items():
        for key in ("result", "finding"):
            if isinstance(summary, dict) and key in summary:
                results[unit] = str(summary[key])
    return PastTransition(
        at=entry.at,
        operation=record.trailers.get(OPERATION, ""),
        author=entry.author,
        source=record.trailers.get(SOURCE_COMMIT),
        run=record.run,
        commit=entry.commit,
        results=results,
        promotion=record.summary.get("sequence") or record.summary.get("appliedPromotionSequence"),
        attestation=record.summary.get("attestation"),
        waived=record.waived or None,
        rollback=record.summary.get("rollback") or None,
        approvers=[each for each in recorded_approvers(record.summary) if not each.is_requester],
        reason=recorded_reason(record.summary) or None,
        runner=record.trailers.get(RUNNER),
        until=record.summary.get("until"),
    )
