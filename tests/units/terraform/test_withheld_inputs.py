"""A plan never has a default in place of a `TF_VAR_` value that the unit does not receive."""

import json
import subprocess

import pytest

from nyl.units.outcomes import FailureCategory, Removed
from nyl.units.terraform.analysis.configuration import parse_module
from nyl.units.terraform.withheld_inputs import is_planned
from tests.support import tools
from tests.units.terraform.modules import LOCAL, Module

COUNTED = 'variable "n" { default = 1 }\nresource "terraform_data" "box" { count = var.n }\n'
OPTIONAL = "object({ a = string, b = optional(number, 2), c = optional(string) })"
VALUES = [  # the type, the default, the runner's text, and whether they are equal
    (None, "small", "small", True),
    (None, "small", "large", False),
    (None, "small", "", False),
    (None, None, "null", False),
    (None, 1, "1", True),
    (None, 1, "true", False),
    (None, ["a"], '[ "a" ]', False),
    ("string", "1.5", "1.50", False),
    ("number", 1.5, "1.50", True),
    ("number", 100, "1e2", True),
    ("number", 1, "10", False),
    ("bool", True, "true", True),
    ("bool", True, "1", True),
    ("bool", True, "false", False),
    ("list(string)", ["a", "b"], '["a", "b",]', True),
    ("list(string)", ["a", "b"], '["b", "a"]', False),
    ("list(string)", None, "null", True),
    ("set(string)", ["a", "b"], '["b", "a", "b"]', True),
    ("set(string)", ["a", "b"], '["a"]', False),
    ("map(string)", {"a": "1", "b": "true"}, "{ b = true, a = 1 }", True),
    ("map(string)", {"a": "x", "b": "y"}, '{ a = "x" }', False),
    ("any", {"a": ["x"], "b": 2}, '{ a = ["x"], b = 2 }', True),
    ("any", {"a": 1}, "{ a = true }", False),
    (OPTIONAL, {"a": "x", "b": 2, "c": None}, '{ a = "x" }', True),
    (OPTIONAL, {"a": "x", "b": 3, "c": None}, '{ a = "x" }', False),
]


def withhold(module, **variables):
    module.context.runner_variables = variables
    module.context.withheld = frozenset(variables)


def declaration(name, constraint, default):
    typed = f"type = {constraint}\n" if constraint else ""
    return f'variable "{name}" {{\n{typed}default = {json.dumps(default)}\n}}\n'


def planned(text, default, files, environ):
    return is_planned("n", text, parse_module(files, "tofu"), {"variables": {"n": {"value": default}}}, environ)


@pytest.mark.parametrize(
    ("constraint", "default", "text", "is_equal"),
    [*VALUES, ("list(string)", [], '["\udcff', False), ("number", 1, "one", False)],
)
def test_values_are_compared_in_the_type_of_their_variable(constraint, default, text, is_equal):
    assert planned(text, default, {"main.tf": declaration("n", constraint, default).encode()}, {}) == is_equal


def test_a_json_module_has_its_types_in_strings():
    assert planned('["b", "a"]', ["a", "b"], {"main.tf.json": b'{"variable": {"n": {"type": "set(string)"}}}'}, {})


def test_a_terragrunt_input_counts_although_the_plan_has_the_default_of_an_ephemeral_variable():
    assert not planned("default", "default", {}, {"TF_VAR_n": "input"})
    assert planned("input", "default", {}, {"TF_VAR_n": "input"})


@pytest.mark.tools
def test_a_plan_stops_for_exactly_the_values_with_which_the_tool_deploys_something_else(either):
    cases = {f"v{number:02}": case for number, case in enumerate(VALUES)}
    text = "".join(declaration(name, *case[:2]) for name, case in cases.items())
    text += "".join(
        f'output "{name}" {{ value = try(tostring(var.{name}), jsonencode(var.{name})) }}\n' for name in cases
    )
    folder = either.write(text, "direct/main.tf").parent
    exported = {f"TF_VAR_{name}": case[2] for name, case in cases.items()}

    def deployed(variables):
        environ = tools.TERRAFORM_ENVIRONMENT | variables
        subprocess.run(
            [either.real, "apply", "-auto-approve"], cwd=folder, env=environ, check=True, capture_output=True
        )
        return json.loads((folder / "terraform.tfstate").read_text())["outputs"]

    defaults, own = deployed({}), deployed(exported)
    either.write(LOCAL + text)
    withhold(either, **exported)

    message = either.look().message

    differing = {name for name in cases if defaults.get(name) != own.get(name)}
    assert {name for name in cases if f"TF_VAR_{name}" in message} == differing


@pytest.mark.tools
def test_a_creation_stops_and_the_message_has_no_value(either):
    module = 'variable "tier" {\nsensitive = true\ndefault = "small"\n}\n'
    either.write(LOCAL + module + 'resource "terraform_data" "box" { input = var.tier }\n')
    withhold(either, TF_VAR_tier="large")

    stopped = either.apply()

    assert (stopped.category, stopped.started) == (FailureCategory.VARIABLES, False)
    assert not either.state.exists()
    assert "large" not in stopped.message + either.warnings


@pytest.mark.tools
def test_a_deployed_unit_stops_only_at_a_change_and_can_be_verified_and_torn_down(module):
    module.write(LOCAL + COUNTED)
    module.applied()
    withhold(module, TF_VAR_n="2")
    module.applied()
    assert not module.check().drifted
    module.write('resource "terraform_data" "new" {}\n', "infra/db/new.tf")

    assert module.apply().category is FailureCategory.VARIABLES
    assert module.destroy() == Removed()


@pytest.mark.tools
def test_variables_that_would_have_no_effect_do_not_stop_a_plan(module):
    names = ("listed", "automatic", "option", "secret")
    module.write(LOCAL + COUNTED + "".join(f'variable "{name}" {{ default = "a" }}\n' for name in names))
    module.write('listed = "b"', "dev.tfvars")
    module.write('{"automatic": "b"}', "infra/db/a.auto.tfvars.json")
    module.spec["varFiles"] = ["dev.tfvars"]
    module.admit(TF_CLI_ARGS_plan="-var option=b")
    unavailable = {"TF_VAR_secret": "", "NYL_WITHHELD_VARIABLES": "TF_VAR_secret"}
    withhold(module, **{f"TF_VAR_{name}": "7" for name in (*names, "n", "undeclared")} | unavailable)

    assert module.planned(n=1).resources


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

    assert "the runner's TF_VAR_default, TF_VAR_input, so" in module.apply().message
    assert module.resources().keys() == {"default", "input"}
    withhold(module, TF_VAR_default="0", TF_VAR_input="0")
    module.applied()
    assert not module.resources()
