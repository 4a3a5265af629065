import json
from pathlib import Path

import pytest

from nyl.cli.shared.local_commands import local_fix
from nyl.cli.shared.output import Form, emit
from nyl.cli.shared.report_writing import check_targets, comment_in, summary_in
from nyl.core.codes import Code
from nyl.core.diagnostics import Diagnostic, NylError
from nyl.core.exits import Exit
from nyl.core.sentences import Clauses, Sentence, command
from nyl.engine.model.results import Action, EnvironmentReport, Report, ReportKind, Result, UnitReport
from nyl.report.report_files import Target, TargetForm
from tests.report.builders import reconciled, section, unit, warning
from tests.report.markdown.reports import six_hundred

Captured = pytest.CaptureFixture[str]


def test_the_table_is_on_stdout_and_diagnostics_are_below_it_on_stderr(capsys: Captured) -> None:
    ended = emit(reconciled(unit("a", Result.UNCERTAIN), diagnostics=(warning(unit="a"),)), Form.TEXT, secrets=())
    out, err = capsys.readouterr()
    assert ended is Exit.UNCERTAIN
    assert out.startswith("UNIT  KIND")
    assert err == "\nwarning NYL-UNIT-UNCERTAIN (a)\n  it happened\n  fix: look at it\n"


def test_json_on_stdout_is_the_whole_report(capsys: Captured) -> None:
    emit(reconciled(unit("a"), diagnostics=(warning(unit="a"),)), Form.JSON, secrets=())
    out, err = capsys.readouterr()
    assert json.loads(out)["environments"]["dev"]["units"]["a"]["result"] == "current"
    assert err.startswith("warning NYL-UNIT-UNCERTAIN")


def test_a_diagnostic_that_was_also_reported_during_the_run_prints_once(capsys: Captured) -> None:
    both = warning(unit="a")
    emit(reconciled(unit("a"), diagnostics=(both,)), Form.TEXT, received=[both, warning(Code.UNIT_LOG)], secrets=())
    err = capsys.readouterr().err
    assert (err.count("NYL-UNIT-UNCERTAIN"), err.count("NYL-UNIT-LOG")) == (1, 1)


def test_several_environments_end_with_the_most_severe(capsys: Captured) -> None:
    def dev(name: str, result: Result) -> EnvironmentReport:
        return EnvironmentReport(name, (UnitReport("a", "Command", result),), run="1")

    report = Report(ReportKind.RECONCILE, (dev("a", Result.FAILED), dev("b", Result.UNCERTAIN), dev("c", Result.HELD)))
    assert emit(report, Form.TEXT, secrets=()) is Exit.UNCERTAIN


def test_a_report_file_holds_the_report_of_a_failure_too(tmp_path: Path) -> None:
    path = tmp_path / "report.json"
    failed = Diagnostic(Code.STATE_MISSING, "none", "make it")
    assert emit(Report(ReportKind.PLAN, diagnostics=(failed,)), Form.TEXT, [Target(path)], secrets=()) is Exit.ERROR
    assert json.loads(path.read_text())["diagnostics"][0]["code"] == "NYL-STATE-MISSING"
    assert list(tmp_path.iterdir()) == [path]


def test_a_plan_of_stages_writes_each_environment_a_report_without_the_errors_of_the_others(tmp_path: Path) -> None:
    failed = EnvironmentReport("us", diagnostics=(Diagnostic(Code.STATE_MISSING, "none", "make it"),))
    report = Report(ReportKind.PLAN, (EnvironmentReport("ap"), failed, EnvironmentReport("eu")))
    (tmp_path / "plan-ap.json").mkdir()
    emit(report, Form.TEXT, [Target(tmp_path / "plan.json")], environ={"NYL_ACTION_PLAN_STAGES": "[]"}, secrets=())
    us, eu = (json.loads((tmp_path / f"plan-{name}.json").read_text()) for name in ("us", "eu"))
    assert (us["exit"], eu["exit"], eu["environmentOrder"], eu["diagnostics"]) == (1, 0, ["eu"], [])


