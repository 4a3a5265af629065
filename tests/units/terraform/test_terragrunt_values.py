"""nyl deploys the same values as `terragrunt apply`, or stops before the apply."""

import json
import shutil
import subprocess
from pathlib import Path
from typing import Any
from unittest.mock import patch

import pytest

from nyl.units.outcomes import Removed
from nyl.units.terraform.terragrunt import session
from tests.support import tools
from tests.support.terraform.blocks import ONLY_PLANS, USES_ID, dependency, terraform
from tests.units.terraform.modules import LOCAL, SIZED
from tests.units.terraform.terragrunt_units import Terragrunt

pytestmark = pytest.mark.tools

COMMAND = "get_terraform_command()"
SIZE = f'{COMMAND} == "plan" ? "tiny" : "large"'
NEED_VARS = "commands = get_terraform_commands_that_need_vars()"
LARGE = 'inputs = { size = "large" }\n'
TRIES_ID = 'inputs = { size = try(dependency.net.outputs.id, "none") }\n'
DEEP = 'include {\n path = "../common.hcl"\n merge_strategy = "deep"\n}\n'


@pytest.fixture
def module(tmp_path: Path) -> Terragrunt:
    unit = Terragrunt(tmp_path / "unit")
    unit.write(LOCAL + SIZED + 'variable "time" { default = "" }\n')
    unit.write('size = "tiny"', "infra/tiny.tfvars")
    unit.write('size = "large"', "infra/large.tfvars")
    return unit


def deployed(module: Terragrunt) -> Any:
    return module.resources()["box"]["attributes"]["input"]["value"]


def by_nyl(module: Terragrunt) -> Any:
    module.applied()
    return deployed(module)


def by_terragrunt(module: Terragrunt) -> Any:
    """Run `terragrunt apply` in a copy of the checkout, and delete its state afterwards."""
    copy = module.checkout.with_name("manual")
    shutil.copytree(module.checkout, copy)
    argv = [str(tools.tool("terragrunt")), "apply", "--non-interactive", "-auto-approve"]
    subprocess.run(argv, cwd=copy / "infra/db", env=module.context.variables, check=True)
    value = deployed(module)
    shutil.rmtree(module.state.parent)
    return value


def generate(contents: str, *lines: str, path: str = "size_override.tf") -> str:
    settings = "\n".join([f'path = "{path}"', 'if_exists = "overwrite"', *lines])
    return f'generate "a" {{\n{settings}\ncontents = <<END\n{contents}\nEND\n}}\n'


def box(value: str) -> str:
    return f'resource "terraform_data" "box" {{ input = "{value}" }}'


def extra(*lines: str) -> str:
    return terraform("extra_arguments", NEED_VARS, *lines)


def cases(**texts: Any) -> list[Any]:
    """Return parameters by name. All but the first are `long`."""
    rows = [(name, row if isinstance(row, tuple) else (row,)) for name, row in texts.items()]
    return [pytest.param(*row, id=name, marks=[pytest.mark.long] if n else []) for n, (name, row) in enumerate(rows)]


@pytest.mark.parametrize(
    ("text", "subject"),
    cases(
        input=(f"inputs = {{ size = {SIZE} }}", "the variable `size`"),
        environment=(extra(f"env_vars = {{ TF_VAR_size = {SIZE} }}"), "the variable `size`"),
        option=(
            extra(f'arguments = ["-var", contains(["plan"], {COMMAND}) ? "size=tiny" : "size=large"]'),
            "the variable `size`",
        ),
        var_file=(
            extra(f'required_var_files = ["${{get_terragrunt_dir()}}/../${{{SIZE}}}.tfvars"]'),
            "the variable file large.tfvars",
        ),
        generated=(LARGE + generate(box(f"${{{SIZE}}}")), "the file size_override.tf"),
        generated_for_plans=(
            LARGE + generate(box("tiny"), f'disable = {COMMAND} != "plan"'),
            "the file size_override.tf",
        ),
    ),
)
def test_a_value_for_plans_is_not_deployed(module: Terragrunt, text: str, subject: str) -> None:
    module.configure(text)
    assert by_terragrunt(module) == "large"
    message = module.failure()
    assert f"changes {subject}," in message
    assert "(infra/db/terragrunt.hcl:" in message


