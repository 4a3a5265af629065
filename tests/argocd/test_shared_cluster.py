"""Two targets in one cluster keep each other's objects."""

import pytest

from tests.support.servers.kube_api import CONTEXT
from tests.support.worlds.rollouts import BOOTSTRAP, ClusterWorld, claim, deployment
from tests.support.worlds.shared_cluster import PER_TARGET, SharedCluster


@pytest.fixture
def shared(tmp_path, argocd):
    world = ClusterWorld(tmp_path, argocd)
    return SharedCluster(world, (f"{world.name}-prod", f"{world.name}-staging"), world.name, CONTEXT)


def bootstrap(world, target, *applications):
    path = f"{target}/_nyl/catalog/application.argoproj.io/argocd/{target}-catalog.yaml"
    world.shell(BOOTSTRAP, world.git("show", f"deploy/{target}:{path}", cwd=world.origin))
    world.argocd.wait_until_synced(f"{target}-catalog", *applications)


@pytest.mark.long
def test_a_copied_target_leaves_the_first_ones_objects(shared, argocd):
    world, (prod, staging) = shared.world, shared.targets
    shared.group("shop", namespace={"policy": "Automatic"}).release("shop", world.name, claim())
    world.initialise(prod, staging).reconcile("-e", prod)
    bootstrap(world, prod, world.name)
    before = argocd.uids(world.name)

    for found in shared.publish(staging, exits=1).diagnostics:
        shared.follow(found["fix"], "shop")
    world.commit()
    world.reconcile("-e", prod, "-e", staging)
    copy = f"{staging}-{world.name}"
    bootstrap(world, staging, copy)
    assert argocd.get("persistentvolumeclaims", copy, "data")

    world.report("teardown", "-e", staging, "--unit", "kubernetes", exits=2)
    argocd.refresh(f"{staging}-catalog")
    argocd.until(lambda: not argocd.application(copy), copy)
    assert argocd.uids(world.name) == before


@pytest.mark.long
def test_a_group_moves_into_a_namespace_that_another_target_uses(shared, argocd):
    world, (prod, staging) = shared.world, shared.targets
    settings = {"applicationNameTemplate": PER_TARGET, "namespace": {"policy": "Automatic"}}
    unmanaged = settings | {"namespace": {"create": False}}
    shared.group("shop", staging, **settings).release("shop", "db", claim())
    shared.group("site", prod, **unmanaged).release("site", "web", deployment())
    for target, release in ((staging, "db"), (prod, "web")):
        shared.publish(target)
        bootstrap(world, target, f"{target}-{release}")
    before = argocd.uids(world.name)

    shared.group("shop", prod, **settings)
    assert {"NYL-OBJECT-MOVED", "NYL-NAMESPACE-IN-USE"} <= set(world.report("diff-tree", "--target", staging).codes)
    shared.publish(staging, exits=1)
    settings["applicationDeletionPolicy"] = "Orphan"
    shared.group("shop", staging, **settings).publish(staging)
    argocd.wait_until_synced(f"{staging}-catalog")
    assert "finalizers" not in argocd.application(f"{staging}-db")["metadata"]

    assert "NYL-OBJECT-MOVED" not in shared.group("shop", prod, **settings).publish(staging).codes
    argocd.refresh(f"{staging}-catalog")
    argocd.until(lambda: not argocd.application(f"{staging}-db"), f"{staging}-db")
    assert not shared.publish(prod).codes
    argocd.wait_until_synced(f"{prod}-catalog", f"{prod}-db")
    assert argocd.uids(world.name) == before
