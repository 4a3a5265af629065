"""Record the plan comment and the plan file of a deletion whose address is masked. See test_masked_addresses.py."""

import json

from tests.compatibility.declarations import declare_environment, declare_unit
from tests.compatibility.proxied_states import backend, proxied_states, save_states
from tests.compatibility.recording import posted_comment
from tests.compatibility.snapshot import FIXTURE, use_fixed_url
from tests.support.actions.events import pull_request
from tests.support.servers.github_bodies import Pull
from tests.support.worlds.world import World

MODULE = """\
resource "terraform_data" "disk" { for_each = toset(local.teams) }
output "logins" {
  value     = local.teams
  sensitive = true
}
"""
"""The sensitive output makes nyl mask each disk's key."""


def record(world: World, release: str) -> None:
    """Deploy the disks `payments` and `invoices`, and merge a pull request that deletes the second."""
    fixture = FIXTURE / release / "masked-addresses"
    use_fixed_url(world)
    declare_environment(world, "dev")
    declare_unit(world, "OpenTofu", "data", {"source": {"path": "data"}, "env": {"passthrough": ["HTTP_PROXY"]}})
    with proxied_states(world) as server:
        _declare_disks(world, "payments", "invoices").initialise().reconcile()
        base = world.git("rev-parse", "HEAD")
        head = _declare_disks(world, "payments").commit("Delete a disk", push=False)
        event = pull_request(head, head=head, base=base)
        comment = posted_comment(world, event, Pull(head_sha=head), environment="dev", comment_key="plan")
        (fixture / "comment.md").write_text(comment)
        world.git("push", "-q", "origin", "HEAD:main")
        (fixture / "plan.json").write_text(world.plan().stdout)
    save_states(server, fixture)


def _declare_disks(world: World, *teams: str) -> World:
    return world.write("data/main.tf", backend("data") + MODULE + f"locals {{ teams = {json.dumps(teams)} }}\n")
