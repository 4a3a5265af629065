"""Resolve each unit's references, compute its execution key and decide whether it runs.

Suppose that `web` reads an output of `db`. `web` is blocked until `db` has a current receipt, and the attestations that
`web` requires have passed. The output then enters the execution key of `web`, so a new value runs `web` again.

Start at `Resolver._resolve`. It gathers the facts, and `engine/rules/decision.py` decides.
"""

from collections.abc import Callable, Iterable, Mapping, Sequence
from functools import partial
from typing import Any

from msgspec import Struct

from nyl.core.codes import Code
from nyl.core.diagnostics import Diagnostic, NylError, Severity
from nyl.core.sentences import Clauses, Sentence, command
from nyl.core.structs import replace
from nyl.core.text import with_article
from nyl.core.yaml.scalars import exceeded_limit
from nyl.engine.model.references import dependents_of, substitute
from nyl.engine.model.results import AttestationReport, AttestationStatus
from nyl.engine.model.stops import Cause, Stop
from nyl.engine.prepare.promotions import Promotions
from nyl.engine.prepare.units import CheckedUnit, CompletionOf, declared_inputs, recovery_policy, unchanged_completion
from nyl.engine.resolution.producers import ProducerReceipt, Unavailable, dependencies_of
from nyl.engine.rules.attempts import attempts_of
from nyl.engine.rules.attestations import describe_unmet, document_reports, preview_retest, unmet_remedy
from nyl.engine.rules.decision import (
    Candidate,
    Decision,
    DecisionStatus,
    RunRules,
    blocked,
    decide,
    decide_blocked,
    decide_kept,
    decide_rerun,
    decide_unevaluated,
    forward_only_commit,
    is_reverted_failure,
    key_for_receipt,
    lost_history_reason,
    lost_history_warning,
    needs_retry,
    permit,
    permit_unevaluated,
)
from nyl.engine.rules.drift import drift_of
from nyl.engine.rules.execution_key import as_last_executed, with_dependency_keys, with_dependency_runs
from nyl.engine.rules.holds import repair_of
from nyl.engine.rules.ledger import Ledger
from nyl.engine.rules.permissions import Consent
from nyl.engine.rules.retests import Retest, RetestMethod, outdating_dependency, retest_method
from nyl.engine.rules.reviewed_plan import ReviewDecision
from nyl.project.units import UnitAddress
from nyl.state.model.attestations import declared_names
from nyl.state.model.documents import InputRecord, LifecycleState, Provenance
from nyl.units.driver import RecoveryPolicy

InputsOf = Callable[[CheckedUnit, Mapping[str, Any]], InputRecord | None]
"""Returns a resolved unit's inputs, or None if its fingerprint is not evaluated. Raises NYL-FINGERPRINT-FAILED."""


ForeignProducer = Callable[[UnitAddress], ProducerReceipt | Unavailable]
"""Looks up a producer in another environment."""


Reviewer = Callable[[CheckedUnit, str, Mapping[str, Any]], ReviewDecision]
"""Reviews a unit that is about to run, given its execution key and the values of its references."""

IsOlder = Callable[[str, str], bool | None]
"""Returns whether the source has an older version of a unit than a recorded commit, or None if that is unknown."""

_Producers = Mapping[UnitAddress, ProducerReceipt | Unavailable]

_OBSTACLES = {
    DecisionStatus.FAILED: "failed",
    DecisionStatus.UNCERTAIN: "is uncertain",
    DecisionStatus.HELD: "is held and has no receipt",
    DecisionStatus.AWAITING_APPROVAL: "waits for an approval",
}


