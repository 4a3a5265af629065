"""Which steps may end a pause or remove a hotfix."""

import json
from types import SimpleNamespace

import pytest

from nyl.action.inputs import ActionInputs, Command, OnPause
from nyl.cli.action import pauses
from nyl.report.approved_stops import ApprovedStops

STOPS = {"pause": {"run": "7"}, "unmergedHotfixes": ["abcdef1"]}
CONSENTS = ("--drop-hotfix=abcdef1", "--resume-pause=7")


def options(inputs):
    return pauses.with_consents(inputs, SimpleNamespace(environ={})).arguments


def applying(directory, section, **fields):
    plan = directory / "plan.json"
    plan.write_text(json.dumps({"environments": {"dev": section}}))
    return ActionInputs(Command.RECONCILE, ("dev",), plan_file=str(plan), **fields)


@pytest.mark.parametrize("mode", [OnPause.STOP, OnPause.RESUME])
@pytest.mark.parametrize("approval", [{"is_reviewed": True}, {"approve_plan": True}, {"approve": ("db=sha256:0",)}])
def test_no_review_or_form_passes_a_stop_that_it_does_not_name(mode, approval, tmp_path):
    assert options(applying(tmp_path, STOPS, on_pause=mode, **approval)) == ()


@pytest.mark.parametrize("mode", [OnPause.STOP, OnPause.RESUME])
def test_every_named_stop_is_passed(mode):
    stops = ApprovedStops.parse(["pause:7", "db=sha256:0", "hotfix:abcdef1", "pause:8"])
    inputs = ActionInputs(Command.RECONCILE, ("dev", "prod"), on_pause=mode, approved_stops=stops)
    assert options(inputs) == (*CONSENTS, "--resume-pause=8")


def test_warn_ends_any_pause_but_keeps_a_hotfix(tmp_path):
    assert options(applying(tmp_path, STOPS, on_pause=OnPause.WARN, is_reviewed=True)) == ("--end-rollback",)


@pytest.mark.parametrize(
    ("facts", "expected"),
    [("alert reviewer", CONSENTS), ("alert", ()), ("reviewer", ()), ("alert reviewer same-job", ())],
)
def test_an_operation_passes_the_stops_that_its_reviewer_saw(facts, expected, tmp_path, monkeypatch):
    monkeypatch.setattr(pauses, "has_reviewer", lambda *_: "reviewer" in facts)
    monkeypatch.setattr(pauses, "has_earlier_plan", lambda *_: "same-job" not in facts)
    assert options(applying(tmp_path, STOPS if "alert" in facts else {}, operation_name="reapply")) == expected


def test_an_ordinary_plan_needs_no_request_to_github(tmp_path, monkeypatch):
    monkeypatch.delattr(pauses, "has_reviewer")
    assert options(applying(tmp_path, {}, operation_name="reapply")) == ()


@pytest.mark.parametrize(
    ("event", "workflow", "entries"),
    [
        ("workflow_dispatch", "nyl-approve", ("pause:7", "pause:8", "hotfix:abcdef1")),
        ("workflow_dispatch", "release", ("pause:7",)),
        ("push", "nyl-approve", ("pause:7",)),
    ],
)
def test_the_stops_in_the_approvals_form_apply_to_every_environment(event, workflow, entries, tmp_path):
    form = {"environment": "prod-eu", "digests": "pause:7 pause:8 hotfix:abcdef1 db=sha256:0"}
    file = tmp_path / "event.json"
    file.write_text(json.dumps({"workflow": f".github/workflows/{workflow}.yml", "inputs": form}))
    environ = {"GITHUB_ACTIONS": "true", "GITHUB_EVENT_NAME": event, "GITHUB_EVENT_PATH": str(file)}
    named = ApprovedStops(pauses=("7",))
    inputs = ActionInputs(Command.RECONCILE, ("prod-us",), approve_workflow="nyl-approve.yml", approved_stops=named)

    completed = pauses.with_form_entries(inputs, SimpleNamespace(environ=environ))

    assert (completed.approved_stops.entries, completed.approve) == (entries, ())