def test_a_markdown_file_holds_the_report_as_a_comment(tmp_path: Path) -> None:
    path = tmp_path / "comment.md"
    emit(reconciled(unit("a", Result.EXECUTED)), Form.TEXT, [Target(path, TargetForm.MARKDOWN)], secrets=())
    assert path.read_text().startswith("## Reconcile of `dev`: 1 executed\n")


def test_a_report_file_is_replaced_whole(tmp_path: Path) -> None:
    path = tmp_path / "report.json"
    path.write_text("old" * 10_000)
    emit(reconciled(unit("a")), Form.TEXT, [Target(path)], secrets=())
    assert json.loads(path.read_text())["kind"] == "ReconcileReport"


def test_a_report_file_that_cannot_be_written_leaves_the_report_and_exits_1(tmp_path: Path, capsys: Captured) -> None:
    ended = emit(reconciled(unit("a")), Form.JSON, [Target(tmp_path / "none" / "report.json")], secrets=())
    document = json.loads(capsys.readouterr().out)
    assert (ended, document["exit"], document["diagnostics"][0]["code"]) == (1, 1, "NYL-REPORT-UNWRITABLE")
    assert document["environments"]["dev"]["units"]["a"]["result"] == "current"


@pytest.mark.parametrize("name", ["none/report.json", "."])
def test_a_report_file_that_cannot_be_is_rejected_before_any_work(tmp_path: Path, name: str) -> None:
    with pytest.raises(NylError) as rejected:
        check_targets([Target(tmp_path / name)])
    assert rejected.value.diagnostic.code is Code.REPORT_UNWRITABLE


# The commands that fixes of a --local invocation name.


@pytest.mark.parametrize(
    ("fix", "local"),
    [
        (
            Sentence("pass --approve u to ", command("reconcile", "dev")),
            "pass --approve u to `nyl reconcile -e dev --local`",
        ),
        (
            Clauses(Sentence("run ", command("lease break", "dev")), command("status")),
            "run `nyl lease break -e dev --local`; `nyl status --local`",
        ),
        (Sentence("run ", command("recover", "dev", local=True)), "run `nyl recover -e dev --local`"),
        (
            Sentence(command("state publish", "dev"), " or ", command("init")),
            "`nyl state publish -e dev` or `nyl init`",
        ),
        (Sentence("the script printed `nyl reconcile -e dev`"), "the script printed `nyl reconcile -e dev`"),
    ],
)
def test_commands_that_take_the_option_get_it(fix: str, local: str) -> None:
    assert local_fix(fix) == local
    assert isinstance(local_fix(fix), Sentence)


ACTIONS = {
    "GITHUB_ACTIONS": "true",
    "GITHUB_EVENT_NAME": "pull_request",
    "GITHUB_REPOSITORY": "o/r",
    "GITHUB_SERVER_URL": "https://github.example",
    "GITHUB_RUN_ID": "7",
    "GITHUB_RUN_ATTEMPT": "2",
}


def test_a_comment_names_head_and_base_of_its_pull_request(tmp_path: Path) -> None:
    event = tmp_path / "event.json"
    request = {"number": 3, "head": {"sha": "a" * 40}, "base": {"sha": "b" * 40}}
    event.write_text(json.dumps({"pull_request": request}))
    text = comment_in({**ACTIONS, "GITHUB_EVENT_PATH": str(event)}, planned())
    assert f"- Head: `{'a' * 40}`\n- Base: `{'b' * 40}`\n" in text


def test_a_shortened_comment_links_the_run() -> None:
    text = comment_in(ACTIONS, six_hundred())
    assert "[the full report](<https://github.example/o/r/actions/runs/7/attempts/2>)" in text


def test_a_summary_has_room_for_what_a_comment_leaves_out() -> None:
    assert "truncated" in comment_in({}, six_hundred())
    assert "truncated" not in summary_in({}, six_hundred())


def test_an_event_that_cannot_be_read_leaves_its_commits_out(tmp_path: Path) -> None:
    text = comment_in({**ACTIONS, "GITHUB_EVENT_PATH": str(tmp_path / "none")}, planned())
    assert text == comment_in({}, planned())


def planned() -> Report:
    return Report(ReportKind.PLAN, (section(unit("a", Action.EXECUTE)),))
