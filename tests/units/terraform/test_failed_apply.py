"""The outcome of a failed apply. A script replays OpenTofu 1.11's messages, and Terraform 1.15's for actions."""

import json

import pytest

from nyl.units.outcomes import FailureCategory
from nyl.units.terraform.applies import run_apply
from nyl.units.terraform.error import TerraformError
from nyl.units.terraform.plans import SavedPlan
from nyl.units.terraform.saved_plans import PriorState
from nyl.units.terraform.tool_version import Binary
from nyl.units.terraform.workdir import Workdir
from tests.units.building import Bench, unit

BOX = {"resource": {"addr": "terraform_data.box"}, "action": "create"}
VERSION = {"type": "version", "@message": "OpenTofu 1.11.5", "tofu": "1.11.5", "ui": "1.2"}
PLANNED = {"type": "planned_change", "@message": "terraform_data.box: Plan to create", "change": BOX}
STARTED = {"type": "apply_start", "@message": "terraform_data.box: Creating...", "hook": BOX}
ERRORED = {"type": "apply_errored", "@message": "terraform_data.box: Creation errored after 0s", "hook": BOX}


def error(summary):
    diagnostic = {"severity": "error", "summary": summary, "detail": ""}
    return {"type": "diagnostic", "@message": f"Error: {summary}", "diagnostic": diagnostic}


@pytest.mark.parametrize(
    ("messages", "started"),
    [
        pytest.param([VERSION, PLANNED, STARTED, ERRORED, error("local-exec provisioner error")], True, id="halfway"),
        pytest.param([VERSION, PLANNED], True, id="no error message"),
        pytest.param([VERSION, error("Saved plan is stale")], False, id="stale plan"),
    ],
)
def test_a_failed_apply_records_whether_it_may_have_changed_resources(tmp_path, messages, started):
    bench = Bench(tmp_path)
    lines = "\n".join(map(json.dumps, messages))
    tofu = bench.program("tofu", f'#!/bin/sh\n[ "$1" = apply ] || exit 0\ncat <<END\n{lines}\nEND\nexit 1\n')
    workdir = Workdir(unit({}), bench.context, Binary("tofu", tofu), bench.checkout, bench.temporary, {}, ())

    with pytest.raises(TerraformError) as raised:
        run_apply(workdir, SavedPlan(workdir.plan_file, is_empty=False), "1.11.5")

    assert raised.value.as_outcome.started is started


CREATED = {"type": "apply_complete", "@message": "Complete [id=box-4711]", "hook": BOX | {"id_value": "box-4711"}}
STATE = {"resources": []}


def rejected(tmp_path, messages=(CREATED,), state=STATE, ending="exit 1", **plan):
    """Return the outcome of an apply whose state the backend rejects."""
    return failed_apply(tmp_path, messages, state, ending, **plan)


def failed_apply(tmp_path, messages, rejected_state=None, ending="exit 1", shown=None, **plan):
    bench = Bench(tmp_path)
    lines = "\n".join(map(json.dumps, [VERSION, STARTED, *messages]))
    show = f"""[ "$1" = show ] && exec echo '{json.dumps(shown or {})}'"""
    tofu = bench.program("tofu", f'#!/bin/sh\n{show}\n[ "$1" = apply ] || exit 1\ncat <<END\n{lines}\nEND\n{ending}\n')
    if rejected_state:
        (bench.checkout / "errored.tfstate").write_text(json.dumps(rejected_state))
    workdir = Workdir(unit({}), bench.context, Binary("tofu", tofu), bench.checkout, bench.temporary, {}, ())
    with pytest.raises(TerraformError) as raised:
        run_apply(workdir, SavedPlan(workdir.plan_file, is_empty=False, **plan), "1.11.5")
    return raised.value.as_outcome


@pytest.mark.parametrize(
    ("case", "note"),
    [
        ({}, "with the ID in the log"),
        ({"messages": [ERRORED]}, "(unfinished)"),
        (
            {"prior_state": PriorState("a", 1, addresses=frozenset({"terraform_data.box"}))},
            "(replacement) with the ID in the log",
        ),
        ({"state": {"encrypted_data": "AAAA"}}, "with the ID in the log"),
    ],
)
def test_a_rejected_state_stops_retries_and_lists_the_new_resources_without_ids(tmp_path, case, note):
    failure = rejected(tmp_path, **case)
    assert (failure.category, failure.retryable) == (FailureCategory.BACKEND, False)
    assert f"`terraform_data.box` {note}" in failure.message
    assert f"`terraform_data.box` {note}" in failure.detail
    assert "box-4711" not in failure.full_message


