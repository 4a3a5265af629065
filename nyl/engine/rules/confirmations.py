"""Decide what a person at a terminal is asked before a reconcile can lose data, and how it continues after "yes".

Suppose that a commit edits the script `web` and renames a resource of `database`. The first *pass*, an ordinary
reconcile with a `Confirmation`, runs `web` and stops `database` at its plan. `find_question` finds that plan in the
report, and `confirmed_request` approves its digest for a second pass. `combined_report` joins the two reports, so that
`web` counts as executed. A unit that waits for `database` can need another question and pass.

A pass also stops if it would undo a rollback that has paused the environment. The same question covers that.

A report has a *section* for each environment, and a section has a *row* for each unit.

`nyl teardown` has no passes. It asks once, about the units for which `may_be_torn_down` is true.
"""

from collections.abc import Callable, Iterable, Mapping, Set

from msgspec import Struct

from nyl.core.codes import Code
from nyl.core.diagnostics import Diagnostic, Severity
from nyl.core.exits import Exit
from nyl.core.structs import replace
from nyl.engine.model.requests import ApprovalChoice, Confirmation, ReconcileRequest
from nyl.engine.model.results import Action, EnvironmentReport, Report, Result, UnitReport
from nyl.engine.model.selectors import unit_option
from nyl.engine.model.stops import Cause
from nyl.project.resources import Enforcement

Address = tuple[str | None, str | None]
"""An environment and a unit, as a diagnostic has them."""


class Question(Struct, frozen=True):
    """The plans and pauses that stopped a pass. One "yes" allows them all."""

    plans: Mapping[Address, UnitReport]
    """The units that stopped at a plan which can lose data."""
    pauses: Mapping[str, tuple[str, str]]
    """Paused environment -> the ID of its rollback's run, and the commit that would undo that rollback."""

    def rows_of(self, section: EnvironmentReport) -> list[UnitReport]:
        """Return a section's rows that the question is about."""
        return [row for row in section.units if (section.environment, row.unit) in self.plans]

    def replaces(self, diagnostic: Diagnostic) -> bool:
        """Return whether a diagnostic only advises a command that does the same as answering "yes"."""
        if diagnostic.code in (Code.APPROVAL_MISSING, Code.RUN_STOPPED):
            return (diagnostic.environment, diagnostic.unit) in self.plans
        return _is_pause_error(diagnostic)


def find_question(report: Report) -> Question | None:
    """Return the question that follows a pass, if there is one."""
    # Ask only if units merely wait. After a failure, another pass would also retry the failed unit.
    if _without_old_test_failures(report).exit is not Exit.WAITING:
        return None
    plans = {address: row for address, row in _rows(report).items() if _awaits_answer(row)}
    pauses = {}
    for section in report.environments:
        if section.pause and section.source and any(map(_is_pause_error, section.diagnostics)):
            pauses[section.environment] = (section.pause.run, section.source)
    return Question(plans, pauses) if plans or pauses else None


def confirmed_request(request: ReconcileRequest, report: Report, question: Question) -> ReconcileRequest:
    """Return the request for the next pass. It approves what was shown, and repeats no finished work."""
    environments = [section.environment for section in report.environments]
    finished = _finished(report)

    def without_finished(options: Iterable[str]) -> tuple[str, ...]:
        return tuple(each for each in options if unit_option(each, environments) not in finished)

    # The pauses that the person has agreed to end in earlier questions stay agreed.
    deployments = request.confirmation.confirmed_deployments if request.confirmation else frozenset()
    return replace(
        request,
        # --reapply would run a finished unit again.
        units=without_finished(request.units) if request.reapply else request.units,
        # A unit that was torn down can no longer be named in an option.
        deletions=replace(request.deletions, teardown_of=without_finished(request.deletions.teardown_of)),
        approval=_confirmed_approvals(request.approval, report, question),
        confirmation=Confirmation(deployments.union(question.pauses.values())),
    )


def combined_report(earlier: Report, later: Report) -> Report:
    """Add the finished units of an earlier pass, and the warnings that still apply, to a later pass's report."""
    sections = {section.environment: _finished_work(section) for section in earlier.environments}
    for section in later.environments:
        before = sections.get(section.environment)
        sections[section.environment] = _combined_section(before, section) if before else section
    return replace(later, environments=tuple(sections.values()))


