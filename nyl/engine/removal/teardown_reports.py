"""Build the report rows of the units outside the ownership set.

Suppose that a commit removes `db`, and `teardowns.py` has decided that its teardown waits for --allow-teardown. The
row of `db` then has the verdict PENDING_TEARDOWN. `Deletions.results` builds the rows of a run, and `Deletions.states`
those of `nyl status`. `planned_deletions.py` builds a plan's rows from the same `Deletions`.

Three methods of `Deletions` list the units that get a row:

    `decided`   It is leaving, like `db`, and has a `TeardownDecision`.
    `kept`      It stays recorded without a decision, as a tombstone does.
    `let_go`    It left while it was not deployed, so its records are deleted without a decision.

A unit is *dropped* when its records are deleted: after its teardown, when it is released, or if it never ran. It is
*spared* when it becomes a tombstone because the source commit lacks it without having removed it, as a hotfix does.

A row's `Stop` says why its unit does not proceed. `stop.lifted_by` and `decision.grant` are `GrantedOptions`: the
options with which a reconcile would continue, such as --allow-teardown. `GrantedOptions()` means that it needs none.
"""

import shlex
from collections.abc import Iterator, Mapping, Set
from functools import cached_property

from msgspec import Struct, field

from nyl.core.exits import Exit
from nyl.core.masking import combined_masker
from nyl.core.sentences import Clauses
from nyl.core.structs import replace
from nyl.engine.execution.agenda import Ended, RunOutcome
from nyl.engine.execution.unit_reports import condition_stop, finished_report, imported_report, with_stopped_plan
from nyl.engine.model.results import Action, Leaving, LeavingEffect, Result, UnitReport, UnitState
from nyl.engine.model.stops import Cause, GrantedOptions, Stop
from nyl.engine.removal.leaving import LifecycleChanges
from nyl.engine.removal.teardown_results import TeardownRecord, remaining_resources
from nyl.engine.rules.conditions import hold_stop
from nyl.engine.rules.decision import is_uncertain
from nyl.engine.rules.declarations import RecordedKinds, spared_since
from nyl.engine.rules.holds import HeldDeclaration, describe_held_unit, with_pending
from nyl.engine.rules.ledger import Ledger
from nyl.engine.rules.lifecycle import LifecycleChange, is_in_progress, is_requested_or_started, is_tombstone
from nyl.engine.rules.teardown import TeardownDecision, TeardownStatus
from nyl.project.units import SCRIPT_KIND
from nyl.state.model.documents import DesiredUnit, LifecycleState, ObservedUnit
from nyl.units.outcomes import Failed, Removed

# A run's result for a unit whose teardown it did not start. Any other status means a pending or unfinished teardown.
# With HAS_PRODUCERS, the unit keeps its resources, and stays recorded so that the units that it uses are not torn down.
_RESULTS_BY_STATUS = {
    TeardownStatus.FAILED: Result.FAILED,
    TeardownStatus.UNCERTAIN: Result.UNCERTAIN,
    TeardownStatus.HELD: Result.HELD,
    TeardownStatus.RETAIN: Result.RETAINED,
    TeardownStatus.HAS_PRODUCERS: Result.RETAINED,
    TeardownStatus.RELEASE: Result.RELEASED,
}
# The same for `nyl status`. That command releases nothing, so RELEASE is still pending.
_STATES_BY_STATUS = {
    TeardownStatus.FAILED: UnitState.FAILED,
    TeardownStatus.UNCERTAIN: UnitState.UNCERTAIN,
    TeardownStatus.HELD: UnitState.HELD,
    TeardownStatus.RETAIN: UnitState.RETAINED,
    TeardownStatus.HAS_PRODUCERS: UnitState.RETAINED,
    TeardownStatus.RELEASE: UnitState.PENDING_TEARDOWN,
}
HELD_DETAIL = "its deletion waits until the hold is lifted"
NEVER_RAN = "it never ran, so only its state files are deleted"


