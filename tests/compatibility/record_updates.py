"""Record the plans of in-place updates with OpenTofu and Terraform. See test_updates.py."""

import time

from tests.compatibility.declarations import declare_environment, declare_unit
from tests.compatibility.proxied_states import backend, proxied_states, save_states
from tests.compatibility.snapshot import FIXTURE, use_fixed_url
from tests.support.worlds.world import World

KINDS = {"tofu": "OpenTofu", "terraform": "Terraform"}
"""Each program has an environment of the same name, with a unit for each approval mode."""
MODES = {"auto": {}, "manual": {"approval": "manual"}}
MODULE = """\
variable "size" {}
resource "terraform_data" "plain" {
  input            = { size = var.size, zone = "unchanged" }
  triggers_replace = "unchanged"
}
resource "terraform_data" "hidden" {
  input            = sensitive("password-${var.size}")
  triggers_replace = sensitive("constant-password")
}
resource "terraform_data" "stamped" { input = "${var.size} since ${plantimestamp()}" }
"""


def record(world: World, release: str) -> None:
    """Deploy the size `small`. Then commit `large`, and save each environment's plan."""
    fixture = FIXTURE / release / "updates"
    use_fixed_url(world)
    with proxied_states(world) as server:
        declare_size(world, "small").initialise(*KINDS)
        for program in KINDS:
            world.reconcile("-e", program, "--approve", f"{program}-manual")
        declare_size(world, "large").commit("Resize")
        time.sleep(1)  # The plan's time must differ from the deployed one.
        for program in KINDS:
            (fixture / f"{program}-plan.json").write_text(world.plan("-e", program).stdout)
    save_states(server, fixture)


def declare_size(world: World, size: str) -> World:
    for program, kind in KINDS.items():
        declare_environment(world, program)
        for mode, fields in MODES.items():
            name = f"{program}-{mode}"
            world.write(f"{name}/main.tf", backend(name) + MODULE)
            spec = {"source": {"path": name}, "variables": {"size": size}, "env": {"passthrough": ["HTTP_PROXY"]}}
            declare_unit(world, kind, name, spec | fields, program)
    return world
