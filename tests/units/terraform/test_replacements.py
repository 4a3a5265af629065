"""Which replacements are routine, and whether the resources that readers may have used still exist."""

import pytest

from nyl.engine.model.stops import Cause
from nyl.engine.rules.plans.ceilings import Ceiling
from nyl.engine.rules.plans.permissions import Permission
from nyl.engine.rules.plans.reviewed_plan import ShownUnit
from nyl.engine.rules.plans.stops import check_change
from nyl.units.outcomes import Planned, ResourceAction, ResourceChange
from nyl.units.terraform.replacements import keeps_resources, routine_types, with_routine
from tests.engine.rules.tables import NO_DESTROY_GUARD
from tests.support import tools
from tests.units.terraform.modules import LOCAL

TASK = "aws_ecs_task_definition"
GUARD = {"approval": {"mode": "manual", "when": "destructive"}}


def stop_cause(type_, spec, action=ResourceAction.REPLACE, **limits):
    resources = with_routine([ResourceChange(f"{type_}.a", action)], routine_types(spec))
    stop = check_change(Planned("plan", "sha256:0", resources=resources), Permission(**limits))
    return stop and stop.cause


@pytest.mark.parametrize(
    ("type_", "if_unseen", "with_no_destroy"),
    [
        (TASK, None, None),
        ("null_resource", Cause.UNSEEN, None),
        ("terraform_data", Cause.UNSEEN, None),
        ("aws_api_gateway_deployment", Cause.UNSEEN, Cause.NO_DESTROY),
    ],
)
def test_only_a_task_definition_is_routine_by_default_and_never_with_when_destructive(
    type_, if_unseen, with_no_destroy
):
    assert stop_cause(type_, {}, destruction_needs_showing=True) is if_unseen
    assert stop_cause(type_, {}, loss_guard=NO_DESTROY_GUARD) is with_no_destroy
    guards = {"loss_guard": NO_DESTROY_GUARD, "destruction_needs_approval": True}
    assert stop_cause(type_, GUARD, **guards) is (with_no_destroy or Cause.DESTRUCTIVE)
    assert stop_cause(type_, GUARD | {"routineReplacements": [type_]}, **guards) is None


@pytest.mark.parametrize(
    "spec", [{"approval": "manual"}, {"approval": {"when": "always"}}, {"routineReplacements": []}]
)
def test_other_settings_keep_the_default(spec):
    assert routine_types(spec) == {TASK}


def test_deleting_a_task_definition_is_not_routine():
    assert stop_cause(TASK, {}, ResourceAction.DELETE, loss_guard=NO_DESTROY_GUARD) is Cause.NO_DESTROY


@pytest.mark.parametrize("spec", [{}, GUARD])
def test_a_plan_file_and_a_comment_without_the_routine_mark_cover_the_replacement(spec):
    unmarked = (ResourceChange(f"{TASK}.a", ResourceAction.REPLACE),)
    reviewed = {"ceiling": Ceiling(resources=unmarked), "consents": (ShownUnit(resources=unmarked).consent,)}
    assert stop_cause(TASK, spec, destruction_needs_showing=True, **reviewed) is None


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
