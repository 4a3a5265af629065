"""The outputs of a remote state that no unit manages are masked, unless its backend confirms that they are public."""

import json

import pytest

from nyl.core.masking import Masker
from nyl.units.outcomes import Failed, Removed
from nyl.units.terraform.state_names import state_name
from tests.support.servers.state_server import state_server
from tests.support.terraform.blocks import ENCRYPTION, HTTP
from tests.support.terraform.remote_secrets import COPY, LOGIN, MASKED, read_block, shown
from tests.units.terraform.modules import LOCAL, Module, commands

pytestmark = pytest.mark.tools

FAILURE = "locals { text = file(local.db.password) }\n"
METHOD = "{ method = method.aes_gcm.aes }"


def foreign_state(password):
    """Another team's state. Its resource's provider is not installed."""
    login = {"host": "db.example.test", "pw": password}
    outputs = {
        "host": {"value": "db.example.test", "type": "string"},
        "password": {"value": password, "type": "string", "sensitive": True},
        "logins": {"value": [login], "type": ["list", ["map", "string"]], "sensitive": True},
    }
    provider = 'provider["registry.example.test/acme/db"]'
    resource = {"mode": "managed", "type": "db_user", "name": "a", "provider": provider}
    resources = [resource | {"instances": [{"attributes": {"id": "a"}}]}]
    return json.dumps({"version": 4, "lineage": "a", "serial": 1, "outputs": outputs, "resources": resources}).encode()


def encryption(target):
    keys = ENCRYPTION.partition("state {")[0]
    return f"terraform {{\nencryption {{{keys}{target}\n}}\n}}\n"


@pytest.fixture
def server():
    with state_server() as found:
        found.states["/dba"] = foreign_state("FAKE-dba-one")
        yield found


@pytest.fixture
def read(server):
    return read_block("http", server.backend("dba"))


@pytest.mark.parametrize("backend", ["local", pytest.param("http", marks=pytest.mark.long)])
def test_plans_drift_checks_and_teardowns_show_only_the_public_output(either, server, read, backend):
    if backend == "http":
        either.spec["backend"] = server.backend("app")
    either.write((LOCAL if backend == "local" else HTTP) + read + COPY)
    assert MASKED in shown(either, either.apply)
    server.states["/dba"] = foreign_state("FAKE-dba-two")
    for operation in (either.look, either.check):
        assert f'"{MASKED}" -> "{MASKED}"' in shown(either, operation)
    assert MASKED in shown(either, either.destroy)
    assert isinstance(either.destroy(), Removed)
    assert server.states["/dba"] == foreign_state("FAKE-dba-two")


def test_a_first_failed_plan_masks_the_password(either, read):
    either.write(LOCAL + read + COPY + FAILURE)
    text = shown(either, either.look)
    assert 'no file exists at "***"' in text
    assert MASKED in text


@pytest.mark.parametrize("is_managed", [False, True])
def test_a_failed_teardown_masks_a_password_that_changed_since_the_apply(module, server, read, is_managed):
    if is_managed:
        module.context.managed_reads = (state_name("http", server.backend("dba")),)
        module.context.sensitive_reads = ("password",)
    module.write(LOCAL + read + COPY)
    module.applied()
    server.states["/dba"] = foreign_state("FAKE-dba-two")
    module.write(LOCAL + read + COPY + FAILURE)
    assert 'no file exists at "***"' in shown(module, module.destroy)


def test_a_password_is_masked_in_the_progress_of_a_first_plan(module, read):
    keyed = 'data "terraform_remote_state" "keyed" {\nfor_each = toset([local.db.password])\nbackend = "local"\n'
    module.write(LOCAL + read + keyed + 'config = { path = "empty.tfstate" }\n}\n')
    module.write('{"version": 4}', "infra/db/empty.tfstate")
    assert "keyed[...]: Reading..." in shown(module, module.look)


def test_a_state_that_is_no_longer_read_is_masked_whole_and_not_requested(module, server, read):
    module.write(LOCAL + read + COPY)
    module.applied()
    module.write(LOCAL + 'resource "terraform_data" "app" { input = "new.example.test" }\n')
    server.requests.clear()
    assert '"host=*** pw=***" -> "new.example.test"' in shown(module, module.look)
    assert server.requests == []


