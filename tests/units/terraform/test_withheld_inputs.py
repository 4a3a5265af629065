"""An apply does not harm a resource because the unit lacks the runner's `TF_VAR_` value."""

import json

import pytest

from nyl.units.driver import ReceiptFacts
from nyl.units.outcomes import FailureCategory, Removed
from nyl.units.terraform.withheld_inputs import reason_to_stop
from tests.support import tools
from tests.units.terraform.modules import LOCAL, Module

COUNTED = 'variable "n" { default = 1 }\nresource "terraform_data" "box" { count = var.n }\n'


def reason(actions=("delete",), planned="", text="exported", has_receipt=True, **fields):
    change = {"address": "a.b[0]", "change": {"actions": actions}, **fields}
    plan = {"variables": {"n": {"value": planned}}, "resource_changes": [change]}
    return reason_to_stop(plan, {"n": text}, has_receipt=has_receipt)


def withhold(module, **variables):
    module.context.runner_variables = variables
    module.context.withheld = frozenset(variables)


@pytest.mark.parametrize(
    ("facts", "stops"),
    [
        ({}, True),
        ({"actions": ["create", "delete"]}, True),
        ({"actions": ["update"]}, False),
        ({"actions": ["update"], "has_receipt": False}, True),
        ({"actions": ["create"], "has_receipt": False}, False),
        ({"actions": ["forget"]}, False),
        ({"actions": ["forget", "create"]}, True),
        ({"action_reason": "delete_because_no_module"}, True),
        ({"action_reason": "delete_because_no_resource_config"}, False),
        ({"action_reason": "delete_because_no_move_target"}, False),
        ({"action_reason": "replace_because_tainted"}, False),
        ({"action_reason": "replace_by_request"}, False),
        ({"deposed": "00000001"}, False),
        ({"planned": "exported"}, False),
        ({"planned": None}, True),
        ({"planned": 1.5, "text": "1.50"}, False),
        ({"planned": "1.5", "text": "1.50"}, True),
        ({"planned": True, "text": "true"}, False),
        ({"planned": {"a": ["x"], "b": 2}, "text": '{ a = ["x"], b = 2 }'}, False),
        ({"planned": {"a": "x"}, "text": '{ a = "y" }'}, True),
        ({"planned": [], "text": '["\udcff'}, True),
    ],
)
def test_only_a_harmful_change_with_another_value_stops(facts, stops):
    assert bool(reason(**facts)) == stops


def test_the_reason_omits_a_value_that_is_a_resource_key():
    message = reason(address='module.m["exported"].a.b["\\"]exported"]')
    assert "delete module.m[...].a.b[...], and the unit does not receive the runner's TF_VAR_n:" in message
    assert "exported" not in message


@pytest.mark.tools
def test_a_deletion_stops_the_apply_but_not_a_plan_or_teardown(either):
    either.write(LOCAL + 'variable "n" { default = 0 }\nmodule "m" {\nsource = "./m"\ncount = var.n\n}\n')
    either.write(COUNTED, "infra/db/m/main.tf")
    either.applied(n=1)
    del either.spec["variables"]
    withhold(either, TF_VAR_n="1")

    stopped = either.apply()

    assert (stopped.category, stopped.started) == (FailureCategory.VARIABLES, False)
    assert "box" in either.resources()
    assert either.planned().destructions
    assert either.destroy() == Removed()


@pytest.mark.tools
def test_an_update_stops_only_before_the_first_receipt(module):
    module.write(LOCAL + COUNTED.replace("count", "input"))
    module.applied(n=2)
    del module.spec["variables"]
    withhold(module, TF_VAR_n="2")
    assert "would update terraform_data.box" in module.apply().message
    module.context.receipt = ReceiptFacts(secret_variables=())
    module.applied()


@pytest.mark.tools
def test_variables_that_would_have_no_effect_do_not_stop_a_deletion(module):
    names = ("listed", "automatic", "option", "empty")
    module.write(LOCAL + COUNTED + "".join(f'variable "{name}" {{ default = "a" }}\n' for name in names))
    module.applied()
    module.write('listed = "b"', "dev.tfvars")
    module.write('{"automatic": "b"}', "infra/db/a.auto.tfvars.json")
    module.spec["varFiles"] = ["dev.tfvars"]
    module.admit(TF_CLI_ARGS_plan="-var option=b")
    withhold(module, **{f"TF_VAR_{name}": "7" for name in (*names, "n", "undeclared")} | {"TF_VAR_empty": ""})

    module.applied(n=0)

    assert not module.resources()


@pytest.mark.tools
def test_removed_blocks_and_tainted_or_requested_replacements_are_applied(either):
    kept = LOCAL + COUNTED + 'resource "terraform_data" "tainted" {}\n'
    either.write(kept + 'resource "terraform_data" "removed" {}\nmodule "m" { source = "./m" }\n')
    either.write('resource "terraform_data" "inner" {}\n', "infra/db/m/main.tf")
    either.applied()
    before = either.resources()
    state = json.loads(either.state.read_text())
    next(each for each in state["resources"] if each["name"] == "tainted")["instances"][0]["status"] = "tainted"
    either.state.write_text(json.dumps(state))
    either.write(kept)
    either.admit(TF_CLI_ARGS_plan="-replace=terraform_data.box[0]")
    withhold(either, TF_VAR_n="2")

    either.applied()

    replaced = {name: each["attributes"] != before[name]["attributes"] for name, each in either.resources().items()}
    assert replaced == {"box": True, "tainted": True}


@pytest.mark.long
@pytest.mark.tools
def test_terragrunt_stops_for_exactly_the_variables_that_would_take_effect(tmp_path):
    names = ("default", "input", "option", "file", "env")
    module = Module(tmp_path / "unit", "tofu")
    (module.bin / "terragrunt").symlink_to(tools.tool("terragrunt"))
    module.spec = {"source": {"path": "infra/db"}, "terragrunt": True}
    for name in names:
        resource = f'resource "terraform_data" "{name}" {{ count = var.{name} }}'
        module.write(f'variable "{name}" {{ default = 0 }}\n{resource}\n', f"module/{name}.tf")
    module.write("file = 0", "infra/db/dev.tfvars")
    config = f"""
        remote_state {{
          backend  = "local"
          generate = {{ path = "backend.tf", if_exists = "overwrite" }}
          config   = {{ path = "{module.state}" }}
        }}
        terraform {{
          source = "../../module"
          extra_arguments "values" {{
            commands           = ["plan", "apply"]
            arguments          = ["-var", "option=0"]
            required_var_files = ["${{get_terragrunt_dir()}}/dev.tfvars"]
            env_vars           = {{ TF_VAR_env = "0" }}
          }}
        }}
        inputs = {{ input = 0 }}
    """
    module.write(config, "infra/db/terragrunt.hcl")
    exported = {f"TF_VAR_{name}": "1" for name in names}
    without = module.context.variables
    module.admit(**exported)
    module.applied()
    module.context.variables = without
    withhold(module, **exported)

    assert "the runner's TF_VAR_default, TF_VAR_input:" in module.apply().message
    assert module.resources().keys() == {"default", "input"}
    module.applied(default=0, input=0)
    assert not module.resources()