def test_the_sensitive_values_of_a_rejected_state_are_masked_in_its_errors(tmp_path):
    state = STATE | {"outputs": {"key": {"value": "hunter2222", "sensitive": True}}}
    assert "Invalid key ***" in rejected(tmp_path, [error("Invalid key hunter2222")], state).detail


def test_an_interrupted_apply_with_a_rejected_state_is_uncertain_and_waits_for_the_import(tmp_path):
    outcome = rejected(tmp_path, ending="kill -KILL $$")
    assert outcome.has_rejected_state
    assert "`terraform_data.box` with the ID in the log" in outcome.reason
    assert "box-4711" not in outcome.reason


def test_a_generated_password_is_not_listed_for_an_import(tmp_path):
    password = CREATED | {"hook": BOX | {"id_value": "none"}}
    assert "terraform_data.box" not in rejected(tmp_path, [password]).message


def test_the_rejected_state_of_a_teardown_is_an_ordinary_failure(tmp_path):
    assert rejected(tmp_path, destroy=True).category is FailureCategory.EXECUTION


def action(*stages, event="AfterCreate"):
    trigger = {"resource": BOX["resource"], "trigger_index": 0, "actions_index": 0, "trigger_event": event}
    hook = {"action": {"addr": "action.db.migrate"}, "lifecycle": trigger, "error": "No table.\nCommand: psql hunter2"}
    return [{"type": f"action_{stage}", "@message": stage, "hook": hook} for stage in stages]


TRIGGER = {
    "triggering_resource_address": "terraform_data.box",
    "action_trigger_event": "AfterCreate",
    "action_trigger_block_index": 0,
    "actions_list_index": 0,
}
ACTION_PLAN = {"action_invocations": [{"address": "action.db.migrate", "lifecycle_action_trigger": TRIGGER}]}
SKIPPED = "a retry skips these unfinished actions: `action.db.migrate`"


@pytest.mark.parametrize("printed", [None, b"Plan: 1 to add, 0 to change, 0 to destroy. Actions: 1 to invoke."])
@pytest.mark.parametrize(
    ("messages", "is_skipped"),
    [
        pytest.param([CREATED, *action("start", "errored")], True, id="failed"),
        pytest.param(action("start", "errored", event="AfterUpdate"), True, id="failed after an update"),
        pytest.param([CREATED, error("Resource postcondition failed")], True, id="never started"),
        pytest.param([CREATED, *action("start", "complete"), error("Another error")], False, id="completed"),
        pytest.param([ERRORED], False, id="its resource failed"),
        pytest.param([CREATED | {"hook": BOX | {"action": "delete"}}, ERRORED], False, id="half a replacement"),
        pytest.param(action("start", "errored", event="BeforeCreate"), False, id="before its resource"),
    ],
)
def test_an_apply_is_retried_unless_that_would_skip_an_action(tmp_path, messages, is_skipped, printed):
    failure = failed_apply(tmp_path, messages, shown=ACTION_PLAN, printed=printed)
    assert failure.retryable is not is_skipped
    assert (SKIPPED in failure.message) is is_skipped
    assert (failure.category is FailureCategory.ACTION) is is_skipped


def test_the_stored_error_names_the_action_and_omits_its_command(tmp_path):
    failure = failed_apply(tmp_path, action("start", "errored", event="BeforeCreate"))
    assert failure.message == "`action.db.migrate` failed: No table"


@pytest.mark.parametrize("ending", ["kill -KILL $$", "exit 0"])
def test_an_interrupted_action_is_uncertain_and_stops_retries(tmp_path, ending):
    outcome = failed_apply(tmp_path, [CREATED, *action("start")], ending=ending)
    assert (outcome.category, SKIPPED in outcome.reason) == (FailureCategory.ACTION, True)


def test_a_rejected_state_also_lists_the_unfinished_actions(tmp_path):
    assert SKIPPED in rejected(tmp_path, [CREATED, *action("start", "errored")]).message


@pytest.mark.parametrize(
    ("message", "listed"), [(CREATED, "\n\nApplied before the failure:\n  create terraform_data.box"), (ERRORED, "")]
)
def test_a_failure_lists_the_completed_changes_and_never_claims_that_nothing_changed(tmp_path, message, listed):
    assert failed_apply(tmp_path, [message, error("upgrade failed")]).detail == f"Error: upgrade failed{listed}"
