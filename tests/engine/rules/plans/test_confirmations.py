"""What a terminal is asked after a pass, and what the next pass may do."""

import pytest

from nyl.core.codes import Code
from nyl.core.diagnostics import Diagnostic, Severity
from nyl.core.structs import replace
from nyl.engine.model.requests import ApprovalChoice, Confirmation, DeletionChoice, ReconcileRequest, Selection
from nyl.engine.model.results import Action, Report, ReportKind, Result
from nyl.engine.model.stops import Cause
from nyl.engine.model.traits import Losses
from nyl.engine.rules.plans.confirmations import (
    confirmed_request,
    find_question,
    may_be_torn_down,
    without_waiting_warnings,
)
from nyl.engine.rules.plans.passes import combined_report
from nyl.engine.rules.plans.reviewed_plan import ReviewDecision
from nyl.engine.rules.plans.stops import check_change
from nyl.project.resources import Enforcement
from nyl.state.model.documents import Pause
from nyl.units.outcomes import Planned, ResourceAction
from tests.engine.builders import EARLIER, NOW
from tests.engine.rules.tables import CONFIRMATION_GUARD, table
from tests.support.stopped_reports import CLAIM, DELETION, failed_policy, report, row, stopped

PAUSE = Pause(EARLIER, "operator", NOW, removed_commit="v2", restored_commit="v1")
PAUSED = Diagnostic(Code.ENVIRONMENT_PAUSED, "It was rolled back.", "", environment="dev")
FAILED_TEST = Diagnostic(Code.ATTESTATION_FAILED, "It failed.", "", environment="dev", unit="web")
REQUEST = ReconcileRequest(Selection(("dev",)), confirmation=Confirmation())


def warning(code, unit=None):
    return Diagnostic(code, "", "", Severity.WARNING, "dev", unit)


def next_request(*rows, **options):
    first = report(stopped(), *rows)
    return confirmed_request(replace(REQUEST, **options), first, find_question(first))


@table(
    "change, is_terraform, cause",
    {
        "a deletion": (DELETION, True, Cause.UNCONFIRMED),
        "a replacement": (replace(DELETION, action=ResourceAction.REPLACE), True, Cause.UNCONFIRMED),
        "an update": (replace(DELETION, action=ResourceAction.UPDATE), True, None),
        "a volume": (CLAIM, False, Cause.UNCONFIRMED),
        "another object": (replace(CLAIM, volume=None), False, None),
    },
)
def test_only_a_loss_waits_for_an_answer(change, is_terraform, cause):
    permission = (
        ReviewDecision().guarding(CONFIRMATION_GUARD, Losses.RESOURCES if is_terraform else Losses.VOLUMES).limit
    )
    stop = check_change(Planned("", "digest", resources=(change,)), permission)
    assert (stop and stop.cause) is cause


@table(
    "first, is_asked",
    {
        "a loss": (report(stopped()), True),
        "when: destructive": (report(stopped(Cause.DESTRUCTIVE)), True),
        "a driver's destructions": (report(stopped(Cause.DESTRUCTIVE, resources=None, destructions=("db",))), True),
        "a script's unknown changes": (report(stopped(Cause.DESTRUCTIVE, resources=None)), False),
        "a manual unit": (report(stopped(Cause.APPROVAL)), False),
        "a changed plan": (report(stopped(Cause.PLAN_DIFFERS)), False),
        "no plan to show": (report(stopped(changes=None)), False),
        "a policy to waive": (report(stopped(policies=failed_policy(Enforcement.APPROVAL))), False),
        "a policy that warns": (report(stopped(policies=failed_policy(Enforcement.WARN))), True),
        "a failure": (report(stopped(), row("web", Result.FAILED)), False),
        "an old failed test": (report(stopped(), row("web", Result.CURRENT), diagnostics=(FAILED_TEST,)), True),
        "a new failed test": (report(stopped(), row("web", Result.EXECUTED), diagnostics=(FAILED_TEST,)), False),
        "a pause that stopped the run": (report(pause=PAUSE, source="v3", diagnostics=(PAUSED,)), True),
        "a pause that remains": (
            report(row("web", Result.HELD), pause=PAUSE, diagnostics=(warning(Code.ENVIRONMENT_PAUSED),)),
            False,
        ),
    },
)
def test_a_question_follows_only_the_stops_that_an_answer_may_lift(first, is_asked):
    assert (find_question(first) is not None) is is_asked