class Deletions(Struct, frozen=True, dict=True):
    """The units outside the ownership set at the end of a run, or of a plan's dry run.

    For example, a run finds that `db` has left (`settlement`), decides to tear it down (`record`), performs the
    teardown (`outcome`), and deletes its documents (`ledger`). `ledger.takeover` has what dead runs did before.

    The ledger no longer has a dropped unit, so its row is built from the copies of its documents in the other fields.
    """

    ledger: Ledger
    settlement: LifecycleChanges = field(default_factory=lambda: LifecycleChanges({}))
    """The ownership set (`owned`), the units that left or returned (`moves`), and their old documents (`before`)."""
    record: TeardownRecord = field(default_factory=TeardownRecord)
    """Each leaving unit's decision, its last documents, and its `effects` entry: teardown, retain or release."""
    outcome: RunOutcome = field(default_factory=RunOutcome)
    """The teardowns that ran (`ended`)."""
    before: Mapping[str, ObservedUnit] = {}
    """The observed documents before the run."""
    source_commit: str = ""
    """The commit that defines the ownership set."""

    @property
    def released(self) -> dict[str, object]:
        """The released units and their remaining resources."""
        # A tombstone is also released when its name is declared again with another kind.
        replaced_by_another_kind = {
            name: remaining_resources(self.settlement.before[name], self.before.get(name))
            for name in self.settlement.having(LifecycleChange.RELEASED)
        }
        return dict(sorted({**replaced_by_another_kind, **self.record.released}.items()))

    @cached_property
    def spared(self) -> dict[str, object]:
        """The units that this run newly spares, and their remaining resources."""
        stored = self.ledger.snapshot.desired
        spared: dict[str, object] = {}
        for name, document in self.ledger.desired.items():
            was_tombstone = name in stored and is_tombstone(stored[name])
            if spared_since(document) and not was_tombstone:
                spared[name] = remaining_resources(document, self.observed_of(name))
        return spared

    def effect_of(self, kinds: RecordedKinds, document: DesiredUnit) -> LeavingEffect:
        """Return whether a leaving unit is torn down, retained or released. A spared one is retained."""
        if document.unit.name in self.spared:
            return LeavingEffect.RETAIN
        return self.record.effect_of(kinds, document)

    @property
    def incomplete(self) -> dict[str, str]:
        """Resources that teardowns may have left behind, including teardowns by dead runs."""
        return dict(sorted({**self.ledger.takeover.incomplete, **self.record.incomplete}.items()))

    @property
    def details(self) -> dict[str, object]:
        """Additional fields of the transition commit's summary."""
        fields: dict[str, object] = {
            "released": self.released,
            "retained": dict(sorted((self.spared | self.record.retained).items())),
            "allowDependents": {name: list(users) for name, users in sorted(self.record.allowed.items())},
            "incomplete": self.incomplete,
            "confirmedRemoval": dict(sorted({**self.ledger.takeover.confirmed, **self.record.confirmed}.items())),
        }
        return {name: value for name, value in fields.items() if value}

    @cached_property
    def failed_before_start(self) -> dict[str, Failed]:
        """This run's teardowns that failed before their destructive step, and are therefore still pending."""
        failures = {}
        for name, ended in self.outcome.ended.items():
            is_pending = name in self.record.documents and not is_in_progress(self._document(name))
            if is_pending and isinstance(ended.outcome, Failed):
                failures[name] = ended.outcome
        return failures

    @cached_property
    def has_planned_teardown(self) -> bool:
        """Whether a teardown waits for --allow-teardown, and its driver reports a change digest."""
        grants = (decision.grant for decision in self.record.decisions.values())
        return any(grant.teardown and grant.has_plan for grant in grants if grant is not None)

    def overrides_declaration(self, name: str) -> bool:
        """Return whether a started or requested teardown will continue although the unit is declared."""
        document = self.ledger.desired_of(name)
        if document is None or document.lifecycle is not LifecycleState.DELETING:
            return False
        if not is_requested_or_started(document):
            return False
        return self.settlement.owned.get(name) == (document.unit.api_version, document.unit.kind)

    def results(self, unstarted: str) -> dict[str, UnitReport]:
        """Return each unit's result. `unstarted` explains why ready teardowns did not start."""
        reports = {name: self._run_row(name, unstarted) for name in self.decided()}
        for name in self.let_go():
            detail = "it was not deployed"
            reports[name] = UnitReport(name, self.kind_of(name), Result.REMOVED, detail=detail)
        for name in self.settlement.having(LifecycleChange.RELEASED):  # tombstones that another kind replaces
            if name not in self.settlement.owned:
                reports[name] = UnitReport(name, self.kind_of(name), Result.RELEASED)
        for name, document in self.kept():
            held = document.lifecycle is LifecycleState.HELD
            reports[name] = self.recorded_report(name, Result.HELD if held else Result.RETAINED)
        for name in sorted(self.ledger.takeover.removed & self.ledger.dropped):  # torn down by a dead run
            reports.setdefault(name, UnitReport(name, self.kind_of(name), Result.REMOVED))
        return reports

    def states(self, running: Mapping[str, str], leaving: Mapping[str, Leaving]) -> dict[str, UnitReport]:
        """Return each unit's status. `running` maps units that are being torn down to their run ID.

        `leaving` explains units that have left the ownership set since the last run.
        """
        reports = {name: self._status_row(name, running, leaving.get(name)) for name in self.decided()}
        for name, document in self.kept():
            held = document.lifecycle is LifecycleState.HELD
            report = self.recorded_report(name, UnitState.HELD if held else UnitState.RETAINED)
            reports[name] = replace(report, receipt=_receipt_status(self.observed_of(name)))
        return reports

    def inherited(self, owned: Set[str]) -> dict[str, UnitReport]:
        """Return the results that dead runs left for units outside `owned`. A run with --unit reports only these."""
        names = sorted(self.ledger.takeover.touched - owned)
        return {name: self._dead_run_row(name) for name in names}

    def decided(self) -> Iterator[str]:
        """Yield the units with a teardown decision. Held units of the ownership set get their rows elsewhere."""
        for name, decision in self.record.decisions.items():
            if decision.status is not TeardownStatus.HELD or name not in self.settlement.owned:
                yield name

    def kept(self) -> Iterator[tuple[str, DesiredUnit]]:
        """Yield the units that stay recorded without a decision: tombstones, and held units that are not deployed."""
        for name, document in sorted(self.ledger.recorded.items()):
            if name in self.record.decisions or name in self.settlement.owned:
                continue
            # A unit without a uid has never run, or was torn down.
            is_only_a_hold = document.lifecycle is LifecycleState.HELD and document.unit.uid is None
            if is_only_a_hold or is_tombstone(document):
                yield name, document

    def let_go(self) -> tuple[str, ...]:
        """Return the units that were dropped without a decision, because they left while they were not deployed."""
        return tuple(
            name for name in self.settlement.having(LifecycleChange.DROPPED) if name not in self.settlement.owned
        )

    def _run_row(self, name: str, why_unstarted: str) -> UnitReport:
        ended = self.outcome.ended.get(name)
        if ended is not None:
            return self._finished_row(ended, self._decision(name))
        if name in self.record.unused:
            return UnitReport(name, self._document(name).unit.kind, Result.REMOVED, detail=NEVER_RAN)
        return with_stopped_plan(self._unstarted_row(name, why_unstarted), self.ledger)

    def _unstarted_row(self, name: str, why_unstarted: str) -> UnitReport:
        """Report a decided unit for which this run started no teardown."""
        status = self._decision(name).status
        verdict = _RESULTS_BY_STATUS.get(status, _unfinished_result(self._document(name)))
        if status is TeardownStatus.READY:
            report = self.recorded_report(name, verdict, why_unstarted)
            if not why_unstarted:
                return report
            return replace(report, stop=Stop(Cause.RUN_STOPPED, why_unstarted, lifted_by=GrantedOptions()))

        report = self.recorded_report(name, verdict, self.detail_of(name))
        observed = self.observed_of(name)
        condition = observed.condition if observed else None
        if verdict is Result.FAILED and condition is not None:
            return replace(report, category=condition.category, retryable=condition.retryable)
        # Exit as uncertain, not as awaiting approval, which would hide that an earlier attempt has unknown effects.
        if status is TeardownStatus.UNAPPROVED and is_uncertain(observed):
            return replace(report, exit=Exit.UNCERTAIN)
        return report

    def _finished_row(self, ended: Ended, decision: TeardownDecision) -> UnitReport:
        """Report a teardown that this run started."""
        # The next run repeats an interrupted teardown, unless that is unsafe. The decision's status is then UNCERTAIN.
        needs_operator = decision.status is TeardownStatus.UNCERTAIN
        report = finished_report(ended, ended.started.document.unit.kind, recovers=not needs_operator)
        if isinstance(ended.outcome, Removed):
            report = replace(report, detail=ended.error or ended.outcome.incomplete)
        # The failed teardown destroyed nothing, so the next run may try again without `nyl recover`.
        if report.stop is not None and ended.unit in self.failed_before_start:
            report = replace(report, retryable=True, stop=replace(report.stop, lifted_by=GrantedOptions()))
        return report

    def _dead_run_row(self, name: str) -> UnitReport:
        """Report a unit that a dead run changed. It has no desired document if that run removed it."""
        observed = self.observed_of(name)
        document = self.ledger.desired_of(name)
        fallback_verdict = _unfinished_result(document) if document else Result.REMOVED
        has_imported_result = name in self.ledger.takeover.imported
        report = imported_report(name, self.kind_of(name), observed, fallback_verdict, imported=has_imported_result)
        if document is None and report.verdict is not Result.IMPORTED:
            report = replace(report, verdict=Result.REMOVED)  # `observed` may have a failure from before the removal
        return replace(report, run=self.run_of(name))

    def _status_row(self, name: str, running: Mapping[str, str], leaving: Leaving | None) -> UnitReport:
        decision = self._decision(name)
        document = self._document(name)
        has_just_left = name in self.settlement.moves
        if has_just_left and name not in running:
            return self._newly_leaving_row(name, leaving)
        observed = self.observed_of(name)
        condition_reason = observed.condition.reason if observed and observed.condition else ""
        wait_reason = observed.teardown.reason if observed and observed.teardown else ""
        if is_uncertain(observed) and decision.status is not TeardownStatus.HELD:
            verdict = UnitState.UNCERTAIN
            detail = condition_reason
        else:
            pending = UnitState.TEARING_DOWN if is_in_progress(document) else UnitState.PENDING_TEARDOWN
            verdict = _STATES_BY_STATUS.get(decision.status, pending)
            detail = self.detail_of(name) or condition_reason or wait_reason
        if name in running:
            verdict = UnitState.RUNNING
        report = self.recorded_report(name, verdict, detail)
        return replace(report, receipt=_receipt_status(observed), run=running.get(name) or report.run)

    def _newly_leaving_row(self, name: str, leaving: Leaving | None) -> UnitReport:
        torn_down = self.record.effects[name] is LeavingEffect.TEARDOWN
        effect = "it would be torn down" if torn_down else "its resources would be kept"
        why = leaving.why.phrase if leaving else "changed its kind"
        observed = self.observed_of(name)
        condition = observed.condition if observed else None
        verdict = UnitState.PENDING_TEARDOWN
        detail: str = Clauses(why, effect)
        if condition is not None and is_uncertain(observed):
            verdict = UnitState.UNCERTAIN
            detail = condition.reason
        return replace(self.recorded_report(name, verdict, detail), receipt=_receipt_status(observed))

    def recorded_report(self, name: str, verdict: Result | Action | UnitState, detail: str = "") -> UnitReport:
        """Build a row with the unit's kind, most recent run and stop, and with a Command's `teardown` step."""
        document = self.record.documents.get(name)
        kind = document.unit.kind if document else self.kind_of(name)
        report = UnitReport(
            name, kind, verdict, detail=detail, run=self.run_of(name), stop=self._stop_of(name, verdict)
        )
        never_ran = name in self.record.unused
        tears_down = self.record.effects.get(name) is LeavingEffect.TEARDOWN and not never_ran
        if document is None or not tears_down:
            return report
        command = _teardown_command(document)
        if not command:
            return report
        return replace(report, teardown_command=command, teardown_commit=document.source_commit)

    def _stop_of(self, name: str, verdict: Result | Action | UnitState) -> Stop | None:
        """Return why a unit's deletion does not proceed: a hold, its decision, or its unfinished last attempt."""
        decision = self.record.decisions.get(name)
        observed = self.observed_of(name)
        if verdict is UnitState.RUNNING:
            return None
        hold = hold_stop(self.ledger.snapshot, self.ledger.hold_reason(name))
        if decision is None:  # one of the `kept` units
            is_held = verdict in (Result.HELD, Action.HELD, UnitState.HELD)
            return hold if is_held else None
        if decision.status is TeardownStatus.HELD:
            return replace(hold, defers_teardown=True)
        if decision.stop is not None:
            return decision.stop
        is_plan = isinstance(verdict, Action)
        if is_plan or observed is None:
            return None
        return _stop_of_last_attempt(observed, verdict)

    def detail_of(self, name: str) -> str:
        """Return the reason for a unit's teardown decision."""
        if self._decision(name).status is TeardownStatus.HELD:
            return describe_held_unit(self._held_document(name), self.observed_of(name)) or HELD_DETAIL
        return self._decision(name).reason

    def _held_document(self, name: str) -> DesiredUnit | None:
        """Return a held unit's document, from which `describe_held_unit` explains what follows the hold."""
        document = self.ledger.desired_of(name)
        declared_kind = self.settlement.owned.get(name)
        if document is None or declared_kind == (document.unit.api_version, document.unit.kind):
            return document
        # The unit was removed or changed its kind, so return a copy whose hold lists the deletion as pending.
        return with_pending(document, HeldDeclaration(self.source_commit, declared_kind, None))

    def _decision(self, name: str) -> TeardownDecision:
        return self.record.decisions[name]

    def _document(self, name: str) -> DesiredUnit:
        return self.record.documents[name]

    def kind_of(self, name: str) -> str:
        """Return the kind of the recorded incarnation. A dropped unit has it only in its earlier documents."""
        ledger = self.ledger
        document = ledger.desired_of(name) or self.settlement.before.get(name) or ledger.snapshot.desired.get(name)
        return document.unit.kind if document else ""

    def observed_of(self, name: str) -> ObservedUnit | None:
        """Return a unit's observed document, or its last one if the run removed it."""
        return self.ledger.observed_of(name) or self.record.observed.get(name) or self.before.get(name)

    def run_of(self, name: str) -> str | None:
        """Return the ID of the unit's most recent run."""
        observed = self.observed_of(name)
        if observed is None:
            return None
        if observed.condition is not None:
            return observed.condition.run
        if observed.teardown is not None:
            return observed.teardown.run
        return observed.receipt.run if observed.receipt else None


