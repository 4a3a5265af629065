"""Record a dependency that nyl derived from a `terraform_remote_state` block. See test_remote_state.py."""

from tests.compatibility.declarations import declare_environment, declare_unit
from tests.compatibility.proxied_states import SERVER, proxied_states, save_states
from tests.compatibility.snapshot import FIXTURE, since
from tests.support.worlds.world import World

NETWORK = f"""\
terraform {{
  backend "http" {{ address = "{SERVER}/network" }}
}}
output "subnet" {{ value = "subnet-1" }}
"""
APP = f"""\
terraform {{
  backend "http" {{ address = "{SERVER}/app" }}
}}
data "terraform_remote_state" "network" {{
  backend = "http"
  config  = {{ address = "{SERVER}/network" }}
}}
output "subnet" {{ value = data.terraform_remote_state.network.outputs.subnet }}
"""


def record(world: World, release: str) -> None:
    """Deploy `app`, which reads the state of `network` and has no `dependsOn`, and save both states."""
    declare_environment(world, "dev")
    modules = {"network": NETWORK, "app": APP}
    for name, module in modules.items():
        world.write(f"{name}/main.tf", module)
        declare_unit(world, "OpenTofu", name, {"source": {"path": name}, "env": {"passthrough": ["HTTP_PROXY"]}})
    with proxied_states(world) as server:
        world.initialise().reconcile()
        if release in since("0.6.0"):
            # The next receipt of `network` refers to the first run in `outputsRun`.
            world.write("network/main.tf", f"{NETWORK}# changes no output\n").commit("Add a comment")
            assert world.reconcile().verdicts() == {"network": "executed", "app": "current"}
    save_states(server, FIXTURE / release / "remote-state")
