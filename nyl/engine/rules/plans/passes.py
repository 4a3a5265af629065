"""Continue a reconcile that has stopped at a loss of data with another *pass*, and combine the reports.

Suppose that a commit edits the script `web` and replaces a disk of `database`. The first pass runs `web`, and stops
`database` at its plan. If a person confirms that plan in a terminal, or has seen it on GitHub, a second pass applies
it. `remaining_request` keeps that pass from repeating work, and `combined_report` makes `web` count as executed.

A report has a *section* for each environment, and a section has a *row* for each unit.
"""

from collections.abc import Iterable, Set

from nyl.core.codes import Code
from nyl.core.diagnostics import Diagnostic, Severity
from nyl.core.structs import replace
from nyl.engine.model.requests import ApprovalChoice, ReconcileRequest
from nyl.engine.model.results import EnvironmentReport, Report, Result, UnitReport
from nyl.engine.model.selectors import unit_option
from nyl.engine.model.stops import Cause

Address = tuple[str | None, str | None]
"""An environment and a unit, as a diagnostic has them."""


def remaining_request(
    request: ReconcileRequest, report: Report, dropped_approvals: Set[Address] = frozenset()
) -> ReconcileRequest:
    """Return the request without the work that has finished or failed in `report`, or the `dropped_approvals`."""
    environments = [section.environment for section in report.environments]
    finished = finished_units(report)
    failed = failed_units(report)
    executed = {address for address, row in rows_by_address(report).items() if row.duration_ms is not None}

    def without_finished(options: Iterable[str]) -> tuple[str, ...]:
        return tuple(each for each in options if unit_option(each, environments) not in finished)

    return replace(
        request,
        # --reapply would run a finished unit again.
        units=without_finished(request.units) if request.reapply else request.units,
        # A unit that was torn down can no longer be named in an option.
        deletions=replace(request.deletions, teardown_of=without_finished(request.deletions.teardown_of)),
        approval=_remaining_approvals(request.approval, report, dropped={*finished, *failed, *dropped_approvals}),
        failed_units=failed,
        executed_units=request.executed_units | executed,
    )


def combined_report(earlier: Report, later: Report) -> Report:
    """Add an earlier pass's finished and failed units, and the warnings that still apply, to a later pass's report."""
    originals = {section.environment: section for section in earlier.environments}
    sections = {name: _finished_work(section) for name, section in originals.items()}
    for section in later.environments:
        name = section.environment
        if name in originals:
            sections[name] = _with_failures(originals[name], _combined_section(sections[name], section))
        else:
            sections[name] = section
    return replace(later, environments=tuple(sections.values()))


def failed_units(report: Report) -> frozenset[Address]:
    """Return the units that have run and failed, which another pass would otherwise run again."""
    return frozenset(address for address, row in rows_by_address(report).items() if _has_run_and_failed(row))


def rows_by_address(report: Report) -> dict[Address, UnitReport]:
    """Return the rows of all sections."""
    return {(section.environment, row.unit): row for section in report.environments for row in section.units}


def finished_units(report: Report) -> Set[Address]:
    """Return the units that have no work left."""
    return {address for address, row in rows_by_address(report).items() if row.is_finished}


def _remaining_approvals(choice: ApprovalChoice, report: Report, dropped: Set[Address]) -> ApprovalChoice:
    """Remove the `dropped` approvals, and any --approve or --approve-all that would now cover unseen changes."""
    environments = [section.environment for section in report.environments]
    # Suppose that `app` began to wait during this pass, because `db` changed its inputs. In the next pass, a plain
    # `--approve app` or --approve-all would cover those inputs, which the person has not seen. Both are thus dropped.
    unapproved = {address for address, row in rows_by_address(report).items() if _lacks_approval(row)} - dropped

    def is_kept(option: str) -> bool:
        name, _, digest = option.partition("=")
        address = unit_option(name, environments)
        if address in unapproved:
            return bool(digest)  # a digest still approves only one change
        return address not in dropped

    return replace(choice, units=tuple(filter(is_kept, choice.units)), everything=choice.everything and not unapproved)


def _lacks_approval(row: UnitReport) -> bool:
    # A unit that stops at an unseen loss has started, so any approval that it needs has covered its inputs.
    return row.verdict is Result.AWAITING_APPROVAL and row.cause is not Cause.UNSEEN


def _finished_work(section: EnvironmentReport) -> EnvironmentReport:
    """Return a section without the units that have work left, and without the diagnostics that say so."""
    rows = tuple(row for row in section.units if row.is_finished)
    unfinished = {row.unit for row in section.units} - {row.unit for row in rows}

    def still_applies(diagnostic: Diagnostic) -> bool:
        # If the environment is still paused, the later pass reports that again.
        if diagnostic.severity is Severity.ERROR or diagnostic.code is Code.ENVIRONMENT_PAUSED:
            return False
        return diagnostic.unit not in unfinished

    return replace(section, units=rows, diagnostics=tuple(filter(still_applies, section.diagnostics)), exit_hints=())


def _combined_section(earlier: EnvironmentReport, later: EnvironmentReport) -> EnvironmentReport:
    """Join an environment's two passes. A later `current` row must not hide that a unit ran or was renamed."""
    ran_or_renamed = (row for row in earlier.units if row.verdict is not Result.CURRENT or row.moved_from)
    rows = {row.unit: row for row in ran_or_renamed}
    for row in later.units:
        would_hide_earlier_work = row.unit in rows and row.verdict is Result.CURRENT
        if not would_hide_earlier_work:
            rows[row.unit] = row
    return replace(
        later,
        units=tuple(rows.values()),
        source=later.source or earlier.source,
        written=earlier.written | later.written,
        imported=earlier.imported + later.imported,
        recovered=earlier.recovered + later.recovered,
        drift_repaired=earlier.drift_repaired + later.drift_repaired,
        diagnostics=tuple(dict.fromkeys((*earlier.diagnostics, *later.diagnostics))),
    )


def _has_run_and_failed(row: UnitReport) -> bool:
    return row.duration_ms is not None and row.verdict in (Result.FAILED, Result.UNCERTAIN)


def _with_failures(earlier: EnvironmentReport, combined: EnvironmentReport) -> EnvironmentReport:
    """Restore the rows and errors of the units that failed in the earlier pass, and have not run since."""
    has_run = {row.unit for row in combined.units if row.duration_ms is not None}
    failed = {row.unit: row for row in earlier.units if _has_run_and_failed(row) and row.unit not in has_run}
    if not failed:
        return combined
    errors = (each for each in earlier.diagnostics if each.unit in failed)
    others = (each for each in combined.diagnostics if each.unit not in failed)
    rows = {row.unit: row for row in combined.units} | failed
    return replace(
        combined,
        units=tuple(rows.values()),
        diagnostics=(*errors, *others),
        incident=combined.incident or earlier.incident,
    )
