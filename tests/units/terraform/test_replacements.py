"""A plan or an apply reports whether the resources that readers may have used still exist."""

import pytest

from nyl.units.outcomes import ResourceAction, ResourceChange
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
