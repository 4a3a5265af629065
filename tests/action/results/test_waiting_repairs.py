"""A stage passes if only drift repairs wait."""

import dataclasses

import pytest

from nyl.action.command_lines import ReportFiles
from nyl.action.inputs import ActionInputs, Command
from nyl.action.results.waiting_repairs import tolerated_repairs
from nyl.cli.action.publishing import publish
from nyl.core.exits import Exit
from nyl.core.structs import replace
from nyl.core.system import surroundings
from nyl.engine.model.results import Report, ReportKind
from nyl.report.documents import json_text, report_document
from nyl.state.model.documents import Observation, ObservationType
from tests.engine.builders import EARLIER, KEY, NOW, Estate, landed, unit
from tests.support.actions.files import RunnerFiles

STAGE = ActionInputs(Command.RECONCILE, ("dev",), run_stages=(("dev",), ("prod",)))
DB = unit("db")
WEB = unit("web", "db", teardown=["true"])


def drifted(db=DB):
    """Deploy `db` and its consumer, and record drift in `db`, which is not safe to run again."""
    estate = Estate(db, WEB)
    estate.run()
    observed = estate.state.observed["db"]
    drift = Observation(observed.unit, ObservationType.DRIFT, "drifted", EARLIER, NOW, observed.receipt.execution_key)
    estate.state = replace(estate.state, observations={"db": {drift.type: drift}})
    return estate


def reconciled(estate):
    return report_document(Report(ReportKind.RECONCILE, (estate.run().section(landed(), ()),)))


def test_the_step_passes_and_keeps_its_outputs(tmp_path):
    files = ReportFiles.within(tmp_path)
    files.json.write_text(json_text(reconciled(drifted())))
    runner = RunnerFiles.create(tmp_path / "runner")
    summary = tmp_path / "job.md"
    process = replace(surroundings(), environ=runner.variables() | {"GITHUB_STEP_SUMMARY": str(summary)})
    assert publish(STAGE, files, Exit.WAITING, process) is Exit.OK
    assert (runner.outputs()["exit-code"], runner.outputs()["result"]) == ("2", "waiting")
    assert "drift in `db` is waiting" in summary.read_text()
    assert "did not deploy" not in summary.read_text()


@pytest.mark.parametrize(
    ("inputs", "passes"),
    [
        ({"approve": ("web",)}, True),
        ({"approve": ("db",)}, False),
        ({"approve": (f"dev/db={KEY}",)}, False),
        ({"fail_on_waiting": True}, False),
        ({"run_stages": ()}, False),
        ({"run_stages": (), "require_review": True}, True),
        ({"run_stages": (), "require_review": True, "environments": ("dev", "prod")}, False),
    ],
)
def test_only_a_stage_that_did_not_approve_the_repair_passes(inputs, passes):
    assert bool(tolerated_repairs(dataclasses.replace(STAGE, **inputs), reconciled(drifted()), Exit.WAITING)) is passes


@pytest.mark.parametrize(
    ("result", "passes"), [("current", False), ("retained", False), ("executed", True), ("removed", True)]
)
def test_an_approval_of_the_whole_plan_passes_only_if_it_deployed_a_unit(result, passes):
    document = reconciled(drifted())
    document["environments"]["dev"]["units"]["web"]["result"] = result
    assert bool(tolerated_repairs(dataclasses.replace(STAGE, approve_plan=True), document, Exit.WAITING)) is passes


def test_an_error_or_a_missing_report_fails_the_step():
    assert not tolerated_repairs(STAGE, reconciled(drifted()), Exit.ERROR)
    assert not tolerated_repairs(STAGE, None, Exit.WAITING)


@pytest.mark.parametrize(
    "estate",
    [
        pytest.param(lambda: drifted().declare(unit("db", command=["new"], approval="manual"), WEB), id="own change"),
        pytest.param(lambda: drifted(unit("db", attestations=[{"name": "smoke"}])), id="test"),
        pytest.param(lambda: drifted().hold("db"), id="hold"),
        pytest.param(lambda: drifted().hold("web"), id="another hold"),
        pytest.param(lambda: drifted().declare(DB), id="teardown"),
    ],
)
def test_any_other_wait_fails_the_step(estate):
    document = reconciled(estate())
    assert document["exit"] == Exit.WAITING
    assert not tolerated_repairs(STAGE, document, Exit.WAITING)
