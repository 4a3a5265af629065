"""With a remote backend, the state and the text of a plan are taken from what `plan` produced."""

import dataclasses
import json
import shutil
from collections.abc import Iterator, Mapping

import pytest

from nyl.core.masking import Masker
from nyl.units.outcomes import Failed, FailureCategory
from nyl.units.terraform.driver import OpenTofuDriver
from nyl.units.terraform.error import TerraformError
from nyl.units.terraform.initialization import prepare_and_keep
from nyl.units.terraform.ownership import read_state
from nyl.units.terraform.plans import make_plan
from tests.support import tools
from tests.support.servers.state_server import StateServer, state_server
from tests.support.terraform.blocks import ENCRYPTION, HTTP
from tests.units.terraform.modules import SHOWN, SIZED, Module, commands

pytestmark = pytest.mark.tools

WARNS = 'check "size" {\n  assert {\n    condition = var.size == 0\n    error_message = "Too large."\n  }\n}\n'


@pytest.fixture
def server() -> Iterator[StateServer]:
    with state_server() as found:
        yield found


@pytest.fixture
def remote(either: Module, server: StateServer) -> Module:
    either.write(HTTP + SIZED + SHOWN)
    either.spec |= {"backend": server.backend("db"), "variables": {"size": 1}}
    return either


def record_claims(module: Module) -> list[str]:
    claims: list[str] = []
    module.context.check_claims = lambda found: claims.extend(found.values())
    return claims


def stored(server: StateServer) -> str:
    return "lineage {lineage}, serial {serial}".format_map(json.loads(server.states["/db"]))


def test_a_plan_and_an_update_take_three_commands_and_claim_the_stored_serial(
    remote: Module, server: StateServer
) -> None:
    claims = record_claims(remote)
    assert commands(remote.applied) == ["init", "plan", "apply", "state"]
    first = stored(server)
    assert commands(remote.check) == ["init", "plan"]
    assert commands(lambda: remote.planned(size=2)) == ["init", "plan", "show"]
    assert commands(remote.applied) == ["init", "plan", "apply"]
    assert claims == ["", first, first, first, stored(server)]
    assert first != stored(server)
    assert remote.apply().versions == {remote.driver.program: remote.version}


OUTPUTS = """
output "absent" { value = null }
output "nested" { value = { ratio = 0.1, zones = toset(["b", "a"]), none = null } }
output "password" {
  value     = "canary-${var.size}"
  sensitive = true
}
check "password" {
  assert {
    condition     = var.size == 0
    error_message = "Rejected canary-${var.size}."
  }
}
"""


@pytest.mark.parametrize("terragrunt", [False, pytest.param(True, marks=pytest.mark.long)])
def test_an_empty_plan_starts_no_show_and_has_the_same_result(remote: Module, terragrunt: bool) -> None:
    remote.write(HTTP + SIZED + SHOWN + OUTPUTS)
    if terragrunt:
        (remote.bin / "terragrunt").symlink_to(tools.tool("terragrunt"))
        address = remote.spec.pop("backend")["address"]
        remote.admit(TF_HTTP_ADDRESS=address)
        remote.write("", "infra/db/terragrunt.hcl")
        remote.spec["terragrunt"] = True
    remote.applied()
    remote.declare(absent="string", nested="object", size="integer")
    remote.context.masker = Masker()
    plans = []

    assert "show" not in commands(lambda: plans.append(remote.planned()))
    remote.tool('#!/bin/sh\nexec "$REAL" "$@"\n')
    assert "show" in commands(lambda: plans.append(remote.planned()))

    direct, wrapped = map(dataclasses.asdict, plans)
    assert direct == wrapped
    assert direct["outputs"] == {"absent": None, "nested": {"ratio": 0.1, "zones": ["a", "b"], "none": None}, "size": 1}
    assert "Rejected ***." in direct["warnings"][0]


@pytest.mark.long
def test_an_empty_plan_claims_the_state_and_an_edited_output_is_a_change(remote: Module, server: StateServer) -> None:
    remote.applied()
    claims = record_claims(remote)
    assert remote.planned().same_outputs_as == stored(server)
    assert claims == [stored(server)]

    remote.write(HTTP + SIZED + 'output "size" { value = 2 }\n')
    remote.declare(size="integer")
    edited = remote.planned()
    assert (edited.outputs, edited.same_outputs_as) == ({"size": 2}, "")


def test_an_apply_that_restores_the_stored_values_does_not_raise_the_claimed_serial(
    remote: Module, server: StateServer
) -> None:
    tools.providers()
    file, claims = remote.bin / "file", record_claims(remote)
    remote.write(f'{HTTP}resource "local_file" "file" {{\n  filename = "{file}"\n  content = "text"\n}}\n')
    remote.applied()
    file.unlink()
    remote.applied()
    assert (file.exists(), claims[-1]) == (True, stored(server))


