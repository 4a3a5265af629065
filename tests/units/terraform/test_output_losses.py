"""A plan and its apply agree on whether the readers of a state wait for an output that loses a key."""

import json
from enum import Enum, auto

import pytest

from nyl.units.outcomes import Failed, OutputLoss, ResourceAction, ResourceChange
from nyl.units.terraform.changes import JSON_HOOKS, read_plan
from nyl.units.terraform.lost_outputs import loses_key, output_losses, stops_readers
from tests.units.terraform.modules import LOCAL, Module


class Reader(Enum):
    FOLLOWS = auto()
    WAITS = auto()
    WRONGLY_WAITS = auto()
    """Accepted: the lost key is harmless, but looks like a removed setting."""
    WRONGLY_FOLLOWS = auto()
    """Accepted: a reader's fallback applies unseen, because the same apply deletes a resource."""


def servers(repetition):
    return f'resource "terraform_data" "web" {{\n{repetition}\ninput = "ip"\n}}\n'


# Each module is applied with `var.old` true, and then false.
FEWER = 'for_each = toset(var.old ? ["a", "b", "c"] : ["a", "b"])'
SHRINKS = servers(FEWER)
COUNTED = servers("count = var.old ? 3 : 2")
SWAPPED = servers('for_each = toset(var.old ? ["a", "b"] : ["a", "c"])')
EMPTIED = servers('for_each = toset(var.old ? ["a"] : [])')
REPLACED = servers("triggers_replace = var.old")
MODULES = f'module "web" {{\nsource = "./web"\n{FEWER}\n}}\n'
MOVED = SWAPPED + 'moved {\nfrom = terraform_data.web["b"]\nto = terraform_data.web["c"]\n}\n'
IPS = "{ for name, web in terraform_data.web : name => web.output }"


def edit(old, new):
    """An expression that changes its type, which a conditional cannot do."""
    return f"[{old}, {new}][var.old ? 0 : 1]"


LOST_SETTING = edit("{ office = 1, vpn = 2 }", "{ vpn = 2 }")
RENAMED_SETTING = edit("{ office = 1 }", "{ hq = 1 }")
NULL_SETTING = edit("{ office = 1 }", "{ office = null }")
CASES = {
    "smaller for_each": (SHRINKS, IPS, Reader.FOLLOWS),
    "smaller count": (COUNTED, "[for web in terraform_data.web : { id = web.id }]", Reader.FOLLOWS),
    "fewer modules": (MODULES, "module.web", Reader.FOLLOWS),
    "deletion behind other keys": (SHRINKS, "{ for web in terraform_data.web : web.id => 1 }", Reader.FOLLOWS),
    "deletion behind a handwritten map": (COUNTED, edit("{ x = 0, y = 1, z = 2 }", "{ x = 0, y = 1 }"), Reader.FOLLOWS),
    "swapped instance": (SWAPPED, IPS, Reader.FOLLOWS),
    "last instance": (EMPTIED, IPS, Reader.FOLLOWS),
    "replaced ID as key": (REPLACED, "{ (terraform_data.web.id) = 1 }", Reader.WRONGLY_WAITS),
    "shorter allowlist": ("", edit("[{ cidr = 1 }, { cidr = 2 }]", "[{ cidr = 1 }]"), Reader.WRONGLY_WAITS),
    "unread tag removed": ("", edit("{ ip = 1, tags = { a = 1 } }", "{ ip = 2, tags = {} }"), Reader.WRONGLY_WAITS),
    "key renamed": ("", RENAMED_SETTING, Reader.WAITS),
    "key moved": (MOVED, IPS, Reader.WAITS),
    "key removed": ("", LOST_SETTING, Reader.WAITS),
    "key null": ("", NULL_SETTING, Reader.WAITS),
    "override removed, which a reader merges with defaults": ("", edit("{ size = 9 }", "{}"), Reader.WAITS),
    "key removed beside a replacement": (REPLACED, LOST_SETTING, Reader.WAITS),
    "whole output removed beside a deletion": (SHRINKS, edit(IPS, "null"), Reader.WAITS),
    "fallback for the deleted instance": (SHRINKS, f"{{ ips = {IPS} }}", Reader.WRONGLY_FOLLOWS),
    "fallback for the deleted module": (MODULES, "{ for name, web in module.web : name => 1 }", Reader.WRONGLY_FOLLOWS),
    "key removed beside a deletion": (SHRINKS, LOST_SETTING, Reader.WRONGLY_FOLLOWS),
    "key renamed beside a deletion": (SHRINKS, RENAMED_SETTING, Reader.WRONGLY_FOLLOWS),
    "key null beside a deletion": (SHRINKS, NULL_SETTING, Reader.WRONGLY_FOLLOWS),
}
REPRESENTATIVE = ("smaller count", "key removed beside a replacement", "whole output removed beside a deletion")


