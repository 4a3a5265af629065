"""Build the transition commit (`transition`) and the report (`section`) of a finished `nyl teardown`.

Suppose that a reconcile died after it deployed `app`, and that `nyl teardown --unit db` runs next. The teardown imports
the dead run's result for `app`, so the commit and the report list both `db` and `app`.

`ledger.snapshot` is the state before the teardown, and `ledger.takeover` describes the import. `ledger.documents` and
`ledger.desired_of` return the units' documents after the teardown.
"""

from collections.abc import Iterator, Mapping
from functools import cached_property

from msgspec import Struct

from nyl.core.clock import Instant
from nyl.core.diagnostics import Diagnostic
from nyl.core.exits import Exit
from nyl.core.sentences import CommandLine
from nyl.core.structs import replace
from nyl.engine.execution.reports.run_rows import dead_run_row, why_not_started
from nyl.engine.execution.reports.unit_warnings import condition_warnings
from nyl.engine.execution.scheduling.agenda import RunOutcome
from nyl.engine.execution.scheduling.audit import audit_details
from nyl.engine.execution.scheduling.records import RunFacts
from nyl.engine.model.results import EnvironmentReport, Result, UnitReport
from nyl.engine.removal.reports.rename_warnings import moved_warning
from nyl.engine.removal.reports.teardown_reports import run_rows
from nyl.engine.removal.reports.teardown_warnings import deletion_warnings
from nyl.engine.removal.teardowns.deletions import DeletionResults
from nyl.engine.rules.executions.holds import DeclaredKinds
from nyl.engine.rules.removal.lifecycle import Kind
from nyl.engine.rules.runs.ledger import Ledger
from nyl.engine.rules.runs.ledger_changes import consumed_refs, imported_record
from nyl.engine.run.commit_messages import describe_breaks, summary
from nyl.engine.run.state_operations import build_section
from nyl.engine.run.transitions import ledger_transition
from nyl.state.model.documents import EnvironmentRecord, LifecycleState, SourceOverride, TeardownRequested
from nyl.state.model.snapshot import Consumption, Landed, Transition


