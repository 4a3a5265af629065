"""A run's lifecycle work: apply the ownership set, then tear down, retain or release units, consumers first.

For example, `app` uses `db`, and a commit removes both. `LifecycleWork.settle` marks them as deleting. With
--allow-teardown, `Teardowns.ready` offers `app` to the scheduler, and `Teardowns.advance` offers `db` once `app` is
gone.

A teardown can wait in four places, in this order:

1. `rules.teardown.decide_teardown` checks the unit itself: its hold, its last result, --allow-teardown, its approval,
   and the leaving consumers that must go first.
2. `Teardowns._decide` checks whether Terragrunt excludes the unit in the current commit.
3. `Teardowns._may_start` checks that its recorded files are available and its claims are granted.
4. `Teardowns._check_dependents` checks that no remaining unit uses it, in this environment or another.
"""

from collections.abc import Callable, Collection, Iterable, Mapping, Sequence, Set
from functools import cache
from typing import TYPE_CHECKING

from msgspec import Struct, field

from nyl.core.diagnostics import NylError
from nyl.core.structs import replace
from nyl.engine.execution.agenda import Ended, RunOutcome, Started, Unblocked
from nyl.engine.execution.claims import ClaimGuard, FindClaims
from nyl.engine.execution.records import RunFacts
from nyl.engine.model.references import Dependent
from nyl.engine.model.results import LeavingEffect
from nyl.engine.prepare.recorded_units import CurrentDirectory, RecordedUnit
from nyl.engine.prepare.states import States
from nyl.engine.prepare.units import CheckedUnit, is_terraform
from nyl.engine.prepare.workspace import Workspace
from nyl.engine.removal.dependents import (
    ForeignDependents,
    LeavingGraph,
    Needs,
    current_needs,
    spared_units,
    teardown_order,
    with_readers,
)
from nyl.engine.removal.leaving import (
    Settlement,
    TeardownRecord,
    as_recorded,
    is_outside,
    keeps_only_receipt,
    keeps_resources,
    may_be_recreated,
    order_of,
    remaining_resources,
    settle_units,
    teardown_checkpoint,
    undo_settlement,
    unstarted_checkpoint,
    with_request,
    with_source_fix,
)
from nyl.engine.removal.teardown_reports import Deletions
from nyl.engine.rules.attempts import is_unproven, may_exist
from nyl.engine.rules.decision import Decision, DecisionStatus
from nyl.engine.rules.declarations import RecordedKinds
from nyl.engine.rules.ledger import Ledger
from nyl.engine.rules.lifecycle import (
    Kind,
    LifecycleChange,
    is_in_progress,
    is_partly_removed,
    is_tombstone,
    mark_in_progress,
    mark_retained,
    without_teardown_condition,
)
from nyl.engine.rules.permissions import Consent, Permission, allowed_change
from nyl.engine.rules.reviewed_plan import ReviewDecision
from nyl.engine.rules.teardown import (
    READY_OR_UNAPPROVED,
    Permissions,
    TeardownDecision,
    TeardownFacts,
    TeardownIntent,
    TeardownStatus,
    block_for_dependents,
    decide_teardown,
    protected_producers,
    queued_deletions,
)
from nyl.project.resources import Environment
from nyl.project.templating.units import approval_policy
from nyl.state.model.coordination import Checkpoint
from nyl.state.model.documents import DesiredUnit, ObservedUnit, Work
from nyl.units.driver import ReceiptFacts, RecoveryPolicy, TeardownOrder
from nyl.units.outcomes import Failed, Removed, TeardownOutcome

if TYPE_CHECKING:
    from nyl.engine.execution.executor import UnitExecutor
    from nyl.engine.execution.unit_agendas import ReadRecorded
    from nyl.engine.removal.preview_teardowns import PreviewTeardowns


TearDownUnit = Callable[[RecordedUnit, DesiredUnit, ReceiptFacts, TeardownOrder, Permission], TeardownOutcome]
"""Tears down a recorded unit."""


