"""A pull request cannot use `routineReplacements` to hide a replacement."""

from types import SimpleNamespace

import pytest

from nyl.core.structs import replace
from nyl.engine.model.results import Action, EnvironmentReport, Report, ReportKind, UnitReport
from nyl.engine.planning import routine_types
from nyl.project.units import UnitAddress
from nyl.report.markdown.comment import markdown_text
from nyl.report.markdown.run_details import MarkdownContext
from nyl.units.outcomes import ResourceAction, ResourceChange

REPLACED = ResourceChange("aws_db.main", ResourceAction.REPLACE, routine=True)
ROW = UnitReport("db", "OpenTofu", Action.EXECUTE, changes="-/+ aws_db.main", resources=(REPLACED,), destructions=())
LISTS_TASK = {"routineReplacements": ["aws_ecs_task_definition"]}
GUARD = {"approval": {"mode": "manual", "when": "destructive"}}


def compare(monkeypatch, base, proposal, row):
    def by_address(specs):
        return {UnitAddress("db", name): spec for name, spec in specs.items()}

    monkeypatch.setattr(routine_types, "_terraform_specs", by_address)
    monkeypatch.setattr(routine_types, "_specs_on_branch", lambda *_: by_address(base))
    workspace = SimpleNamespace(partial_project_at=lambda _: proposal)
    report = Report(ReportKind.PLAN, (EnvironmentReport("dev", (row,)),))
    return routine_types.with_added_types(workspace, report, "head", "main")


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
    def specs(types):
        return {name: {"routineReplacements": sorted(each)} for name, each in types.items()}

    compared = compare(monkeypatch, specs(base), specs(proposal), ROW)
    [change] = compared.environments[0].units[0].resources
    assert change.routine is not alarms
    text = markdown_text(compared, MarkdownContext())
    assert ("adds `aws_db` to `routineReplacements` of unit db" in text) is warns
    assert ("1 planned destruction" in text) is alarms


@pytest.mark.parametrize(
    ("base", "proposal", "is_added"),
    [
        ({}, {}, False),
        ({"dev": {}}, LISTS_TASK, False),
        ({"dev": {}}, {"routineReplacements": ["null_resource"]}, False),
        ({"dev": LISTS_TASK}, LISTS_TASK | GUARD, False),
        ({"dev": GUARD}, LISTS_TASK | GUARD, True),
    ],
)
def test_a_default_type_counts_as_added_only_if_it_was_guarded(monkeypatch, base, proposal, is_added):
    task = ResourceChange("aws_ecs_task_definition.web", ResourceAction.REPLACE, routine=True)
    compared = compare(monkeypatch, base, {"dev": proposal}, replace(ROW, resources=(task,)))
    text = markdown_text(compared, MarkdownContext())
    assert ("adds `aws_ecs_task_definition`" in text, "planned destruction" in text) == (is_added, is_added)
