"""The printed fix for a teardown whose recorded files are at fault."""

from tests.support import tools
from tests.support.worlds.declarations import resource
from tests.support.worlds.world import World

_MODULE = """\
terraform {
  backend "local" {}
}
resource "terraform_data" "disk" {
  lifecycle { prevent_destroy = true }
}
"""


def test_a_removed_unit_is_torn_down_with_its_corrected_module(world: World) -> None:
    tools.tofu()
    spec = {"source": {"path": "disk"}, "backend": {"path": str(world.tmp / "disk.tfstate")}}
    world.environment().write("disk/main.tf", _MODULE)
    world.write("units/disk.yaml", resource("units.gitops.nyl/v1", "OpenTofu", "disk", spec)).initialise().reconcile()
    world.remove("units/disk.yaml").commit()
    fixes = [each["fix"] for each in world.reconcile("--allow-teardown", exits=3).diagnostics]
    assert any("`nyl teardown -e dev --unit disk --source HEAD`" in fix for fix in fixes)
    world.write("disk/main.tf", _MODULE.replace("true", "false")).commit()
    corrected = ("--unit", "disk", "--source", "HEAD")
    digest = world.plan("--teardown", *corrected).json["environments"]["dev"]["units"]["disk"]["changeDigest"]
    assert world.report("teardown", "-e", "dev", *corrected, f"--approve=disk={digest}").verdicts() == {
        "disk": "removed"
    }
