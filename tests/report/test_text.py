import pytest

from nyl.core.codes import Code
from nyl.core.diagnostics import Diagnostic
from nyl.engine.commands.hook.push_plans import PushPlan
from nyl.engine.model.results import (
    Action,
    Explanation,
    Leaving,
    LeavingEffect,
    LeavingReason,
    Report,
    ReportKind,
    Result,
    UnitState,
)
from nyl.report.pushes import plan_chunks
from nyl.report.text import overview_text, report_text
from tests.report.builders import NEW, RUN, reconciled, section, unit


def test_a_reconcile_prints_a_table_and_the_commits_it_wrote() -> None:
    report = reconciled(
        unit("database", Result.IMPORTED),
        unit("migrate", Result.UNCERTAIN, detail="run 01a1 was executing it when its lease was broken"),
        desired="fcfb",
        observed="e83e",
        written=frozenset({"desired", "observed"}),
    )
    assert report_text(report) == (
        "UNIT      KIND     RESULT     DETAIL\n"
        "database  Command  imported\n"
        "migrate   Command  uncertain  run 01a1 was executing it when its lease was broken\n"
        "\n"
        f"  run:      {RUN}\n"
        "  source:   8400\n"
        "  desired:  fcfb\n"
        "  observed: e83e\n"
    )


def test_only_refs_that_were_written_are_printed() -> None:
    text = report_text(
        reconciled(unit("a", Result.EXECUTED), desired="fcfb", observed="e83e", written=frozenset({"observed"}))
    )
    assert "observed: e83e" in text
    assert "desired:" not in text


def test_a_run_that_wrote_nothing_reports_no_changes_instead_of_commits() -> None:
    text = report_text(reconciled(unit("a"), desired="fcfb", observed="e83e"))
    assert text == "UNIT  KIND     RESULT   DETAIL\na     Command  current\n\nno changes\n"


@pytest.mark.parametrize("kind", [ReportKind.RECONCILE, ReportKind.TEARDOWN])
@pytest.mark.parametrize("result", [Result.AWAITING_APPROVAL, Result.BLOCKED, Result.PENDING_TEARDOWN, Result.FAILED])
def test_only_an_environment_without_unfinished_units_reports_no_changes(kind: ReportKind, result: Result) -> None:
    report = Report(kind, (section(unit("a", result)), section(unit("a"), environment="prod")))
    dev, prod = report_text(report).split("Environment prod")
    assert "no changes" not in dev
    assert "no changes" in prod


def test_a_run_with_an_error_does_not_report_no_changes() -> None:
    errors = (Diagnostic(Code.APPROVAL_INVALID, "invalid", "correct it"),)
    assert "no changes" not in report_text(reconciled(unit("a"), diagnostics=errors))
    assert "no changes" not in report_text(Report(ReportKind.RECONCILE, (section(unit("a")),), errors))


def test_the_plan_of_a_push_with_an_error_does_not_report_no_changes() -> None:
    errors = (Diagnostic(Code.TEMPLATE_INVALID, "invalid", "correct it"),)
    report = Report(ReportKind.PLAN, (section(unit("a", Action.NONE), diagnostics=errors),))
    assert "".join(plan_chunks(PushPlan(report))) == "nyl: plan for dev: needs attention, 1 unit unchanged\n"


def test_a_cancelled_run_does_not_claim_that_nothing_changed() -> None:
    cancelled = Diagnostic(Code.RUN_CANCELLED, "cancelled", "run again")
    text = report_text(reconciled(unit("a", Result.UNCERTAIN), diagnostics=(cancelled,)))
    assert "no changes" not in text
    assert f"run:      {RUN}" in text


def test_why_a_unit_ran_is_not_a_detail_of_its_result() -> None:
    text = report_text(reconciled(unit("a", Result.EXECUTED, reason=NEW), written=frozenset({"observed"})))
    assert "no receipt" not in text
    assert "not deployed yet" not in text


def test_the_receipts_of_other_nyl_versions_are_counted_once() -> None:
    versions = {"a": "0.5.8", "b": "0.13.0", "c": "0.13.0", "d": None}
    text = report_text(reconciled(*(unit(name, nyl_version=version) for name, version in versions.items())))
    notes = [line for line in text.splitlines() if "written by" in line]
    assert notes == ["2 receipts written by nyl 0.13.0, 1 receipt written by nyl 0.5.8"]


def test_leaving_units_are_listed_by_outcome() -> None:
    text = report_text(
        reconciled(
            unit("web"),
            leaving=(
                Leaving("cache", LeavingReason.REMOVED, LeavingEffect.TEARDOWN),
                Leaving("worker", LeavingReason.REMOVED, LeavingEffect.RETAIN),
            ),
        )
    )
    assert text.startswith(
        "Units leaving the ownership set of dev (2):\n"
        "  teardown, needs --allow-teardown:   cache (removed)\n"
        "  dropped from state, resources kept: (none)\n"
        "  retained as tombstones:             worker (removed)\n"
        "\n"
        "UNIT  KIND"
    )


def test_a_plan_shows_actions_and_their_reasons() -> None:
    report = Report(ReportKind.PLAN, (section(unit("a", Action.EXECUTE, reason=NEW), run=None),))
    assert report_text(report) == (
        "UNIT  KIND     ACTION   DETAIL\na     Command  execute  not deployed yet\n\n  source:   8400\n"
    )


