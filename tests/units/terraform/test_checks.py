"""Failed `check` blocks in a verification."""

from pathlib import Path

import pytest

from nyl.units.outcomes import Verified
from tests.units.terraform.modules import Module

pytestmark = pytest.mark.tools

CHILD = """
variable "status" {}
check "site" {
  assert {
    condition     = var.status == "up"
    error_message = "It is ${var.status}."
  }
}
"""
SCOPED = """
check "peer" {
  data "terraform_remote_state" "peer" {
    backend = "local"
    config  = { path = "missing.tfstate" }
  }
  assert {
    condition     = data.terraform_remote_state.peer.outputs.up
    error_message = "It is down."
  }
}
"""


def test_failed_checks_are_reported_with_masked_messages_and_are_not_drift(either: Module, tmp_path: Path) -> None:
    status = tmp_path / "status"
    status.write_text("up")
    either.write(CHILD, "infra/site/main.tf")
    either.write(f'module "m" {{\n count = 1\n source = "../site"\n status = file("{status}")\n}}\n', "infra/db/m.tf")
    either.applied(size=1)
    assert either.check() == Verified(False)

    either.context.mask("s3cret-value")
    status.write_text("down at s3cret-value")
    assert either.check() == Verified(False, failed_checks={"module.m[0].check.site": ("It is down at ***.",)})

    either.write(SCOPED, "infra/db/peer.tf")
    either.spec["variables"] = {"size": 2}
    drifted = either.check()
    assert isinstance(drifted, Verified)
    assert drifted.detail == "update terraform_data.box, update output size"
    assert drifted.failed_checks.keys() == {"check.peer", "module.m[0].check.site"}
    assert "Unable to find remote state" in drifted.failed_checks["check.peer"][0]


def test_other_warnings_and_errors_of_a_checks_data_source_are_not_drift(either: Module) -> None:
    either.write(SCOPED, "infra/db/peer.tf")
    either.applied(size=1, undeclared=1)
    verified = either.check()
    assert "Warning: Value for undeclared variable" in either.text
    assert isinstance(verified, Verified)
    assert (verified.drifted, list(verified.failed_checks)) == (False, ["check.peer"])
