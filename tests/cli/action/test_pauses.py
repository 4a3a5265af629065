"""Which steps may end a pause."""

import json
from types import SimpleNamespace

import pytest

from nyl.action.inputs import ActionInputs, Command, OnPause
from nyl.cli.action import pauses


@pytest.mark.parametrize(
    ("facts", "resumes"),
    [
        ("alert", False),
        ("alert reviewer", True),
        ("alert form", True),
        ("alert form rerun", False),
        ("alert form digests", False),
        ("alert reviewer rerun", True),
        ("reviewer form", False),
        ("alert reviewer same-job", False),
    ],
)
def test_only_a_new_approval_of_a_plan_with_the_alert_resumes(facts, resumes, tmp_path, monkeypatch):
    monkeypatch.setattr(pauses, "has_reviewer", lambda *_: "reviewer" in facts)
    monkeypatch.setattr(pauses, "is_repeated", lambda _: "rerun" in facts)
    monkeypatch.setattr(pauses, "has_earlier_plan", lambda *_: "same-job" not in facts)
    plan = tmp_path / "plan.json"
    plan.write_text(json.dumps({"environments": {"dev": {"pause": {"run": "7"}} if "alert" in facts else {}}}))
    mode = OnPause.RESUME if "form" in facts else OnPause.STOP
    digests = ("db=sha256:0",) if "digests" in facts else ()
    inputs = ActionInputs(Command.RECONCILE, ("dev",), plan_file=str(plan), on_pause=mode, approve=digests)

    assert ("--resume-pause=7" in pauses.with_consents(inputs, SimpleNamespace(environ={})).arguments) is resumes


@pytest.mark.parametrize(("mode", "options"), [(OnPause.STOP, ()), (OnPause.WARN, ("--end-rollback",))])
@pytest.mark.parametrize("selection", [{"environments": ("dev", "prod")}, {"selectors": ("tier=live",)}])
def test_only_warn_ends_the_pauses_of_several_environments(mode, options, selection):
    inputs = ActionInputs(Command.RECONCILE, plan_file="unread.json", on_pause=mode, is_reviewed=True, **selection)
    assert pauses.with_consents(inputs, SimpleNamespace(environ={})).arguments == options


@pytest.mark.parametrize(
    ("mode", "is_reviewed", "drops"),
    [
        (OnPause.STOP, False, False),
        (OnPause.WARN, False, False),
        (OnPause.WARN, True, True),
        (OnPause.RESUME, False, True),
    ],
)
def test_only_an_approved_plan_drops_its_hotfixes(mode, is_reviewed, drops, tmp_path, monkeypatch):
    monkeypatch.setattr(pauses, "has_reviewer", lambda *_: is_reviewed)
    monkeypatch.setattr(pauses, "is_repeated", lambda _: False)
    plan = tmp_path / "plan.json"
    plan.write_text(json.dumps({"environments": {"dev": {"unmergedHotfixes": ["abcdef1"]}}}))
    inputs = ActionInputs(Command.RECONCILE, ("dev",), plan_file=str(plan), on_pause=mode)

    assert ("--drop-hotfix=abcdef1" in pauses.with_consents(inputs, SimpleNamespace(environ={})).arguments) is drops


def test_an_ordinary_plan_needs_no_request_to_github(tmp_path, monkeypatch):
    monkeypatch.delattr(pauses, "has_reviewer")
    plan = tmp_path / "plan.json"
    plan.write_text(json.dumps({"environments": {"dev": {}}}))
    inputs = ActionInputs(Command.RECONCILE, ("dev",), plan_file=str(plan))

    assert pauses.with_consents(inputs, SimpleNamespace(environ={})) == inputs
