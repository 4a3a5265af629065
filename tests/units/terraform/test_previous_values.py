"""A plan does not show the previous value of a secret that the module does not mark as sensitive."""

import pytest

from nyl.core.masking import DisplayMasker, Masker
from nyl.units.terraform import plans
from tests.units.terraform.modules import LOCAL

pytestmark = pytest.mark.tools

MODULE = """
variable "host" {}
variable "password" {}
resource "terraform_data" "attributes" { input = { host = var.host, password = var.password } }
resource "terraform_data" "file" { input = "SMTP_HOST=${var.host}\\nSMTP_PASSWORD=${var.password}\\n" }
resource "terraform_data" "list" { input = ["--password", var.password] }
resource "terraform_data" "json" { triggers_replace = jsonencode({ password = var.password }) }
output "password" { value = var.password }
"""


def rotate(module, password):
    module.context.masker = Masker([password])
    module.admit(TF_VAR_password=password)
    module.lines.clear()


def test_the_old_password_is_masked_for_display_and_the_old_host_is_shown(either, monkeypatch):
    either.write(LOCAL + MODULE)
    rotate(either, "FAKE-smtp-one")
    either.applied(host="old.example")
    either.spec["variables"] = {"host": "new.example"}
    outcomes = []
    for operation in (either.look, either.check):
        rotate(either, "FAKE-smtp-two")
        outcomes.append(operation())
        assert "FAKE" not in f"{either.text} {getattr(outcomes[-1], 'text', '')}"
        assert '"old.example" -> "new.example"' in either.text
        assert "- SMTP_HOST=old.example" in either.text

    monkeypatch.setattr(plans, "mask_previous_values", lambda *_: None)
    rotate(either, "FAKE-smtp-two")
    masked, unmasked = outcomes[0], either.planned()
    assert "FAKE-smtp-one" in unmasked.text
    assert (masked.digest, masked.outline, masked.values) == (unmasked.digest, unmasked.outline, unmasked.values)


@pytest.mark.parametrize(
    ("register", "new", "shown"),
    [("add", "other-value", "***"), ("add", "0.0.0.0/0", "0.0.0.0/0"), ("hide", "other-value", "other-value")],
)
def test_a_new_value_is_masked_only_in_place_of_a_secret_and_never_if_it_opens_a_firewall(module, register, new, shown):
    module.applied(size="203.0.113.7/32")
    module.context.masker = DisplayMasker(Masker())
    getattr(module.context.masker, register)("203.0.113.7/32")
    assert f'"***" -> "{shown}"' in module.planned(size=new).text
