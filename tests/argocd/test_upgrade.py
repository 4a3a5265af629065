"""Upgrade Applications that Argo CD deploys. tests/compatibility/record_rollout.py recorded the tree of 0.2.0."""

import re

import pytest
import yaml

from tests.compatibility.record_rollout import GIT_PORT
from tests.compatibility.snapshot import restore
from tests.support.manual import code_block, run_script
from tests.support.servers.argocd import ARGO
from tests.support.servers.http_git import serve
from tests.support.worlds.rollouts import BOOTSTRAP, RolloutWorld, deployment

PAGE = "CHANGELOG.md"
CATALOG, WEB, DB = "old-catalog", "old-web", "old-db"
LAST_APPLIED = "kubectl.kubernetes.io/last-applied-configuration"
SHOW_CATALOG = f"git -C ../origin.git show deploy:old/_nyl/catalog/application.argoproj.io/argocd/{CATALOG}.yaml"


@pytest.fixture
def world(tmp_path, argocd):
    """The recorded project, deployed with that release's command."""
    world = restore(tmp_path, "0.2.0/rollout")
    argocd.api.write_kubeconfig(tmp_path / "home/.kube/config")
    with serve(tmp_path, world.environ, port=GIT_PORT) as server:
        run_script(f"{SHOW_CATALOG} | kubectl apply --server-side -f -", world.root, world.environ)
        argocd.wait_until_synced(CATALOG, WEB)
        argocd.refresh(DB)  # It stays OutOfSync, because that release did not enable server-side diff.
        argocd.until(lambda: argocd.get("statefulsets", DB, "db"), DB)
        yield world
        argocd.forget(server.url("origin.git"))


def test_an_upgrade_changes_no_workload_and_runs_no_hook(world, argocd):
    before = _versions(argocd)

    world.nyl("publish-tree")
    argocd.wait_until_synced(CATALOG, WEB, DB)
    assert _versions(argocd) == before
    assert argocd.application(CATALOG)["metadata"]["finalizers"], "kubectl still owns the finalizer"

    hand_over = code_block(PAGE, "kubectl apply").replace("NAME", "old")
    run_script(f"{SHOW_CATALOG} > catalog.yaml\n{hand_over}", world.root, world.environ)
    (world.root / "catalog.yaml").unlink()
    assert "finalizers" not in argocd.application(CATALOG)["metadata"]

    target = world.root / "target.yaml"
    target.write_text(target.read_text() + "  catalogApplication: {syncPolicy: {automated: {selfHeal: true}}}\n")
    world.commit()
    world.nyl("publish-tree")
    argocd.wait_until_synced(CATALOG, WEB, DB)
    assert argocd.application(CATALOG)["spec"]["syncPolicy"]["automated"] == {"selfHeal": True}
    assert _versions(argocd) == before


@pytest.mark.long
def test_an_upgrade_delivers_a_missed_removal_although_argo_cd_has_cached_its_diff(tmp_path, argocd):
    world = RolloutWorld(tmp_path, argocd).remove("units").group(syncPolicy={"automated": {}})
    web, stopped = world.of("web"), deployment()
    stopped["spec"]["replicas"] = 0
    world.release("web", stopped).commit()
    world.nyl("publish-tree")
    path = f"{world.name}/_nyl/catalog/application.argoproj.io/argocd/{web}.yaml"
    old = yaml.safe_load(world.git("show", f"deploy:{path}", cwd=world.origin))
    old["metadata"]["annotations"] = {"argocd.argoproj.io/compare-options": "ServerSideDiff=true"}
    del old["spec"]["ignoreDifferences"]
    world.shell(BOOTSTRAP, yaml.safe_dump(old))  # As 0.3.0 generated it.
    argocd.wait_until_synced(web)
    before = argocd.uids(web)

    world.release("web", deployment()).commit()
    world.nyl("publish-tree")
    argocd.wait_until_synced(web)
    assert argocd.get("deployments", web, "web")["spec"]["replicas"] == 0
    assert {"-  replicas: 0", "+  replicas: 1"} <= set(_differences(world))

    world.bootstrap()
    argocd.until(lambda: argocd.get("deployments", web, "web")["spec"]["replicas"] == 1, web)
    assert argocd.uids(web) == before
    assert _differences(world) == []


@pytest.mark.long
def test_a_group_that_switches_to_argo_cds_defaults_keeps_its_objects_and_removes_fields(tmp_path, argocd):
    world = RolloutWorld(tmp_path, argocd).remove("units")
    web, labelled, edited = world.of("web"), deployment(), deployment()
    labelled["metadata"]["labels"] = {"team": "a"}
    edited["spec"]["strategy"] = {"type": "Recreate"}
    world.release("web", labelled).commit()
    world.nyl("publish-tree")
    world.bootstrap()
    argocd.wait_until_synced(web)
    before = argocd.uids(web)

    world.group(syncDefaults="ArgoCD").commit()
    world.nyl("publish-tree")
    argocd.wait_until_synced(world.catalog, web)
    # `argocd app sync` needs Argo CD's API server, which requests this operation.
    sync = {"syncOptions": argocd.application(web)["spec"]["syncPolicy"]["syncOptions"]}
    argocd.api.request("PATCH", f"{ARGO}/applications/{web}", {"operation": {"sync": sync}})
    argocd.until(lambda: LAST_APPLIED in argocd.get("deployments", web, "web")["metadata"]["annotations"], web)
    argocd.wait_until_synced(web)

    world.release("web", edited).commit()
    world.nyl("publish-tree")
    argocd.wait_until_synced(web)
    live = argocd.get("deployments", web, "web")
    assert "labels" not in live["metadata"]
    assert live["spec"]["strategy"] == {"type": "Recreate"}
    assert argocd.uids(web) == before


def _differences(world):
    """Return the changed lines that the upgrade notes' comparison prints for the deploy branch."""
    compare = code_block(PAGE, "KUBECTL_EXTERNAL_DIFF").replace("production/", f"{world.name}/").strip()
    checkout = f'cd "$(mktemp -d -p {world.tmp})" && git clone -q -b deploy {world.origin} .'
    return re.findall(r"(?m)^[-+] .*", world.shell(f"{checkout}\n{compare} || test $? = 1"))


def _versions(argocd):
    """Return the UIDs of all objects and the workloads' generations. A hook gets a new UID when it runs again."""
    workloads = [argocd.get("deployments", WEB, "web"), argocd.get("statefulsets", DB, "db")]
    others = [
        argocd.get("jobs", WEB, "hook"),
        argocd.api.get(f"{ARGO}/appprojects/old"),
        *map(argocd.application, (CATALOG, WEB, DB)),
    ]
    return (
        argocd.uids(WEB, DB),
        [item["metadata"]["uid"] for item in others],
        [item["metadata"]["generation"] for item in workloads],
    )
