"""Describe a finished reconcile of one environment, with a row for each unit.

Suppose that `nyl reconcile --unit db` has executed `db`, and that `app` is current. Each unit gets a *row*, a
`UnitReport`, whose `verdict` is its result. `FinishedRun.verdicts` has both rows, and `FinishedRun.shown` only that of
`db`, because --unit left out `app`.

Besides the *declared* units of the source commit, there are rows for the units that *leave*, such as removed ones.

The subclass `Conclusion` turns these results into the run's state commit and its report.
"""

from collections.abc import Mapping, Set
from functools import cached_property

from msgspec import Struct

from nyl.core.diagnostics import Diagnostic
from nyl.core.structs import replace
from nyl.engine.execution.reports.attestation_reports import AttestationReports
from nyl.engine.execution.reports.run_rows import RunEnd, reconcile_row, unit_order, why_not_started
from nyl.engine.execution.reports.suspects import with_suspects
from nyl.engine.execution.scheduling.agenda import RunOutcome
from nyl.engine.execution.scheduling.records import RunFacts
from nyl.engine.model.results import Leaving, Result, UnitReport
from nyl.engine.prepare.environments.environment import PreparedEnvironment
from nyl.engine.removal.reports.leaving_reports import find_leaving, recorded_before
from nyl.engine.removal.reports.teardown_reports import dead_run_rows, run_rows
from nyl.engine.removal.teardowns.deletions import DeletionResults
from nyl.engine.resolution.resolutions import Resolution
from nyl.engine.rules.advice.run_options import RunOptions
from nyl.engine.rules.executions.decision import DecisionStatus
from nyl.engine.rules.removal.declarations import RecordedDrivers
from nyl.engine.rules.removal.lifecycle import Kind
from nyl.engine.rules.runs.ledger import Ledger
from nyl.engine.rules.runs.ledger_changes import consumed_refs
from nyl.engine.run.pauses import PauseChange
from nyl.state.model.snapshot import Consumption


