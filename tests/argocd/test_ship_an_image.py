"""Follow the tutorial that builds an image, tests its rollout, promotes it and rolls back a crash."""

import json
from functools import partial

import pytest

from tests.support.environment import clean_environment
from tests.support.manual import Step, run_script, shows, steps
from tests.support.servers.image_registry import buildah_environment, image_registry
from tests.support.servers.kube_api import CONTEXT

PAGE = "docs/kubernetes/ship-an-image.md"
STAGING, PRODUCTION = "beta", "stable"
"""They replace the page's names, which another tutorial's test deploys to the same cluster."""
PUBLISH_WITHOUT_WAITING = f"""
sed -i 's#shop/web$#shop/slow#' units/shop.yaml && git commit -qam 'Never finish the rollout' && git push -q origin main
mv ~/.kube ~/hidden
nyl reconcile -e {STAGING}    # exits 2
mv ~/hidden ~/.kube
"""
SHORTEN_THE_TIMEOUT = """
sed -i 's/timeout: 3m/timeout: 15s/' units/shop.yaml && echo '# Publish again.' >> applications/shop/web.yaml
git commit -qam 'Wait briefly' && git push -q origin main
"""


@pytest.mark.long
def test_production_gets_the_tested_image_and_a_crash_is_rolled_back(tmp_path, argocd):
    argocd.api.write_kubeconfig(tmp_path / "home/.kube/config")
    (tmp_path / "shop").mkdir()
    environ = clean_environment(tmp_path / "home") | buildah_environment()
    run = partial(run_script, directory=tmp_path / "shop", environ=environ)
    run(f"git init -q --bare -b main ../shop.git && kubectl config rename-context {CONTEXT} main")
    printed = ""

    for step in (Step(*(_adapted(text, tmp_path) for text in step)) for step in steps(PAGE)):
        if step.script.endswith("# exits 3"):
            # The rollout starts first, so that the short timeout does not race Argo CD.
            run(PUBLISH_WITHOUT_WAITING)
            argocd.wait_until_synced(f"{STAGING}-web", health="Progressing")
            _crash(argocd)
            run(SHORTEN_THE_TIMEOUT)
        output = run(step.script)
        assert shows(step, output), output
        printed += output

    assert f"{PRODUCTION}/image" not in printed
    assert printed.count(f"{STAGING}/smoke: executed") == 2
    staging, production = (argocd.get("deployments", f"shop-{name}", "web") for name in (STAGING, PRODUCTION))
    assert staging["spec"] == production["spec"]


def _adapted(text, tmp_path):
    builder = f"builder: {{tool: buildah}}\n  env: {{passthrough: {json.dumps(list(buildah_environment()))}}}"
    replacements = {
        "staging": STAGING,
        "production": PRODUCTION,
        "https://github.com/example/shop.git": f"file://{tmp_path}/shop.git",
        "repository: registry.example.com": f"{builder}\n  repository: {image_registry().address}",
        "docker.io/library/busybox:1.37": "scratch",
        # There is no node, so the smoke test reads the Service instead of its page.
        ":80/proxy/": "",
        "grep Welcome": "grep ClusterIP",
        # The test's two additional commits deploy the crash in two releases.
        "--yes": "--yes --revision HEAD~3",
    }
    for old, new in replacements.items():
        text = text.replace(old, new)
    return text


def _crash(argocd):
    """Give staging's Deployment a second Pod whose container has exited, as a cluster with a node would."""
    request, namespace = argocd.api.request, f"namespaces/shop-{STAGING}"
    progress = {"status": {"observedGeneration": 2, "replicas": 2}}
    deployment = request("PATCH", f"/apis/apps/v1/{namespace}/deployments/web/status", progress)
    spec = {key: deployment["spec"][key] for key in ("selector", "template")}
    replica_set = request("POST", f"/apis/apps/v1/{namespace}/replicasets", _child(deployment, "7d9c5b6f8d", spec))
    pod = request("POST", f"/api/v1/{namespace}/pods", _child(replica_set, "x2x4q", spec["template"]["spec"]))
    crashed = {"name": "web", "restartCount": 4, "state": {"terminated": {"exitCode": 1, "reason": "Error"}}}
    status = {"status": {"containerStatuses": [crashed]}}
    request("PATCH", f"/api/v1/{namespace}/pods/{pod['metadata']['name']}/status", status)


def _child(owner, suffix, spec):
    name, uid = owner["metadata"]["name"], owner["metadata"]["uid"]
    reference = {"apiVersion": owner["apiVersion"], "kind": owner["kind"], "name": name, "uid": uid}
    return {"metadata": {"name": f"{name}-{suffix}", "ownerReferences": [reference]}, "spec": spec}
