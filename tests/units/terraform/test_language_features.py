"""Language features behave as they do when the tool runs in a normal clone."""

import shutil
from pathlib import Path

import pytest

from nyl.project.units import OutputDeclaration
from nyl.units.driver import ReceiptFacts
from nyl.units.outcomes import Failed, Removed, Verified
from tests.support import tools
from tests.support.terraform.blocks import ENCRYPTED
from tests.units.terraform.modules import LOCAL, SHOWN, SIZED, Module, run

pytestmark = pytest.mark.tools

CHECK = """
check "source" {
  data "local_file" "main" { filename = "main.tf" }
  assert {
    condition     = data.local_file.main.content != ""
    error_message = "Empty."
  }
}
"""


def test_a_downloaded_module_has_the_default_relative_path(either: Module, tmp_path: Path) -> None:
    source = either.write('output "path" { value = path.module }\n', "published/main.tf").parent
    archive = shutil.make_archive(str(tmp_path / "published"), "zip", source)
    either.write(LOCAL + f'module "m" {{ source = "file://{archive}" }}\noutput "path" {{ value = module.m.path }}\n')
    either.declare(path="string")
    assert either.applied() == {"path": ".terraform/modules/m"}


def test_a_variable_can_select_a_module_source(either: Module) -> None:
    const = "const = true" if either.driver.program == "terraform" else ""
    either.write('resource "terraform_data" "two" {}\n', "infra/db/v2/main.tf")
    either.write(f'variable "v" {{ {const} }}\nmodule "m" {{ source = "./${{var.v}}" }}\n', "infra/db/call.tf")
    either.spec |= {"workspace": "dev", "backend": {"workspace_dir": str(either.state.parent)}}
    either.declare(size="integer")
    assert "module.m.terraform_data.two" in either.planned(v="v2", size=1).text
    assert either.applied() == either.applied() == {"size": 1}
    assert [run(either, "state", each)[0] for each in ("pull", "list")] == [0, 0]


@pytest.mark.long
def test_variables_configure_the_backend_and_encryption(tmp_path: Path) -> None:
    tofu = Module(tmp_path / "unit", "tofu")
    tofu.write(ENCRYPTED + SIZED + SHOWN)
    tofu.write('passphrase = "correct-horse-battery"\n', "key.tfvars")
    tofu.spec |= {"backend": {}, "varFiles": ["key.tfvars"], "workspace": "dev"}
    tofu.declare(size="integer")
    assert tofu.applied(size=1, states=str(tmp_path / "states")) == tofu.applied() == {"size": 1}
    assert "encrypted_data" in (tmp_path / "states/dev/terraform.tfstate").read_text()
    assert run(tofu, "state", "list") == (0, "terraform_data.box\n")
    assert tofu.verify(tofu.driver, tofu.unit, ReceiptFacts({"size": 1})) == Verified(False)
    assert tofu.destroy() == Removed()


@pytest.mark.parametrize("block", ['ephemeral "random_password" "p" { length = 8 }\n', CHECK], ids=["open", "read"])
def test_ephemeral_resources_and_checks_are_not_drift(either: Module, block: str) -> None:
    tools.providers()
    either.write(LOCAL + SIZED + block)
    either.applied(size=1)
    assert either.check() == Verified(False)


def test_destructions_exclude_resources_that_are_only_removed_from_the_state(either: Module) -> None:
    either.write(LOCAL + "".join(f'resource "terraform_data" "{each}" {{}}\n' for each in "abc"))
    either.applied()
    kept = "removed {\n  from = terraform_data.a\n  lifecycle { destroy = false }\n}\n"
    either.write(LOCAL + kept + 'resource "terraform_data" "b" { triggers_replace = 1 }\n')
    assert either.planned().destructions == ("terraform_data.b must be replaced", "terraform_data.c will be destroyed")


def test_a_null_output_must_be_declared_nullable(either: Module) -> None:
    either.write(LOCAL + SIZED + 'output "off" { value = null }\n')
    either.outputs["off"] = OutputDeclaration("string", nullable=True)
    assert either.applied(size=1) == {"off": None}
    either.declare(off="string")
    failed = either.apply()
    assert isinstance(failed, Failed)
    assert "nullable" in failed.message


@pytest.mark.parametrize("default", ["default = 1", ""])
def test_a_withheld_tf_var_of_a_module_variable_gets_a_warning(module: Module, default: str) -> None:
    module.write(LOCAL + SIZED + f'variable "n" {{ {default} }}\n')
    module.context.withheld = frozenset({"TF_VAR_n", "TF_VAR_size", "TF_VAR_unrelated"})
    module.look(size=1)
    assert module.warnings == "The environment variable TF_VAR_n is set, but is not passed to terraform."