class Resolution(Struct, frozen=True):
    """A unit resolved against the current receipts. A blocked unit has no resolved spec and no key."""

    decision: Decision
    key: str | None = None
    resolved_spec: Mapping[str, Any] | None = None
    inputs: InputRecord | None = None
    provenance: Mapping[str, Provenance] = {}
    readiness: tuple[str, ...] = ()
    """Problems that would prevent the unit's teardown from completing."""
    error: NylError | None = None
    """Set if resolution failed, for example because a referenced value is missing from the receipt."""
    producers: _Producers = {}
    """All producers, unless the unit cannot be resolved for another reason."""
    references: Mapping[str, Any] = {}
    """The values of the unit's references, by pointer."""
    kept_commit: str | None = None
    """For a forward-only unit that is skipped, the commit of its receipt. Its desired document stays too."""
    awaits_retry: bool = False
    """Whether a skipped unit has a failure that needs `nyl recover --retry` before it can run again."""
    retest: Retest | None = None
    """Set if the unit's test is outdated, and a reconcile of the whole environment would repeat it."""
    warnings: tuple[Diagnostic, ...] = ()
    moved: ProducerReceipt | None = None
    """For a unit that is skipped because it now belongs to another environment, its receipt there."""

    @property
    def is_skipped(self) -> bool:
        """Whether the unit keeps a receipt that need not match its declaration in the source."""
        return self.kept_commit is not None or self.moved is not None

    @property
    def awaits_recheck(self) -> bool:
        """Whether a reconcile of the whole environment would check the unit's attestations without executing it."""
        return self.retest is not None and self.retest.method is RetestMethod.RECHECK

    @property
    def status(self) -> DecisionStatus:
        """The decision's status."""
        return self.decision.status


class _Evaluation(Struct, frozen=True):
    """The part of a resolution that does not depend on the unit's own state."""

    policy: RecoveryPolicy
    key: str | None = None
    spec: Mapping[str, Any] | None = None
    inputs: InputRecord | None = None
    provenance: Mapping[str, Provenance] = {}
    readiness: tuple[str, ...] = ()
    references: Mapping[str, Any] = {}


