"""Record a verified approver, the causes of runs, and the plan of a held change. See test_held_change.py."""

import json

from tests.compatibility.snapshot import FIXTURE, use_fixed_url
from tests.support.worlds.declarations import shell
from tests.support.worlds.world import World

GATE = {"by": ["reviewer"], "source": "gate", "url": "https://ci.example.com/1"}
"""The answer of the project's `approval.lookup`."""


def record(world: World, release: str) -> None:
    """Deploy v1, and approve v2 of `portal` in CI. Then hold `mailer`, commit v3 of both units, and save the plan."""
    use_fixed_url(world)
    world.write("lookup.sh", shell(f"echo '{json.dumps(GATE)}'"))
    world.write("nyl.toml", '[approval]\nlookup = ["./lookup.sh"]\n')
    declare(world, "mailer", "v1")
    declare(world, "portal", "v1").environment().initialise().reconcile()
    declare(world, "portal", "v2", approval="manual").commit("Release v2")
    world.reconcile("--approve", "portal", environ={"CI": "true"})
    world.nyl("hold", "-e", "dev", "--unit", "mailer", "--reason", "Incident")
    declare(world, "mailer", "v3")
    declare(world, "portal", "v3").commit("Release v3")
    (FIXTURE / release / "held-change/plan.json").write_text(world.plan("--preview").stdout)


def declare(world: World, unit: str, version: str, **spec: str) -> World:
    return world.unit(unit, idempotent=True, env={"values": {"VERSION": version}}, **spec)
