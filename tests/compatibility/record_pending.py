"""Record a plan comment that marks a teardown as already pending. See test_reviews.py."""

from tests.compatibility.recording import posted_comment
from tests.compatibility.snapshot import FIXTURE, use_fixed_url
from tests.support.actions.events import pull_request
from tests.support.servers.github_bodies import Pull
from tests.support.worlds.world import World


def record(world: World, release: str) -> None:
    """Remove `pushed` without a pull request, and `proposed` with one. Keep its comment and the merge's plan."""
    fixture = FIXTURE / release / "pending"
    for name in ("kept", "pushed", "proposed"):
        world.unit(name, teardown=[f"./scripts/{name}.sh"])
    world.environment().initialise().reconcile()
    use_fixed_url(world)
    base = world.remove("units/pushed.yaml").commit("Remove a unit without a review")
    head = world.remove("units/proposed.yaml").commit("Remove another unit", push=False)
    event = pull_request(head, head=head, base=base)
    comment = posted_comment(world, event, Pull(head_sha=head), environment="dev", comment_key="plan")
    (fixture / "comment.md").write_text(comment)
    world.git("push", "-q", "origin", "HEAD:main")
    (fixture / "plan.json").write_text(world.plan().stdout)