def _stop_of_last_attempt(observed: ObservedUnit, verdict: Result | Action | UnitState) -> Stop | None:
    """Return why a unit's last attempt is unfinished, for a deletion that the next reconcile may continue."""
    if observed.condition is not None and verdict is UnitState.UNCERTAIN:
        return condition_stop(observed.condition, recovers=True)
    if observed.teardown is not None:
        return Stop(Cause.TEARDOWN_WAIT, observed.teardown.reason)
    return None


def _teardown_command(document: DesiredUnit) -> str:
    """Return a Command's recorded teardown step as the user wrote it, or ''."""
    if document.unit.kind != SCRIPT_KIND:
        return ""
    step = document.resolved_spec.get("teardown", "")
    if isinstance(step, Mapping):
        step = step.get("command", "")
    text = step.strip() if isinstance(step, str) else shlex.join(map(str, step))
    return combined_masker().mask(text)


def _receipt_status(observed: ObservedUnit | None) -> str:
    """Return the `receipt` field of `nyl status`. Outside the ownership set, any receipt is shown as current."""
    return "none" if observed is None or observed.receipt is None else "current"


def _unfinished_result(document: DesiredUnit) -> Result:
    return Result.TEARING_DOWN if is_in_progress(document) else Result.PENDING_TEARDOWN
