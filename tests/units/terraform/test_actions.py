"""Which actions an apply leaves unfinished."""

import json

import pytest

from nyl.units.terraform.apply_output import ApplyMessages

ACTION = "action.local_command.notify"
TRIGGER = {"resource": {"addr": "db.main"}, "trigger_index": 0, "actions_index": 0, "trigger_event": "AfterCreate"}


def after(*kinds, **lifecycle):
    messages = ApplyMessages()
    hook = {"action": {"addr": ACTION}, "lifecycle": TRIGGER | lifecycle, "error": "No response"}
    for kind in kinds:
        messages.text(json.dumps({"@message": "", "type": kind, "hook": hook}).encode())
    return messages


def test_an_optional_actions_failure_is_only_a_warning():
    messages = after("action_start", "action_errored", on_failure="ActionOnFailureContinue")
    warning = {"severity": "warning", "summary": "No response"}
    messages.text(json.dumps({"@message": "", "type": "diagnostic", "diagnostic": warning}).encode())

    assert (messages.actions.unfinished({}, ()), messages.actions.errors) == ([], {})
    assert messages.warnings == ["Warning: No response"]


@pytest.mark.parametrize("lifecycle", [{}, {"on_failure": "ActionOnFailureHalt"}])
def test_a_required_action_that_failed_is_unfinished(lifecycle):
    actions = after("action_start", "action_errored", **lifecycle).actions
    assert (actions.unfinished({}, ()), actions.errors) == ([ACTION], {ACTION: "No response"})


def test_an_optional_action_that_was_interrupted_is_unfinished():
    assert after("action_start", on_failure="ActionOnFailureContinue").actions.unfinished({}, ()) == [ACTION]
