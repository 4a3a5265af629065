"""The plan of a new unit reports an empty Terraform state, which may be the wrong one."""

import pytest

from nyl.units.driver import ReceiptFacts
from tests.support.terraform.blocks import ENCRYPTED, terraform
from tests.units.terraform.modules import SIZED, Module
from tests.units.terraform.terragrunt_units import Terragrunt

pytestmark = pytest.mark.tools

ADDITION = ('resource "terraform_data" "new" {}\n', "infra/db/new.tf")


def test_a_wrong_path_or_workspace_is_reported_but_an_addition_is_not(module):
    module.applied(size=1)
    module.write(*ADDITION)
    assert not module.planned().empty_workspace
    module.spec["backend"] = {"path": f"{module.state}.wrong", "workspace_dir": str(module.state.parent)}
    assert module.planned().empty_workspace == "default"
    module.spec["workspace"] = "prd"
    assert module.planned().empty_workspace == "prd"


def test_a_preview_is_not_reported(module):
    module.context.is_preview = True
    assert not module.planned(size=1).empty_workspace


def test_a_unit_with_a_receipt_is_not_reported(module):
    module.spec["variables"] = {"size": 1}
    assert not module.plan(module.driver, module.unit, ReceiptFacts(secret_variables=())).empty_workspace


def test_a_plan_that_imports_is_reported_only_if_it_also_creates(module):
    module.write('import {\n to = terraform_data.box\n id = "a"\n}\n', "infra/db/import.tf")
    assert not module.planned(size=1).empty_workspace
    module.write(*ADDITION)
    assert module.planned().empty_workspace == "default"


@pytest.mark.long
def test_an_encrypted_state_with_resources_is_not_empty(tmp_path):
    tofu = Module(tmp_path / "unit", "tofu")
    tofu.write(ENCRYPTED + SIZED)
    tofu.spec |= {"backend": {}, "workspace": "dev"}
    tofu.applied(size=1, states=str(tmp_path / "states"), passphrase="correct-horse-battery")
    tofu.write(*ADDITION)
    assert not tofu.planned().empty_workspace
    tofu.spec["workspace"] = "prd"
    assert tofu.planned().empty_workspace == "prd"


@pytest.mark.long
def test_terragrunt_reports_the_workspace_that_a_hook_selects(tmp_path):
    unit = Terragrunt(tmp_path / "unit")
    inputs = "inputs = { size = 1 }\n"
    unit.configure(inputs)
    assert unit.planned().empty_workspace == "default"
    unit.applied()
    unit.write(*ADDITION)
    assert not unit.planned().empty_workspace
    select = 'execute = ["tofu", "workspace", "select", "-or-create", "prd"]'
    unit.configure(inputs + terraform("before_hook", 'commands = ["plan", "apply"]', select))
    assert unit.planned().empty_workspace == "prd"
