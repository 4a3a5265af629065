"""Choose the state that `nyl promote` copies, or refuse the promotion."""

from collections.abc import Collection, Iterator, Mapping
from datetime import timedelta
from itertools import islice

from msgspec import Struct

from nyl.core.clock import Instant
from nyl.core.codes import Code
from nyl.core.diagnostics import NylError
from nyl.core.structs import replace
from nyl.core.wording import enumerated
from nyl.engine.model.requests import ApprovalChoice
from nyl.engine.promotion.qualification import Requirements, missing_evidence
from nyl.engine.promotion.selectors import is_recorded
from nyl.engine.promotion.states import SettledState, SettledStates
from nyl.engine.promotion.unsettled import unsettled_reason
from nyl.git.config import Identity
from nyl.project.resources import EvidenceLevel, PromotionPath
from nyl.state.model.promotions import IgnoredAttestation, PromotionRecord

SEARCHED_STATES = 100
"""The number of states to consider if the request does not name one."""


class PromoteRequest(Struct, frozen=True):
    """The options of `nyl promote`."""

    path: str
    revision: str | None = None
    """A source revision. `Search` needs it as a full or abbreviated commit id."""
    state_revision: str | None = None
    reason: str = ""
    expect_sequence: int | None = None
    waives_evidence: bool = False
    ignored: tuple[IgnoredAttestation, ...] = ()
    dry_run: bool = False
    approval: ApprovalChoice = ApprovalChoice()
    author: Identity | None = None
    wait_lease: timedelta | None = None

    @property
    def names_state(self) -> bool:
        """Whether --revision or --state-revision was given."""
        return self.revision is not None or self.state_revision is not None


class Search(Struct, frozen=True):
    """A request's view of the source's states and the target's records."""

    path: PromotionPath
    request: PromoteRequest
    states: SettledStates
    records: Mapping[str, PromotionRecord]
    now: Instant
    declared_paths: Collection[str]

    @property
    def record(self) -> PromotionRecord | None:
        """The path's current record."""
        return self.records.get(self.path.name)

    @property
    def previous(self) -> PromotionRecord | None:
        """The record that defines a rollback. A new path continues a removed one between the same environments."""
        removed = (
            record
            for name, record in self.records.items()
            if name not in self.declared_paths and record.state.environment == self.path.from_environment
        )
        return self.record or max(removed, key=lambda record: record.sequence, default=None)

    @property
    def requirements(self) -> Requirements:
        """The evidence that a state needs."""
        if self.request.waives_evidence:
            return Requirements(EvidenceLevel.PUBLISHED, None, self.request.ignored)
        return Requirements(self.path.evidence, self.path.required_soak_time, self.request.ignored)

    @property
    def newest(self) -> SettledState | None:
        """The newest state that the request allows, whether or not it qualifies."""
        return next(self._candidates(), None)

    def find(self) -> SettledState | None:
        """Return the newest allowed state that qualifies or is already promoted. A later `fail` revokes nothing."""
        return next((state for state in self._candidates() if self.is_promoted(state) or not self.missing(state)), None)

    def is_promoted(self, state: SettledState) -> bool:
        """Return whether promoting a state would not change the record."""
        return is_recorded(self.record, self.path, state)

    def missing(self, state: SettledState) -> tuple[str, ...]:
        """Return the evidence that a state lacks."""
        return missing_evidence(state, self.requirements, self.now)

    def source_rollback(self, state: SettledState) -> str:
        """Return a warning if the source was rolled back after it ran a state. The state still qualifies."""
        applied, commit = state.record.applied_promotion_sequence or 0, state.settled.source_commit
        for record in self.states.snapshot.promotions.values():
            if record.rollback and record.sequence > applied and record.source_commit != commit:
                return f"Environment {self.path.from_environment} was rolled back after it ran commit {commit[:12]}."
        return ""

    def _candidates(self) -> Iterator[SettledState]:
        request, previous = self.request, self.previous
        if request.state_revision is not None:
            yield from filter(None, [self.states.named(request.state_revision)])
        elif request.revision is not None:
            yield from (state for state in self.states if state.settled.source_commit.startswith(request.revision))
        else:
            for state in islice(self.states, SEARCHED_STATES):
                is_last = previous is not None and previous.state.desired_commit == state.desired_commit
                if not is_last or self.record is None or state is self.states.current:
                    yield state
                if is_last:
                    return


