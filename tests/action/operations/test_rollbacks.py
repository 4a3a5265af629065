"""Both jobs of the operation `rollback` call their guards."""

import json
from dataclasses import replace
from unittest.mock import MagicMock, Mock

import pytest
from msgspec import to_builtins

from nyl.action.command_lines import ReportFiles
from nyl.action.inputs import ActionInputs, Command
from nyl.action.operations import revisions, rollbacks
from nyl.core.codes import Code
from nyl.core.diagnostics import NylError
from nyl.engine.model.results import Action, EnvironmentReport, Report, ReportKind, UnitReport
from nyl.engine.rules.rollbacks.choice import RollbackChoice, RollbackSpec
from nyl.report.documents import json_text, report_document
from tests.engine.projects import refusal

CHOICE = RollbackChoice(RollbackSpec("dev", "v2", 0, "v1"), (), None, None, None)
PROCESS = Mock(environ={})
GUARDS = {"checked_commit": revisions, "check_units": revisions, "promotion_to_record": rollbacks}


@pytest.fixture
def inputs(tmp_path, monkeypatch):
    """Return a step's inputs. The guards that read a repository accept them."""
    for name, module in GUARDS.items():
        monkeypatch.setattr(module, name, Mock(return_value=None))
    monkeypatch.setattr(rollbacks, "open_workspace", MagicMock())
    monkeypatch.setattr(rollbacks, "find_rollback", lambda *_: CHOICE)
    file = tmp_path / "plan.json"
    file.write_text(json.dumps({"rollback": to_builtins(CHOICE.rollback)}))
    return ActionInputs(Command.OPERATE, ("dev",), operation_name="rollback", plan_file=str(file))


def test_the_second_job_gets_the_choice_of_the_first(inputs):
    assert rollbacks.load(inputs, PROCESS) == (rollbacks.choose(inputs, PROCESS).rollback, None)


@pytest.mark.parametrize(
    ("job", "guard"),
    [
        (rollbacks.choose, "checked_commit"),
        (rollbacks.choose, "check_units"),
        *((rollbacks.load, each) for each in GUARDS),
    ],
)
def test_each_guard_stops_its_job(inputs, job, guard):
    getattr(GUARDS[guard], guard).side_effect = NylError(Code.USAGE, guard, "start again")
    assert refusal(lambda: job(inputs, PROCESS), Code.USAGE) == guard


def test_a_rerun_of_the_first_job_is_refused(inputs, monkeypatch):
    monkeypatch.setattr(rollbacks, "is_repeated", lambda _: True)
    assert "a rerun" in refusal(lambda: rollbacks.choose(inputs, PROCESS), Code.ROLLBACK_REFUSED)


@pytest.mark.parametrize("change", [{"plan_file": ""}, {"environments": ("prod",)}])
def test_the_second_job_requires_the_plan_of_its_environment(inputs, change):
    assert "plan-file" in refusal(lambda: rollbacks.load(replace(inputs, **change), PROCESS), Code.ACTION_INPUT)


def write_plan(directory, section):
    files = ReportFiles.within(directory)
    files.json.write_text(json_text(report_document(Report(ReportKind.PLAN, (section,)))))
    files.markdown.write_text("Plan")
    files.summary.write_text("Plan")
    return files


def test_a_plan_without_an_effect_is_refused(tmp_path):
    files = write_plan(tmp_path, EnvironmentReport("dev", (UnitReport("web", "Command", Action.NONE),), project="."))
    assert "no unit" in refusal(lambda: rollbacks.store(CHOICE, files, PROCESS), Code.ROLLBACK_REFUSED)


def test_a_missing_or_failed_plan_gets_no_choice(tmp_path):
    rollbacks.store(CHOICE, ReportFiles.within(tmp_path), PROCESS)
    files = write_plan(tmp_path, EnvironmentReport.failed("dev", NylError(Code.USAGE, "Failed.", "start again")))
    rollbacks.store(CHOICE, files, PROCESS)
    assert "rollback" not in json.loads(files.json.read_text())
