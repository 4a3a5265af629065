"""What is removed in Git leaves the cluster, or the plan says what stops it and how to continue."""

import re

import pytest

from tests.support.servers.argocd import ARGO
from tests.support.worlds.rollouts import AUTOMATED, claim, deployment, hook

RETAIN = {"policy": "Retain"}


def is_pruned(project):
    # A race in Argo CD 3.4 can leave a deleted Application in its cache, which then blocks the project's finalizer
    # until the controller restarts: https://github.com/argoproj/argo-cd/pull/29737
    return project is None or "deletionTimestamp" in project["metadata"]


def held(job):
    # Argo CD 3.4 can delete a hook that it has just created: https://github.com/argoproj/argo-cd/issues/29100
    # The finalizer keeps the Job until the test has seen it.
    return job | {"metadata": job["metadata"] | {"finalizers": ["example.com/held"]}}


@pytest.mark.long
def test_a_removed_group_starts_its_delete_hooks_and_loses_its_workloads_and_project(world, argocd):
    web, db = world.of("web"), world.of("db")
    world.group(
        namespace=RETAIN,
        projectTemplate={"name": world.name, "destinationNamespaces": [web, db]},
        syncPolicy={"automated": AUTOMATED["automated"] | {"allowEmpty": True}},
    )
    backup = held(hook("PreDelete", name="backup"))
    cleanup = held(hook("post-delete", name="cleanup", key="helm.sh/hook"))
    world.release("web", deployment()).release("db", claim(), backup, cleanup)
    world.deploy("web", "db")

    world.remove("groups").commit()
    assert f"PersistentVolumeClaim {db}/data" in str(world.plan().unit("kubernetes")["resources"])
    assert "NYL-DIRECTORY-KEPT" in world.reconcile().codes
    # The Application sees the new commit before the catalog does.
    argocd.wait_until_synced(db)
    argocd.refresh(world.catalog)
    for name in ("backup", "cleanup"):
        argocd.until(lambda name=name: argocd.get("jobs", db, name), db)
        argocd.api.request("PATCH", f"/apis/batch/v1/namespaces/{db}/jobs/{name}", {"metadata": {"finalizers": None}})
    argocd.until(lambda: not (argocd.application(web) or argocd.application(db)), web, db)
    argocd.until(lambda: is_pruned(argocd.api.get(f"{ARGO}/appprojects/{world.name}")), world.catalog)
    assert argocd.uids(web, db).keys() == {web, db}


@pytest.mark.long
def test_each_printed_command_lets_a_removal_that_needs_confirmation_continue(world, argocd):
    web, db, old, extra = map(world.of, ("web", "db", "old", "extra"))
    world.release("web", deployment(), additionalNamespaces=[extra]).release("db", claim()).release("old", deployment())
    world.deploy("web", "db", "old")
    before = argocd.uids(db)

    world.release("web", deployment("web:2")).remove("applications/shop/db.yaml").remove("applications/shop/old.yaml")
    world.commit()
    planned = [found for found in world.plan().diagnostics if found["code"] == "NYL-REMOVAL-BLOCKED"]
    (_, keep), (confirm_deletion, _), (confirm_pruning,) = (re.findall("`(.*?)`", found["fix"]) for found in planned)
    world.reconcile()
    argocd.refresh(world.catalog, web)
    argocd.until(lambda: all("deletionTimestamp" in argocd.application(name)["metadata"] for name in (db, old)), db)
    argocd.until(lambda: "confirm" in argocd.sync_message(web), web)
    assert argocd.get("deployments", old, "web")
    world.shell("\n".join([confirm_deletion, confirm_pruning]))
    argocd.until(lambda: not (argocd.application(old) or argocd.uids(old, extra)), old, web)

    world.release("db", claim()).commit()
    assert keep in world.reconcile().diagnostics[0]["fix"]
    argocd.refresh(world.catalog)
    world.shell(keep)
    argocd.wait_until_synced(world.catalog, web, db)
    assert "web:2" in str(argocd.get("deployments", web, "web")["spec"])
    assert argocd.uids(db) == before


@pytest.mark.long
def test_a_retained_namespace_and_an_empty_release_leave_their_applications_synced(world, argocd):
    web, db, extra = map(world.of, ("web", "db", "extra"))
    policy = {"automated": AUTOMATED["automated"] | {"allowEmpty": True}}
    world.group(namespace=RETAIN, syncPolicy=policy, sharedNamespaces={db: {"owner": {"kind": "External"}}})
    argocd.api.create_namespace(db)
    world.release("web", deployment(), additionalNamespaces=[extra]).release("db", deployment()).deploy("web", "db")

    world.release("web", deployment()).release("db").commit()
    assert not world.reconcile().codes
    argocd.wait_until_synced(web, db)
    assert argocd.uids(db, extra).keys() == {db, extra}
