"""How a fix approves a unit in a repository without the generated workflows."""

import pytest

from nyl.core.codes import Code
from nyl.core.diagnostics import Diagnostic
from nyl.core.sentences import Sentence, command
from nyl.engine.model.results import EnvironmentReport, Report, ReportKind
from nyl.report.markdown.run_details import MarkdownContext
from nyl.report.markdown.workflow_hints import with_commands_as_workflows


@pytest.mark.parametrize(("others", "approval"), [((), "db=1"), ((EnvironmentReport("dev"),), "prod/db=1")])
def test_an_approval_names_the_environment_if_the_step_has_several(others, approval):
    fix = Sentence("run ", command("reconcile", "prod", approve="db=1"))
    section = EnvironmentReport("prod", diagnostics=(Diagnostic(Code.APPROVAL_MISSING, "It waits.", fix),))
    report = Report(ReportKind.RECONCILE, (section, *others))

    [diagnostic] = with_commands_as_workflows(report, MarkdownContext(full_report="https://run")).all_diagnostics

    assert diagnostic.fix == f"run the workflow that deploys `prod`, with the action's `approve: {approval}`"
