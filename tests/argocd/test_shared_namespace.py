"""With the manual's retry, a Release syncs although the owner of its Namespace is late."""

import re
import time

import pytest
import yaml

from tests.support.manual import code_block
from tests.support.servers.argocd import ARGO
from tests.support.worlds.rollouts import BOOTSTRAP, ClusterWorld, deployment, resource

PREVIEWS = "docs/kubernetes/previews.md"
URL = "https://github.com/example/shop.git"
SETTINGS = yaml.safe_load(code_block("docs/kubernetes/argocd.md", "spec:\n  sharedNamespaces"))["spec"]
SKIP = "argocd.argoproj.io/skip-reconcile"
DELAY_SECONDS = 20
"""The time between a Release's failed sync and the owner's start. Without `backoff`, Argo CD has given up by then."""


@pytest.fixture
def world(tmp_path, argocd):
    """The project of the previews page, with the Releases `web` and `worker` in one namespace."""
    world = ClusterWorld(tmp_path, argocd)
    world.git("remote", "set-url", "origin", f"file://{world.origin}")
    world.declare("environments.yaml", *_documents(world, "# environments.yaml"))
    for name in ("web", "worker"):
        release = resource("Release", name, {}, "k8s.nyl/v1")
        release["metadata"]["namespace"] = "shop"
        world.declare(f"applications/shop/{name}.yaml", release, deployment(name=name))
    return world


@pytest.mark.long
def test_a_release_waits_for_a_late_owner(world, argocd):
    target = f"{world.name}-staging"
    owner, worker = f"{target}-web", f"{target}-worker"
    _declare_targets(world, SETTINGS["syncPolicy"])
    _suspend(argocd, owner)
    world.nyl("publish-tree", "--target", target)
    catalog = f"deploy/{target}:{target}/_nyl/catalog/application.argoproj.io/argocd/{target}-catalog.yaml"
    world.shell(BOOTSTRAP, world.git("show", catalog, cwd=world.origin))

    _resume_late(argocd, owner, worker, f"shop-{target}")
    argocd.until(lambda: _operation(argocd, worker)["phase"] != "Running", worker)
    assert _operation(argocd, worker)["phase"] == "Succeeded"


@pytest.mark.long
def test_a_previews_release_waits_for_a_late_owner(world, argocd, request):
    owner, worker = "pr-21-shop-web", "pr-21-shop-worker"
    _declare_targets(world, {})
    _suspend(argocd, owner)
    project, application_set = _documents(world, "apiVersion: argoproj.io")
    application_set["spec"]["template"]["spec"]["syncPolicy"] |= SETTINGS["syncPolicy"]
    application_set["spec"]["preservedFields"] = {"annotations": [SKIP]}
    world.shell("kubectl apply -f -", yaml.safe_dump_all([project, application_set]))
    request.addfinalizer(lambda: argocd.api.request("DELETE", f"{ARGO}/applicationsets/{world.name}-review"))
    run = world.start("preview", "up", "pr-21")

    _resume_late(argocd, owner, worker, "shop-pr-21")
    _, progress = run.communicate(timeout=200)
    assert (run.returncode, _operation(argocd, worker)["phase"]) == (0, "Succeeded"), progress
    publication = world.report("status", "-e", "pr-21").unit("kubernetes", "pr-21")
    assert publication["attestations"]["healthy"]["result"] == "pass"


def _documents(world, start):
    """Return a block of the previews page, with target names that are unique in the cluster."""
    text = re.sub(r"\b(staging|review)\b", rf"{world.name}-\1", code_block(PREVIEWS, start))
    return list(yaml.safe_load_all(text.replace(URL, f"file://{world.origin}")))


def _declare_targets(world, sync_policy):
    group, *others = _documents(world, "# targets.yaml")
    group["spec"]["sharedNamespaces"] = {group["spec"]["destinationNamespace"]: SETTINGS["sharedNamespaces"]["shop"]}
    group["spec"]["syncPolicy"] |= sync_policy
    world.declare("targets.yaml", group, *others).commit()


def _suspend(argocd, name):
    """Create an Application that Argo CD ignores. The catalog or the ApplicationSet later fills in its spec."""
    spec = {"project": "default", "destination": {"name": "in-cluster"}}
    application = resource("Application", name, spec, "argoproj.io/v1alpha1")
    application["metadata"]["annotations"] = {SKIP: "true"}
    argocd.api.request("POST", f"{ARGO}/applications", application)


def _resume_late(argocd, owner, worker, namespace):
    """Let the owner sync only after the worker has failed to."""
    argocd.until(lambda: "finishedAt" in _operation(argocd, worker), worker)
    assert f'namespaces "{namespace}" not found' in argocd.sync_message(worker)
    time.sleep(DELAY_SECONDS)
    assert argocd.api.get(f"/api/v1/namespaces/{namespace}") is None
    argocd.annotate(owner, SKIP, "false")
    argocd.refresh(owner)


def _operation(argocd, name):
    """Return the state of an Application's latest sync, which is empty before the first one."""
    return (argocd.application(name) or {}).get("status", {}).get("operationState", {})
