"""Decide whether one leaving unit is torn down, retained or released, or why it must wait.

Suppose that a commit removes `db`. `TeardownDecider` answers three questions about it, in this order:

1. `effect_of`: what does leaving do to `db`? Its *effect* is a teardown, a tombstone or a release.
2. `decide`: may that happen now? The answer is a status, such as READY, or UNPERMITTED without --allow-teardown.
3. `check_consumers`: does a unit that stays, such as `prod/app`, still use `db`? This fetches the states of other
   environments, so it is asked only about a teardown that lacks nothing, or only an approval.

The decider reads the *ledger*, the run's working copy of nyl's state, and never changes it. If `db` is to be retained
or released, the answer includes the `Edits` that do so.
"""

from collections.abc import Set

from msgspec import Struct

from nyl.core.diagnostics import NylError
from nyl.core.structs import replace
from nyl.engine.model.results import LeavingEffect
from nyl.engine.prepare.history.recorded_units import CurrentDirectory
from nyl.engine.removal.consumers.readers import with_readers
from nyl.engine.removal.teardowns.checks import TeardownChecks
from nyl.engine.removal.teardowns.findings import RemovalFindings
from nyl.engine.removal.teardowns.protection import Protection
from nyl.engine.rules.plans.reviewed_plan import ReviewDecision
from nyl.engine.rules.removal.lifecycle import is_in_progress, mark_retained
from nyl.engine.rules.removal.teardown import (
    READY_OR_UNAPPROVED,
    TeardownDecision,
    TeardownFacts,
    TeardownStatus,
    block_for_dependents,
    decide_teardown,
)
from nyl.engine.rules.resources.attempts import is_unproven, may_exist
from nyl.engine.rules.runs.ledger import Edits, Ledger
from nyl.project.templating.units import approval_policy
from nyl.state.model.documents import DesiredUnit

_MAY_START_IN_THIS_RUN = (*READY_OR_UNAPPROVED, TeardownStatus.AFTER_CONSUMERS)
"""The statuses of a teardown that is permitted, lacks only an approval, or waits only for its consumers' deletions."""


class LeavingUnit(Struct, frozen=True):
    """A leaving unit, and the other leaving units that it waits for."""

    document: DesiredUnit
    effect: LeavingEffect
    leaving_consumers: Set[str]
    """The consumers that must go first."""
    unfinished_teardowns: Set[str]
    """Those of its direct or indirect consumers whose teardown has started, and continues in a later run."""


class DecidedUnit(Struct, frozen=True):
    """The decision on a leaving unit, and what the caller must record."""

    decision: TeardownDecision
    edits: Edits = Edits()
    """Retain or release the unit, if that is the decision."""
    error: NylError | None = None
    """Why the unit is BROKEN."""


class ConsumerCheck(Struct, frozen=True):
    """Whether the remaining consumers let a teardown start, and what the report says about them."""

    refusal: TeardownDecision | None = None
    """The decision with the status HAS_DEPENDENTS, or None if the teardown may start."""
    is_used_elsewhere: bool = False
    """Whether the refusal is for a consumer that stays in another environment. Only --allow-dependents helps then."""
    overridden_consumers: tuple[str, ...] = ()
    """The consumers that --allow-dependents overrides, if the teardown is READY."""
    previews: tuple[str, ...] = ()
    """The previews that use the unit. They only cause a warning, as an open pull request must not stop a teardown."""


