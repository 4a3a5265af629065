"""Skip a *forward-only* unit (`forwardOnly: true`) if the source commit has an older version of it.

Suppose that a release has run a migration, and a rollback deploys the commit before it. The old migration must not run
against the newer database, so the unit keeps its receipt. Its consumers can still read that receipt.
"""

from msgspec import Struct

from nyl.core.structs import replace
from nyl.engine.model.stops import Cause
from nyl.engine.prepare.units.units import CheckedUnit
from nyl.engine.resolution.permits import due_retest
from nyl.engine.resolution.resolutions import Resolution, SourceFacts
from nyl.engine.rules.executions.decision import (
    DecisionStatus,
    decide_blocked,
    needs_retry,
)
from nyl.engine.rules.executions.drift import drift_of
from nyl.engine.rules.executions.forward_only import (
    decide_kept,
    forward_only_commit,
    lost_history_reason,
    lost_history_warning,
)
from nyl.engine.rules.executions.run_rules import RunRules
from nyl.engine.rules.resources.attempts import attempts_of
from nyl.engine.rules.runs.ledger import Ledger
from nyl.state.model.documents import ObservedUnit


class ForwardOnlyUnits(Struct, frozen=True):
    """Compares the source's versions of one environment's forward-only units with those that have run."""

    ledger: Ledger
    source: SourceFacts
    rules: RunRules

    def resolve(self, unit: CheckedUnit, resolution: Resolution) -> Resolution | None:
        """Return the resolution of a forward-only unit that must not run, or None if `resolution` applies.

        If the source has an older version, the unit is skipped and keeps its receipt. If nyl cannot tell which version
        is older, a unit that would run is blocked.
        """
        receipt_commit = self._receipt_commit(unit)
        if receipt_commit is None:
            return None
        observed = self.ledger.observed_of(unit.name)
        if observed is None or observed.receipt is None:
            return None
        # Skipping an up-to-date unit would change nothing, so avoid the comparison, which may fetch history.
        if self._is_up_to_date(unit, resolution):
            return None
        is_older = self._is_older_than_executed(unit.name, receipt_commit, resolution.key)
        would_run = resolution.status is DecisionStatus.READY and resolution.key is not None
        # Without the receipt's history, as after a force push, both running and skipping the unit would be a guess.
        if is_older is None and would_run:
            return self._resolve_lost_history(unit.name, receipt_commit, observed)
        if not is_older:
            return None
        drift = None if self.rules.keeps_drift(unit.name) else drift_of(observed, self.ledger.snapshot)
        decision = decide_kept(resolution.decision, receipt_commit, observed, drift)
        return replace(
            resolution,
            decision=decision,
            key=observed.receipt.execution_key if decision.readable else resolution.key,
            error=None,
            kept_commit=receipt_commit,
            awaits_retry=needs_retry(observed) and not self.rules.retries,
        )

    def kept_commit(self, unit: CheckedUnit) -> str | None:
        """For a unit whose key is unknown, return its receipt's commit if it is forward-only and will be skipped."""
        receipt_commit = self._receipt_commit(unit)
        if receipt_commit is None or not self._is_older_than_executed(unit.name, receipt_commit, key=None):
            return None
        return receipt_commit

    def _receipt_commit(self, unit: CheckedUnit) -> str | None:
        """Return the commit of a forward-only unit's receipt. Return None for any other unit, and with --reapply."""
        if unit.name in self.rules.reapplied:
            return None
        recorded = self.ledger.desired_of(unit.name)
        observed = self.ledger.observed_of(unit.name)
        return forward_only_commit(unit.rendered.spec, recorded, observed, unit.driver)

    def _is_older_than_executed(self, name: str, receipt_commit: str, key: str | None) -> bool | None:
        """Return whether the source has an older version of a unit than one that has run; None if that is unknown."""
        if self._is_older_than_attempt(name, receipt_commit, key):
            return True
        return self.source.is_older(name, receipt_commit)

    def _is_older_than_attempt(self, name: str, receipt_commit: str, key: str | None) -> bool:
        """Return whether the source is older than an *attempt*: an execution after the receipt that did not succeed.

        Suppose that version 1 of a migration succeeded and version 3 failed. The result depends on the source:

        * A rollback to version 1 is compared with the attempt and is older, so the migration does not run again.
        * A hotfix is compared with the attempt too. If it leaves the migration unchanged, that does not run either.
        * Version 2 has never been applied and must run, so it is not compared with the attempt.
        """
        recorded = self.ledger.desired_of(name)
        observed = self.ledger.observed_of(name)
        receipt = observed.receipt if observed else None
        if recorded is None or receipt is None:
            return False
        attempts = attempts_of(recorded, observed)
        if not attempts.started:
            return False
        attempt_commit = attempts.source_commit or recorded.source_commit
        is_receipts_version = receipt_commit == self.source.commit or key == receipt.execution_key
        if is_receipts_version or self.source.is_diverged(attempt_commit):
            return bool(self.source.is_older(name, attempt_commit))
        return False

    def _resolve_lost_history(self, name: str, receipt_commit: str, observed: ObservedUnit) -> Resolution:
        warning = lost_history_warning(self.ledger.snapshot.environment, name, receipt_commit, self.source.commit)
        decision = decide_blocked(lost_history_reason(receipt_commit), observed, Cause.ERROR)
        return Resolution(decision, warnings=(warning,))

    def _is_up_to_date(self, unit: CheckedUnit, resolution: Resolution) -> bool:
        """Return whether a run would neither start a unit nor rewrite its record."""
        observed = self.ledger.observed_of(unit.name)
        if resolution.status is not DecisionStatus.CURRENT or observed is None or observed.condition is not None:
            return False
        if drift_of(observed, self.ledger.snapshot) is not None:
            return False
        if due_retest(self.ledger, unit, is_unattended=True) is not None:
            return False
        return not self.source.would_store_document(unit, resolution)