class LifecycleWork(Struct):
    """Tracks a run's deletions across rereads of the state.

    Without `deletes`, as in a run with --unit, returning units are restored but none is deleted.
    """

    facts: RunFacts
    permissions: Permissions
    owned: Mapping[str, Kind]
    kinds: RecordedKinds
    foreign: Callable[[str], tuple[Dependent, ...]]
    """Returns a unit's dependents in other environments."""
    deletes: bool = True
    read: "ReadRecorded | None" = None
    """None in a preview, like `run` and `claims`."""
    run: TearDownUnit | None = None
    claims: ClaimGuard | None = None
    settlement: Settlement = field(default_factory=lambda: Settlement({}))
    record: TeardownRecord = field(default_factory=TeardownRecord)
    review: Callable[[str, DesiredUnit, LeavingEffect], ReviewDecision] | None = None
    """Limits deletions to those that were reviewed and are still wanted."""
    find_claims: FindClaims | None = None
    declared_needs: Callable[[], Needs] = dict
    """Returns the declared producers of the units that are current, which replace their recorded ones."""
    others: ForeignDependents | None = None
    """The states behind `foreign`."""
    preview: "PreviewTeardowns | None" = None
    """Set if the environment is a preview. It also provides `read` and `run`."""
    declared_readers: Callable[[DesiredUnit], Iterable[Dependent]] = lambda _: ()
    """Returns the declared units whose Terragrunt files name a leaving unit's directory."""
    current_directories: Callable[[DesiredUnit], tuple[CurrentDirectory, ...]] = lambda _: ()
    """Returns a leaving Terragrunt unit's directory in the current commits. Raises NylError if they exclude it."""

    def use_declarations(
        self, needs: Callable[[], Needs], readers: Callable[[DesiredUnit], Iterable[Dependent]]
    ) -> None:
        """Take the dependencies of remaining units from the source, as well as from the state."""
        self.declared_needs = needs
        self.declared_readers = readers

    def review_with(self, review: Callable[[str, DesiredUnit, LeavingEffect], ReviewDecision]) -> None:
        """Limit deletions to those that were reviewed and are still wanted."""
        self.review = review

    def disown(self, names: Collection[str]) -> None:
        """Remove units from the ownership set."""
        self.owned = {name: kind for name, kind in self.owned.items() if name not in names}

    def obey_exclusions(self, workspace: Workspace, environment: Environment, commits: Callable[[], list[str]]) -> None:
        """Let Terragrunt's exclusions in `commits` stop teardowns. Like holds, they do not protect a preview."""
        current = cache(commits)

        def find(document: DesiredUnit) -> tuple[CurrentDirectory, ...]:
            if environment.is_preview or not (is_terraform(document.unit) and document.resolved_spec.get("terragrunt")):
                return ()
            from nyl.engine.removal.exclusions import current_directories

            return current_directories(workspace, environment, current(), document)

        self.current_directories = find

    def settle(self, ledger: Ledger) -> None:
        """Update each recorded unit's lifecycle to match the ownership set."""
        self.settlement = settle_units(ledger, self.owned, self.kinds, deletes=self.deletes)
        for name in self.settlement.having(LifecycleChange.RETURNED):
            observed = ledger.observed_of(name)
            if observed is not None and (cleared := without_teardown_condition(observed)) is not observed:
                ledger.results[name] = Checkpoint(cleared)

    def settle_again(self, ledger: Ledger, outcome: RunOutcome) -> None:
        """Repeat `settle` on a newer state, keeping the units that this run started."""
        kept = {*outcome.dispatched, *ledger.takeover.touched}
        undo_settlement(ledger, self.settlement, kept)
        for name in {*self.record.released, *self.record.retained, *self.record.unused} - kept:
            ledger.dropped.discard(name)
            ledger.desired.pop(name, None)
        record = self.record
        self.record = TeardownRecord(
            allowed=record.allowed, previews=record.previews, incomplete=record.incomplete, confirmed=record.confirmed
        )
        self.settle(ledger)

    def record_requests(self, ledger: Ledger, names: Iterable[str], intent: TeardownIntent) -> dict[str, DesiredUnit]:
        """Record a teardown request on recorded units, and return their documents."""
        requested = {name: with_request(ledger, name, intent, self.kinds) for name in sorted(names)}
        ledger.desired.update({name: each for name, each in requested.items() if each != ledger.desired_of(name)})
        return requested

    def approve(self, approved: Mapping[str, Consent]) -> None:
        """Allow the approved teardowns to start."""
        self.permissions = replace(self.permissions, approved=approved)

    def outside(self, ledger: Ledger) -> dict[str, DesiredUnit]:
        """Return the leaving units that this run may tear down."""
        if not self.deletes:
            return {}
        return {name: document for name, document in ledger.recorded.items() if is_outside(document, self.owned)}

    def status(self, status: TeardownStatus) -> tuple[str, ...]:
        """Return the units whose teardown has the given status."""
        return tuple(name for name, decision in self.record.decisions.items() if decision.status is status)

    def agenda(self, ledger: Ledger, only: frozenset[str] | None = None) -> "Teardowns":
        """Return the agenda of remaining deletions."""
        return Teardowns(self, ledger, only, self.record)

    def deletions(self, ledger: Ledger, outcome: RunOutcome) -> Deletions:
        """Return the results of the deletions."""
        before = ledger.snapshot.observed
        return Deletions(ledger, self.settlement, self.record, outcome, before, self.facts.source_commit)