def test_an_explanation_follows_the_table() -> None:
    why = Explanation(fields=("~ /command/1",), files=("+ run.sh",), other=("the fingerprint changed",))
    report = Report(ReportKind.PLAN, (section(unit("a", Action.EXECUTE, explanation=why)),))
    assert report_text(report).endswith(
        "Changed inputs of a:\n  ~ spec.command[1]\n  + file run.sh\n  note: the fingerprint changed\n"
    )


def test_status_has_the_receipt_and_its_run() -> None:
    units = (
        unit("database", UnitState.CURRENT, receipt="current", run="01a1"),
        unit("migrate", UnitState.UNCERTAIN, receipt="none", run="01a1", detail="its lease was broken"),
    )
    assert report_text(Report(ReportKind.STATUS, (section(*units, run=None),))) == (
        "UNIT      KIND     STATE      RECEIPT  LAST RUN  DETAIL\n"
        "database  Command  current    current  01a1\n"
        "migrate   Command  uncertain  none     01a1      its lease was broken\n"
        "\n"
        "  source:   8400\n"
    )


def test_a_status_without_details_has_no_column_for_them() -> None:
    current = section(unit("database", UnitState.CURRENT, receipt="current", run="01a1"), run=None, source=None)
    assert report_text(Report(ReportKind.STATUS, (current,))) == (
        "UNIT      KIND     STATE    RECEIPT  LAST RUN\ndatabase  Command  current  current  01a1\n"
    )


def test_several_environments_have_headings_and_none_hides_another() -> None:
    broken = section(environment="infra", run=None, source=None)
    text = report_text(Report(ReportKind.RECONCILE, (broken, section(unit("web"), environment="services"))))
    assert text.startswith("Environment infra\n\n  no result\n\nEnvironment services\n\nUNIT")


def test_an_overview_has_a_line_an_environment_with_its_worst_state() -> None:
    units = (unit("a", UnitState.CURRENT), unit("b", UnitState.READY), unit("c", UnitState.FAILED))
    lost = section(environment="lost", source=None, diagnostics=(Diagnostic(Code.STATE_MISSING, "none", "make"),))
    assert overview_text(Report(ReportKind.STATUS, (section(*units), lost))) == (
        "ENVIRONMENT  STATE       UNITS                         SOURCE\n"
        "dev          failed      1 current, 1 ready, 1 failed  8400\n"
        "lost         unreadable  none\n"
    )


def test_an_overview_of_no_environments_reports_it() -> None:
    assert overview_text(Report(ReportKind.STATUS)) == "no environments\n"
    rejected = Report(ReportKind.STATUS, diagnostics=(Diagnostic(Code.PROJECT_MISSING, "none", "make one"),))
    assert overview_text(rejected) == ""


def test_an_operation_prints_what_it_did() -> None:
    report = Report(
        ReportKind.OPERATION, (section(),), operation="state-init", details={"observed": "eefe", "evidence": []}
    )
    assert report_text(report) == "state-init dev: done\n  observed: eefe\n  evidence: none\n"


def test_an_operation_that_failed_prints_nothing() -> None:
    failed = Diagnostic(Code.STATE_EXISTS, "it is there", "leave it")
    assert report_text(Report(ReportKind.OPERATION, operation="state-init", diagnostics=(failed,))) == ""


def test_the_environments_of_a_valid_project_are_counted() -> None:
    assert report_text(Report(ReportKind.VALIDATE, (section(),))) == "valid: 1 environment, 0 units\n"
    report = Report(ReportKind.VALIDATE, (section(), section(environment="b")), unit_count=3)
    assert report_text(report) == "valid: 2 environments, 3 units\n"


def test_the_targets_of_a_valid_project_are_counted() -> None:
    report = Report(ReportKind.VALIDATE, targets=("production", "staging"))
    assert report_text(report) == "valid: 0 environments, 2 DeploymentTargets\n"


def test_an_invalid_project_reports_it_only_in_diagnostics() -> None:
    problem = Diagnostic(Code.NAME_TAKEN, "twice", "rename it")
    assert report_text(Report(ReportKind.VALIDATE, (section(),), diagnostics=(problem,))) == ""


def test_text_from_elsewhere_breaks_no_table() -> None:
    evil = "[red]x[/red]\x1b[2J\r\nfake  Command  executed\u202e"
    text = report_text(reconciled(unit("a", Result.BLOCKED, detail=evil)))
    assert text.count("\n") == 2
    assert "[red]x[/red]\\x1b[2J\\r\\nfake  Command  executed\\u202e" in text


def test_a_failure_without_a_detail_does_not_show_why_the_unit_ran() -> None:
    text = report_text(reconciled(unit("a", Result.FAILED, reason=NEW), written=frozenset({"observed"})))
    assert "no receipt" not in text
    assert "not deployed yet" not in text


def test_a_plan_shows_each_change_under_the_table_with_its_digest_ready_to_paste() -> None:
    changed = unit("db", Action.EXECUTE, changes="+ table\n\x1b[2Jgone\n", change_digest="sha256:1")
    same = unit("web", Action.TEARDOWN, changes="", change_digest="sha256:2")
    dev, prod = section(changed, same, run=None), section(changed, environment="prod", run=None)
    assert report_text(Report(ReportKind.PLAN, (dev,))).partition("8400\n")[2] == (
        "\n"
        "Planned changes for db:\n"
        "  + table\n"
        "  \\x1b[2Jgone\n"
        "  digest: sha256:1  approve with --approve db=sha256:1\n"
        "\n"
        "Planned changes for the teardown of web:\n"
        "  no changes\n"
        "  digest: sha256:2  approve with --approve web=sha256:2\n"
    )
    assert "--approve prod/db=sha256:1\n" in report_text(Report(ReportKind.PLAN, (dev, prod)))
