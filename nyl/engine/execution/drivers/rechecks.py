"""Check the outdated attestations of current units again, such as a publication's `healthy`.

A recheck has no effects and keeps the unit's receipt. It therefore needs no approval or start record, and the unit's
consumers do not run again. If the run dies, the attestations stay outdated, so the next run checks them.
"""

from collections.abc import Sequence
from datetime import timedelta

from msgspec import Struct

from nyl.core.codes import Code
from nyl.core.diagnostics import Diagnostic, Severity
from nyl.core.sentences import Sentence, command
from nyl.engine.execution.drivers.executor import UnitExecutor
from nyl.engine.prepare.environments.environment import PreparedEnvironment
from nyl.engine.resolution.resolver import Resolver
from nyl.engine.rules.promotions.attestations import driver_results
from nyl.units.outcomes import Failed, VerifyOutcome
lazy from nyl.units.remedies import remedy


class DueRechecks(Struct, frozen=True):
    """The rechecks that are due while no unit is running."""

    names: Sequence[str]
    prepared: PreparedEnvironment
    resolver: Resolver
    executor: UnitExecutor

    @property
    def timeout(self) -> timedelta:
        """The time that the rechecks may take, even if they have to share one slot."""
        timeouts = (self.prepared.units[name].rendered.timeout for name in self.names)
        return sum(timeouts, timedelta())

    def run(self) -> None:
        """Check the units in parallel, add the results to the ledger, and resolve the units' consumers again."""
        outcomes = self.executor.map(self._check, self.names)
        now = self.executor.invocation.workspace.clock.now()
        ledger = self.resolver.ledger
        for name, outcome in outcomes.items():
            if isinstance(outcome, Failed):
                self.executor.warnings.append(self._warning(name, outcome))
                # An empty entry leaves the attestations outdated, and keeps this run from repeating the check forever.
                ledger.note_recheck(name, driver_results({}, now))
            else:
                ledger.note_recheck(name, driver_results(outcome.attestations, now))
        self.resolver.renew(self.names)

    def _check(self, name: str) -> VerifyOutcome:
        spec = self.resolver.resolutions[name].resolved_spec
        assert spec is not None
        receipt = self.resolver.ledger.facts_of(name)
        return self.executor.recheck(self.prepared, self.prepared.units[name], spec, receipt)

    def _warning(self, name: str, failed: Failed) -> Diagnostic:
        environment = self.prepared.name
        message = Sentence(f"unit {name} could not be checked again: ", failed.message)
        fix = Sentence(remedy(failed.message, failed.category), ", then run ", command("reconcile", environment))
        return Diagnostic(Code.VERIFY_FAILED, message, fix, Severity.WARNING, environment, name)
