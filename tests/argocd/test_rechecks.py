"""A reconcile checks `healthy` again after a change to one of the publication's producers."""

import pytest

from tests.support.worlds.rollouts import deployment

REPORT = """echo '{"works": "pass"}' > "$NYL_ATTESTATIONS\""""


@pytest.mark.long
def test_healthy_is_checked_again_without_an_approval_or_a_new_publication(world, argocd):
    world.unit("db", arguments=["small"]).release("web", deployment()).publication(dependsOn=["db"]).deploy("web")
    world.publication(dependsOn=["db"], attestations=[{"name": "healthy"}], approval="manual")
    after_rollout = [{"unit": "kubernetes", "attestations": ["healthy"], "rerun": True}]
    world.unit("announce", dependsOn=after_rollout)
    world.unit("smoke", dependsOn=after_rollout, script=REPORT, attestations=[{"name": "works"}], idempotent=True)
    published = world.refs()["refs/heads/deploy"]
    world.forget().unit("db", arguments=["medium"]).commit()
    world.reconcile()  # `healthy` has no result yet.
    assert sorted(world.ran()) == ["announce", "db", "smoke"]

    world.forget().unit("db", arguments=["large"]).commit()
    run = world.reconcile()
    assert (run.codes, world.ran()) == (set(), ["db", "smoke"])
    assert run.unit("kubernetes")["attestations"]["healthy"]["result"] == "pass"

    world.reconcile("--unit", "db", "--reapply", "--reason", "restart", "--approve", "db")
    plan = world.plan("--preview")
    assert plan.environment()["unmetAttestations"]
    (world.tmp / "plan.json").write_text(plan.stdout)
    assert world.forget().reconcile("--plan", world.tmp / "plan.json").codes == set()
    assert (world.ran(), world.refs()["refs/heads/deploy"]) == (["smoke"], published)
    assert world.reconcile().environment()["written"] == []
