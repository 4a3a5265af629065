"""Policy results on a terminal, in piped text and in comments."""

import pytest

from nyl.core.codes import Code
from nyl.core.diagnostics import Diagnostic
from nyl.core.structs import replace
from nyl.engine.model.policies import PolicyChanges, PolicyOutcome, PolicyResult
from nyl.engine.model.results import Action, ForecastBasis, Report, ReportKind, UnitReport
from nyl.engine.model.stops import Cause, Stop
from nyl.project.resources import Enforcement
from nyl.report.markdown.comment import markdown_text
from nyl.report.markdown.run_details import MarkdownContext
from nyl.report.runner_values import without_runner_values
from nyl.report.summaries import plan_summary
from nyl.report.terminal_layout import terminal_chunks
from nyl.report.text import report_text
from tests.report.builders import PLAN_APPROVAL, section, unit
from tests.report.markdown.reports import DIGEST
from tests.support.gfm import page


def result(outcome: str, enforcement: str = "deny", output: str = "", name: str = "security") -> PolicyResult:
    return PolicyResult(name, Enforcement(enforcement), PolicyOutcome(outcome), "c0ffee00" * 5, output)


def checked(
    *results: PolicyResult, verdict: Action = Action.EXECUTE, name: str = "db", stop: Stop | None = None
) -> UnitReport:
    return unit(name, verdict, changes="+ bucket", change_digest=DIGEST, policies=results, stop=stop)


def plan(*units: UnitReport, **fields: object) -> Report:
    return Report(ReportKind.PLAN, (section(*units, **fields),))


def comment(report: Report) -> str:
    return markdown_text(report, MarkdownContext())


def texts(report: Report) -> list[str]:
    return ["".join(terminal_chunks(report)) + plan_summary(report, "reconcile"), report_text(report), comment(report)]


@pytest.mark.parametrize("verdict", [Action.EXECUTE, Action.AWAIT_APPROVAL, Action.TEARDOWN])
def test_a_denied_unit_is_offered_neither_a_reconcile_nor_an_approval(verdict: Action) -> None:
    denial = Diagnostic(Code.POLICY_DENIED, "denied", "fix it", unit="db")
    report = plan(
        checked(result("fail", output="is public"), verdict=verdict, stop=Stop(Cause.POLICY_DENIED)),
        diagnostics=(denial,),
    )
    for text in texts(report):
        assert "Policy `security` denied the plan:" in text
        assert text.count("is public") == 1
        assert not any(word in text for word in ("will ", "execute", "approv", "nyl reconcile", DIGEST))
    assert comment(report).startswith("## Plan of `dev`: 1 denied\n")
    assert plan_summary(report, "reconcile").startswith("Summary: 1 denied.")


@pytest.mark.parametrize("verdict", [Action.AWAIT_APPROVAL, Action.TEARDOWN])
def test_a_waiver_comes_with_its_digest(verdict: Action) -> None:
    stop = replace(PLAN_APPROVAL, cause=Cause.POLICY_WAIVER)
    report = plan(checked(result("fail", "approval"), verdict=verdict, stop=stop))
    assert all(f"--approve db={DIGEST}" in text for text in texts(report))


def test_a_skipped_policy_is_listed_and_no_reconcile_is_suggested() -> None:
    report = plan(checked(result("skipped")))
    assert "> - `db`: Policy `security` was skipped" in comment(report)
    assert "nyl reconcile" not in plan_summary(report, "reconcile")


def test_a_failure_on_a_preview_is_not_a_denial() -> None:
    report = plan(replace(checked(result("fail"), verdict=Action.BLOCKED), forecast=ForecastBasis()))
    assert all("failed on the preview" in text and "denied" not in text for text in texts(report))


def test_two_versions_of_a_policy_are_labeled() -> None:
    base = replace(result("fail", "warn"), origin="the base branch")
    for text in texts(plan(checked(base, replace(result("pass"), origin="the pull request")))):
        assert "`security` from the base branch failed (warning only)" in text
        assert "`security` from the pull request passed" in text


def test_changed_policies_are_listed_although_no_unit_changes() -> None:
    report = replace(plan(unit("db", Action.NONE)), policy_changes=PolicyChanges(("a",), ("b",), ("c", "d")))
    assert all("adds `a`; changes `b`; removes `c`, `d`." in text for text in texts(report))


def test_environments_share_a_unit_only_if_its_policy_results_are_equal() -> None:
    outcomes = {"dev": "pass", "staging": "pass", "prod": "fail"}
    sections = (
        section(checked(result(each, "warn", f"of {name}")), environment=name) for name, each in outcomes.items()
    )
    text = comment(Report(ReportKind.PLAN, tuple(sections)))
    assert ("### In each of `dev`, `staging`:" in text, "> - `prod/db`: Policy `security` failed" in text) == (
        True,
        True,
    )
    assert all(f"of {name}\n" in text for name in outcomes)


def test_a_shortened_comment_drops_output_before_names() -> None:
    text = comment(plan(*(checked(result("fail", output="line\n" * 1600), name=f"db{n}") for n in range(200))))
    assert text.partition("<details")[0].count("Policy `security` denied the plan") == 200
    assert "omits the details of" in text
    page(text)


def test_runner_values_are_masked_in_the_output_but_not_in_the_name_or_commit() -> None:
    report = replace(plan(checked(result("fail", output="security"))), policy_changes=PolicyChanges(("security",)))
    masked = without_runner_values(report, {"TF_VAR_a": "security", "TF_VAR_b": "c0ffee00"}, (), (), keeps_outputs=True)
    assert masked.environments[0].units[0].policies == (result("fail", output="***"),)
    assert masked.policy_changes == report.policy_changes


def test_the_password_of_an_output_url_is_masked_in_the_output_of_a_policy() -> None:
    url = "postgres://app:hunter2@db/app"
    report = plan(replace(checked(result("fail", output=url)), outputs={"url": url}))
    masked = without_runner_values(report, {}, (), (), keeps_outputs=True)
    assert masked.environments[0].units[0].policies == (result("fail", output="postgres://app:***@db/app"),)
