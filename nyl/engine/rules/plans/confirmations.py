"""Decide what a person at a terminal is asked before a reconcile can lose data, and how it continues after "yes".

Suppose that a commit edits the script `web` and renames a resource of `database`. The first *pass*, an ordinary
reconcile with a `Confirmation`, runs `web` and stops `database` at its plan. `find_question` finds that plan in the
report, and `confirmed_request` approves its digest for a second pass, as `passes.py` describes. A unit that waits for
`database` can need another question and pass.

A pass also stops if it would undo a rollback that has paused the environment. The same question covers that.

A report has a *section* for each environment, and a section has a *row* for each unit.

`nyl teardown` has no passes. It asks once, about the units for which `may_be_torn_down` is true.
"""

from collections.abc import Callable, Mapping

from msgspec import Struct

from nyl.core.codes import Code
from nyl.core.diagnostics import Diagnostic, Severity
from nyl.core.exits import Exit
from nyl.core.structs import replace
from nyl.engine.model.causes import cause_traits
from nyl.engine.model.requests import Confirmation, ReconcileRequest
from nyl.engine.model.results import Action, EnvironmentReport, Report, Result, UnitReport
from nyl.engine.model.stops import Cause
from nyl.engine.rules.plans.passes import Address, finished_units, remaining_request, rows_by_address
from nyl.project.resources import Enforcement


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
    plans = {address: row for address, row in rows_by_address(report).items() if _awaits_answer(row)}
    pauses = {}
    for section in report.environments:
        if section.pause and section.source and any(map(_is_pause_error, section.diagnostics)):
            pauses[section.environment] = (section.pause.run, section.source)
    return Question(plans, pauses) if plans or pauses else None


def confirmed_request(request: ReconcileRequest, report: Report, question: Question) -> ReconcileRequest:
    """Return the request for the next pass. It approves the shown plans by digest, and repeats no finished work."""
    remaining = remaining_request(request, report, dropped_approvals=question.plans.keys())
    confirmed = [f"{environment}/{unit}={row.shown_digest}" for (environment, unit), row in question.plans.items()]
    # The pauses that the person has agreed to end in earlier questions stay agreed.
    deployments = request.confirmation.confirmed_deployments if request.confirmation else frozenset()
    return replace(
        remaining,
        approval=replace(remaining.approval, units=(*remaining.approval.units, *confirmed)),
        confirmation=Confirmation(deployments.union(question.pauses.values())),
    )


def without_waiting_warnings(report: Report, question: Question) -> Report:
    """Return the report to show above a question, without the warnings and errors that the answer may make obsolete."""
    other_unfinished = rows_by_address(report).keys() - finished_units(report) - question.plans.keys()

    def is_shown(diagnostic: Diagnostic) -> bool:
        # The answer decides whether a pause remains, and whether the later stages follow.
        if diagnostic.code in (Code.ENVIRONMENT_PAUSED, Code.STAGE_UNFINISHED):
            return False
        if diagnostic.code is Code.STAGE_ROLLED_BACK and question.pauses:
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
    return not is_denied and not cause_traits(row.cause).prevents_requested_teardown


def _without_old_test_failures(report: Report) -> Report:
    """Remove the failed tests of the units that the pass did not run. Another pass reports them, but runs none."""
    current = {address for address, row in rows_by_address(report).items() if row.verdict is Result.CURRENT}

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