class TeardownDecider:
    """Decides on the leaving units of one run."""

    def __init__(self, removals: RemovalFindings, checks: TeardownChecks, ledger: Ledger) -> None:
        self._removals = removals
        self._checks = checks
        self._ledger = ledger
        self._directories: dict[str, tuple[CurrentDirectory, ...]] = {}

    def effect_of(self, document: DesiredUnit) -> LeavingEffect:
        """Return whether a leaving unit is to be torn down, retained or released."""
        # A unit that never ran has no resources, so its teardown could only destroy those of another unit.
        if self.never_ran(document):
            return LeavingEffect.RELEASE
        return self._removals.drivers.leaving_effect(document)

    def never_ran(self, document: DesiredUnit) -> bool:
        """Return whether neither an execution nor a teardown of the unit has ever started."""
        if is_in_progress(document):
            return False
        return not may_exist(document, self._ledger.observed_of(document.unit.name))

    def decide(self, unit: LeavingUnit, protection: Protection) -> DecidedUnit:
        """Return a unit's status. An error, such as a missing driver, makes it BROKEN and is not raised.

        `protection` knows which recorded units use which.
        """
        document = unit.document
        name = document.unit.name
        facts = self._facts(unit, protection)
        try:
            facts = self._with_driver_facts(facts)
            decision = self._apply_rule(facts)
            if unit.effect is LeavingEffect.TEARDOWN and decision.status in _MAY_START_IN_THIS_RUN:
                self.check_exclusions(document)
        except NylError as error:
            return DecidedUnit(broken_decision(error), error=error)
        if decision.status is TeardownStatus.RETAIN:
            return DecidedUnit(decision, Edits({name: mark_retained(document)}))
        if decision.status is TeardownStatus.RELEASE:
            # Suppose that `data` has Retain, and uses `server` only through this unit. Once this unit is released,
            # nothing would link the two, so record `server` as a producer of `data`.
            updated_consumers = protection.pass_on_producers(document)
            return DecidedUnit(decision, Edits(updated_consumers, removed=(name,)))
        return DecidedUnit(decision)

    def check_exclusions(self, document: DesiredUnit) -> tuple[CurrentDirectory, ...]:
        """Raise NylError if Terragrunt excludes a unit from `destroy`. Otherwise return the directories read."""
        name = document.unit.name
        if name not in self._directories:
            self._directories[name] = self._checks.check_exclusions(document)
        return self._directories[name]

    def check_consumers(
        self, document: DesiredUnit, decision: TeardownDecision, protection: Protection
    ) -> ConsumerCheck:
        """Look for remaining units that use a unit, in any environment. `decision` is the result of `decide`."""
        # Consumers only prevent the start of a teardown. One that has started must be able to finish.
        if is_in_progress(document):
            return ConsumerCheck()
        other_environments = self._checks.other_environments
        local = protection.local_consumers(document)
        elsewhere = protection.consumers_elsewhere(document)
        # Those two come from nyl's states. Add the declared units whose files refer to the unit.
        consumers = with_readers((*local, *elsewhere), protection.readers(document))
        if consumers and not self._checks.permissions.allow_dependents:
            refusal = block_for_dependents(decision, document, consumers)
            return ConsumerCheck(refusal, is_used_elsewhere=any(map(other_environments.remains, elsewhere)))
        overridden = tuple(map(str, consumers)) if decision.status is TeardownStatus.READY else ()
        return ConsumerCheck(overridden_consumers=overridden, previews=other_environments.previews(document.unit.name))

    def _facts(self, unit: LeavingUnit, protection: Protection) -> TeardownFacts:
        """Collect the facts that do not need the unit's driver."""
        document = unit.document
        name = document.unit.name
        observed = self._ledger.observed_of(name)
        recorded_kind = (document.unit.api_version, document.unit.kind)
        # A script that never succeeded may name someone else's resources, so a person must request its teardown. A
        # preview has no such person.
        needs_request = not self._removals.drivers.is_preview and is_unproven(document, observed)
        return TeardownFacts(
            document,
            observed,
            unit.effect,
            held=self._ledger.is_held(name),
            consumers=tuple(sorted(unit.leaving_consumers)),
            waiting=tuple(sorted(unit.unfinished_teardowns)),
            approval_setting=approval_policy(document.resolved_spec),
            unapproved_digest=self._ledger.unapproved_digests.get(name),
            review=self._review(unit),
            declared=self._removals.declared_kinds.get(name) == recorded_kind,
            unproven=needs_request,
            protected_producers=protection.protectors.producers_of.get(name, ()),
            retained_consumers=protection.protectors.retained_consumers_of.get(name, ()),
        )

    def _review(self, unit: LeavingUnit) -> ReviewDecision:
        """Return whether the reviewed plan and a newer commit allow a deletion."""
        name = unit.document.unit.name
        refused_plan = self._ledger.stopped.get(name)
        if refused_plan is not None:
            # This run has already planned the teardown and was not allowed to apply it. It must not start again.
            return ReviewDecision.of(refused_plan.stop)
        if self._checks.review is None:
            return ReviewDecision()  # no objection
        return self._checks.review(name, unit.document, unit.effect)

    def _with_driver_facts(self, facts: TeardownFacts) -> TeardownFacts:
        """Add the facts that only the unit's driver knows. Raises NYL-KIND-UNKNOWN."""
        # A missing driver must not fail a unit that is not going to be torn down.
        if facts.held or facts.effect is not LeavingEffect.TEARDOWN:
            return facts
        drivers = self._removals.drivers
        return replace(
            facts,
            recovery=drivers.recovery(facts.document),
            teardown_recovery=drivers.teardown_recovery(facts.document),
            has_plan=drivers.reports_digest(facts.document),
        )

    def _apply_rule(self, facts: TeardownFacts) -> TeardownDecision:
        name = facts.document.unit.name
        permissions = self._checks.permissions
        return decide_teardown(
            facts,
            allow_teardown=permissions.allow_teardown or name in permissions.allow_teardown_of,
            allow_incomplete=permissions.allow_incomplete,
            approval=permissions.approved.get(name),
            needs_approvals=permissions.needs_approvals,
        )


def broken_decision(error: NylError) -> TeardownDecision:
    """Return the decision on a teardown that an error prevents."""
    return TeardownDecision(TeardownStatus.BROKEN, error.diagnostic.message)
