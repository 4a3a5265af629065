"""Collect the results of a run's deletions, for its report and for the summary in its transition commit.

Suppose that a commit removes `db`. After the teardown, nyl's state has no document of `db`, but the run must still
report it. `DeletionResults` therefore keeps what each of the run's steps produced:

1. `removals`: the run *marks* `db`, by recording in its desired document that it is being deleted. If `db` is
   *undeployed*, because it never ran or was torn down before, the run deletes that document instead.
2. `record`: the run copies the documents of `db`, and makes the *decision* to tear it down, retain it, release it or
   wait.
3. `outcome`: the run executes the teardown.

A plan and `nyl status` take only the first two steps. A *dead run* is an earlier one that was killed before it recorded
its results, which this run has recovered.
"""

from collections.abc import Iterator
from functools import cached_property

from msgspec import Struct

from nyl.engine.execution.scheduling.agenda import RunOutcome
from nyl.engine.model.results import LeavingEffect
from nyl.engine.removal.teardowns.findings import RemovalFindings
from nyl.engine.removal.teardowns.marking import Marks
from nyl.engine.removal.teardowns.record import TeardownRecord, remaining_resources
from nyl.engine.rules.executions.holds import HeldDeclaration, describe_held_unit, with_pending
from nyl.engine.rules.removal.declarations import spared_since
from nyl.engine.rules.removal.lifecycle import LifecycleChange, is_in_progress, is_requested_or_started, is_tombstone
from nyl.engine.rules.removal.teardown import TeardownStatus
from nyl.engine.rules.runs.ledger import Ledger
from nyl.state.model.documents import DesiredUnit, LifecycleState, ObservedUnit
from nyl.units.outcomes import Failed

HELD_DETAIL = "its deletion waits until the hold is lifted"