class Resolver:
    """Maintains the resolutions of an environment's units as new receipts arrive."""

    def __init__(
        self,
        units: Mapping[str, CheckedUnit],
        order: Sequence[str],
        inputs: InputsOf,
        foreign: ForeignProducer,
        ledger: Ledger,
        rules: RunRules | None = None,
        complete: CompletionOf = unchanged_completion,
        review: Reviewer | None = None,
        promotions: Promotions | None = None,
        is_older: IsOlder = lambda *_: False,
        source_commit: str = "",
        is_diverged: Callable[[str], bool] = lambda _: False,
        exclusions: Mapping[str, str] | None = None,
        former: Mapping[str, Resolution] | None = None,
    ) -> None:
        self._former = former or {}
        self._exclusions = exclusions or {}
        self.is_older = is_older
        self._is_diverged = is_diverged
        self._source_commit = source_commit
        self._promotions = promotions or Promotions()
        self._review = review
        self._rules = rules or RunRules()
        self._units = units
        self._order = order
        self._inputs = inputs
        self._complete = complete
        self._foreign = foreign
        self._dependents = dependents_of({name: unit.needs for name, unit in units.items()})
        self._awaited: dict[str, set[str]] = {}
        self._evaluated: dict[str, _Evaluation | NylError] = {}
        self._reviews: dict[tuple[str, str], ReviewDecision] = {}
        self.ledger = ledger
        self.resolutions: dict[str, Resolution] = {}
        self.renew(order)

    def approve(self, approved: Mapping[str, Consent]) -> None:
        """Apply approvals and resolve the approved units again."""
        self._rules = replace(self._rules, approved=approved)
        self.renew(approved)

    def review_with(self, review: Reviewer) -> None:
        """Replace the reviewer and resolve all units again."""
        self._review = review
        self._reviews.clear()
        self.renew(self._order)

    def rebase(self, ledger: Ledger) -> None:
        """Resolve all units against a newer ledger."""
        self.ledger = ledger
        self._evaluated.clear()
        self.renew(self._order)

    def ready(self, only: frozenset[str] | None) -> list[str]:
        """Return the sorted names of the units that can run now, limited to `only` if given."""
        return self._with_status(DecisionStatus.READY, only, inspecting=False)

    def inspectable(self, only: frozenset[str] | None) -> list[str]:
        """Like `ready`, for uncertain units that can be inspected now."""
        return self._with_status(DecisionStatus.READY, only, inspecting=True)

    def awaiting(self, only: frozenset[str] | None) -> list[str]:
        """Like `ready`, for units that only lack approval."""
        return self._with_status(DecisionStatus.AWAITING_APPROVAL, only, inspecting=False)

    def recheckable(self) -> list[str]:
        """Return the current units whose outdated attestations can be checked now, in dependency order."""
        return [name for name in self._order if self.resolutions[name].awaits_recheck and self._rules.may_retest(name)]

    def _with_status(self, status: DecisionStatus, only: frozenset[str] | None, *, inspecting: bool) -> list[str]:
        return sorted(
            name
            for name, unit in self.resolutions.items()
            if unit.status is status and unit.decision.inspecting is inspecting and (only is None or name in only)
        )

    def renew(self, changed: Iterable[str]) -> None:
        """Resolve units and their transitive dependents again."""
        affected: set[str] = set()
        pending = list(changed)
        while pending:
            name = pending.pop()
            if name not in affected:
                affected.add(name)
                pending.extend(self._dependents.get(name, ()))
        for name in self._order:
            if name in affected:
                self.resolutions[name] = self._resolve(self._units[name])

    def advance(self, changed: str) -> tuple[dict[str, Decision], dict[str, Callable[[], None]]]:
        """Resolve a unit and the consumers that it unblocks. Blocked units keep their reasons until `renew`.

        Returns the new decisions, and an evaluation for each consumer that must run a fingerprint or render first.
        Run the evaluation on any thread, then advance that consumer.
        """
        decisions = dict[str, Decision]()
        evaluations = dict[str, Callable[[], None]]()
        pending = [self._units[changed]]
        while pending:
            unit = pending.pop()
            self.resolutions[unit.name] = self._resolve(unit)
            decisions[unit.name] = self.resolutions[unit.name].decision
            for consumer in self._unblock_consumers(unit.name):
                if not (hasattr(consumer.driver, "complete") or declared_inputs(consumer).fingerprint):
                    pending.append(consumer)
                    continue
                producers = self._producers(consumer)
                available = all(isinstance(producer, ProducerReceipt) for producer in producers.values())
                has_values = available and not self._promotions.missing(consumer)
                if has_values and self._incarnation_conflict(consumer) is None:
                    evaluations[consumer.name] = partial(self._evaluate_ahead, consumer, producers)
                elif self.resolutions[consumer.name].kept_commit is not None:
                    pending.append(consumer)
        return decisions, evaluations

    def _unblock_consumers(self, name: str) -> list[CheckedUnit]:
        """Return the consumers that waited only for this unit, if its receipt is now readable."""
        if isinstance(self._own_producer(name), Unavailable):
            return []
        consumers = [consumer for consumer in sorted(self._dependents[name]) if name in self._awaited[consumer]]
        for consumer in consumers:
            self._awaited[consumer].remove(name)
        return [self._units[consumer] for consumer in consumers if not self._awaited[consumer]]

    def _evaluate_ahead(self, unit: CheckedUnit, producers: _Producers) -> None:
        """Store the slow parts of a resolution. They stay valid until `rebase`, because readable units do not run."""
        evaluation = self._evaluate(unit, producers)
        self._evaluated[unit.name] = evaluation
        if self._review and isinstance(evaluation, _Evaluation) and evaluation.key is not None:
            self._reviews[unit.name, evaluation.key] = self._review(unit, evaluation.key, evaluation.references)

    def _resolve(self, unit: CheckedUnit) -> Resolution:
        producers = self._producers(unit)
        self.ledger.dependencies[unit.name] = dependencies_of(unit, producers.values())
        self._awaited[unit.name] = {
            need for need in unit.needs if isinstance(producers[UnitAddress(need)], Unavailable)
        }
        missing = _why_unavailable(producers)
        unpromoted = self._promotions.missing_error(unit)
        if unpromoted:
            missing = Clauses(missing, Sentence("a promoted value is missing: ", unpromoted.diagnostic.fix))
        if self.ledger.is_held(unit.name):
            self.ledger.settle(unit.name, None)
            return self._resolve_held(unit, producers, missing)
        if fence := self._incarnation_conflict(unit):
            return Resolution(blocked(Cause.FORMER_INCARNATION, fence))
        if unit.name in self._former:
            return self._former[unit.name]
        if unit.name in self._exclusions:
            return self._resolve_excluded(unit, producers, missing)
        if not missing:
            resolution = self._resolve_available(unit, producers)
            return self._resolve_kept(unit, resolution) or self._apply_rules(unit, resolution)
        if skipped := self._resolve_skipped(unit, producers):
            return skipped
        if unpromoted:
            observed = self.ledger.observed_of(unit.name)
            return Resolution(decide_blocked(missing, observed, Cause.PROMOTION), error=unpromoted)
        return self._resolve_waiting(unit, producers, missing)

    def _resolve_waiting(self, unit: CheckedUnit, producers: _Producers, missing: str) -> Resolution:
        awaits_attestations = all(producer.warnings and not producer.fix for producer in _unavailable(producers))
        cause = Cause.ATTESTATION if awaits_attestations else Cause.PRODUCER
        decision = decide_blocked(missing, self.ledger.observed_of(unit.name), cause)
        return Resolution(decision, producers=producers)

    def _resolve_skipped(self, unit: CheckedUnit, producers: _Producers) -> Resolution | None:
        """Resolve a unit that lacks a value, or return None if it is not skipped and therefore needs that value.

        It still waits for the units of its own environment, so that its consumers run after them.
        """
        commit = self._forward_only_commit(unit)
        if commit is None or not self._skips(unit.name, commit, None):
            return None
        own = {address: producer for address, producer in producers.items() if address.environment is None}
        if any(isinstance(producer, Unavailable) for producer in own.values()):
            waiting = self._resolve_waiting(unit, own, _why_unavailable(own))
            return replace(waiting, kept_commit=commit)
        self.ledger.settle(unit.name, None)
        return self._resolve_kept(unit, Resolution(Decision(DecisionStatus.BLOCKED), producers=own))

    def _forward_only_commit(self, unit: CheckedUnit) -> str | None:
        """Return the commit before which a unit must not run. --reapply overrides `forwardOnly`."""
        name = unit.name
        ledger = self.ledger
        if name in self._rules.reapplied:
            return None
        return forward_only_commit(unit.rendered.spec, ledger.desired_of(name), ledger.observed_of(name), unit.driver)

    def _skips(self, name: str, commit: str, key: str | None) -> bool | None:
        """Return whether the source goes back behind the receipt of `commit`, or behind an unfinished execution.

        An ancestor of that execution's commit still runs if it has a version that the receipt lacks.
        """
        recorded = self.ledger.desired_of(name)
        observed = self.ledger.observed_of(name)
        if recorded and observed and observed.receipt and (attempts := attempts_of(recorded, observed)).started:
            attempted = attempts.source_commit or recorded.source_commit
            is_receipts_version = commit == self._source_commit or key == observed.receipt.execution_key
            if (is_receipts_version or self._is_diverged(attempted)) and self.is_older(name, attempted):
                return True
        return self.is_older(name, commit)

    def _resolve_kept(self, unit: CheckedUnit, resolution: Resolution) -> Resolution | None:
        """Resolve a forward-only unit to its receipt, or return None if the unit is not skipped."""
        commit = self._forward_only_commit(unit)
        observed = self.ledger.observed_of(unit.name)
        if commit is None or not (observed and observed.receipt):
            return None
        skips = self._skips(unit.name, commit, resolution.key)
        if skips is None and resolution.status is DecisionStatus.READY and resolution.key is not None:
            warning = lost_history_warning(self.ledger.snapshot.environment, unit.name, commit, self._source_commit)
            return Resolution(decide_blocked(lost_history_reason(commit), observed, Cause.ERROR), warnings=(warning,))
        if not skips:
            return None
        decision = decide_kept(resolution.decision, commit, observed, drift_of(observed, self.ledger.snapshot))
        key = observed.receipt.execution_key if decision.readable else resolution.key
        awaits_retry = needs_retry(observed) and not self._rules.retries
        return replace(
            resolution, decision=decision, key=key, error=None, kept_commit=commit, awaits_retry=awaits_retry
        )

    def _apply_rules(self, unit: CheckedUnit, resolution: Resolution) -> Resolution:
        ledger = self.ledger
        name = unit.name
        observed = ledger.observed_of(name)
        if resolution.key is None or resolution.resolved_spec is None:
            return replace(resolution, decision=permit_unevaluated(resolution.decision, repair_of(observed)))
        receipt = observed.receipt if observed else None
        candidate = Candidate(
            name,
            resolution.key,
            resolution.decision,
            safe=recovery_policy(unit, resolution.resolved_spec) is RecoveryPolicy.CONVERGE,
            drift=drift_of(observed, ledger.snapshot),
            keyed=receipt is not None and receipt.execution_key == resolution.key,
            fresh=receipt is not None and receipt.run == self._rules.run,
            policy=unit.rendered.approval,
            replanned=ledger.replanned.get(name),
            repair=repair_of(observed),
            has_plan=unit.reports_digest,
        )
        decision = permit(candidate, self._rules)
        if stopped := ledger.stopped.get(name):
            decision = permit(replace(candidate, review=ReviewDecision.of(stopped.stop)), self._rules)
        elif self._review and decision.status in (DecisionStatus.READY, DecisionStatus.AWAITING_APPROVAL):
            review = self._reviews.get((name, resolution.key)) or self._review(
                unit, resolution.key, resolution.references
            )
            decision = permit(replace(candidate, review=review), self._rules)
        elif decision.status is DecisionStatus.CURRENT:
            return self._with_retest(unit, replace(resolution, decision=decision), candidate)
        return replace(resolution, decision=decision)

    def _with_retest(self, unit: CheckedUnit, resolution: Resolution, candidate: Candidate) -> Resolution:
        """Add the test that a current unit has to repeat, and make the unit ready if this run executes it."""
        retest = self._retest(unit, is_unattended=not resolution.decision.unsafe)
        if retest is None:
            return resolution
        resolution = replace(resolution, retest=retest)
        if retest.method is not RetestMethod.EXECUTION or not self._rules.may_retest(unit.name):
            return resolution
        review = self._review(unit, candidate.key, resolution.references) if self._review else ReviewDecision()
        if review.stop is not None:
            return resolution  # The reviewed plan did not announce the test, so it waits for the next run.
        ready = replace(candidate, decision=Decision(DecisionStatus.READY, retest.reason), review=review)
        return replace(resolution, decision=permit(ready, self._rules))

    def _retest(self, unit: CheckedUnit, *, is_unattended: bool) -> Retest | None:
        spec = unit.rendered.spec
        if not declared_names(spec) or unit.name in self.ledger.rechecked:
            return None
        method = retest_method(spec, is_unattended=is_unattended, can_recheck=unit.can_recheck)
        attestations = self.ledger.attestations
        dependency = outdating_dependency(spec, attestations.of(unit.name))
        if dependency is None and method is RetestMethod.RECHECK and declared_names(spec, external=False):
            dependency = attestations.later_dependency(unit.name)  # A check has no effects, so it needs no old result.
        return Retest(method, dependency) if method and dependency else None

    def _incarnation_conflict(self, unit: CheckedUnit) -> str | None:
        """Return why a previous incarnation prevents the unit from starting, or None."""
        recorded = self.ledger.desired_of(unit.name)
        if unit.name in self.ledger.takeover.removed and unit.name in self.ledger.dropped:
            return "a dead run tore it down; the next run creates it again"
        if recorded is None or recorded.unit.uid is None:
            return None
        if (recorded.unit.api_version, recorded.unit.kind) != (unit.rendered.api_version, unit.rendered.kind):
            return f"its former incarnation, {with_article(recorded.unit.kind)}, is still recorded"
        if recorded.lifecycle is LifecycleState.DELETING:
            return "its former incarnation is being deleted"
        return None

    def _resolve_held(self, unit: CheckedUnit, producers: _Producers, missing: str) -> Resolution:
        if missing:
            return Resolution(Decision(DecisionStatus.HELD, missing))
        free = self._resolve_available(unit, producers)
        waits = "a change is pending" if free.status is DecisionStatus.READY and free.key is not None else ""
        return replace(free, decision=Decision(DecisionStatus.HELD, waits), error=None)

    def _resolve_excluded(self, unit: CheckedUnit, producers: _Producers, missing: str) -> Resolution:
        """Hold a unit that its own files exclude, unless it has no work. Its consumers read its last receipt."""
        stop = Stop(Cause.HELD, excluded_by=self._exclusions[unit.name])
        if missing:
            return Resolution(Decision(DecisionStatus.HELD, missing, stop=stop))
        free = self._resolve_available(unit, producers)
        if free.status is DecisionStatus.CURRENT:
            free = self._apply_rules(unit, free)
        if free.status is DecisionStatus.CURRENT:
            return free
        return replace(free, decision=Decision(DecisionStatus.HELD, "a change is pending", stop=stop), retest=None)

    def _resolve_available(self, unit: CheckedUnit, producers: _Producers) -> Resolution:
        found = self._evaluated.get(unit.name) or self._evaluate(unit, producers)
        if isinstance(found, NylError):
            # Cancellation is reported once for the run, not as an error of each unit.
            reported = None if found.diagnostic.code is Code.RUN_CANCELLED else found.about(unit=unit.name)
            return Resolution(blocked(Cause.ERROR, found.diagnostic.message), error=reported)
        self.ledger.settle(unit.name, found.key)
        observed = self.ledger.observed_of(unit.name)
        inspected = self.ledger.inspected.get(unit.name)
        if found.key is None:
            return Resolution(decide_unevaluated(observed, found.policy))
        attempted = self.ledger.has_attempt(unit.name)
        if is_reverted_failure(found.key, observed, attempted=attempted) and not self.ledger.is_held(unit.name):
            self.ledger.clear_condition(unit.name)
            observed = self.ledger.observed_of(unit.name)
        version = unit.driver.behavior_version
        retries = self._rules.retries
        decision = decide(found.key, version, observed, found.policy, inspected, attempted=attempted, retries=retries)
        decision = decide_rerun(decision, found.inputs, observed)
        if decision.status is DecisionStatus.READY and (error := _size_error(unit, found.spec)):
            return Resolution(decide_blocked(error.diagnostic.message, observed, Cause.ERROR), error=error)
        return Resolution(
            decision,
            found.key,
            found.spec,
            found.inputs,
            found.provenance,
            found.readiness,
            producers=producers,
            references=found.references,
        )

    def _evaluate(self, unit: CheckedUnit, producers: _Producers) -> _Evaluation | NylError:
        def producer_at(address: UnitAddress) -> ProducerReceipt:
            producer = producers[address.seen_from(self.ledger.snapshot.environment)]
            assert isinstance(producer, ProducerReceipt)
            return producer

        values = self._promotions.values(unit)
        provenance: dict[str, Provenance] = {}
        try:
            for reference in unit.references:
                producer = producer_at(reference.producer)
                values[reference.pointer] = producer.value(reference)
                provenance[reference.pointer] = producer.provenance
            resolved = substitute(unit.rendered.spec, values) if values else unit.rendered.spec
            completion = self._complete(unit, resolved)
            policy = recovery_policy(unit, resolved)
            inputs = None if completion is None else self._inputs(unit, completion.spec)
        except NylError as error:
            return error
        if completion is None or inputs is None:
            return _Evaluation(policy)
        if completion.fingerprint is not None:
            inputs = replace(inputs, fingerprint=completion.fingerprint)
        spec = with_dependency_keys(completion.spec, lambda address: producer_at(address).receipt.execution_key)
        observed = self.ledger.observed_of(unit.name)
        receipt = observed.receipt if observed else None
        derived = [producer_at(address).receipt for address in unit.rendered.derived]
        recorded = self.ledger.desired_of(unit.name)
        spec = as_last_executed(unit.driver, spec, inputs, recorded, observed, derived)
        inputs = with_dependency_runs(inputs, spec, lambda address: producer_at(address).receipt)
        key = key_for_receipt(unit.driver, spec, inputs, receipt, recorded)
        return _Evaluation(policy, key, spec, inputs, provenance, completion.readiness, values)

    def _producers(self, unit: CheckedUnit) -> dict[UnitAddress, ProducerReceipt | Unavailable]:
        found: dict[UnitAddress, ProducerReceipt | Unavailable] = {}
        for need in sorted(unit.needs):
            found[UnitAddress(need)] = self._own_producer(need)
        for address in sorted(unit.foreign, key=str):
            found[address] = _with_warning(self.ledger.snapshot.environment, unit, address, self._foreign(address))
        for address in {requirement.producer for requirement in unit.requirements}:
            found[address] = self._attested_producer(unit, address, found[address])
        return found

    def _attested_producer(
        self, unit: CheckedUnit, address: UnitAddress, producer: ProducerReceipt | Unavailable
    ) -> ProducerReceipt | Unavailable:
        snapshot = self.ledger.snapshot
        in_preview = address.environment is None and snapshot.record.preview is not None
        attested = _require_attestations(snapshot.environment, unit, address, producer, in_preview=in_preview)
        is_unmet = attested is not producer
        if is_unmet and address.environment is None and self.resolutions[address.unit].retest:
            return Unavailable.until_run(address.unit, "must repeat its test first")
        return attested

    def _own_producer(self, name: str) -> ProducerReceipt | Unavailable:
        if moved := self.resolutions[name].moved:
            return moved
        decision = self.resolutions[name].decision
        observed = self.ledger.observed_of(name)
        provenance = self.ledger.provenance_of(name)
        if decision.readable and observed is not None and observed.receipt is not None and provenance is not None:
            attestations = self.ledger.attestations.of(name)
            return ProducerReceipt(observed.receipt, provenance, self.ledger.artifact, attestations)
        if decision.status is DecisionStatus.READY and (decision.drifted or decision.repaired or decision.forced):
            return Unavailable.until_run(name, "must run again first")
        if decision.status in _OBSTACLES:
            return Unavailable(f"{name} {_OBSTACLES[decision.status]}")
        is_blocked = decision.status is DecisionStatus.BLOCKED
        return Unavailable.until_run(name, "is blocked" if is_blocked else "has no current receipt")