@pytest.mark.parametrize(
    "text",
    cases(
        inputs=f'inputs = {{ size = {COMMAND} == "destroy" ? "" : "large", time = uuid(), undeclared = {SIZE} }}',
        login=LARGE
        + f'terraform {{\nextra_arguments "a" {{\ncommands = [{COMMAND}]\nenv_vars = {{ AWS_PROFILE = {SIZE} }}\n}}\n'
        + f'before_hook "a" {{\ncommands = ["plan", "apply"]\nexecute = ["echo", {COMMAND}]\n}}\n}}',
        options=extra(
            f'arguments = concat(["-var=time=${{uuid()}}"], {COMMAND} == "plan" ? ["-lock=false"] : [],',
            f'{COMMAND} == "destroy" ? [] : ["-var", "size=large"])',
        ),
        overridden=f"inputs = {{ size = {SIZE} }}\n"
        + extra('required_var_files = ["${get_terragrunt_dir()}/../large.tfvars"]'),
        skipped_for_init=dependency(f'skip_outputs = {COMMAND} == "init"', ONLY_PLANS) + USES_ID,
    ),
)
def test_reading_the_command_does_not_stop_equal_values(module: Terragrunt, text: str) -> None:
    module.apply_network()
    module.configure(text)
    assert by_terragrunt(module) == by_nyl(module)


@pytest.mark.long
def test_a_generated_login_may_differ_for_plans(module: Terragrunt) -> None:
    # The module does not use the provider, so the tool neither validates nor configures it.
    provider = f'provider "terraform" {{\n alias = "a"\n assume_role {{\n role_arn = "${{{SIZE}}}"\n }}\n}}'
    module.configure(LARGE + generate(provider, path="provider.tf"))
    assert by_terragrunt(module) == by_nyl(module)


@pytest.mark.long
def test_an_ephemeral_variable_gets_its_value_for_apply(module: Terragrunt, tmp_path: Path) -> None:
    provisioner = f'provisioner "local-exec" {{ command = "echo ${{var.role}} > {tmp_path}/role" }}'
    module.write(f'{LOCAL}variable "role" {{ ephemeral = true }}\nresource "terraform_data" "a" {{\n{provisioner}\n}}')
    module.configure(f"inputs = {{ role = {SIZE} }}")
    module.applied()
    assert (tmp_path / "role").read_text() == "large\n"


@pytest.mark.long
def test_a_variable_file_may_be_for_plans_alone(module: Terragrunt) -> None:
    module.configure(
        extra(f'arguments = {COMMAND} == "plan" ? ["-var-file=${{get_terragrunt_dir()}}/../tiny.tfvars"] : []')
    )
    assert by_nyl(module) == "tiny"


@pytest.mark.long
def test_an_overridden_input_and_a_teardown_are_not_stopped(module: Terragrunt) -> None:
    module.configure(f"inputs = {{ size = {SIZE} }}")
    module.applied(size="medium")
    assert deployed(module) == "medium"
    del module.spec["variables"]
    module.configure(f"inputs = {{ size = {SIZE} }}\n" + generate(box(f"${{{SIZE}}}")))
    assert isinstance(module.destroy(), Removed)


def optional(enabled: bool, *, is_shared: bool, module: Terragrunt) -> str:
    """Return a dependency whose `enabled` only Terragrunt can evaluate. If shared, its mocks are in an include."""
    condition = f'enabled = length("a") == {int(enabled)}'
    if not is_shared:
        return dependency(condition)
    module.write(dependency(), "infra/common.hcl")
    return f'{DEEP}dependency "net" {{\nconfig_path = "../net"\n{condition}\n}}\n'


@pytest.mark.parametrize("text", cases(fallback=TRIES_ID, reference=USES_ID))
def test_a_disabled_dependency_keeps_its_values(module: Terragrunt, text: str) -> None:
    module.configure(dependency("enabled = false", ONLY_PLANS) + text)
    assert by_terragrunt(module) == by_nyl(module) == "mock"