class FinishedRun(Struct, frozen=True, dict=True):
    """The inputs and results of a reconcile of one environment."""

    prepared: PreparedEnvironment
    """The environment and its units, as the source commit declares them."""
    facts: RunFacts
    """The values that all documents of the run share, such as its ID, `facts.run`."""
    resolutions: Mapping[str, Resolution]
    """The latest status and execution key of each declared unit."""
    ledger: Ledger
    """Its `takeover` describes the run's import of dead runs."""
    outcome: RunOutcome
    """Which units started, how they ended, and what stopped the run."""
    only: frozenset[str] | None
    """The units selected with --unit, or None without that option."""
    drivers: RecordedDrivers
    """Finds the drivers of recorded units, which the source commit may no longer declare."""
    deletions: DeletionResults
    """The teardowns and other results of the units that leave."""
    leaving_only: bool = False
    """Whether the run handled only the units that leave, as with --leaving."""
    plan_digest: str | None = None
    """The digest of the file passed to --plan."""
    local: bool = False
    can_ask: bool = False
    """Whether a person at a terminal is asked about the stopped plans after the run."""
    failed_rollbacks: frozenset[str] = frozenset()
    """The scripts that failed while the run was returning them to an older version."""
    options: RunOptions = RunOptions()
    """The options that limited the run, such as --plan. The commands that the report advises repeat them."""
    reapplies: bool = False
    fails_on_attestations: bool = False
    """Whether a current unit's failed attestation is an error."""
    warnings: tuple[Diagnostic, ...] = ()
    """Further warnings about the state in which the run leaves the units."""
    pausing: PauseChange = PauseChange()
    """The pause, and the rollback or hotfix commit that --source deployed, before and after the run."""
    own_inputs_digests: Mapping[str, str | None] = {}
    """For each unit whose plan was stopped, the digest of its spec and files, without its producers' values."""
    original: FinishedRun | None = None
    """For a result of `with_ledger`, the run whose rows it keeps."""

    def with_ledger(self, ledger: Ledger) -> FinishedRun:
        """Return this run with a ledger that has further changes. The rows still describe what the run did."""
        deletions = replace(self.deletions, ledger=ledger)
        return replace(self, ledger=ledger, deletions=deletions, original=self.original or self)

    # The rows of the report

    @cached_property
    def verdicts(self) -> tuple[UnitReport, ...]:
        """The declared units' rows and `_deletion_rows`, even if the report hides them. Started units come first."""
        if self.original is not None:
            return self.original.verdicts
        undeclared = sorted(self._deletion_rows.keys() - self.prepared.units.keys())
        order = (*self.prepared.order, *undeclared)
        rows = {name: self._deletion_rows.get(name) or self._declared_row(name) for name in order}
        for old, new in self.ledger.renames.items():
            rows[new] = replace(rows[new], moved_from=old)
        for name, digest in self.own_inputs_digests.items():
            rows[name] = replace(rows[name], own_inputs_digest=digest)
        sorted_rows = (rows[name] for name in unit_order(self.outcome.dispatched, order))
        # A rollback that stops for an approval normally suggests holding that unit. `with_suspects` marks the units
        # whose deployed version appears to be the broken one, so that the report does not suggest it for them.
        return with_suspects(sorted_rows, self.prepared, self.ledger)

    @property
    def shown(self) -> tuple[UnitReport, ...]:
        """The rows that the report shows.

        --unit and --leaving limit them, but keep the units that a dead run changed. --unit also keeps drifted units.
        """
        changed_by_dead_runs = self.ledger.takeover.touched
        if self.leaving_only:
            return tuple(
                row for row in self.verdicts if row.unit in self._deletion_rows or row.unit in changed_by_dead_runs
            )
        if self.only is None:
            return self.verdicts
        included = self.only | changed_by_dead_runs
        return tuple(row for row in self.verdicts if row.unit in included or row.verdict is Result.DRIFTED)

    @cached_property
    def _deletion_rows(self) -> dict[str, UnitReport]:
        """The rows of the leaving units. If such a unit is also declared, this row replaces its usual one."""
        if self.original is not None:
            return self.original._deletion_rows
        if self.only is not None:
            # --unit skips deletions, but reports the undeclared units whose results it imports from dead runs.
            return dead_run_rows(self.deletions, self.prepared.units.keys())
        return run_rows(self.deletions, why_not_started(self.outcome))

    def _declared_row(self, name: str) -> UnitReport:
        is_unstarted = name in self._unstarted
        end = RunEnd(self.facts.source_commit, is_unstarted)
        row = reconcile_row(self.prepared.units[name], self.resolutions[name], self.outcome, self.ledger, end)
        attestations = self._attestations.of(name)
        return replace(row, attestations=attestations) if attestations else row

    @cached_property
    def _attestations(self) -> AttestationReports:
        return AttestationReports(self.prepared.units, self.resolutions, self.ledger)

    @cached_property
    def _unstarted(self) -> frozenset[str]:
        """The units that did not start only because the run stopped, and the consumers that they block."""
        unstarted: set[str] = set()
        for name in self.prepared.order:
            status = self.resolutions[name].status
            was_never_started = status is DecisionStatus.READY and name not in self.outcome.ended
            waits_for_unstarted = status is DecisionStatus.BLOCKED and self._waits_only_for(name, unstarted)
            if was_never_started or waits_for_unstarted:
                unstarted.add(name)
        return frozenset(unstarted)

    def _waits_only_for(self, name: str, producers: Set[str]) -> bool:
        unit = self.prepared.units[name]
        # A producer in another environment may block the unit too.
        if unit.foreign:
            return False
        # The producers whose receipts this unit may not read yet.
        awaited = {need for need in unit.needs if not self.resolutions[need].decision.readable}
        return bool(awaited) and awaited <= producers

    # Other results

    @property
    def readable(self) -> frozenset[str]:
        """The units whose receipts consumers may read."""
        return frozenset(name for name, resolution in self.resolutions.items() if resolution.decision.readable)

    @property
    def recovered(self) -> tuple[str, ...]:
        """Units that dead runs left uncertain, and uncertain units that ran again."""
        rerun = {report.unit for report in self.shown if report.verdict is Result.RECOVERED}
        return tuple(sorted(rerun | self.ledger.takeover.recovered))

    @property
    def imported(self) -> tuple[str, ...]:
        """Units whose receipts come from dead runs, and that did not run again."""
        return tuple(sorted(self.ledger.takeover.imported - self.outcome.ended.keys()))

    @property
    def consumption(self) -> Consumption:
        """The refs of dead runs to delete, or to keep because an uncertain unit may need their checkpoints."""
        return consumed_refs(self.ledger, self.facts.run)

    @property
    def unit_kinds(self) -> Mapping[str, Kind]:
        """The declared kind of each unit."""
        return self.prepared.kinds

    @cached_property
    def leaving(self) -> tuple[Leaving, ...]:
        """Each unit that leaves, with the reason and the effect. Empty with --unit, which skips deletions."""
        if self.only is not None:
            return ()
        # Use the documents from before the run marked these units for deletion.
        recorded = recorded_before(self.ledger, self.deletions.marks)
        return find_leaving(recorded, self.prepared.units.keys(), self.prepared.why_leaving, self.deletions.effect_of)
