"""Record promotions whose summaries have an open failure and a rolled-back version. See test_summaries.py."""

from tests.compatibility.declarations import declare_environment
from tests.support.worlds.declarations import resource
from tests.support.worlds.world import World


def record(world: World, _release: str) -> None:
    """Leave `live` at the tag `stable`, after a rollback from `rolled-back`. `failed` is newer than both.

    The failure precedes both promotions, and neither of them contains it, so each record's summary lists it as open.
    """
    testing = declare_environment(world, "testing", attestations=["qa"])
    live = declare_environment(world, "live", source={"fromPromotion": {"path": "launch"}})
    path = {"from": {"environment": "testing"}, "to": {"environment": "live"}, "evidence": "published"}
    world.write("launch.yaml", resource("gitops.nyl/v1", "PromotionPath", "launch", path))
    world.initialise("testing", "live")
    for tag, result in {"stable": "pass", "rolled-back": "pass", "failed": "fail"}.items():
        world.unit("candidate", labels=testing, arguments=[tag])
        world.unit("site", labels=live, arguments=[tag], idempotent=True)
        world.commit(f"Release {tag}")
        world.git("tag", tag)
        world.reconcile("-e", "testing")
        world.nyl("attest", "-e", "testing", "--name", "qa", "--result", result)
    world.git("push", "-q", "--tags", "origin")
    for tag, reason in (("stable", "Tested"), ("rolled-back", "Tested"), ("stable", "Slow")):
        world.nyl("promote", "launch", "--revision", tag, "--reason", reason)
        world.reconcile("-e", "live")
