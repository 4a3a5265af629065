"""Follow the Kubernetes tutorial, and deploy its target `staging` with Argo CD."""

import base64
import json

import pytest

from tests.support.environment import clean_environment
from tests.support.kubernetes.guides import follow_tutorial, run_line
from tests.support.servers.http_git import serve
from tests.support.servers.kube_api import ADMIN, CERTIFICATE

SECRETS = "/api/v1/namespaces/argocd/secrets"


@pytest.fixture
def environ(tmp_path, argocd):
    """Register the cluster as `staging`, and connect kubectl to it."""
    certificate = base64.b64encode((argocd.directory / CERTIFICATE).read_bytes()).decode()
    config = json.dumps({"bearerToken": ADMIN, "tlsClientConfig": {"caData": certificate}})
    metadata = {"name": "staging", "labels": {"argocd.argoproj.io/secret-type": "cluster"}}
    data = {"name": "staging", "server": f"https://127.0.0.1:{argocd.api.port}", "config": config}
    argocd.api.request("POST", SECRETS, {"metadata": metadata, "stringData": data})
    argocd.api.write_kubeconfig(tmp_path / "home/.kube/config")
    yield clean_environment(tmp_path / "home")
    argocd.api.request("DELETE", f"{SECRETS}/staging")


@pytest.fixture
def origin(tmp_path, argocd, environ):
    """A URL at which Argo CD can read the tutorial's remote."""
    with serve(tmp_path, environ) as server:
        yield server.url("shop.git")
        argocd.forget(server.url("shop.git"))


def test_each_step_updates_the_deployment_in_place(tmp_path, argocd, environ, origin):
    directory = tmp_path / "shop"
    commits, images, uids = set(), [], []
    for block, _ in follow_tutorial(directory, environ):
        if "git remote add" in block.text:
            run_line(f"git remote set-url origin {origin}", directory, environ)
        elif "staging-catalog.yaml" in block.text:
            run_line(block.text.removeprefix("$ "), directory, environ)
        if not argocd.application("staging-catalog"):
            continue
        if (commit := run_line("git -C ../shop.git rev-parse deploy/staging", directory, environ)) not in commits:
            commits.add(commit)
            argocd.wait_until_synced("staging-catalog", "web")
            (container,) = argocd.get("deployments", "shop", "web")["spec"]["template"]["spec"]["containers"]
            images.append(container["image"].removeprefix("registry.example.com/web"))
            uids.append(argocd.uids("shop"))

    assert images == [":1.10", "@sha256:4f0c", "@sha256:4f0d"]
    assert uids[0].keys() == {"shop", "shop/deployments/web"}
    assert all(each == uids[0] for each in uids)
