"""`nyl preview prune` removes only the previews that are expired when it takes their lease."""

from tests.support.faults.gates import Gate, wait_until
from tests.support.worlds.previews import expire, fresh_clone, preview_refs, service, services, template, up


def test_prune_spares_a_preview_that_was_renewed_after_it_was_listed(world):
    gate = Gate(world).close()
    service(template(world.environment()), teardown=f"touch {world.tmp}/started; {gate.script}").initialise()
    for name in ("pr-1", "pr-2"):
        up(world, name)
        expire(world, name)
    pruning = world.start("preview", "prune", cwd=fresh_clone(world))
    try:
        wait_until((world.tmp / "started").exists)
        up(world, "pr-2")
    finally:
        gate.open()
    pruning.communicate()
    assert (pruning.wait(), services(world)) == (0, ["pr-2"])
    assert preview_refs(world) == ["refs/nyl-previews/pr-2"]
