"""The generated Applications under a running Argo CD."""

from tests.support.worlds.rollouts import claim, deployment, hook


def test_an_update_keeps_every_object(world, argocd):
    web = world.of("web")
    world.release("web", deployment(), claim(), hook("PostSync")).deploy("web")
    before = argocd.uids(web)
    world.release("web", deployment("broken"), claim()).commit()
    world.reconcile()
    argocd.wait_until_synced(web, health="Degraded")
    assert len(before) == 3
    assert argocd.uids(web) == before
