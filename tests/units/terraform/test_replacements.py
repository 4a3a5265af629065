"""A plan or an apply reports whether the resources and outputs that readers may have used still exist."""

import pytest

from nyl.units.outcomes import ResourceAction, ResourceChange
from nyl.units.terraform.changes import loses_key, read_plan
from nyl.units.terraform.replacements import keeps_resources
from tests.support import tools
from tests.units.terraform.modules import LOCAL


@pytest.mark.parametrize(
    ("changes", "expected"),
    [
        (["update a.old", "create a.new", "move a.moved", "forget a.other"], True),
        (["delete a.old"], False),
        (["replace a.old"], False),
        (["create a.old"], False),
        (["move a.new", "create a.new"], False),
    ],
)
def test_deletions_replacements_and_recreations_do_not_keep_resources(changes, expected):
    parsed = [ResourceChange(address, ResourceAction(action)) for action, address in map(str.split, changes)]
    assert keeps_resources(parsed, {"a.old", "a.other"}) is expected


@pytest.mark.tools
def test_plans_and_applies_recognize_a_resource_that_was_deleted_outside_terraform(either):
    tools.providers()
    file = either.bin / "file"
    body = f'{{\nfor_each = toset(["ü \\"$${{x}}"])\nfilename = "{file}"\ncontent = "text"\n}}\n'
    either.write(f'{LOCAL}resource "local_file" "a" {body}')
    either.applied()
    assert either.planned().keeps_resources
    file.unlink()
    assert not either.planned().keeps_resources
    assert either.planned().same_outputs_as == either.apply().same_outputs_as == ""

    file.unlink()
    either.write(f'{LOCAL}resource "local_file" "b" {body}moved {{\nfrom = local_file.a\nto = local_file.b\n}}\n')
    assert either.planned().same_outputs_as == either.apply().same_outputs_as == ""


@pytest.mark.tools
@pytest.mark.parametrize("routine", [[], ["terraform_data"]])
def test_only_a_routine_replacement_leaves_the_readers_current(module, routine):
    module.write(LOCAL + 'variable "size" {}\nresource "terraform_data" "a" { triggers_replace = var.size }\n')
    module.spec["routineReplacements"] = routine
    module.applied(size=1)
    assert bool(module.planned(size=2).same_outputs_as) == bool(module.apply().same_outputs_as) == bool(routine)


@pytest.mark.parametrize(
    ("before", "after", "expected"),
    [
        (1, None, True),
        ({"a": {"b": {"c": 1}}}, {"a": {"b": {"d": 1}}}, True),
        ({"a": False}, {"a": None}, True),
        ({"a": None}, {}, True),
        ({"a": 1}, "a", True),
        ({"a": 1}, ["a"], True),
        (["a"], {"a": 1}, True),
        ([[{"a": 1}]], [[{"b": 1}]], True),
        ([{"a": 1}, {"a": 1}], [{"a": 1}, {"b": 1}], True),
        ([{"a": 1}, {"a": 2}], [{"a": 2}], True),
        (None, 1, False),
        ({}, "a", False),
        ({"a": 1, "b": None}, {"a": 0, "b": None, "c": 1}, False),
        ({"a": ["x", "y"]}, {"a": []}, False),
        (["x", {"a": 1}], ["y", {"a": 2, "b": 1}], False),
        ([{"a": 1}, {"b": 1}], [{"c": 1}, {"b": 1}, {"a": 1}], False),
    ],
)
def test_only_a_missing_key_or_a_new_null_is_a_removal(before, after, expected):
    assert loses_key(before, after) is expected


@pytest.mark.parametrize(("unknown", "expected"), [(True, False), ({"a": True}, False), ({"b": True}, True)])
def test_an_unknown_value_keeps_its_key(unknown, expected):
    change = {"actions": ["update"], "before": {"a": {"id": 1}}, "after": {}, "after_unknown": unknown}
    plan = {"terraform_version": "1.9.0", "output_changes": {"net": change}}
    assert read_plan(plan, destroy=False).change.removes_output is expected


@pytest.mark.long
@pytest.mark.tools
@pytest.mark.parametrize("sensitive", ["false", "true"])
def test_plans_and_applies_report_a_removed_key(module, sensitive):
    for value, in_plan, in_apply in [
        ('{ a = [{ b = 1.5 }], zones = ["x", "y"] }', False, False),
        ('{ a = [{ b = 2, c = uuid() }], zones = ["x"] }', False, False),
        ('{ a = [{ b = 2, d = uuid() }], zones = ["x"] }', True, True),
        ("jsondecode(jsonencode({ a = [{ b = 3, d = uuid() }], zones = [] }))", False, False),
        ("jsondecode(jsonencode({ a = [{ d = uuid() }], zones = [] }))", False, True),
        ("1.5", True, True),
        ("null", True, True),
    ]:
        module.write(f'{LOCAL}output "net" {{\nvalue = {value}\nsensitive = {sensitive}\n}}\n')
        assert (module.planned().removes_output, module.apply().removes_output) == (in_plan, in_apply), value
