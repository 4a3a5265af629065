"""Record the receipts of Terraform units whose inputs are known only after they run. See test_terraform_inputs.py."""

from tests.compatibility.declarations import declare_environment, declare_unit
from tests.compatibility.proxied_states import backend, proxied_states, save_states
from tests.compatibility.snapshot import FIXTURE
from tests.support.worlds.declarations import shell
from tests.support.worlds.world import World

SEEDED = """\
resource "terraform_data" "seed" {
  triggers_replace = timestamp()
  provisioner "local-exec" { command = "../scripts/seed.sh" }
}
"""
SIZED = 'variable "tier" {}\nresource "terraform_data" "disk" { input = var.tier }\n'


def record(world: World, release: str) -> None:
    """Deploy `seeded`, whose provisioner reads an unlisted file, and `sized`, which reads `TIER` with `get_env`."""
    declare_environment(world, "dev")
    world.write("data/seed.sql", "1\n").write("scripts/seed.sh", shell('cat "$(dirname "$0")/../data/seed.sql"'))
    world.write("seeded/main.tf", backend("seeded") + SEEDED)
    declare_unit(world, "OpenTofu", "seeded", {"source": {"path": "seeded"}, "env": {"passthrough": ["HTTP_PROXY"]}})
    world.write("sized/main.tf", backend("sized") + SIZED)
    world.write("sized/terragrunt.hcl", 'inputs = { tier = get_env("TIER") }\n')
    sized = {"source": {"path": "sized"}, "terragrunt": True, "env": {"passthrough": ["HTTP_PROXY", "TIER"]}}
    declare_unit(world, "OpenTofu", "sized", sized)
    with proxied_states(world) as server:
        world.initialise().reconcile(environ={"TIER": "small"})
    save_states(server, FIXTURE / release / "terraform-inputs")