class Teardowns(Struct):
    """The agenda of units outside the ownership set, limited to `only` if given."""

    work: LifecycleWork
    ledger: Ledger
    only: frozenset[str] | None = None
    record: TeardownRecord = field(default_factory=TeardownRecord)
    _read: dict[str, RecordedUnit | NylError] = {}
    _current: dict[str, tuple[CurrentDirectory, ...]] = {}
    _claimed: set[str] = field(default_factory=set)
    _graph: LeavingGraph = field(default_factory=lambda: LeavingGraph({}, set()))
    _protects: Mapping[str, tuple[str, ...]] = {}
    _spared: Mapping[str, tuple[str, ...]] = {}

    def total(self, ended: Collection[str]) -> int:
        """Return the number of leaving and finished units."""
        return len({*self._outside(), *ended})

    def ready(self, ended: Collection[str]) -> list[str]:
        """Return the teardowns that may start, consumers first. Retain or release the units that need none."""
        self.decide()
        unapproved = [name for name in self._with_status(TeardownStatus.UNAPPROVED) if self._check_dependents(name)]
        if unapproved and self.work.permissions.stops_at_waits:
            return []
        names = [name for name in self._with_status(TeardownStatus.READY) if name not in ended]
        if names:
            self._preload([*names, *sorted(queued_deletions(self.record.decisions))])
        return [name for name in names if self._may_start(name)]

    def advance(self, name: str) -> Unblocked:
        """Decide on a unit and, once its deletion is complete, on the producers that waited only for it."""
        unblocked = Unblocked()
        if name not in self.ledger.dropped and not self._decide_unit(name, {}):
            self._offer(name, unblocked)
            return unblocked
        for producer in self._graph.complete(name, removed=name in self.ledger.dropped):
            if self.only is not None and producer not in self.only:
                continue
            if self.record.effects[producer] is LeavingEffect.TEARDOWN:
                self._decide_unit(producer, {})
                self._offer(producer, unblocked)
            else:  # retain or release it only after the push, which may bring a hold
                unblocked.deferred[producer] = lambda: None
        return unblocked

    def converges(self, name: str) -> bool:
        """Return whether a teardown's recovery policy is `converge`."""
        return self.work.kinds.teardown_recovery(self.record.documents[name]) is RecoveryPolicy.CONVERGE

    def decide(self) -> Mapping[str, TeardownDecision]:
        """Decide on every leaving unit, consumers first."""
        outside = self._outside()
        waiting = dict[str, frozenset[str]]()
        if not outside:
            return self.record.decisions
        self.ledger.settle_rest()  # a dead run may have started a unit that is blocked now
        needs = current_needs(self.ledger, self.work.declared_needs(), outside)
        order = teardown_order(needs)
        self._graph = LeavingGraph(needs, outside)
        self._protects = self._protected_producers(needs, order, outside)
        self._spared = {} if self.work.permissions.allow_dependents else spared_units(needs, self._protects)
        for name in order:
            if name in outside and self._decide_unit(name, waiting):
                self._graph.leaving.remove(name)
        return self.record.decisions

    def preview(self) -> None:
        """Decide on every leaving unit and check its dependents, without starting a teardown."""
        for name, decision in list(self.decide().items()):
            if decision.status in READY_OR_UNAPPROVED:
                self._check_dependents(name)

    def begin(self, name: str) -> Started:
        """Return a teardown with its start record."""
        recorded = self._read[name]
        assert isinstance(recorded, RecordedUnit)
        observed = self._observed(name)
        receipt = self.ledger.facts_of(name)
        decided = self.record.decisions[name]
        run = self.work.run
        assert run is not None
        document = self.record.documents[name]
        order = order_of(document, observed, allow_incomplete=self.work.permissions.allow_incomplete)
        subject = replace(
            recorded, is_partly_removed=is_partly_removed(document, observed), current=self._current[name]
        )
        # A teardown that may only plan stays pending, or the next run would continue it without --allow-teardown.
        if not (decided.limit and decided.limit.covers_nothing):
            document = mark_in_progress(document)
        decision = Decision(DecisionStatus.READY, decided.reason, approval=decided.approval)
        allowed = allowed_change(decided.approval, decided.limit)
        return Started(
            self.work.facts.environment,
            recorded.unit,
            document,
            decision,
            lambda: run(subject, document, receipt, order, allowed),
        )

    def checkpoint(self, ended: Ended) -> Checkpoint:
        """Return a teardown's checkpoint, and drop the documents of a removed unit."""
        name = ended.unit
        before = self.ledger.results.get(name)
        observed = self._observed(name)
        document = self.record.documents[name]
        outcome = ended.outcome
        if isinstance(outcome, Failed) and not (outcome.started or is_in_progress(document)):
            self.ledger.desired[name] = document
            checkpoint = unstarted_checkpoint(document, observed)
        else:
            checkpoint = teardown_checkpoint(self.work.facts, as_recorded(ended, document, observed), observed)
            self.record.documents[name] = ended.started.document
        if isinstance(ended.outcome, Removed):
            self.record.note_end(name, checkpoint)
            self.ledger.remove(name)
            return checkpoint
        return (
            replace(checkpoint, artifacts=before.artifacts, attestations=before.attestations) if before else checkpoint
        )

    def renew(self, names: Iterable[str]) -> None:
        """Do nothing, because `ready` always decides again."""

    def _decide_unit(self, name: str, waiting: dict[str, frozenset[str]]) -> bool:
        """Decide on a leaving unit, and return whether that completes its deletion."""
        document = self.ledger.desired_of(name)
        consumers = self._graph.wait(name)
        assert document is not None
        if self.only is not None and name not in self.only:
            self._note_wait(name, consumers, waiting)
            return False
        decision = self.record.errors.get(name) or self._decide(self._facts(name, document, consumers, waiting))
        if isinstance(decision, NylError):
            self.record.errors[name] = decision
            decision = TeardownDecision(TeardownStatus.BROKEN, decision.diagnostic.message)
        previous = self.record.decisions.get(name)
        refused = previous is not None and previous.status is TeardownStatus.HAS_DEPENDENTS
        # `decide_teardown` does not know the remaining dependents, so its answer must not replace their refusal.
        if not (refused and decision.status in READY_OR_UNAPPROVED):
            self.record.decisions[name] = decision
        self.record.documents[name] = document
        self.record.observed[name] = self._observed(name)
        self.record.effects[name] = self._effect(name, document)
        if decision.status is TeardownStatus.WAITING or self._is_waiting(name):
            self._note_wait(name, consumers, waiting)
        return self._settle(name, document, decision)

    def _offer(self, name: str, unblocked: Unblocked) -> None:
        """Add a teardown that may start. One whose files are not loaded is left to `ready`."""
        status = self.record.decisions[name].status
        if status is TeardownStatus.READY and name in self._read and self._may_start(name):
            unblocked.ready.append(name)
        elif status is TeardownStatus.UNAPPROVED and self._check_dependents(name):
            unblocked.stops = self.work.permissions.stops_at_waits

    def _with_status(self, status: TeardownStatus) -> list[str]:
        """Return the remaining units that have a status, consumers first."""
        decisions = self.record.decisions
        dropped = self.ledger.dropped
        return [name for name, decision in decisions.items() if decision.status is status and name not in dropped]

    def _outside(self) -> set[str]:
        return {name for name, document in self.ledger.recorded.items() if is_outside(document, self.work.owned)}

    def _observed(self, name: str) -> ObservedUnit | None:
        return self.ledger.observed_of(name)

    def _effect(self, name: str, document: DesiredUnit) -> LeavingEffect:
        """Return the effect of a deletion. The teardown of a unit that never ran would destroy another's resources."""
        if self._never_ran(name, document):
            return LeavingEffect.RELEASE
        effect = self.work.kinds.leaving_effect(document)
        preview = self.work.preview
        if effect is LeavingEffect.TEARDOWN and preview and preview.is_shared(document, self._observed(name)):
            return LeavingEffect.RELEASE
        return effect

    def _never_ran(self, name: str, document: DesiredUnit) -> bool:
        return not (is_in_progress(document) or may_exist(document, self._observed(name)))

    def _protected_producers(self, needs: Needs, order: Sequence[str], outside: Set[str]) -> dict[str, tuple[str, ...]]:
        recorded = self.ledger.recorded
        stored = self.ledger.snapshot.desired
        torn_down = {name for name in outside if self._effect(name, recorded[name]) is LeavingEffect.TEARDOWN}
        keeping = {name for name in outside if keeps_resources(recorded[name], stored.get(name), self.work.kinds)}
        foreign = {}
        if self.work.others and not self.work.permissions.allow_dependents:
            foreign = {name: self.work.others.producers(recorded[name], self._observed(name)) for name in keeping}
        return protected_producers(needs, reversed(order), keeping - torn_down, torn_down, foreign)

    def _facts(
        self, name: str, document: DesiredUnit, consumers: frozenset[str], waiting: Mapping[str, frozenset[str]]
    ) -> TeardownFacts | NylError:
        effect = self._effect(name, document)
        kinds = self.work.kinds
        facts = TeardownFacts(
            document,
            self._observed(name),
            effect,
            held=self.ledger.is_held(name),
            consumers=tuple(sorted(consumers)),
            waiting=tuple(sorted(_waits_of(consumers, waiting))),
            policy=approval_policy(document.resolved_spec),
            replanned=self.ledger.replanned.get(name),
            review=self._review(name, document, effect),
            declared=self.work.owned.get(name) == (document.unit.api_version, document.unit.kind),
            unproven=not kinds.retries and is_unproven(document, self._observed(name)),
            protects=self._protects.get(name, ()),
            spared_for=self._spared.get(name, ()),
        )
        if facts.held or effect is not LeavingEffect.TEARDOWN:
            return facts
        try:
            recovery = kinds.recovery(document)
            teardown_recovery = kinds.teardown_recovery(document)
        except NylError as error:
            return error
        return replace(
            facts, recovery=recovery, teardown_recovery=teardown_recovery, has_plan=kinds.reports_digest(document)
        )

    def _review(self, name: str, document: DesiredUnit, effect: LeavingEffect) -> ReviewDecision:
        if stopped := self.ledger.stopped.get(name):
            return ReviewDecision.of(stopped.stop)
        return self.work.review(name, document, effect) if self.work.review else ReviewDecision()

    def _decide(self, facts: TeardownFacts | NylError) -> TeardownDecision | NylError:
        if isinstance(facts, NylError):
            return facts
        name = facts.document.unit.name
        decision = decide_teardown(
            facts,
            allow_teardown=self.work.permissions.allow_teardown or name in self.work.permissions.allow_teardown_of,
            allow_incomplete=self.work.permissions.allow_incomplete,
            approval=self.work.permissions.approved.get(name),
            needs_approvals=self.work.permissions.needs_approvals,
        )
        may_start = decision.status in (*READY_OR_UNAPPROVED, TeardownStatus.BEHIND)
        if may_start and facts.effect is LeavingEffect.TEARDOWN and name not in self._current:
            try:
                self._current[name] = self.work.current_directories(facts.document)
            except NylError as error:
                return error
        return decision

    def _note_wait(self, name: str, consumers: frozenset[str], waiting: dict[str, frozenset[str]]) -> None:
        """Record the waiting teardowns that block a unit's producers: its own, or else those of its consumers."""
        waits = frozenset({name}) if self._is_waiting(name) else _waits_of(consumers, waiting)
        if waits:
            waiting[name] = waits

    def _is_waiting(self, name: str) -> bool:
        observed = self._observed(name)
        return observed is not None and observed.teardown is not None

    def _settle(self, name: str, document: DesiredUnit, decision: TeardownDecision) -> bool:
        """Retain or release a unit if so decided, and return whether its producers need not wait for it."""
        if decision.status is TeardownStatus.RETAIN:
            self.record.retained[name] = remaining_resources(document, self._observed(name))
            self.ledger.desired[name] = mark_retained(document)
            return True
        if decision.status is TeardownStatus.RELEASE:
            if self._never_ran(name, document):
                self.record.unused.add(name)
            else:
                self.record.released[name] = remaining_resources(document, self._observed(name))
            self.ledger.remove(name)
            return True
        return decision.status is TeardownStatus.HAS_PRODUCERS

    def _preload(self, names: Sequence[str]) -> None:
        """Fetch the files and states that teardowns need, so that no fetch delays a result later."""
        assert self.work.read is not None
        documents = [
            self.record.documents[name]
            for name in names
            if name not in self._read and self.record.effects[name] is LeavingEffect.TEARDOWN
        ]
        self._read.update(self.work.read(documents))
        if unstarted := next((document for document in documents if not is_in_progress(document)), None):
            self.work.foreign(unstarted.unit.name)
        if self.work.claims:
            units = (recorded.unit for recorded in self._read.values() if isinstance(recorded, RecordedUnit))
            self.work.claims.preload(units, self.work.facts.source_commit)
            if self.work.find_claims:
                self.work.claims.establish(documents, self.ledger, self.work.facts.source_commit, self.work.find_claims)

    def _may_start(self, name: str) -> bool:
        """Check a ready teardown's files, claims and dependents, and record what prevents it."""
        unit = self._read[name]
        if isinstance(unit, RecordedUnit) and name not in self._claimed:
            self._claimed.add(name)
            unit = self._claim_error(unit.document) or unit
        if isinstance(unit, NylError):
            self.record.errors[name] = with_source_fix(self.record.documents[name].unit, unit)
            self.record.decisions[name] = TeardownDecision(TeardownStatus.BROKEN, unit.diagnostic.message)
            return False
        return self._check_dependents(name)

    def _claim_error(self, document: DesiredUnit) -> NylError | None:
        claims = self.work.claims
        request = claims and claims.request(document, Work.TEARDOWN, self.ledger, self.work.facts.source_commit)
        return request.error if request else None

    def _check_dependents(self, name: str) -> bool:
        """Return whether the unit has no remaining dependents or they are overridden, and record the decision."""
        document = self.record.documents[name]
        kinds = self.work.kinds
        if is_in_progress(document):
            return True  # Dependents only prevent the start of a teardown.
        remaining = map(self.ledger.desired_of, sorted(self._graph.consumers[name] - self._graph.leaving))
        consumers = [each for each in remaining if each and each.unit.uid and not keeps_only_receipt(each, kinds)]
        if may_be_recreated(document, self.work.owned):
            # Its declared consumers wait for the new incarnation, so waiting for them would deadlock.
            consumers = [each for each in consumers if is_tombstone(each) or each.unit.name in self._protects]
        foreign = self.work.foreign(name)
        users = (*(Dependent(consumer.unit.name) for consumer in consumers), *foreign)
        gone = self._graph.leaving | self.ledger.dropped
        users = with_readers(users, (each for each in self.work.declared_readers(document) if each.unit not in gone))
        if not users or self.work.permissions.allow_dependents:
            if users and self.record.decisions[name].status is TeardownStatus.READY:
                self.record.allowed[name] = tuple(map(str, users))
            if self.work.others and (previews := self.work.others.previews(name)):
                self.record.previews[name] = previews
            return True
        if self.work.others and any(map(self.work.others.remains, foreign)):
            self.record.overridable.add(name)
        self.record.decisions[name] = block_for_dependents(self.record.decisions[name], document, users)
        return False


