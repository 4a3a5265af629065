"""Report the units' attestations, and warn about failed and outdated ones, for reconcile, plan and status."""

from collections.abc import Iterable, Iterator, Mapping

from msgspec import Struct

from nyl.core.diagnostics import Diagnostic
from nyl.core.structs import replace
from nyl.engine.model.results import AttestationReport, AttestationStatus, UnitReport
from nyl.engine.prepare.units.units import CheckedUnit, needs_approval_to_rerun
from nyl.engine.resolution.resolutions import Resolution
from nyl.engine.rules.advice.attestations import failed_attestations, outdated_attestations
from nyl.engine.rules.executions.decision import DecisionStatus
from nyl.engine.rules.executions.retests import retriable_tests
from nyl.engine.rules.runs.ledger import Ledger
lazy from nyl.engine.rules.promotions.attestation_status import declared_attestation_reports


class AttestationReports(Struct, frozen=True):
    """The attestations of an environment's declared units."""

    units: Mapping[str, CheckedUnit]
    resolutions: Mapping[str, Resolution]
    ledger: Ledger

    def of(self, name: str) -> tuple[AttestationReport, ...]:
        """Return the status of a unit's declared attestations, with the way to repeat each test."""
        unit = self.units.get(name)
        if unit is None or "attestations" not in unit.rendered.spec:
            return ()
        document = self.ledger.attestations.document_of(name)
        reports = declared_attestation_reports(unit.rendered.spec, document, unit.traits)
        is_due = self._is_due(name, reports)
        needs_approval = needs_approval_to_rerun(unit)
        retriable = retriable_tests(unit.traits, unit.rendered.spec, document, self.ledger.receipt_of(name))
        return tuple(
            replace(report, is_due=is_due, needs_approval=needs_approval, is_retriable=report.name in retriable)
            for report in reports
        )

    def failures(self, rows: Iterable[UnitReport]) -> set[tuple[str, str]]:
        """Return the unit and name of each failed attestation that `fail_on_failed_attestation` makes an error."""
        failed = set()
        for row in rows:
            for report in self.of(row.unit):
                if report.status is AttestationStatus.FAIL and self._is_deployed_as_declared(row.unit):
                    failed.add((row.unit, report.name))
        return failed

    def diagnostics(self, rows: Iterable[UnitReport], *, fails: bool = False) -> Iterator[Diagnostic]:
        """Yield a warning for each failed or outdated attestation. With `fails`, the `failures` are errors."""
        environment = self.ledger.snapshot.environment
        attested = self._attested(rows)
        errors: set[tuple[str, str]] = set()
        if fails:
            errors = self.failures(attested)
        in_preview = self.ledger.snapshot.record.preview is not None
        # A plan that retries a test names the failure as the unit's reason, and needs no advice to repeat the test.
        unretried = [row for row in attested if not self.resolutions[row.unit].retries_test]
        yield from failed_attestations(environment, (), unretried, errors, in_preview=in_preview)
        for row in attested:
            # A unit that has yet to run gets new results anyway, and its own stop says how to continue.
            if self.resolutions[row.unit].status is DecisionStatus.CURRENT:
                yield from outdated_attestations(environment, row, in_preview=in_preview)

    def _attested(self, rows: Iterable[UnitReport]) -> list[UnitReport]:
        """Return the rows of the units that declare attestations, with their statuses."""
        attested = []
        for row in rows:
            reports = self.of(row.unit)
            if reports:
                attested.append(replace(row, attestations=reports))
        return attested

    def _is_due(self, name: str, reports: Iterable[AttestationReport]) -> bool:
        """Return whether the next reconcile repeats a unit's tests without being asked to."""
        if name in self.ledger.rechecked:
            # This run has checked the unit. The next one repeats only a check that had no result.
            return any(report.outdated_by and not report.external for report in reports)
        resolution = self.resolutions[name]
        return resolution.retest is not None or resolution.status is DecisionStatus.READY

    def _is_deployed_as_declared(self, name: str) -> bool:
        # This commit cannot correct a held unit, or one that a rollback skips. Its failure would fail every run.
        resolution = self.resolutions[name]
        return resolution.status is DecisionStatus.CURRENT and not resolution.is_skipped
