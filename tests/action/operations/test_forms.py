import json
from contextlib import suppress

import pytest
import yaml

from nyl.action.input_parsing import PREFIX, action_inputs
from nyl.action.inputs import Command
from nyl.action.operations.forms import applies_plan, applying_inputs, check_form, operation_line, planning_inputs
from nyl.core.diagnostics import NylError
from tests.support.actions.runner import ACTION

WORKFLOW = yaml.load((ACTION / "workflows/nyl-operate.yml").read_text(), yaml.BaseLoader)


def checked(operation, **fields):
    fields = {"command": "operate", "environment": "dev", "operation_name": operation, "unit": "app"} | fields
    inputs = action_inputs({PREFIX + name.upper(): value for name, value in fields.items()})
    check_form(inputs)
    return inputs


def plan_file(directory, **unit):
    environments = {"dev": {"unitOrder": ["app"], "units": {"app": {"action": "teardown", **unit}}}}
    document = {"kind": "PlanReport", "exit": 0, "environmentOrder": ["dev"], "environments": environments}
    for part in (document, environments["dev"], environments["dev"]["units"]["app"]):
        part["diagnostics"] = []
    (directory / "plan.json").write_text(json.dumps(document))
    return str(directory / "plan.json")


@pytest.mark.parametrize("operation", WORKFLOW["on"]["workflow_dispatch"]["inputs"]["operation"]["options"])
def test_the_action_runs_each_operation_that_the_workflow_offers(operation):
    for fields in ({}, {"unit": ""}, {"id": "1"}, {"unit": "", "revision": "v1"}, {"from_environment": "old"}):
        with suppress(NylError):
            inputs = checked(operation, **fields)
    [plan] = (step for step in WORKFLOW["jobs"]["preview"]["steps"] if step.get("id") == "plan")

    assert applies_plan(inputs) == (f'"{operation}"' in plan["if"])
    assert applies_plan(inputs) or "--environment=dev" in operation_line(inputs, None)


@pytest.mark.parametrize(
    ("operation", "fields", "fix"),
    [
        ("destroy", {}, "one of hold, rollback, resume"),
        ("hold", {"unit": ""}, "set unit to one name"),
        ("reapply", {"unit": "app\n--source=work"}, "set unit to one name"),
        ("state-init", {}, "leave unit empty"),
        ("rollback", {"unit": "app --source=work"}, "names separated by spaces"),
        ("state-move", {}, "the environment that the unit leaves"),
        ("state-move", {"from_environment": "old --from=url"}, "the environment that the unit leaves"),
        ("state-move", {"from_environment": "dev"}, "from-environment to the old one"),
        ("state-move", {"from_environment": "old", "unit": ""}, "set unit to one name"),
        ("hold", {"from_environment": "old"}, "leave from-environment empty"),
        ("hold", {"until": "3d"}, "leave until empty"),
        ("freeze", {"unit": "", "until": "3d --author=x"}, "such as 3d"),
        ("resume", {"unit": ""}, "the operation unfreeze"),
        ("resume", {"id": "1"}, "set it to end-rollback"),
        ("unfreeze", {}, "the operation resume"),
        ("hold", {"id": "1"}, "leave id empty"),
        ("hold", {"revision": "v1"}, "leave revision empty"),
        ("deploy", {"revision": "v1"}, "leave unit empty"),
        ("deploy", {"unit": ""}, "a commit, tag or branch"),
        ("deploy", {"unit": "", "revision": "--worktree"}, "a commit, tag or branch"),
        ("deploy", {"unit": "", "revision": "v1\n--worktree"}, "a commit, tag or branch"),
        ("deploy", {"unit": "", "revision": "$(id)"}, "a commit, tag or branch"),
        ("deploy", {"unit": "", "revision": "v1", "id": "app"}, "UNIT=sha256:DIGEST"),
        ("deploy", {"unit": "", "revision": "v1", "id": "app=sha256:1f"}, "UNIT=sha256:DIGEST"),
        ("force-unlock", {}, "the lock ID"),
        ("recover-accept", {}, "the run ID"),
        ("teardown", {"id": "app=sha256:1f"}, "sha256:DIGEST"),
        ("hold", {"environment": "dev production"}, "`environment` input to one name"),
        ("reapply", {"approve_plan": "true", "plan_file": "plan.json"}, "only to reconcile"),
        ("", {"command": "reconcile"}, "only to operate"),
    ],
)
def test_an_invalid_form_names_its_fix(operation, fields, fix):
    with pytest.raises(NylError) as raised:
        checked(operation, **fields)

    assert fix in raised.value.diagnostic.fix


@pytest.mark.parametrize("operation", ["teardown", "confirm-removed"])
@pytest.mark.parametrize(
    ("planned", "entered", "approval"),
    [
        ({"changeDigest": "sha256:1f"}, "", "app=sha256:1f"),
        ({"changeDigest": "sha256:1f"}, "sha256:2e", "app=sha256:2e"),
        ({}, "", "app"),
    ],
)
def test_a_teardown_is_limited_to_the_reviewed_plan(tmp_path, operation, planned, entered, approval):
    step = applying_inputs(checked(operation, id=entered, plan_file=plan_file(tmp_path, **planned)))

    assert (step.command, step.approve) == (Command.TEARDOWN, (approval,))
    assert ("--confirm-removed" in step.arguments) == (operation == "confirm-removed")


@pytest.mark.parametrize(
    ("operation", "fields", "arguments"),
    [
        ("deploy", {"unit": "", "revision": "v1"}, ("--source=v1",)),
        ("reapply", {}, ("--reapply", "--unit=app")),
        ("confirm-removed", {}, ("--teardown", "--unit=app")),
    ],
)
def test_the_plan_follows_from_the_form(operation, fields, arguments):
    assert planning_inputs(checked(operation, command="plan", **fields)).arguments == arguments


def test_a_move_requires_the_hold_of_the_environment_whose_gate_it_does_not_pass():
    line = operation_line(checked("state-move", from_environment="old"), None)

    assert {"--from-environment=old", "--unit=app", "--require-hold"} <= set(line)


def test_a_reapply_is_limited_to_the_reviewed_plan():
    step = applying_inputs(checked("reapply", plan_file="plan.json"))

    assert (step.command, step.plan_file, step.require_review) == (Command.RECONCILE, "plan.json", True)


@pytest.mark.parametrize(("operation", "file"), [("reapply", ""), ("teardown", ""), ("teardown", "missing.json")])
def test_an_operation_does_not_start_without_its_plan_file(operation, file):
    with pytest.raises(NylError, match="plan-file"):
        applying_inputs(checked(operation, plan_file=file))
