"""Go through the units that leave an environment, consumers first, and record the decision on each.

Suppose that a commit removes three units, and that the run has --allow-teardown:

    smoke   is a test of `app`, and has no teardown
    app     uses `db`
    db

`decide_and_apply` asks a `TeardownDecider` about each unit in that order, and applies each answer before it asks about
the next unit:

1. `smoke` gets the status RELEASE. Its records are deleted from the *ledger*, the run's working copy of nyl's state.
2. `app` is READY for its teardown, because `smoke` is gone.
3. `db` is AFTER_CONSUMERS, because it waits for `app`.

The decisions are kept in `record`, from which the report is made. The coordinator starts no teardown itself. Once its
caller has torn down `app`, `unblock_producers` returns `db`, and `decide_and_apply_one` finds `db` READY.
"""

from collections.abc import Mapping, Set

from nyl.engine.execution.scheduling.agenda import RunOutcome
from nyl.engine.model.results import LeavingEffect
from nyl.engine.removal.teardowns.checks import TeardownChecks
from nyl.engine.removal.teardowns.decisions import DecidedUnit, LeavingUnit, TeardownDecider, broken_decision
from nyl.engine.removal.teardowns.deletions import DeletionResults
from nyl.engine.removal.teardowns.findings import RemovalFindings
from nyl.engine.removal.teardowns.protection import Protection
from nyl.engine.removal.teardowns.record import TeardownRecord, remaining_resources
from nyl.engine.rules.removal.teardown import READY_OR_UNAPPROVED, TeardownDecision, TeardownStatus
from nyl.engine.rules.runs.ledger import Ledger
from nyl.state.model.documents import DesiredUnit
lazy from nyl.engine.removal.consumers.local_producers import current_producers

_NEEDS_NO_TEARDOWN = (
    TeardownStatus.RETAIN,  # The unit becomes a tombstone.
    TeardownStatus.RELEASE,  # nyl forgets the unit.
    TeardownStatus.PROTECTS_PRODUCERS,  # The unit keeps its resources and its record, which protects its producers.
)


