"""Record a receipt that names the sensitive outputs of a remote state. See test_sensitive_reads.py."""

from tests.compatibility.declarations import declare_environment, declare_unit
from tests.compatibility.proxied_states import SERVER, backend, proxied_states, save_states
from tests.compatibility.snapshot import FIXTURE
from tests.support.worlds.world import World

PASSWORD = "canary-password"
DB = f"""\
output "host" {{ value = "db.internal" }}
output "password" {{
  value     = "{PASSWORD}"
  sensitive = true
}}
"""
APP = f"""\
data "terraform_remote_state" "db" {{
  backend = "http"
  config  = {{ address = "{SERVER}/db" }}
}}
locals {{ db = data.terraform_remote_state.db.outputs }}
resource "terraform_data" "login" {{ input = "${{local.db.host}} ${{local.db.password}}" }}
"""


def record(world: World, release: str) -> None:
    """Deploy `app`, which reads the password in the state of `db`, and save both states."""
    declare_environment(world, "dev")
    for name, module in {"db": DB, "app": APP}.items():
        world.write(f"{name}/main.tf", backend(name) + module)
        declare_unit(world, "OpenTofu", name, {"source": {"path": name}, "env": {"passthrough": ["HTTP_PROXY"]}})
    with proxied_states(world) as server:
        world.initialise().reconcile()
    save_states(server, FIXTURE / release / "sensitive-reads")