class Promotion(Struct, frozen=True):
    """The decision to record a state."""

    state: SettledState
    sequence: int
    rollback: bool


def decide(search: Search) -> Promotion | None:
    """Return the promotion to record, or None if the record is unchanged.

    Raises NYL-PROMOTE-STALE, NYL-PROMOTE-ROLLBACK and NYL-PROMOTE-NO-EVIDENCE, in that order of precedence.
    """
    request, record, state = search.request, search.previous, search.find()
    if state is not None and search.is_promoted(state):
        return None
    sequence = 1 + max((other.sequence for other in search.records.values()), default=0)
    if request.expect_sequence not in (None, sequence):
        raise NylError(
            Code.PROMOTE_STALE,
            f"The next promotion to {search.path.to_environment} has sequence {sequence}, but --expect-sequence is "
            f"{request.expect_sequence}.",
            f"review the promotion again with `nyl promote {request.path} --dry-run`",
        )
    rollback = _is_rollback(search, state or search.newest)
    if record and (rollback or record.rollback) and not (request.names_state and request.reason):
        raise _unconfirmed_rollback(search.path, record, rollback)
    if state is None:
        raise _no_evidence(search)
    if record and record is not search.record and record.state.desired_commit == state.desired_commit:
        rollback = record.rollback  # only the path's name changed
    return Promotion(state, sequence, rollback)


def _is_rollback(search: Search, state: SettledState | None) -> bool:
    if state is None or search.previous is None or not search.request.names_state:
        return False
    recorded = search.states.named(search.previous.state.desired_commit)
    return recorded is not None and state.position > recorded.position


def _unconfirmed_rollback(path: PromotionPath, record: PromotionRecord, rollback: bool) -> NylError:
    promotion = f"promotion {record.sequence} to {path.to_environment}"
    if rollback:
        message = f"The requested state is older than that of {promotion}. A rollback requires a reason."
        return NylError(Code.PROMOTE_ROLLBACK, message, "repeat the command with --reason TEXT")
    return NylError(
        Code.PROMOTE_ROLLBACK,
        f"Because {promotion} was a rollback, the next one requires an explicit state and a reason.",
        f"choose a commit from `nyl get states -e {path.from_environment}`, then run "
        f"`nyl promote {path.name} --revision COMMIT --reason TEXT`",
    )


def _no_evidence(search: Search) -> NylError:
    request, source, newest = search.request, search.path.from_environment, search.newest
    fix = f"choose a state from `nyl get states -e {source}`"
    if newest is not None:
        subject = f"State {newest.desired_commit[:12]} of {source} (source commit {newest.settled.source_commit[:12]})"
        message = f"{subject} does not qualify for {request.path}: {enumerated(search.missing(newest))}."
        if search.requirements.level is EvidenceLevel.ATTESTED and not newest.declared:
            fix = f"reconcile {source} at a commit that declares attestations, or {fix}"
        elif newest.ended_at is None:
            fix = f"{_evidence_fix(search, newest)}, or {fix}"
    elif request.state_revision is not None:
        message = f"Commit {request.state_revision} is not a settled state of {source}."
    elif request.revision is not None:
        message = f"Environment {source} has no settled state for source commit {request.revision}."
    else:
        newer = f" newer than that of promotion {search.record.sequence}" if search.record else ""
        message = f"Environment {source} has no settled state{newer}."
    if not request.names_state and search.states.current is None:
        message += f" {unsettled_reason(search.states)}"
        fix = f"run `nyl reconcile -e {source}` until all units are current, then promote again"
    return NylError(Code.PROMOTE_NO_EVIDENCE, message, fix)


def _evidence_fix(search: Search, state: SettledState) -> str:
    source = search.path.from_environment
    if missing_evidence(state, replace(search.requirements, soak_time=None), search.now):
        return (
            "record passing results with `nyl attest` or `nyl verify`; if a unit reports them only when it executes, "
            f"run `nyl reconcile -e {source} --unit UNIT --reapply --reason TEXT`"
        )
    if state.soaked_until(search.now) < search.now:
        return f"check the unfinished run with `nyl status -e {source}`"
    return "wait until the soak time ends"
