"""Values that the module, the state or the plan marks as sensitive are masked, including unmarked copies."""

import pytest

from nyl.units.outcomes import Failed, Removed
from tests.units.terraform.modules import LOCAL, Module

pytestmark = pytest.mark.tools

SECRET = 'variable "secret" {\n  sensitive = true\n}\n'
COPIES = """\
locals {
  flags = sensitive([1, true, "true", "resource"])
}
resource "terraform_data" "box" {
  input = { given = var.secret, derived = sensitive(upper(var.secret)), flags = local.flags }
}
resource "terraform_data" "copy" {
  input = terraform_data.box.output
}
resource "terraform_data" "plain" {
  input = [nonsensitive(upper(var.secret)), "1 true"]
}
"""


def test_old_and_new_values_appear_in_no_log_or_result(either: Module) -> None:
    either.write(LOCAL + SECRET + COPIES)
    results = [either.apply(secret="canary-one"), either.planned(secret="canary-two"), either.check(), either.apply()]
    assert either.destroy() == Removed()
    assert "canary" not in f"{either.text} {results}".lower()
    for text in (either.text, results[1].text):
        assert '~ resource "terraform_data" "plain"' in text
        assert '"1 true"' in text
        assert '= "***"' in text


@pytest.mark.parametrize("origin", ["default", "environment", "file"])
def test_a_variable_is_masked_before_the_tool_can_print_it(module: Module, origin: str) -> None:
    value = '{ key = "canary-one" }'
    default = f"  default = {value}\n" if origin == "default" else ""
    module.write(
        f'{LOCAL}variable "secret" {{\n  type = map(string)\n  sensitive = true\n{default}}}\n'
        "locals {\n  text = file(nonsensitive(var.secret.key))\n}\n"
    )
    if origin == "environment":
        module.admit(TF_VAR_secret=value)
    if origin == "file":
        module.write(f"secret = {value}\n", "infra/db/db.auto.tfvars")
    assert 'no file exists at "***"' in " ".join(f"{module.look()}".replace("\\n", " ").split())
    assert "canary" not in module.text


def test_an_output_may_contain_a_sensitive_value_unless_terraform_data_copied_it(module: Module) -> None:
    output = 'output "id" {{\n  value = {}\n}}\n'.format
    module.declare(id="string")
    module.write(LOCAL + SECRET + output('"/subscriptions/${nonsensitive(var.secret)}"'))
    assert module.applied(secret="canary-one") == {"id": "/subscriptions/canary-one"}
    generated = 'resource "terraform_data" "box" {\n  input = sensitive("canary-${timestamp()}")\n}\n'
    module.write(LOCAL + generated + output("terraform_data.box.output"))
    failed = module.apply()
    assert isinstance(failed, Failed)
    assert "contains a secret" in failed.message
    assert "canary" not in module.text


def test_a_sensitive_file_does_not_hide_the_settings_of_a_public_one(module: Module) -> None:
    public = 'resource "terraform_data" "web" {\n  input = "enabled: false\\nreplicas: 10\\ncanary-one: true"\n}\n'
    module.write(LOCAL + SECRET + public)
    planned = module.planned(secret="enabled: false\nreplicas: 1\ncanary-one: true\n")
    assert "enabled: false replicas: 10 ***" in " ".join(planned.text.split())