def _unavailable(producers: _Producers) -> list[Unavailable]:
    return [producer for producer in producers.values() if isinstance(producer, Unavailable)]


def _why_unavailable(producers: _Producers) -> Clauses:
    return Clauses(*(producer.reason for producer in _unavailable(producers)))


def _size_error(unit: CheckedUnit, resolved_spec: Mapping[str, Any] | None) -> NylError | None:
    """Return NYL-STATE-TOO-LARGE if the unit's desired document, which stores both specs, would exceed a limit."""
    problem = exceeded_limit({"spec": unit.rendered.spec, "resolvedSpec": resolved_spec})
    if problem is None:
        return None
    return NylError(
        Code.STATE_TOO_LARGE,
        f"Unit {unit.name} cannot be stored: with its references resolved, its spec {problem}.",
        "reference smaller outputs, or store the data elsewhere and pass its address",
        unit=unit.name,
        location=unit.rendered.location,
    )


def _with_warning(
    environment: str, consumer: CheckedUnit, address: UnitAddress, producer: ProducerReceipt | Unavailable
) -> ProducerReceipt | Unavailable:
    """Add the warning that tells a blocked consumer how to make its producer readable."""
    if not (isinstance(producer, Unavailable) and producer.fix):
        return producer
    warning = Diagnostic(
        Code.DEPENDENCY_UNAVAILABLE,
        f"unit {consumer.name} is blocked: {producer.reason}",
        producer.fix,
        Severity.WARNING,
        environment,
        consumer.name,
        consumer.rendered.location,
        related=str(address),
    )
    return replace(producer, warnings=(warning,))