def lifecycle_work(
    states: States,
    facts: RunFacts,
    permissions: Permissions,
    owned: Mapping[str, Kind],
    executor: "UnitExecutor | None" = None,
    *,
    deletes: bool = True,
) -> LifecycleWork:
    """Create an environment's lifecycle work. Without an executor, teardowns can only be previewed."""
    workspace = states.workspace
    foreign = ForeignDependents(states, facts.environment, workspace.worktree.environments, is_preview=executor is None)
    kinds = RecordedKinds(workspace.recorded_driver, retries=foreign.is_disposable)
    work = LifecycleWork(facts, permissions, owned, kinds, foreign, deletes, others=foreign)
    if executor is None:
        return work
    from nyl.engine.execution.new_claims import ClaimFinder

    work = replace(
        work,
        read=executor.recorded.read,
        run=executor.tear_down,
        claims=executor.claims,
        find_claims=ClaimFinder(executor, facts.source_commit),
    )
    if not foreign.is_disposable:
        return work
    from nyl.engine.removal.preview_teardowns import PreviewTeardowns

    preview = PreviewTeardowns(executor)
    return replace(work, read=preview.read, run=preview.tear_down, preview=preview)


def kinds_of(units: Mapping[str, CheckedUnit]) -> dict[str, Kind]:
    """Return the ownership set with each unit's kind."""
    return {name: (unit.rendered.api_version, unit.rendered.kind) for name, unit in units.items()}


def _waits_of(consumers: frozenset[str], waiting: Mapping[str, frozenset[str]]) -> frozenset[str]:
    return frozenset[str]().union(*(waiting[consumer] for consumer in consumers if consumer in waiting))