@pytest.fixture
def producer(tmp_path, shared):
    producer = Module(tmp_path / "unit", "tofu", shared=shared)
    producer.write(LOCAL + 'variable "old" { type = bool }\n', "infra/db/settings.tf")
    producer.write(servers("") + 'output "id" { value = terraform_data.web.id }\n', "infra/db/web/main.tf")
    return producer


@pytest.mark.tools
@pytest.mark.parametrize(
    "case", [pytest.param(case, marks=() if case in REPRESENTATIVE else pytest.mark.long) for case in CASES]
)
def test_readers_wait_for_a_lost_key_unless_a_resource_is_deleted(producer, case):
    resources, value, reader = CASES[case]
    producer.write(f'output "net" {{ value = {value} }}\n', "infra/db/outputs.tf")
    producer.write(SWAPPED if resources == MOVED else resources)
    producer.applied(old=True)
    producer.write(resources)

    planned = producer.planned(old=False)

    waits = reader in (Reader.WAITS, Reader.WRONGLY_WAITS)
    assert producer.apply().removes_output is waits
    is_known = case != "replaced ID as key"
    assert bool(planned.output_losses) is is_known
    assert planned.removes_output is (waits and is_known)


@pytest.mark.tools
def test_the_deposed_object_of_a_failed_replacement_is_not_a_deletion(producer):
    settings = "triggers_replace = var.old\nlifecycle { create_before_destroy = true }"
    failure = 'resource "terraform_data" "check" {\ntriggers_replace = terraform_data.web.id\n%s\n}\n'
    failure %= 'provisioner "local-exec" { command = var.old || fileexists("repaired") }'
    producer.write(servers(settings) + failure)
    producer.write('output "net" { value = { office = 1 } }', "infra/db/outputs.tf")
    producer.applied(old=True)
    assert isinstance(producer.apply(old=False), Failed)
    producer.write("", "infra/db/repaired")
    producer.write('output "net" { value = {} }', "infra/db/outputs.tf")

    planned = producer.planned()

    assert "deposed object" in planned.text
    assert planned.removes_output
    assert producer.apply().removes_output


@pytest.mark.tools
def test_a_sensitive_output_that_loses_a_key_is_reported_without_the_key(producer):
    producer.write(f'output "net" {{\nvalue = {LOST_SETTING}\nsensitive = true\n}}\n')
    producer.applied(old=True)
    planned = producer.planned(old=False)
    assert planned.output_losses == (OutputLoss("net", is_whole=False),)
    assert "office" not in repr(planned)
    assert producer.apply().removes_output


@pytest.mark.parametrize(
    ("after", "change", "expected"),
    [
        ({"net": {}}, ResourceChange("a.b", ResourceAction.DELETE), False),
        ({}, ResourceChange("a.b", ResourceAction.DELETE), True),
        ({"net": {}}, ResourceChange("a.b", ResourceAction.DELETE, leftover=True), True),
        ({"net": {}}, ResourceChange("a.b", ResourceAction.REPLACE), True),
        ({"net": {"office": 2}}, ResourceChange("a.b", ResourceAction.UPDATE), False),
    ],
)
def test_a_deletion_excuses_a_lost_key_but_not_a_lost_output(after, change, expected):
    assert stops_readers(output_losses({"net": {"office": 1}}, after), [change]) is expected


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
    assert bool(read_plan(plan, destroy=False, mask=str).change.output_losses) is expected


def test_a_decimal_that_becomes_an_integer_loses_no_key():
    change = json.loads('{"actions": ["update"], "before": 1.5, "after": 2}', **JSON_HOOKS)
    plan = {"terraform_version": "1.9.0", "output_changes": {"size": change}}
    assert not read_plan(plan, destroy=False, mask=str).change.output_losses