def without_waiting_warnings(report: Report, question: Question) -> Report:
    """Return the report to show above a question, without the warnings and errors that the answer may make obsolete."""
    other_unfinished = _rows(report).keys() - _finished(report) - question.plans.keys()

    def is_shown(diagnostic: Diagnostic) -> bool:
        # The answer decides whether a pause remains.
        if diagnostic.code is Code.ENVIRONMENT_PAUSED:
            return False
        if (diagnostic.environment, diagnostic.unit) in other_unfinished:
            return False
        return not question.replaces(diagnostic)

    return _with_only(report, is_shown)


def may_be_torn_down(row: UnitReport) -> bool:
    """Return whether `nyl teardown` may destroy the unit of a row in its plan.

    The row's `plan_error` is ignored, because a teardown whose plan failed may still work.
    """
    if row.verdict not in (Action.TEARDOWN, Action.AWAIT_APPROVAL):
        return False
    is_denied = any(result.fails(Enforcement.DENY) for result in row.policies)
    return not is_denied and row.cause not in (Cause.IN_USE, Cause.NEVER_SUCCEEDED)


def _without_old_test_failures(report: Report) -> Report:
    """Remove the failed tests of the units that the pass did not run. Another pass reports them, but runs none."""
    current = {address for address, row in _rows(report).items() if row.verdict is Result.CURRENT}

    def is_kept(diagnostic: Diagnostic) -> bool:
        is_failed_test = diagnostic.code is Code.ATTESTATION_FAILED
        return not (is_failed_test and (diagnostic.environment, diagnostic.unit) in current)

    return _with_only(report, is_kept)


def _with_only(report: Report, is_kept: Callable[[Diagnostic], bool]) -> Report:
    sections = (replace(each, diagnostics=tuple(filter(is_kept, each.diagnostics))) for each in report.environments)
    return replace(report, environments=tuple(sections))


def _awaits_answer(row: UnitReport) -> bool:
    if row.shown_digest is None:  # the report has no plan to show
        return False
    # Approving the digest would also override a failed policy, which the question does not mention.
    if any(result.fails(Enforcement.APPROVAL) for result in row.policies):
        return False
    if row.cause is Cause.DESTRUCTIVE:
        # `approval.when: destructive` also stops a script whose plan does not list its resources. That plan may contain
        # only updates, so the person is not asked, and the unit waits for --approve.
        return bool(row.destructions) or any(change.is_destructive for change in row.resources or ())
    # With this cause, the pass has stopped the plan in order to ask the person.
    return row.cause is Cause.UNCONFIRMED


def _is_pause_error(diagnostic: Diagnostic) -> bool:
    return diagnostic.code is Code.ENVIRONMENT_PAUSED and diagnostic.severity is Severity.ERROR


def _confirmed_approvals(choice: ApprovalChoice, report: Report, question: Question) -> ApprovalChoice:
    """Approve the shown plans by digest. Drop any --approve or --approve-all that would now cover unseen changes."""
    environments = [section.environment for section in report.environments]
    finished_or_confirmed = _finished(report) | question.plans.keys()
    awaiting = {address for address, row in _rows(report).items() if row.verdict is Result.AWAITING_APPROVAL}
    # Suppose that `app` began to wait during this pass, because `db` changed its inputs. In the next pass, a plain
    # `--approve app` or --approve-all would cover those inputs, which the person has not seen. Both are thus dropped.
    awaiting_unconfirmed = awaiting - finished_or_confirmed

    def is_kept(option: str) -> bool:
        name, _, digest = option.partition("=")
        address = unit_option(name, environments)
        if address in awaiting_unconfirmed:
            return bool(digest)  # a digest still approves only one change
        return address not in finished_or_confirmed

    confirmed = [f"{environment}/{unit}={row.shown_digest}" for (environment, unit), row in question.plans.items()]
    approves_all = choice.everything and not awaiting_unconfirmed
    return replace(choice, units=(*filter(is_kept, choice.units), *confirmed), everything=approves_all)


def _rows(report: Report) -> dict[Address, UnitReport]:
    return {(section.environment, row.unit): row for section in report.environments for row in section.units}


def _finished(report: Report) -> Set[Address]:
    return {address for address, row in _rows(report).items() if row.is_finished}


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
