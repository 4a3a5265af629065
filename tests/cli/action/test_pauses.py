"""Which steps may end a pause."""

import json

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
        ("alert reviewer rerun", True),
        ("reviewer form", False),
    ],
)
def test_only_a_new_approval_of_a_plan_with_the_alert_resumes(facts, resumes, tmp_path, monkeypatch):
    monkeypatch.setattr(pauses, "has_reviewer", lambda *_: "reviewer" in facts)
    monkeypatch.setattr(pauses, "is_repeated", lambda _: "rerun" in facts)
    plan = tmp_path / "plan.json"
    plan.write_text(json.dumps({"environments": {"dev": {"pause": {"run": "7"}} if "alert" in facts else {}}}))
    mode = OnPause.RESUME if "form" in facts else OnPause.STOP
    inputs = ActionInputs(Command.RECONCILE, ("dev",), plan_file=str(plan), on_pause=mode)

    assert ("--resume-pause=7" in pauses.with_consents(inputs, process=None).arguments) is resumes


@pytest.mark.parametrize(("mode", "options"), [(OnPause.STOP, ()), (OnPause.WARN, ("--end-rollback",))])
@pytest.mark.parametrize("selection", [{"environments": ("dev", "prod")}, {"selectors": ("tier=live",)}])
def test_only_warn_ends_the_pauses_of_several_environments(mode, options, selection):
    inputs = ActionInputs(Command.RECONCILE, plan_file="unread.json", on_pause=mode, is_reviewed=True, **selection)
    assert pauses.with_consents(inputs, process=None).arguments == options
