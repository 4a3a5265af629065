"""Record a dependency that nyl derived from a `terraform_remote_state` block. See test_remote_state.py."""

from collections.abc import Iterator
from contextlib import contextmanager

from tests.compatibility.declarations import declare_environment, declare_unit
from tests.compatibility.snapshot import FIXTURE
from tests.support.servers.state_server import StateServer, state_server
from tests.support.worlds.world import World

SERVER = "http://states.invalid"
"""nyl matches only constant addresses, so OpenTofu reaches the state server's changing port as its HTTP proxy."""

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


@contextmanager
def proxied_states(world: World) -> Iterator[StateServer]:
    """Serve the states under `SERVER` to a project's units."""
    with state_server() as server:
        world.environ["HTTP_PROXY"] = server.backend("")["address"]
        yield server


def record(world: World, release: str) -> None:
    """Deploy `app`, which reads the state of `network` and has no `dependsOn`, and save both states."""
    declare_environment(world, "dev")
    modules = {"network": NETWORK, "app": APP}
    for name, module in modules.items():
        world.write(f"{name}/main.tf", module)
        declare_unit(world, "OpenTofu", name, {"source": {"path": name}, "env": {"passthrough": ["HTTP_PROXY"]}})
    with proxied_states(world) as server:
        world.initialise().reconcile()
    for name in modules:
        (FIXTURE / release / f"remote-state/{name}.tfstate").write_bytes(server.states[f"{SERVER}/{name}"])
