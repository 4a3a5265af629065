"""Record the changes that a release left unfinished. test_unfinished.py continues them."""

from typing import Any

from tests.compatibility.declarations import PASS_SMOKE, declare_environment
from tests.support.worlds.declarations import from_unit
from tests.support.worlds.world import World

SMOKE = [{"name": "smoke"}]


def record(world: World) -> None:
    """Add each scenario's environment to the recorded project."""
    record_attempts(world)
    record_twins(world)
    record_hotfix(world)
    record_outdated_passes(world)


def deletes(resource: str) -> dict[str, Any]:
    """Return a teardown that logs `delete-RESOURCE` in `world.ran()`."""
    return {"teardown": f'echo delete-{resource} >> "$HOME/../ran.log"'}


def record_attempts(world: World) -> None:
    """Revert a change that failed in `attempted`.

    The change adds `queue`. `worker` fails while it switches to that queue and to another resource, the new unit
    `unproven` fails, and `unstarted` fails before its first effect.
    """
    labels = declare_environment(world, "attempted")
    world.unit("worker", labels=labels, **deletes("worker-1")).unit("unstarted", labels=labels)
    world.initialise("attempted").reconcile("-e", "attempted")
    world.unit("queue", labels=labels, **deletes("queue"))
    world.unit("worker", labels=labels, script="exit 1", dependsOn=["queue"], **deletes("worker-2"))
    world.unit("unproven", labels=labels, script="exit 1", **deletes("unproven"))
    world.unit("unstarted", labels=labels, script="true", env={"passthrough": ["UNSET"]})
    world.commit("Add a queue")
    world.reconcile("-e", "attempted", exits=3)
    world.git("revert", "--no-commit", "HEAD")
    world.commit("Revert the queue")


def record_twins(world: World) -> None:
    """In `twinned`, rename a unit without `movedFrom`, and move a held one to `receiving` without its receipt.

    Both successors have run, so only the recorded state shows that they have the leaving units' resources.
    """
    labels = declare_environment(world, "twinned")
    world.unit("bucket", labels=labels, **deletes("bucket")).unit("zone", labels=labels, **deletes("zone"))
    world.initialise("twinned").reconcile("-e", "twinned")
    world.nyl("hold", "-e", "twinned", "--unit", "zone", "--reason", "Moving")
    world.remove("units/bucket.yaml").unit("storage", labels=labels, **deletes("bucket"))
    world.unit("zone", labels=declare_environment(world, "receiving"), **deletes("zone"))
    world.initialise("receiving").reconcile("-e", "receiving", "-e", "twinned", exits=2)
    world.nyl("resume", "-e", "twinned", "--unit", "zone")


def record_hotfix(world: World) -> None:
    """Deploy the branch `hotfix` to `patched`. It lacks main's unit `cache`, which becomes a tombstone."""
    labels = declare_environment(world, "patched", protectedRefs=["main", "hotfix"])
    world.unit("api", labels=labels).initialise("patched")
    world.git("branch", "hotfix")
    world.unit("cache", labels=labels, writes={"host": "cache-1"}, **deletes("cache")).commit("Add a cache")
    world.reconcile("-e", "patched")
    world.git("switch", "-q", "hotfix")
    world.unit("api", labels=labels, arguments=["fixed"]).commit("Fix the API", branch="hotfix")
    assert world.reconcile("-e", "patched", "--allow-teardown").verdicts("patched")["cache"] == "retained"
    world.git("switch", "-q", "main")


def record_outdated_passes(world: World) -> None:
    """Change `store` but not its output, which makes two passes in `outdated` pending. Leave a fail in `failing`.

    Only `retested` has a `rerun: true` dependency. Since 0.4.0, the same reconcile runs it again.
    """
    labels = declare_environment(world, "outdated")
    test: dict[str, Any] = {"labels": labels, "script": PASS_SMOKE, "attestations": SMOKE, "idempotent": True}
    world.unit("store", labels=labels, writes={"host": "store-1"})
    world.unit("backend", labels=labels, values={"host": from_unit("store", "host")}, idempotent=True)
    world.unit("retested", dependsOn=[{"unit": "backend", "rerun": True}], **test)
    world.unit("untested", dependsOn=["backend"], **test)
    failing = declare_environment(world, "failing")
    world.unit("red", labels=failing, script=PASS_SMOKE.replace("pass", "fail"), attestations=SMOKE, idempotent=True)
    world.initialise("outdated", "failing").reconcile("-e", "outdated", "-e", "failing", exits=(0, 3))
    world.unit("store", labels=labels, writes={"host": "store-1"}, arguments=["larger"]).commit("Enlarge the store")
    world.reconcile("-e", "outdated")