class DeletionResults(Struct, frozen=True, dict=True):
    """The results of each step of a run's deletions."""

    ledger: Ledger
    """The run's working copy of nyl's state. `snapshot` is the state before the run.

    `takeover` has the results that this run recovered from dead runs.
    """
    removals: RemovalFindings
    record: TeardownRecord
    outcome: RunOutcome

    @property
    def marks(self) -> Marks:
        """The result of step 1. `marks.declared_kinds` maps each declared unit to its `(api_version, kind)`."""
        return self.removals.marks

    def decided(self) -> Iterator[str]:
        """Yield the units that have a decision, like `db`. A held unit is left out while it is still declared."""
        for name, decision in self.record.decisions.items():
            if decision.status is not TeardownStatus.HELD or not self.is_declared(name):
                yield name

    def tombstones_and_holds(self) -> Iterator[tuple[str, DesiredUnit]]:
        """Yield the undeclared units that stay in the state without a decision: tombstones and undeployed held ones."""
        for name, document in sorted(self.ledger.documents.items()):
            if name in self.record.decisions or self.is_declared(name):
                continue
            is_held_and_undeployed = document.lifecycle is LifecycleState.HELD and document.unit.uid is None
            if is_held_and_undeployed or is_tombstone(document):
                yield name, document

    def removed_while_undeployed(self) -> tuple[str, ...]:
        """Return the undeployed units that are no longer declared, and whose documents the run deleted in step 1."""
        return tuple(name for name in self.marks.having(LifecycleChange.DROPPED) if not self.is_declared(name))

    def released_tombstones(self) -> tuple[str, ...]:
        """Return the tombstones that are released because their name is declared again with another kind."""
        return self.marks.having(LifecycleChange.RELEASED)

    def is_declared(self, name: str) -> bool:
        """Return whether the source commit declares a unit with this name, of any kind."""
        return name in self.marks.declared_kinds

    def has_just_left(self, name: str) -> bool:
        """Return whether this run, and not an earlier one, has recorded a unit as leaving."""
        return name in self.marks.transitions

    def never_ran(self, name: str) -> bool:
        """Return whether a unit needed no teardown, because step 2 found that its execution never started."""
        return name in self.record.never_ran

    def is_torn_down_although_declared(self, name: str) -> bool:
        """Return whether a started or requested teardown will continue although the unit is declared."""
        document = self.ledger.desired_of(name)
        if document is None or document.lifecycle is not LifecycleState.DELETING:
            return False
        if not is_requested_or_started(document):
            return False
        return self.marks.declared_kinds.get(name) == (document.unit.api_version, document.unit.kind)

    def effect_of(self, document: DesiredUnit) -> LeavingEffect:
        """Return whether a leaving unit is torn down, retained or released."""
        if document.unit.name in self.spared:
            return LeavingEffect.RETAIN
        return self.record.effect_of(self.removals.drivers, document)

    def decision_reason(self, name: str) -> str:
        """Return the reason for a unit's teardown decision."""
        if self.record.decisions[name].status is TeardownStatus.HELD:
            return describe_held_unit(self._held_document(name), self.observed_of(name)) or HELD_DETAIL
        return self.record.decisions[name].reason

    def _held_document(self, name: str) -> DesiredUnit | None:
        """Return a held unit's document, with the removal or the change of kind that the hold delays."""
        document = self.ledger.desired_of(name)
        declared_kind = self.marks.declared_kinds.get(name)
        if document is None or declared_kind == (document.unit.api_version, document.unit.kind):
            return document
        # `with_pending` copies the change into the document's hold. A leaving unit has no execution key to compare.
        delayed_change = HeldDeclaration(self.removals.facts.source_commit, declared_kind, key=None)
        return with_pending(document, delayed_change)

    def kind_of(self, name: str) -> str:
        """Return a unit's kind. If the run deleted its desired document, use the one from before step 1 or the run."""
        before_step_1 = self.marks.before.get(name)
        document = self.ledger.desired_of(name) or before_step_1 or self.ledger.snapshot.desired.get(name)
        return document.unit.kind if document else ""

    def observed_of(self, name: str) -> ObservedUnit | None:
        """Return a unit's observed document. If the run deleted it, use the copy from step 2 or from before the run."""
        before_run = self.ledger.snapshot.observed
        return self.ledger.observed_of(name) or self.record.observed.get(name) or before_run.get(name)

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

    @property
    def summary_fields(self) -> dict[str, object]:
        """The fields that the deletions add to the transition commit's summary."""
        dead_runs = self.ledger.takeover
        allowed_dependents = self.record.overridden_consumers
        fields: dict[str, object] = {
            "released": self.released,
            "retained": dict(sorted((self.spared | self.record.retained).items())),
            "allowDependents": {name: list(consumers) for name, consumers in sorted(allowed_dependents.items())},
            "incomplete": self.incomplete,
            # If a teardown had to wait for its resources to disappear, this shows how their removal was confirmed.
            "confirmedRemoval": dict(sorted({**dead_runs.confirmed, **self.record.confirmed}.items())),
        }
        return {name: value for name, value in fields.items() if value}

    @property
    def released(self) -> dict[str, object]:
        """The released units and their remaining resources."""
        released: dict[str, object] = {}
        for name in self.released_tombstones():
            tombstone = self.marks.before[name]
            released[name] = remaining_resources(tombstone, observed=self.ledger.snapshot.observed.get(name))
        return dict(sorted((released | self.record.released).items()))

    @cached_property
    def spared(self) -> dict[str, object]:
        """The units that this run spares, and their remaining resources.

        A hotfix that branched off before `db` was added lacks `db`, but has not removed it. The run therefore *spares*
        `db`, which means that `db` becomes a tombstone instead of being torn down.
        """
        desired_before_run = self.ledger.snapshot.desired
        spared: dict[str, object] = {}
        for name, document in self.ledger.changed_documents.items():
            was_tombstone = name in desired_before_run and is_tombstone(desired_before_run[name])
            if spared_since(document) and not was_tombstone:
                spared[name] = remaining_resources(document, self.observed_of(name))
        return spared

    @property
    def incomplete(self) -> dict[str, str]:
        """Resources that teardowns may have left behind, including teardowns by dead runs."""
        return dict(sorted({**self.ledger.takeover.incomplete, **self.record.incomplete}.items()))

    @cached_property
    def failed_before_start(self) -> dict[str, Failed]:
        """This run's teardowns that failed before their destructive step, and are therefore still pending."""
        failures = {}
        for name, ended in self.outcome.ended.items():
            is_pending = name in self.record.documents and not is_in_progress(self.record.documents[name])
            if is_pending and isinstance(ended.outcome, Failed):
                failures[name] = ended.outcome
        return failures

    @cached_property
    def any_teardown_has_plan(self) -> bool:
        """Whether any teardown that waits for --allow-teardown has a plan, which the user should review first."""
        needed_options = (decision.needed_options for decision in self.record.decisions.values())
        return any(options.teardown and options.has_plan for options in needed_options if options is not None)
