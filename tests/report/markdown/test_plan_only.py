"""The comment of a pull request in a project that nyl only plans."""

from nyl.core.codes import Code
from nyl.core.diagnostics import Diagnostic
from nyl.engine.model.results import Action, EnvironmentReport, ForecastBasis, Report, ReportKind, UnitReport
from nyl.engine.model.stops import ProducerWait
from nyl.engine.model.unit_graph import UnitGraph
from nyl.report.markdown.comment import comment_text
from nyl.report.markdown.run_details import MarkdownContext
from nyl.units.outcomes import ResourceAction, ResourceChange
from tests.report.builders import section, unit, warning

EMPTY = {"changes": "", "resources": ()}
NETWORK = unit("network", Action.EXECUTE, **EMPTY)
WAIT = ProducerWait(("dev/network",), has_receipt=False)
APP = unit("app", Action.BLOCKED, may_run=True, forecast=ForecastBasis(), wait=WAIT, **EMPTY)


def comment(*sections: EnvironmentReport, **fields: object) -> str:
    return comment_text(Report(ReportKind.PLAN, sections, is_plan_only=True, **fields), MarkdownContext())


def first_comment(network: UnitReport) -> str:
    return comment(section(network), section(APP, environment="prod"), introduces_plans=True)


def test_the_first_comment_says_that_every_plan_is_empty() -> None:
    text = first_comment(NETWORK)
    assert text.startswith("## Plan of 2 environments: no changes\n")
    assert "No plan shows a change" in text


def test_the_empty_preview_of_a_changing_producers_consumer_stays_provisional() -> None:
    created = (ResourceChange("vpc.main", ResourceAction.CREATE),)
    text = first_comment(unit("network", Action.EXECUTE, changes="+ vpc", resources=created))
    assert "(provisional)" in text
    assert "its plan is not empty" in text
    assert "No plan shows a change" not in text


def test_a_unit_without_a_plan_is_not_called_unchanged() -> None:
    assert ": 1 to execute" in first_comment(unit("network", Action.EXECUTE))


def test_a_later_empty_plan_keeps_the_tools_warnings() -> None:
    checked = unit("network", Action.EXECUTE, tool_warnings=("Warning: Check failed",), **EMPTY)
    assert "Check failed" in comment(section(checked))


def test_an_environment_without_enabled_units_is_not_called_unchanged() -> None:
    disabled = section(environment="prod", graph=UnitGraph("prod", (), ()))
    assert "No changes in `dev`. No enabled units in `prod`." in comment(section(NETWORK), disabled)
    assert comment(disabled).startswith("## Plan of `prod`: no enabled units\n")


def test_unaffected_units_are_not_called_unchanged() -> None:
    text = comment(section(unit("app", Action.EXECUTE)), section(environment="prod", unaffected=("app", "db")))
    assert "1 unit. Skipped 2 units that this pull request does not change." in text
    assert "This pull request changes nothing in `prod`." in text


def test_an_unplanned_root_is_in_the_heading_and_in_an_alert() -> None:
    text = comment(section(NETWORK), diagnostics=(warning(Code.ROOT_UNPLANNED),))
    assert text.startswith("## Plan of `dev`: no changes; 1 changed root not planned\n")
    assert "> [!IMPORTANT]\n> - **NYL-ROOT-UNPLANNED**" in text


def test_an_error_that_several_environments_have_is_listed_once() -> None:
    errors = (Diagnostic(Code.RESOURCE_INVALID, "a typo", "fix it", environment=name, unit="db") for name in "ab")
    text = comment(diagnostics=tuple(errors))
    assert (text.count("a typo"), "a/db, b/db" in text) == (1, True)
