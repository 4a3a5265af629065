"""A read-only identity plans, although the gcs and azurerm backends try to create a missing state during `init`."""

import pytest

from nyl.units.outcomes import Failed
from tests.clouds.roots import Root, every_backend
from tests.support.terraform.blocks import dependency, terraform
from tests.support.terraform.mirrors import packed_mirror

pytestmark = pytest.mark.long

creating_backends = pytest.mark.parametrize("backend", ["gcs", "azurerm"])
gcs = pytest.mark.parametrize("backend", ["gcs"])
NO_STATE = "the Terraform state does not exist"


@pytest.fixture(params=["terraform", "tofu"])
def root(request, tmp_path, account):
    return Root(tmp_path / "unit", request.param, account)


def failure(outcome):
    assert isinstance(outcome, Failed), outcome
    return f"{outcome.message}\n{outcome.detail}"


@every_backend
@pytest.mark.parametrize("layout", ["plain", "workspace", "terragrunt"])
def test_a_new_and_a_locked_state_are_planned_but_a_denied_read_fails(root, account, layout):
    if layout == "workspace":
        root.spec["workspace"] = "prd"
    if layout == "terragrunt":
        root.use_terragrunt()
    new = root.by("read").planned()
    assert (new.empty_workspace, account.objects()) == (root.spec.get("workspace", "default"), [])
    assert root.by("write").planned().digest == new.digest
    root.applied()
    for key in account.objects():
        if account.state(key)["resources"]:
            account.lock(key)
        else:
            account.delete(key)  # a team with workspaces may have no default state
    assert "0 to add, 1 to change" in root.by("read").planned(size=2).text
    denied = failure(root.by("list").look())
    assert "403" in denied
    assert NO_STATE not in denied


@every_backend
def test_a_reader_never_applies_to_the_scratch_state(root, account):
    assert "403" in failure(root.by("read").apply())
    assert not account.objects()


@creating_backends
def test_a_drift_check_names_the_missing_state(root):
    assert failure(root.by("read").check()).startswith(NO_STATE)


@gcs
def test_a_forgotten_workspace_is_reported_as_an_empty_state(root, account):
    root.spec["workspace"] = "prd"
    root.by("write").applied()
    account.delete("db/default.tfstate")
    del root.spec["workspace"]
    assert root.by("read").planned().empty_workspace == "default"


@gcs
def test_a_new_root_obeys_a_readonly_lock_file_and_shares_its_providers(root, tmp_path):
    root.by("read").admit(TF_CLI_CONFIG_FILE=str(packed_mirror(tmp_path / "mirror") / "rc"))
    root.planned()  # after its first use, each `init` gets a private copy of the cache
    root.write('resource "random_pet" "name" {}\n', "infra/db/name.tf")
    assert "2 to add" in root.planned().text
    assert "hashicorp/random" in root.warnings
    assert list(root.context.cache.glob("terraform/plugins/*/hashicorp/random"))
    root.spec["lockfile"] = "readonly"
    assert "read-only" in failure(root.look())


@pytest.mark.parametrize("backend", ["azurerm"])
def test_without_entra_authentication_the_backend_needs_the_accounts_keys(root):
    root.by("read").admit(ARM_USE_AZUREAD="false")
    assert "AuthorizationFailed" in failure(root.look())


@gcs
@pytest.mark.parametrize(("hook", "command"), [("after_hook", "init"), ("before_hook", "plan")])
def test_terragrunt_needs_a_state_if_a_hook_could_select_a_workspace(root, hook, command):
    root.use_terragrunt(terraform(hook, f'commands = ["{command}"]', 'execute = ["true"]'))
    assert failure(root.by("read").look()).startswith(NO_STATE)
    root.by("write").planned()
    assert root.by("read").planned().empty_workspace == "default"


@gcs
def test_a_terragrunt_dependency_without_a_state_is_not_mistaken_for_the_unit(root):
    root.use_terragrunt(dependency() + "inputs = { id = dependency.net.outputs.id }\n")
    root.configure("net")
    root.write(root.block, "infra/net/main.tf")
    error = failure(root.by("read").look())
    assert "net/default.tflock" in error
    assert NO_STATE not in error