class DeletionCoordinator:
    """The leaving units of one run, and the latest decision on each. With `only`, all other units are left alone."""

    def __init__(
        self, removals: RemovalFindings, checks: TeardownChecks, ledger: Ledger, only: frozenset[str] | None = None
    ) -> None:
        self.removals = removals
        self.checks = checks
        self.ledger = ledger
        self.record = TeardownRecord()
        self.decider = TeardownDecider(removals, checks, ledger)
        self._only = only
        self._protection = Protection(removals, checks, ledger, producers={}, effects={})
        """Which units use the leaving ones, and in `graph`, which wait for which. `decide_and_apply` rebuilds it."""

    def decide_and_apply(self) -> Mapping[str, TeardownDecision]:
        """Decide on every leaving unit, and retain or release those that need no teardown. Return all decisions."""
        leaving = self.removals.leaving_units(self.ledger).keys()
        if not leaving:
            return self.record.decisions
        # If a killed run had started `app`, then `app` may have resources that use `db`. Recover that record first.
        self.ledger.import_remaining_results()
        self._protection = self._find_protection(leaving)
        for name in self._protection.consumers_first:
            if name not in leaving:
                continue
            needs_no_teardown = self.decide_and_apply_one(name)
            if needs_no_teardown:
                self._protection.graph.leaving.remove(name)  # Its producers do not wait for it.
        return self.record.decisions

    def decide_and_apply_one(self, name: str) -> bool:
        """Decide on a unit, record the decision and apply its edits. Return whether the unit needs no teardown.

        This uses the dependencies that the last `decide_and_apply` found.
        """
        document = self.ledger.desired_of(name)
        assert document is not None
        graph = self._protection.graph
        consumers = graph.wait(name)
        if self._continues_in_later_run(name):
            graph.note_unfinished(name)
        if not self._is_in_scope(name):
            graph.pass_on_unfinished(name)  # This run leaves the unit alone, but its producers still wait for it.
            return False

        unit = LeavingUnit(document, self._check_effect(document), consumers, graph.unfinished_before(name))
        decided = self._decide(unit)
        if decided.decision.status is TeardownStatus.AFTER_UNFINISHED_TEARDOWN:
            graph.pass_on_unfinished(name)
        self._record(unit, decided)
        self.ledger.apply(decided.edits)
        return decided.decision.status in _NEEDS_NO_TEARDOWN

    def unblock_producers(self, name: str) -> list[str]:
        """Note that a unit was torn down or needs no teardown. Return the producers that waited only for it."""
        producers = self._protection.graph.complete(name, removed=name in self.ledger.dropped)
        return [producer for producer in producers if self._is_in_scope(producer)]

    def check_consumers(self, name: str) -> bool:
        """Return whether the remaining consumers let a teardown start. If they do not, record HAS_DEPENDENTS."""
        record = self.record
        found = self.decider.check_consumers(record.documents[name], record.decisions[name], self._protection)
        if found.is_used_elsewhere:
            record.used_elsewhere.add(name)
        if found.overridden_consumers:
            record.overridden_consumers[name] = found.overridden_consumers
        if found.previews:
            record.previews[name] = found.previews
        if found.refusal is not None:
            record.decisions[name] = found.refusal
        return found.refusal is None

    def dry_run(self) -> None:
        """Decide on every leaving unit and check its consumers, as a run does before it starts the teardown."""
        for name, decision in list(self.decide_and_apply().items()):
            if decision.status in READY_OR_UNAPPROVED:
                self.check_consumers(name)

    def deletions(self, outcome: RunOutcome) -> DeletionResults:
        """Return the decisions and results, for the report. `outcome` has the teardowns that ran."""
        return DeletionResults(self.ledger, self.removals, self.record, outcome)

    def _find_protection(self, leaving: Set[str]) -> Protection:
        declared = self.checks.declared_consumers.producers()
        producers = current_producers(self.ledger, declared, leaving, self.checks.other_environments.with_uid)
        documents = self.ledger.documents
        effects = {name: self._check_effect(documents[name]) for name in leaving}
        return Protection(self.removals, self.checks, self.ledger, producers, effects)

    def _check_effect(self, document: DesiredUnit) -> LeavingEffect:
        """Return whether a unit is to be torn down, retained or released.

        A preview's script may name the resources of an environment such as `dev`, which its teardown would destroy.
        Such a script is released instead, with a warning.
        """
        effect = self.decider.effect_of(document)
        preview = self.checks.preview
        if effect is not LeavingEffect.TEARDOWN or preview is None:
            return effect
        sharing = preview.check_sharing(document)
        if sharing.doubt is not None:
            # The script may also have resources of its own, which a release would leave behind. It gets an error
            # instead, which is kept now because the run may end before the script's turn.
            self.record.doubtful[document.unit.name] = sharing.doubt
            return effect
        if sharing.release_warning is None:
            return effect
        preview.warn(sharing.release_warning)
        return LeavingEffect.RELEASE

    def _decide(self, unit: LeavingUnit) -> DecidedUnit:
        # If this run has already failed to start the teardown, for example because the unit's deployed commit is
        # gone, keep that error. The decider does not load files, and would call the unit READY again.
        earlier_error = self.record.errors.get(unit.document.unit.name)
        if earlier_error is not None:
            return DecidedUnit(broken_decision(earlier_error))
        return self.decider.decide(unit, self._protection)

    def _record(self, unit: LeavingUnit, decided: DecidedUnit) -> None:
        """Keep a decision for the report, with the unit's documents, which its edits or its teardown may delete."""
        record = self.record
        document = unit.document
        name = document.unit.name
        observed = self.ledger.observed_of(name)
        status = decided.decision.status
        record.documents[name] = document
        record.observed[name] = observed
        record.effects[name] = unit.effect
        if decided.error is not None:
            record.errors[name] = decided.error

        # If `check_consumers` has found that `prod/app` uses `db`, keep that refusal. `decide` does not look there.
        previous = record.decisions.get(name)
        was_in_use = previous is not None and previous.status is TeardownStatus.HAS_DEPENDENTS
        keeps_refusal = was_in_use and status in READY_OR_UNAPPROVED
        if not keeps_refusal:
            record.decisions[name] = decided.decision

        if status is TeardownStatus.RETAIN:
            record.retained[name] = remaining_resources(document, observed)
        elif status is TeardownStatus.RELEASE and self.decider.never_ran(document):
            record.never_ran.add(name)
        elif status is TeardownStatus.RELEASE:
            record.released[name] = remaining_resources(document, observed)

    def _is_in_scope(self, name: str) -> bool:
        return self._only is None or name in self._only

    def _continues_in_later_run(self, name: str) -> bool:
        """Return whether a unit's teardown has started and waits, for example for Argo CD to remove its workloads."""
        observed = self.ledger.observed_of(name)
        return observed is not None and observed.teardown is not None
