"""The sensitive outputs of a `terraform_remote_state` or a Terragrunt `dependency` are masked without their marks."""

from types import SimpleNamespace

import pytest

from nyl.units.terraform.sensitive import mask_plan, mask_state, mask_variables, may_generate_sensitive_values
from nyl.units.terraform.tool_version import Binary
from nyl.units.terraform.workdir import Workdir
from tests.units.building import Bench, unit

OUTPUTS = {"host": "db.internal", "login": {"password": "canary-one"}}
READ = {"mode": "data", "type": "terraform_remote_state"}
STORED = READ | {"instances": [{"attributes": {"outputs": {"value": OUTPUTS, "type": ["object", {}]}}}]}
MODULE = {"child_modules": [{"resources": [READ | {"values": {"outputs": OUTPUTS}}, READ | {"values": {}}]}]}


@pytest.mark.parametrize(
    ("mask", "document"),
    [(mask_state, {"resources": [STORED]}), (mask_plan, {"prior_state": {"values": {"root_module": MODULE}}})],
)
def test_only_the_sensitive_outputs_are_masked_and_only_in_text(tmp_path, mask, document):
    bench = Bench(tmp_path)
    context = bench.context
    context.sensitive_reads = ("login", "absent")
    mask(Workdir(unit({}), context, Binary("tofu", tmp_path), bench.checkout, bench.temporary, {}, ()), document)
    assert context.readable(b"db.internal canary-one") == "db.internal ***"
    assert not context.masker.reveals("canary-one")


def test_the_sensitive_outputs_of_a_terragrunt_dependency_are_masked(tmp_path):
    bench = Bench(tmp_path)
    outputs = {name: {"value": value, "sensitive": name == "login"} for name, value in OUTPUTS.items()}
    terragrunt = SimpleNamespace(dependency_states=lambda: [{"outputs": outputs}])
    mask_variables(SimpleNamespace(unit=unit({}), context=bench.context, module_texts={}, terragrunt=terragrunt))
    assert bench.context.readable(b"db.internal canary-one") == "db.internal ***"


@pytest.mark.parametrize(
    ("plan", "expected"),
    [
        (b' <= data "terraform_remote_state" "db" {\n      + outputs = (known after apply)\n', True),
        (b"      + result = (sensitive value)\n", True),
        (b"      + input  = (known after apply)\n", True),
        (b"      + id     = (known after apply)\n", False),
    ],
)
def test_the_new_state_is_masked_if_only_the_apply_can_know_a_sensitive_value(plan, expected):
    assert may_generate_sensitive_values(plan) is expected
