"""An object can outgrow client-side apply in a group that uses Argo CD's defaults."""

import pytest


@pytest.mark.long
def test_an_object_that_outgrows_client_side_apply_gets_every_change(world, argocd):
    web = world.of("web")
    world.remove("units").group(syncDefaults="ArgoCD")
    sizes = [{"a": 249_000, "b": 1}, {"a": 300_000, "c": 1}, {"a": 300_000}]
    for step, lengths in enumerate(sizes):
        data = {key: "x" * length for key, length in lengths.items()}
        world.release("web", {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "web"}, "data": data})
        world.commit()
        world.nyl("publish-tree")
        if step == 0:
            world.bootstrap()
        argocd.wait_until_synced(web)
        assert {key: len(text) for key, text in argocd.get("configmaps", web, "web")["data"].items()} == lengths
