"""Workspaces and generated backend blocks."""

import json
from pathlib import Path

import pytest

from nyl.units.outcomes import Failed, Removed, Succeeded, Verified
from tests.units.terraform.modules import LOCAL, SIZED, Module, run, waits

pytestmark = pytest.mark.tools

NAMED = 'resource "terraform_data" "box" {\n  input = terraform.workspace\n}\n'


def use_workspace(module: Module, name: str) -> Path:
    module.spec |= {"workspace": name, "backend": {"workspace_dir": str(module.state.parent)}}
    return module.state.parent / name / "terraform.tfstate"


def test_only_an_apply_creates_the_workspace(either: Module) -> None:
    either.write(NAMED)
    either.spec["backendType"] = "local"
    state = use_workspace(either, "dev")
    planned = either.planned()
    assert '"dev"' in planned.text
    assert either.check() == Verified(True, "create terraform_data.box")
    assert waits(either.apply("sha256:" + "0" * 64)).digest == planned.digest
    assert either.destroy() == Removed()
    assert not state.parent.exists()
    assert isinstance(either.apply(planned.digest), Succeeded)
    assert json.loads(state.read_text())["resources"]


def test_a_teardown_uses_the_units_workspace_despite_tf_workspace(either: Module) -> None:
    either.write(LOCAL + NAMED)
    either.admit(TF_WORKSPACE="prod")
    states = []
    for name in ("prod", "dev"):
        states.append(use_workspace(either, name))
        either.applied()
    assert either.destroy() == Removed()
    assert [len(json.loads(each.read_text())["resources"]) for each in states] == [1, 0]


def test_an_import_into_a_new_workspace_reaches_the_backend(module: Module) -> None:
    module.write(LOCAL + NAMED)
    state = use_workspace(module, "dev")
    assert run(module, "import", "terraform_data.box", "imported-id")[0] == 0
    assert "imported-id" in state.read_text()


def test_a_committed_data_directory_does_not_select_a_workspace(module: Module) -> None:
    module.write("other", "infra/db/.terraform/environment")
    module.applied(size=1)
    assert "box" in module.resources()


def test_backend_type_never_replaces_the_modules_backend(either: Module) -> None:
    either.write(LOCAL + SIZED)
    either.spec["backendType"] = "local"
    failed = either.apply(size=1)
    assert isinstance(failed, Failed)
    assert "remove spec.backendType" in failed.message
