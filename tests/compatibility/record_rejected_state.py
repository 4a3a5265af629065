"""Record a cancelled apply whose state the backend rejected. See test_rejected_state.py."""

import signal

from tests.compatibility.declarations import declare_environment, declare_unit
from tests.compatibility.proxied_states import backend, proxied_states
from tests.support.faults.crashes import until
from tests.support.worlds.world import World

MODULE = """\
resource "terraform_data" "db" {
  provisioner "local-exec" { command = "touch $HOME/created; exec sleep 60" }
}
"""


def record(world: World, release: str) -> None:
    """Let the backend's credentials expire while `db` is being created, and interrupt the run."""
    declare_environment(world, "dev")
    # The stored error contains the backup's path. Masking keeps the recording directory out of the fixture.
    world.environ["NYL_SECRET_DIRECTORY"] = str(world.tmp)
    env = {"passthrough": ["HTTP_PROXY"], "secrets": {"DIRECTORY": "directory"}}
    declare_unit(world, "OpenTofu", "db", {"source": {"path": "db"}, "env": env})
    world.write("db/main.tf", backend("db") + MODULE).initialise()
    created = world.tmp / "home/created"
    with proxied_states(world) as server:
        server.is_expired = created.exists
        run = world.start("reconcile", "-e", "dev")
        until(created.exists)
        run.send_signal(signal.SIGINT)
        run.communicate(timeout=50)  # A background job ignores the signal, and would record a finished apply.
