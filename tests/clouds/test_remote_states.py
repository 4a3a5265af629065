"""A read-only identity finds out which outputs of another team's state are public, and writes nothing."""

import pytest

from tests.clouds.roots import Root, every_backend
from tests.support.terraform.remote_secrets import COPY, MASKED, read_block, shown

pytestmark = pytest.mark.long

OUTPUTS = """
output "host" { value = "db.example.test" }
output "password" {
  value     = "FAKE-dba-one"
  sensitive = true
}
"""


@every_backend
@pytest.mark.parametrize(
    ("program", "workspace", "terragrunt"),
    [("terraform", "default", False), ("terraform", "prd", False), ("tofu", "default", True), ("tofu", "prd", False)],
)
def test_only_the_sensitive_output_of_a_foreign_state_is_masked(tmp_path, account, program, workspace, terragrunt):
    dba = Root(tmp_path / "dba", program, account)
    dba.spec |= {"backend": account.backend("dba"), "workspace": workspace, "variables": {}}
    dba.write(dba.block + OUTPUTS)
    dba.by("write").applied()
    for key in account.objects():
        if not account.state(key)["outputs"]:
            account.delete(key)  # a team with workspaces may have no default state

    app = Root(tmp_path / "app", program, account)
    app.spec["variables"] = {}
    if terragrunt:
        app.use_terragrunt()
    app.write(app.block + read_block(account.type, account.backend("dba"), f'workspace = "{workspace}"') + COPY)
    assert MASKED in shown(app, app.by("read").look)
    assert MASKED in shown(app, app.by("write").apply)
    assert len([key for key in account.objects() if "dba" in key]) == 1