def _require_attestations(
    environment: str,
    consumer: CheckedUnit,
    address: UnitAddress,
    producer: ProducerReceipt | Unavailable,
    *,
    in_preview: bool,
) -> ProducerReceipt | Unavailable:
    """Return `producer`, or why the consumer may not read its receipt yet. `in_preview` describes the producer."""
    requirements = [requirement for requirement in consumer.requirements if requirement.producer == address]
    if not requirements or isinstance(producer, Unavailable):
        return producer
    names = {name for requirement in requirements for name in requirement.names}
    if any(requirement.all_declared for requirement in requirements):
        names.update(producer.declared)
    if not names:
        return Unavailable(f"{address} declares no attestations")
    external = {name for requirement in requirements for name in requirement.external}
    reports = document_reports(sorted(names), producer.attestations, external)
    unmet = [report for report in reports if report.status is not AttestationStatus.PASS]
    if not unmet:
        return producer

    def fix(report: AttestationReport) -> str:
        if in_preview and report.status is AttestationStatus.FAIL and not report.external:
            return preview_retest(environment, report.status)
        return Sentence(unmet_remedy(report, address, environment), ", then run ", command("reconcile", environment))

    warnings = tuple(
        Diagnostic(
            Code.ATTESTATION_FAILING if report.status is AttestationStatus.FAIL else Code.ATTESTATION_PENDING,
            f"unit {consumer.name} is blocked: {describe_unmet(report, address)}",
            fix(report),
            Severity.WARNING,
            environment,
            consumer.name,
            consumer.rendered.location,
        )
        for report in unmet
    )
    return Unavailable("; ".join(describe_unmet(report, address) for report in unmet), warnings)
