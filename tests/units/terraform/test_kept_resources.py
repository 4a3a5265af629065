"""Resources with `lifecycle { destroy = false }`.

The tested OpenTofu lacks that setting, so a wrapper imitates 1.12. It follows `internal/command/jsonplan/plan.go` and
`internal/tofu/context_apply.go` of OpenTofu 1.12.6.
"""

import pytest

from nyl.engine.model.stops import Cause
from nyl.engine.rules.plans.permissions import Permission
from nyl.engine.rules.plans.stops import check_change
from nyl.units.outcomes import Planned, Removed
from nyl.units.terraform.changes import read_plan
from tests.engine.rules.tables import NO_DESTROY_GUARD
from tests.support import tools
from tests.units.terraform.modules import LOCAL, Module

DATABASE = LOCAL + 'variable "engine" {}\nresource "terraform_data" "db" {\n  triggers_replace = var.engine\n}\n'
VERSION_1_12 = """#!/bin/sh
case $1 in
show|version)
  $REAL "$@" | sed -E 's/("terraform_version": ?")[0-9.]+/\\11.12.6/g; s/"delete"(,"create")?]/"forget"\\1]/g'
  exit ;;
apply)
  for word; do
    shift
    if [ "$word" = -suppress-forget-errors ]; then suppressed=yes; else set -- "$@" "$word"; fi
  done
  $REAL "$@" || exit
  [ -n "$suppressed" ]  # Every apply that follows is a teardown that forgets the database.
  exit ;;
esac
exec $REAL "$@"
"""


def change_of(*actions):
    values = {"before": {"id": "1", "engine": "a"}, "after": {"engine": "b"}, "after_unknown": {"id": True}}
    resource = {"address": "aws_db.main", "change": {"actions": list(actions), **values}}
    plan = {"terraform_version": "1.12.6", "resource_changes": [resource], "configuration": {"root_module": {}}}
    return read_plan(plan, destroy=False, mask=str).change


@pytest.mark.parametrize("actions", [("forget", "create"), ("create", "forget")], ids=["OpenTofu", "Terraform"])
@pytest.mark.parametrize(
    ("permission", "cause"),
    [
        (Permission(loss_guard=NO_DESTROY_GUARD), Cause.NO_DESTROY),
        (Permission(destruction_needs_showing=True), Cause.UNSEEN),
        (Permission(destruction_needs_approval=True), Cause.DESTRUCTIVE),
    ],
)
def test_a_replacement_that_keeps_the_old_object_waits(actions, permission, cause):
    change = change_of(*actions)
    planned = Planned("plan", change.digest, change.destructions, change.resources)
    assert check_change(planned, permission).cause is cause
    assert change.destructions == ("aws_db.main must be replaced",)


def test_forgetting_alone_destroys_nothing():
    change = change_of("forget")
    assert (list(map(str, change.resources)), change.destructions) == (["forget aws_db.main"], ())


def test_the_digest_is_that_of_earlier_releases():
    assert (
        change_of("forget", "create").digest
        == "sha256:7f44a487579108098093ce743a2c4e5484e312869d5c3b62f8d9ef5076dbf1a3"
    )


@pytest.mark.tools
@pytest.mark.parametrize("terragrunt", [False, pytest.param(True, marks=pytest.mark.long)])
def test_a_kept_resource_is_planned_as_replaced_and_its_teardown_succeeds(tmp_path, shared, terragrunt):
    module = Module(tmp_path / "unit", "tofu", shared=shared)
    module.write(DATABASE)
    if terragrunt:
        (module.bin / "terragrunt").symlink_to(tools.tool("terragrunt"))
        module.write(DATABASE.replace(LOCAL, f'terraform {{\n  backend "local" {{ path = "{module.state}" }}\n}}\n'))
        module.write("", "infra/db/terragrunt.hcl")
        module.spec = {"source": module.spec["source"], "terragrunt": True}
    module.applied(engine="a")
    module.tool(VERSION_1_12)
    planned = module.planned(engine="b")
    assert b'["forget","create"]' in planned.document
    assert list(map(str, planned.resources)) == ["replace terraform_data.db"]
    assert isinstance(module.destroy(), Removed), module.text
