"""The comment after a run lists what it destroyed, and says why it failed."""

import pytest

from nyl.core.codes import Code
from nyl.core.diagnostics import Diagnostic, Severity
from nyl.core.exits import Exit
from nyl.engine.model.results import Finding, Result, UnitState
from nyl.engine.model.stops import Cause, Stop
from nyl.report.markdown.comment import markdown_text
from nyl.report.markdown.listings import reported_reason
from nyl.report.markdown.run_details import MarkdownContext
from nyl.units.outcomes import ResourceAction, ResourceChange
from tests.report.builders import reconciled, unit


def test_deleted_and_replaced_resources_are_listed_even_after_a_failure():
    replaced = unit("db", Result.EXECUTED, destroyed=(ResourceChange("disk.main", ResourceAction.REPLACE),))
    deleted = unit("web", Result.FAILED, destroyed=(ResourceChange("vm.old", ResourceAction.DELETE),))
    text = markdown_text(reconciled(replaced, deleted), MarkdownContext())
    assert "**2 resources deleted or replaced**\n>\n> - `db`: `disk.main` was replaced\n" in text
    assert "> - `web`: `vm.old` was deleted" in text


def test_a_long_list_of_deletions_does_not_hide_another_units():
    many = tuple(ResourceChange(f"vm.old[{index}]", ResourceAction.DELETE) for index in range(500))
    report = reconciled(unit("a", Result.EXECUTED, destroyed=many), unit("b", Result.EXECUTED, destroyed=many[:1]))
    text = markdown_text(report, MarkdownContext(), 5000)
    assert "**and 497 more**\n> - `b`: `vm.old[0]` was deleted" in text


def test_a_held_units_row_has_the_holds_reason():
    held = unit("db", Result.HELD, stop=Stop(Cause.HELD, hold_reason="Restoring"))
    assert "| **held** | Restoring; it is skipped until" in markdown_text(reconciled(held), MarkdownContext())


@pytest.mark.parametrize("verdict", [each for each in (*Result, *UnitState, *Finding) if each.exit is not Exit.OK])
def test_a_row_that_fails_the_job_always_has_a_reason(verdict):
    assert reported_reason(unit("a", verdict))


def _comment(*diagnostics: Diagnostic) -> str:
    return markdown_text(reconciled(unit("web", Result.EXECUTED), diagnostics=diagnostics), MarkdownContext())


def _warning(message: str) -> Diagnostic:
    return Diagnostic(Code.UNIT_OUTPUT, message, "publish a correction", Severity.WARNING, "dev", "web")


@pytest.mark.parametrize("severity", [Severity.WARNING, Severity.ERROR])
def test_the_cause_of_a_failed_attestation_is_not_collapsed(severity):
    failed = Diagnostic(Code.ATTESTATION_FAILED, "attestation healthy failed", "fix it", severity, "dev", "web")
    text = _comment(_warning("the container exited"), failed)
    assert "the container exited" in text.partition("<details open>")[2].partition("</details>")[0]


def test_warnings_without_a_failure_are_collapsed():
    assert "<details><summary>1 warning</summary>" in _comment(_warning("the chart is deprecated"))


def test_a_long_message_keeps_its_start_and_its_end():
    text = _comment(_warning(f"the Job is invalid: {'value ' * 1000}field is immutable"))
    assert "the Job is invalid" in text
    assert "field is immutable" in text
    assert text.count("value") < 400
