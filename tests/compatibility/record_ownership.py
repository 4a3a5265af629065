"""Record a Command's claim, and the units that have left an environment. test_ownership.py continues from them."""

from tests.compatibility.declarations import declare_environment
from tests.compatibility.record_unfinished import deletes
from tests.support.worlds.world import World


def record(world: World) -> None:
    """Add each scenario's environments to the recorded project."""
    record_claim(world)
    record_former_units(world)


def record_claim(world: World) -> None:
    """Deploy `orders`, which claims its database, in `claiming`. `copying` has only an unrelated unit."""
    world.unit("orders", labels=declare_environment(world, "claiming"), claims=["db/orders"], **deletes("orders"))
    world.unit("unrelated", labels=declare_environment(world, "copying"))
    world.initialise("claiming", "copying").reconcile("-e", "claiming", "-e", "copying")


def record_former_units(world: World) -> None:
    """Release `backfill` from `trimmed`, and move `dns` to `central`. The branch `maintenance` still declares both."""
    labels = declare_environment(world, "trimmed", protectedRefs=["main", "maintenance"])
    central = declare_environment(world, "central")
    world.unit("portal", labels=labels).unit("backfill", labels=labels).unit("dns", labels=labels, **deletes("dns"))
    world.initialise("trimmed", "central").reconcile("-e", "trimmed")
    world.git("switch", "-q", "-c", "maintenance")
    world.unit("portal", labels=labels, arguments=["fixed"]).commit("Fix the portal", branch="maintenance")
    world.git("switch", "-q", "main")
    world.remove("units/backfill.yaml").unit("dns", labels=central, **deletes("dns"))
    world.commit("Remove the backfill and move the DNS zone")
    world.nyl("state", "move", "-e", "central", "--from-environment", "trimmed", "--unit", "dns")
    world.reconcile("-e", "trimmed", "-e", "central")