@pytest.mark.long
@pytest.mark.parametrize("is_shared", [False, True])
def test_terragrunt_decides_whether_a_dependency_is_disabled(module: Terragrunt, is_shared: bool) -> None:
    module.configure(optional(False, is_shared=is_shared, module=module) + TRIES_ID)
    assert by_terragrunt(module) == by_nyl(module) == "mock"
    module.configure(optional(True, is_shared=is_shared, module=module) + TRIES_ID)
    assert by_nyl(module) == "none"


@pytest.mark.long
@pytest.mark.parametrize("enabled", ["false", 'length("a") == 0'])
def test_a_unit_can_disable_the_dependency_of_an_exposed_include(module: Terragrunt, enabled: str) -> None:
    module.write(dependency() + TRIES_ID, "infra/common.hcl")
    include = 'include "common" {\npath = "../common.hcl"\nmerge_strategy = "deep"\nexpose = true\n}\n'
    module.configure(include + f'dependency "net" {{\nconfig_path = "../net"\nenabled = {enabled}\n}}\n')
    assert by_terragrunt(module) == by_nyl(module) == "mock"


@pytest.mark.long
@pytest.mark.parametrize(
    ("is_exposed", "is_wanted", "expected"), [(True, True, "none"), (False, True, "none"), (False, False, "mock")]
)
def test_a_plan_decides_whether_a_dependency_is_disabled(
    module: Terragrunt, is_exposed: bool, is_wanted: bool, expected: str
) -> None:
    module.write(dependency() + TRIES_ID, "infra/common.hcl")
    include = (
        f'include "a" {{\npath = "../common.hcl"\nmerge_strategy = "deep"\nexpose = {json.dumps(is_exposed)}\n}}\n'
    )
    enabled = f'length("a") == {int(is_wanted)} && !contains(["init", "render"], {COMMAND})'
    module.configure(include + f'dependency "net" {{\nconfig_path = "../net"\nenabled = {enabled}\n}}\n')
    assert by_nyl(module) == expected


@pytest.mark.long
def test_a_rollback_restores_a_value_for_plans(module: Terragrunt) -> None:
    module.configure(f"inputs = {{ size = {SIZE} }}\n" + generate(box(f"${{{SIZE}}}")))
    with patch.object(session, "is_rollback", return_value=True):
        assert by_nyl(module) == "tiny"


@pytest.mark.long
def test_a_dependency_that_only_plans_disable_gives_no_mocks(module: Terragrunt) -> None:
    module.apply_network()
    module.configure(dependency(f'enabled = {COMMAND} == "apply"') + TRIES_ID)
    assert by_terragrunt(module) == "real"
    assert "changes the variable `size`" in module.failure()


@pytest.mark.long
def test_a_disabled_dependency_in_a_json_file_keeps_its_values(module: Terragrunt) -> None:
    block = {"config_path": "../net", "enabled": False, "mock_outputs": {"id": "mock"}}
    state = {"backend": "local", "config": {"path": str(module.state)}}
    inputs = {"size": '${try(dependency.net.outputs.id, "none")}'}
    document = {"remote_state": state, "dependency": {"net": block}, "inputs": inputs}
    module.write(json.dumps(document), "infra/db/terragrunt.hcl.json")
    assert by_terragrunt(module) == by_nyl(module) == "mock"


@pytest.mark.long
def test_the_mocks_of_an_autoinclude_are_not_deployed(module: Terragrunt) -> None:
    module.admit(TG_EXPERIMENT="stack-dependencies")  # Terragrunt 1.1 needs no experiment
    module.configure(LARGE)
    module.write(dependency() + USES_ID, "infra/db/terragrunt.autoinclude.hcl")
    assert "nyl never applies mocks" in module.failure()
    module.apply_network()
    assert by_terragrunt(module) == by_nyl(module) == "real"


@pytest.mark.long
@pytest.mark.parametrize("experiment", ["", "stack-dependencies"])
def test_a_dependency_that_only_an_autoinclude_enables_has_terragrunts_values(
    module: Terragrunt, experiment: str
) -> None:
    if experiment:
        module.admit(TG_EXPERIMENT=experiment)
    module.configure(dependency("enabled = false") + TRIES_ID)
    module.write(dependency("enabled = true"), "infra/db/terragrunt.autoinclude.hcl")
    module.apply_network()
    assert by_terragrunt(module) == by_nyl(module) != "none"