@pytest.mark.long
@pytest.mark.parametrize("program", ["terraform", "encrypted tofu"])
def test_a_refused_claim_stops_the_apply(module: Module, server: StateServer, program: str) -> None:
    module.write(HTTP + SIZED)
    module.spec["backend"] = server.backend("db")
    if program != "terraform":
        (module.bin / "tofu").symlink_to(tools.tofu())
        module.driver = OpenTofuDriver()
        module.admit(TF_ENCRYPTION=ENCRYPTION)
    module.applied(size=1)
    before = server.states["/db"]

    def refuse(claims: Mapping[str, str]) -> Failed:
        return Failed(FailureCategory.OWNERSHIP, True, *claims.values())

    module.context.check_claims = refuse
    assert module.apply(size=2) == refuse({"state": stored(server)})
    assert server.states["/db"] == before
    assert "will be updated" not in module.text


def test_sensitive_values_of_the_state_are_masked_in_progress_and_errors(remote: Module, server: StateServer) -> None:
    box = 'resource "terraform_data" "box" {\n  input = sensitive("canary-${timestamp()}")\n'
    box += "  lifecycle {\n    ignore_changes = [input]\n  }\n}\n"
    remote.write(HTTP + box)
    remote.applied()
    state = json.loads(server.states["/db"])
    attributes = state["resources"][0]["instances"][0]["attributes"]
    attributes["id"] = attributes["input"]["value"]
    server.states["/db"] = json.dumps(state).encode()
    keyed = 'data "terraform_remote_state" "keyed" {\n  for_each = toset([terraform_data.box.id])\n  backend = "http"\n'
    keyed += f'  config = {{ address = "{server.backend("db")["address"]}" }}\n}}\n'
    remote.write(HTTP + box + keyed + 'output "text" {\n  value = file(terraform_data.box.id)\n}\n')
    failed = remote.look()
    assert "terraform_data.box: Refreshing state..." in remote.text
    assert "keyed[...]: Reading..." in remote.text
    assert "***" in str(failed)
    remote.admit(TF_CLI_ARGS_plan="-json")
    assert "canary-2" not in f"{failed} {remote.look()} {remote.text}"


@pytest.mark.parametrize(("level", "shown"), [("", "set TF_LOG=error"), ("error", "Error: no answer")])
def test_an_interrupted_plan_shows_its_errors_or_how_to_get_them(
    module: Module, server: StateServer, level: str, shown: str
) -> None:
    module.write(HTTP + SIZED)
    module.spec["backend"] = server.backend("db")
    script = f'#!/bin/sh\n[ "$1" = plan ] || exec {module.real} "$@"\necho "Error: no answer" >&2\nkill -9 $$\n'
    (module.bin / "terraform").unlink()
    (module.bin / "terraform").write_text(script)
    (module.bin / "terraform").chmod(0o755)
    module.admit(TF_LOG=level)
    assert isinstance(module.look(size=1), Failed)
    assert shown in module.text


def test_the_error_of_an_unreadable_state_is_reported(remote: Module) -> None:
    remote.write(HTTP + 'resource "random_id" "id" {\n  byte_length = 1\n}\n')
    tools.providers()
    workdir = prepare_and_keep(remote.driver.program, remote.unit, remote.context)
    shutil.rmtree(workdir.data / "providers")
    with pytest.raises(TerraformError, match="state pull exited with code 1: Required plugins are not installed"):
        read_state(workdir)


def test_the_kept_text_equals_that_of_show(either: Module) -> None:
    either.write((either.checkout / "infra/db/main.tf").read_text() + WARNS)
    either.spec["variables"] = {"size": "one\n\nWarning: two\n"}
    workdir = prepare_and_keep(either.driver.program, either.unit, either.context)
    plan = make_plan(workdir)
    assert plan.warnings
    assert plan.printed == workdir.read_all("show", "-no-color", str(plan.file))


def test_an_apply_reports_whether_a_sensitive_output_changed(remote: Module, server: StateServer) -> None:
    secret = 'output "secret" {\n  value = var.size > 2\n  sensitive = true\n}\n'
    remote.write(HTTP + SIZED + secret)
    remote.spec["outputs"] = {}
    remote.applied(size=1)
    before = stored(server)
    assert remote.apply(size=2).same_outputs_as == before
    assert remote.apply(size=3).same_outputs_as == ""


def test_an_empty_apply_that_refreshes_the_state_claims_the_new_serial(remote: Module, server: StateServer) -> None:
    claims = record_claims(remote)
    other = f'backend = "http"\n  config = {{ address = "{server.backend("other")["address"]}" }}'
    remote.write(f'{HTTP}{SIZED}data "terraform_remote_state" "other" {{\n  {other}\n}}\n')
    for value in "ab":
        outputs = {"value": {"value": value, "type": "string"}}
        server.states["/other"] = json.dumps({"version": 4, "lineage": "a", "serial": 1, "outputs": outputs}).encode()
        remote.applied()
        assert claims[-1] == stored(server)
