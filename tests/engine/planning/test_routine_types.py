"""A pull request cannot use `routineReplacements` to hide a replacement."""

from types import SimpleNamespace

import pytest

from nyl.engine.model.results import Action, EnvironmentReport, Report, ReportKind, UnitReport
from nyl.engine.planning import routine_types
from nyl.project.units import UnitAddress
from nyl.report.markdown.budget import MarkdownContext
from nyl.report.markdown.comment import markdown_text
from nyl.units.outcomes import ResourceAction, ResourceChange

REPLACED = ResourceChange("aws_db.main", ResourceAction.REPLACE, routine=True)
ROW = UnitReport("db", "OpenTofu", Action.EXECUTE, changes="-/+ aws_db.main", resources=(REPLACED,), destructions=())


@pytest.mark.parametrize(
    ("base", "proposal", "warns", "alarms"),
    [
        ({}, {"dev": {"aws_db"}}, True, True),
        ({"dev": {"task"}}, {"dev": {"task", "aws_db"}}, True, True),
        ({"dev": {"aws_db"}}, {"dev": {"aws_db"}, "prod": {"aws_db"}}, True, False),
        ({"dev": {"task", "aws_db"}}, {"dev": {"aws_db"}}, False, False),
    ],
)
def test_an_added_type_warns_and_keeps_the_units_replacements_in_the_alarm(monkeypatch, base, proposal, warns, alarms):
    def listed(types):
        return {UnitAddress("db", name): frozenset(each) for name, each in types.items()}

    monkeypatch.setattr(routine_types, "_listed_types", listed)
    monkeypatch.setattr(routine_types, "_types_on_branch", lambda *_: listed(base))
    workspace = SimpleNamespace(partial_project_at=lambda _: proposal)
    report = Report(ReportKind.PLAN, (EnvironmentReport("dev", (ROW,)),))
    compared = routine_types.with_added_types(workspace, report, "head", "main")
    [change] = compared.environments[0].units[0].resources
    assert change.routine is not alarms
    text = markdown_text(compared, MarkdownContext())
    assert ("adds `aws_db` to `routineReplacements` of unit db" in text) is warns
    assert ("1 planned destruction" in text) is alarms