def test_a_public_output_stays_readable_when_its_state_moves(module, server, read):
    module.write(LOCAL + read + COPY)
    module.applied()
    module.write(foreign_state("FAKE-dba-two").decode(), "infra/dba.tfstate")
    module.write(LOCAL + read_block("local", {"path": "../dba.tfstate"}) + COPY)
    assert f'"{MASKED}" -> "{MASKED}"' in shown(module, module.look)


def test_every_output_is_masked_if_the_backend_cannot_be_asked(module, read):
    module.write(LOCAL + read + COPY)
    module.tool('#!/bin/sh\n[ "$1" != output ] || { echo "Error: FAKE-token" >&2; exit 1; }\nexec "$REAL" "$@"\n')
    text = shown(module, module.apply)
    assert "host=*** pw=***" in text
    assert "cannot determine which outputs of data.terraform_remote_state.db are sensitive" in text
    assert text.startswith("Succeeded")


def test_every_output_of_an_encrypted_state_is_masked(tmp_path, server):
    module = Module(tmp_path / "unit", "tofu")
    module.spec["backend"] = server.backend("sealed")
    module.write(HTTP + encryption(f"state {METHOD}") + 'output "password" { value = "FAKE-dba-one" }\n')
    module.applied()
    module.spec["backend"] = {"path": str(module.state)}
    keys = encryption(f"remote_state_data_sources {{\ndefault {METHOD}\n}}")
    module.write(LOCAL + keys + read_block("http", server.backend("sealed")) + COPY.replace("local.db.host", "1"))
    assert "host=1 pw=***" in shown(module, module.look)
    assert "so all of them are masked" in module.text


def test_the_password_is_masked_in_an_encrypted_plan(tmp_path, server, read):
    module = Module(tmp_path / "unit", "tofu")
    module.write(LOCAL + encryption(f"plan {METHOD}") + read + COPY)
    assert MASKED in shown(module, module.look)
    module.tool('#!/bin/sh\n[ "$1" != show ] || exit 1\nexec "$REAL" "$@"\n')
    assert "the plan is not shown" in shown(module, module.apply)


def test_a_state_that_only_the_apply_reads_is_masked_in_the_outputs(module, server):
    read = read_block("http", server.backend("dba"), "depends_on = [terraform_data.first]")
    module.write(f'{LOCAL}{read}resource "terraform_data" "first" {{}}\noutput "login" {{ value = {LOGIN} }}\n')
    assert f'login = "{MASKED}"' in shown(module, module.apply)


def test_an_interrupted_plan_withholds_its_errors_after_it_has_read_a_state(module, read):
    module.write(LOCAL + read + FAILURE)
    module.tool('#!/bin/sh\n[ "$1" = plan ] || exec "$REAL" "$@"\n"$REAL" "$@"\nkill -9 $$\n')
    assert "errors are not shown" in shown(module, module.look)


def test_only_a_foreign_state_starts_more_processes_and_the_digest_is_the_same(module, server, read):
    module.write(LOCAL + read + COPY)
    plans = []
    assert commands(lambda: plans.append(module.planned())) == ["init", "plan", "init", "output", "show"]
    module.context.masker = Masker()
    module.context.managed_reads = (state_name("http", server.backend("dba")),)
    assert commands(lambda: plans.append(module.planned())) == ["init", "plan", "show"]
    masked, unmasked = plans
    assert "FAKE-dba-one" in unmasked.text
    assert (masked.digest, masked.outline, masked.values) == (unmasked.digest, unmasked.outline, unmasked.values)


def test_a_variable_that_is_part_of_the_password_is_not_hashed(module, read):
    variables = {"TF_VAR_whole": "FAKE-dba-one", "TF_VAR_part": "dba-one", "TF_VAR_size": "large"}
    module.admit(**variables)
    module.context.runner_variables = variables
    module.spec["env"] = {"passthrough": list(variables)}
    declared = "".join(f'variable "{name}" {{}}\n' for name in ("whole", "part", "size"))
    used = 'resource "terraform_data" "b" { input = [var.whole, "FAKE-${var.part}", var.size] }\n'
    module.write(LOCAL + read + declared + used)
    assert not isinstance(module.apply(), Failed)
    assert module.context.input_variables == ["TF_VAR_size"]