class TeardownConclusion(Struct, frozen=True, dict=True):
    """A finished teardown of the `named` units in one environment."""

    facts: RunFacts
    ledger: Ledger
    outcome: RunOutcome
    """The teardowns that were started (`dispatched`), and how they ended."""
    deletions: DeletionResults
    """The result of each unit's removal, even if it needed no teardown or could not start."""
    named: frozenset[str]
    requested: TeardownRequested
    """Who requested the teardown, and why."""
    details: Mapping[str, object] = {}
    """More fields for the commit's summary, such as `sourceOverride` if this teardown has --source."""
    rerun_command: CommandLine | None = None
    """The same `nyl teardown` command, for warnings to suggest. A reconcile would lack its options, and also deploy."""
    redeploy: CommandLine | None = None
    """The command that deploys the environment again."""
    override: SourceOverride | None = None
    """Set if an earlier run chose the deployed commit with --source, as a rollback does. That run may be a dead run."""

    @cached_property
    def units(self) -> tuple[UnitReport, ...]:
        """The reports of the named units and of those that a dead run changed. Started teardowns come first."""
        results = run_rows(self.deletions, why_not_started(self.outcome))
        reports = {name: _ok_if_held(report) for name, report in results.items() if name in self.named}
        for name in sorted(self.ledger.takeover.touched - reports.keys()):
            reports[name] = self._dead_run_report(name)
        for name in sorted(self.named - reports.keys()):
            reports[name] = self._undeployed_report(name)
        dispatched = [name for name in self.outcome.dispatched if name in reports]
        others = sorted(reports.keys() - set(dispatched))
        return tuple(reports[name] for name in (*dispatched, *others))

    @property
    def consumption(self) -> Consumption:
        """The dead runs' refs to delete. A copy of a ref is kept if `nyl recover` may need one of its results."""
        return consumed_refs(self.ledger, self.facts.run)

    @property
    def unit_kinds(self) -> Mapping[str, Kind]:
        """Each unit's kind before the teardown, for recording a hold that arrives after `transition` was called."""
        desired = self.ledger.snapshot.desired
        return {name: (doc.unit.api_version, doc.unit.kind) for name, doc in desired.items()}

    def transition(self, runner: str, evaluated_at: Instant) -> Transition:
        """Build the transition, which is empty if nothing changed."""
        # Record the holds that have arrived so far. No kinds are passed, so a unit without a record gets a placeholder.
        self.ledger.write_holds(DeclaredKinds(self.facts.source_commit, kinds={}))
        takeover = self.ledger.takeover
        body = summary(self.units, sorted(takeover.recovered), sorted(takeover.imported), self._summary_details)
        transition = ledger_transition(self.ledger, self.facts, self.units, body, runner, evaluated_at)
        if not transition.desired:  # If no unit's document has changed, keep the environment's record too.
            return transition
        return replace(transition, environment=self._environment_record())

    def section(self, landed: Landed, extra: tuple[Diagnostic, ...]) -> EnvironmentReport:
        """Build the environment's report. `landed` has the pushed state commits, and `extra` has more diagnostics."""
        takeover = self.ledger.takeover
        return replace(
            build_section(self.facts.environment, self.ledger.snapshot, landed),
            units=self.units,
            run=self.facts.run,
            source=self.facts.source_commit,
            imported=tuple(sorted(takeover.imported)),  # the units whose receipt comes from a dead run
            recovered=tuple(sorted(takeover.recovered)),  # the units that a dead run left uncertain
            details=self._summary_details,
            diagnostics=(*self._warnings(), *extra),
            redeploy=self.redeploy,
        )

    def _warnings(self) -> Iterator[Diagnostic]:
        environment = self.facts.environment
        yield from self.ledger.takeover.warnings
        # Warn about each removed unit that resembles another unit, because it may be a rename without `movedFrom`.
        for name, similar_unit in self.deletions.removals.similar_units.items():
            yield moved_warning(self.ledger, name, similar_unit)
        yield from deletion_warnings(environment, self.deletions, self.rerun_command)
        # If a teardown failed before it destroyed anything, skip it, because `deletion_warnings` has reported it.
        reports = [report for report in self.units if report.unit not in self.deletions.failed_before_start]
        yield from condition_warnings(environment, reports, teardown_command=self.rerun_command)

    def _environment_record(self) -> EnvironmentRecord | None:
        """Return the environment's new record, or None to keep the stored one."""
        # If an imported dead reconcile deployed another source commit, record that commit. Otherwise, this is None.
        changed_record = imported_record(self.ledger, self.override)
        latest_record = changed_record or self.ledger.snapshot.environment_record
        # A held unit is recorded even if it is not deployed, but only a deployed unit has a `uid`.
        is_fully_torn_down = not any(document.unit.uid for document in self.ledger.documents.values())
        if is_fully_torn_down and latest_record is not None and latest_record.former_units:
            return _without_former_units(latest_record)
        return changed_record

    @cached_property
    def _summary_details(self) -> dict[str, object]:
        takeover = self.ledger.takeover
        details: dict[str, object] = {"requested": {"by": self.requested.by, "reason": self.requested.reason}}
        delayed_by_hold = [name for name in sorted(self.named) if self._is_teardown_delayed_by_hold(name)]
        if delayed_by_hold:
            details["teardownRequested"] = delayed_by_hold
        details.update(self.details)
        details.update(describe_breaks(takeover.breaks))  # the uses of `nyl lease break`
        details.update(audit_details(self.facts, self.outcome.ended, takeover.approvals))
        details.update(self.deletions.summary_fields)
        if self.ledger.holds:
            details["held"] = sorted(self.ledger.holds)
        return details

    def _is_teardown_delayed_by_hold(self, name: str) -> bool:
        document = self.ledger.desired_of(name)
        if document is None:
            return False
        return document.lifecycle is LifecycleState.HELD and document.deletion is not None

    def _undeployed_report(self, name: str) -> UnitReport:
        """Report a named unit as held if it has no result. For example, the state may have only the unit's hold."""
        document = self.ledger.desired_of(name)
        kind = document.unit.kind if document else ""
        return UnitReport(name, kind, Result.HELD, detail="it is not deployed", exit=Exit.OK)

    def _dead_run_report(self, name: str) -> UnitReport:
        """Report a unit that a dead run changed, and for which this teardown has no result."""
        ledger = self.ledger
        document = ledger.desired_of(name) or ledger.snapshot.desired.get(name)
        kind = document.unit.kind if document else ""
        observed = ledger.observed_of(name)
        if name in ledger.dropped:  # This run deletes the unit's records, so there is no receipt to report.
            report = dead_run_row(name, kind, observed, fallback=Result.REMOVED, has_new_receipt=False)
        else:
            has_receipt = observed is not None and observed.receipt is not None
            has_new_receipt = has_receipt and name in ledger.takeover.imported
            # `fallback` is the result if the dead run left the unit with neither a condition nor a new receipt.
            report = dead_run_row(
                name, kind, observed, fallback=Result.PENDING_TEARDOWN, has_new_receipt=has_new_receipt
            )
        if report.verdict is Result.FAILED:
            return report
        return replace(report, category=None, retryable=None)  # These fields describe only a failure.


def _without_former_units(record: EnvironmentRecord) -> EnvironmentRecord:
    """Clear the list of removed units, so that they run again if they are declared again after a full teardown.

    For example, if the script `seed` is removed and declared again, nyl normally finds its receipt through this list.
    A unit that has moved to another environment stays listed, because its consumers must find it there.
    """
    return replace(record, former_units=tuple(former for former in record.former_units if former.moved_to))


def _ok_if_held(unit: UnitReport) -> UnitReport:
    """Treat a held unit as successful, because recording the request is all that the command can do during a hold."""
    if unit.verdict is Result.HELD:
        return replace(unit, exit=Exit.OK)
    return unit