@table(
    "planned, is_listed",
    {
        "a teardown": (row("db", Action.TEARDOWN), True),
        "--approve may allow it": (row("db", Action.AWAIT_APPROVAL, Cause.APPROVAL), True),
        "its plan failed": (row("db", Action.TEARDOWN, plan_error="no lock"), True),
        "in use": (row("db", Action.TEARDOWN, Cause.IN_USE), False),
        "denied": (row("db", Action.TEARDOWN, policies=failed_policy(Enforcement.DENY)), False),
        "retained": (row("db", Action.RETAIN), False),
    },
)
def test_a_teardown_lists_the_units_that_it_may_destroy(planned, is_listed):
    assert may_be_torn_down(planned) is is_listed


def test_an_answer_adds_its_rollback_to_the_earlier_ones():
    first = report(pause=PAUSE, source="v3", diagnostics=(PAUSED,))
    request = replace(REQUEST, confirmation=Confirmation(frozenset({("other", "v1")})))
    resumed = confirmed_request(request, first, find_question(first)).confirmation.confirmed_deployments
    assert resumed == {("other", "v1"), (EARLIER, "v3")}


@table(
    "option, result, is_kept",
    {
        "it has run": ("web", Result.EXECUTED, False),
        "it was torn down": ("dev/web=digest", Result.REMOVED, False),
        "it has yet to start": ("web", Result.PENDING_TEARDOWN, True),
        "it began to wait during the pass": ("web", Result.AWAITING_APPROVAL, False),
        "its digest still binds": ("web=digest", Result.AWAITING_APPROVAL, True),
        "the answer replaces it": ("db", Result.CURRENT, False),
    },
)
def test_the_next_pass_approves_no_more_than_the_options_and_the_answer(option, result, is_kept):
    request = next_request(row("web", result), approval=ApprovalChoice((option,)))
    assert request.approval.units == (*[option] * is_kept, "dev/db=shown")


@pytest.mark.parametrize(("result", "is_kept"), [(Result.PENDING_TEARDOWN, True), (Result.AWAITING_APPROVAL, False)])
def test_approve_all_does_not_cover_a_unit_that_began_to_wait(result, is_kept):
    assert next_request(row("web", result), approval=ApprovalChoice(everything=True)).approval.everything is is_kept


def test_a_later_pass_retries_no_test_that_has_just_run():
    rows = (row("smoke", Result.EXECUTED, duration_ms=1), row("web", Result.CURRENT))
    assert next_request(*rows, executed_units=frozenset({("dev", "api")})).executed_units == {
        ("dev", "api"),
        ("dev", "smoke"),
    }


@pytest.mark.parametrize(("reapply", "units"), [(True, ("db",)), (False, ("web", "db"))])
def test_a_unit_is_reapplied_once(reapply, units):
    assert next_request(row("web", Result.EXECUTED), units=("web", "db"), reapply=reapply).units == units


def test_a_unit_that_was_torn_down_is_not_named_again():
    rows = (row("old", Result.REMOVED), row("older", Result.PENDING_TEARDOWN))
    assert next_request(*rows, deletions=DeletionChoice(teardown_of=("old", "older"))).deletions.teardown_of == (
        "older",
    )


def test_the_final_report_has_the_results_and_warnings_of_both_passes():
    unlisted = warning(Code.INPUT_UNTRACKED, "web")
    done = (row("web", Result.EXECUTED), row("old", Result.REMOVED))
    outdated = (warning(Code.APPROVAL_MISSING, "db"), warning(Code.ENVIRONMENT_PAUSED), PAUSED)
    first = report(*done, stopped(), diagnostics=(unlisted, *outdated))
    second = report(row("db", Result.EXECUTED), row("web", Result.CURRENT))
    assert combined_report(first, second) == report(*done, row("db", Result.EXECUTED), diagnostics=(unlisted,))


def test_a_second_pass_that_cannot_start_keeps_the_first_results():
    second = Report(ReportKind.RECONCILE, diagnostics=(Diagnostic(Code.USAGE, "", ""),))
    (section,) = combined_report(report(row("web", Result.EXECUTED), stopped()), second).environments
    assert section.units == (row("web", Result.EXECUTED),)


def test_a_question_follows_no_warning_that_its_answer_may_outdate():
    shown = (warning(Code.INPUT_UNTRACKED, "web"), warning(Code.UNIT_MOVED, "db"), warning(Code.SOURCE_OVERRIDE_ENDED))
    later = (warning(Code.APPROVAL_MISSING, "db"), warning(Code.UNIT_HELD, "app"), warning(Code.ENVIRONMENT_PAUSED))
    first = report(stopped(), row("web", Result.EXECUTED), row("app", Result.HELD), diagnostics=(*shown, *later))
    assert without_waiting_warnings(first, find_question(first)).all_diagnostics == shown
