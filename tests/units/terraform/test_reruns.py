"""A script that every plan reruns is not drift."""

import pytest

from nyl.units.outcomes import ResourceAction, ResourceChange, Verified
from nyl.units.terraform.reruns import only_reruns_scripts
from tests.support import tools
from tests.units.terraform.modules import LOCAL, commands

SCRIPT = "module.app.null_resource.sync[0]"
RERUN = ResourceChange(SCRIPT, ResourceAction.REPLACE)
NOW = "2026-05-04T03:02:01Z"


def plan(before, after, unknown=False, **outputs):
    """A JSON plan that changes the script's triggers, and some outputs from `old`."""
    change = {
        "before": {"id": "1", "triggers": before},
        "after": {"triggers": after},
        "after_unknown": {"id": True, "triggers": unknown},
    }
    deferred_read = {"address": "data.http.site", "change": {"before": None, "after": {"url": "/"}}}
    return {
        "resource_changes": [{"address": SCRIPT, "change": change}, deferred_read],
        "output_changes": {name: {"before": "old", "after": value} for name, value in outputs.items()},
    }


def no_second_plan():
    pytest.fail("planned again")


UNKNOWN = plan({"at": "1"}, {}, {"at": True})


@pytest.mark.parametrize(
    ("changes", "is_clean"),
    [
        ([RERUN], True),
        ([RERUN, ResourceChange("terraform_data.at", ResourceAction.UPDATE)], True),
        ([], False),
        ([ResourceChange(SCRIPT, ResourceAction.CREATE)], False),
        ([ResourceChange(SCRIPT, ResourceAction.DELETE)], False),
        ([ResourceChange(SCRIPT, ResourceAction.REPLACE, leftover=True)], False),
        ([RERUN, ResourceChange(SCRIPT, ResourceAction.MOVE)], False),
        ([RERUN, ResourceChange("action.aws_lambda_invoke.notify", ResourceAction.INVOKE)], False),
        ([RERUN, ResourceChange("aws_lambda_function.api", ResourceAction.UPDATE)], False),
        ([RERUN, ResourceChange("time_rotating.password", ResourceAction.CREATE)], False),
    ],
)
def test_only_replaced_and_updated_scripts_are_reruns(changes, is_clean):
    assert only_reruns_scripts(changes, UNKNOWN, no_second_plan) is is_clean


@pytest.mark.parametrize(
    "first",
    [
        plan({"at": "1"}, None, True),
        plan(["a", "1"], ["a", None], [False, True], unchanged="old"),
        plan({"at": "1"}, {"at": f"at {NOW}"}) | {"timestamp": NOW},
    ],
)
def test_unknown_values_and_the_plans_time_need_no_second_plan(first):
    assert only_reruns_scripts([RERUN], first, no_second_plan)


@pytest.mark.parametrize(
    ("plan_at", "is_clean"),
    [
        pytest.param(lambda at: plan(["a", 1], ["a", at], built=at), True, id="varying"),
        pytest.param(lambda at: plan(["a", 1], ["b", at], [False, False]), False, id="changed trigger"),
        pytest.param(lambda at: plan({"at": 1, "ip": "a"}, {"at": at}), False, id="removed trigger"),
        pytest.param(lambda at: plan([1], [at, None]), False, id="added null"),
        pytest.param(lambda at: plan([1], [at, []]), False, id="added empty list"),
        pytest.param(lambda at: plan([1], [at], address="new"), False, id="changed output"),
    ],
)
def test_every_known_value_must_differ_in_a_second_plan(plan_at, is_clean):
    assert only_reruns_scripts([RERUN], plan_at(2) | {"timestamp": NOW}, lambda: plan_at(3)) is is_clean


def script(*triggers):
    return f'resource "terraform_data" "sync" {{ triggers_replace = [{", ".join(triggers)}] }}\n'


def assert_clean(module):
    assert module.check() == Verified(False), module.text


@pytest.mark.tools
def test_a_timestamp_is_clean_after_one_plan_but_hides_no_deleted_resource(either, tmp_path):
    tools.providers()
    file = tmp_path / "settings"
    either.write(LOCAL + script("timestamp()", "plantimestamp()") + 'output "run" { value = terraform_data.sync.id }')
    either.write('resource "terraform_data" "stamp" { input = uuid() }', "infra/db/stamp.tf")
    either.write(f'resource "local_file" "settings" {{\nfilename = "{file}"\ncontent = "a"\n}}', "infra/db/file.tf")
    either.applied()
    assert commands(lambda: assert_clean(either)) == ["init", "plan", "show"]
    file.unlink()
    assert "create local_file.settings" in either.check().detail


@pytest.mark.tools
def test_a_known_varying_trigger_is_clean_but_hides_no_changed_trigger(either, tmp_path):
    clock = tmp_path / "clock"
    address = tmp_path / "address"
    address.write_text("old")
    either.tool(f'#!/bin/sh\n[ "$1" != plan ] || echo tick >> "{clock}"\nexec "$REAL" "$@"\n')
    either.write(LOCAL + script(f'file("{clock}")', f'sensitive(file("{address}"))'))
    either.applied()
    assert commands(lambda: assert_clean(either)).count("plan") == 2
    address.write_text("new")
    assert either.check() == Verified(True, "replace terraform_data.sync")


@pytest.mark.tools
def test_another_type_with_only_unknown_values_is_drift(either):
    tools.providers()
    either.write(LOCAL + script("timestamp()") + 'resource "random_pet" "db" { prefix = terraform_data.sync.id }')
    either.applied()
    assert "replace random_pet.db" in either.check().detail


@pytest.mark.tools
def test_a_time_in_whole_seconds_is_clean_however_fast_the_plans_are(either):
    either.write(LOCAL + script('formatdate("YYYYMMDDhhmmss", plantimestamp())', "timestamp()"))
    either.applied()
    for _ in range(3):
        assert_clean(either)
