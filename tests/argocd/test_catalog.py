"""The catalog and its Applications follow their settings under a running Argo CD."""

import re

import pytest

from tests.support.worlds.rollouts import claim, deployment, resource


@pytest.mark.long
def test_claim_templates_stay_synced_and_the_catalog_follows_its_settings_and_can_be_deleted(world, argocd):
    web = world.of("web")
    template = {"metadata": {"name": "data"}, "spec": claim()["spec"]}
    spec = deployment()["spec"] | {"serviceName": "db", "volumeClaimTemplates": [template]}
    world.release("web", resource("StatefulSet", "db", spec, "apps/v1")).deploy("web")
    before = argocd.uids(web)

    world.target(catalogApplication={"syncPolicy": {"automated": {"selfHeal": True}}}).commit()
    world.reconcile()
    argocd.wait_until_synced(world.catalog)
    assert argocd.application(world.catalog)["spec"]["syncPolicy"]["automated"] == {"selfHeal": True}

    world.shell(f"kubectl -n argocd delete application {world.catalog} --timeout=100s")
    argocd.wait_until_synced(web)
    assert len(before) == 2
    assert argocd.uids(web) == before


@pytest.mark.long
def test_the_printed_steps_move_a_tree_and_rename_its_target_without_recreating_anything(world, argocd):
    web, renamed = world.of("web"), f"{world.name}-new"
    # The old catalog has a finalizer, as in earlier releases.
    world.target(catalogApplication={"applicationDeletionPolicy": "Foreground"})
    world.remove("units").release("web", deployment(), claim()).commit()
    world.nyl("publish-tree")
    world.bootstrap()
    argocd.wait_until_synced(world.catalog, web)
    before = argocd.uids(web)

    for name, prefix, old_prefix in ((world.name, "moved", world.name), (renamed, renamed, "moved")):
        world.target(name, prefix, catalogApplication={"applicationDeletionPolicy": "Foreground"})
        world.release("web", deployment(f"web:{prefix}"), claim()).commit()
        assert "NYL-APPLICATION-SHARED" in world.report("diff-tree").codes
        (warning,) = world.report("publish-tree").json["diagnostics"]
        branch = world.clone(prefix, "--branch=deploy")
        world.shell("\n".join([f"cd {branch}", *re.findall("`(kubectl .*?)`", warning["fix"])]))
        world.shell(f"cd {branch} && git rm -rq {old_prefix} && git commit -qm Remove && git push -q")
        argocd.wait_until_synced(f"{name}-catalog", web)
        assert f"web:{prefix}" in str(argocd.get("deployments", web, "web")["spec"])

    assert argocd.application(world.catalog) is None
    assert argocd.uids(web) == before
