"""Follow the Kubernetes tutorial, and deploy its two targets with an Argo CD that knows only its own cluster."""

from functools import partial

import pytest

from tests.support.environment import clean_environment
from tests.support.manual import code_block, run_script, steps
from tests.support.servers.http_git import serve
from tests.support.servers.kube_api import CONTEXT

PAGES = ("docs/kubernetes/releases.md", "docs/kubernetes/publishing.md")
REQUIRE_HEALTH = f"""
echo '  live: {{context: {CONTEXT}}}' >> cluster.yaml
echo '  attestations: [{{name: healthy}}]' >> environments/staging.yaml
"""


@pytest.fixture
def environ(tmp_path, argocd):
    argocd.api.write_kubeconfig(tmp_path / "home/.kube/config")
    return clean_environment(tmp_path / "home")


@pytest.fixture
def origin(tmp_path, argocd, environ):
    """A URL at which Argo CD can read the tutorial's remote."""
    with serve(tmp_path, environ) as server:
        yield server.url("shop.git")
        argocd.forget(server.url("shop.git"))


@pytest.mark.long
def test_each_step_updates_staging_in_place_and_its_teardown_leaves_production(tmp_path, argocd, environ, origin):
    scripts = (
        step.script.replace("repoURL: ../shop.git", f"repoURL: {origin}") for page in PAGES for step in steps(page)
    )
    setup, *deployment, teardown, confirmation = scripts
    run_script(f"{setup}git remote set-url origin {origin}", tmp_path, environ)
    run = partial(run_script, directory=tmp_path / "shop", environ=environ)
    commits, images, uids = set(), [], []
    for script in deployment:
        run(script)
        if "> environments/staging.yaml" in script:
            run(REQUIRE_HEALTH)
        if "nyl publish-tree --target production" in script:
            run(code_block(PAGES[0], "nyl render-tree"))
        commit = run("git -C ../shop.git branch --list deploy/staging --format='%(objectname)'")
        if not commit or commit in commits:
            continue
        if not commits:
            run(code_block(PAGES[0], "kubectl apply"))
        commits.add(commit)
        argocd.wait_until_synced("staging-catalog", "staging-web")
        images.append(_image(argocd, "shop-staging"))
        uids.append(argocd.uids("shop-staging"))

    assert images == ["@sha256:4f0c", "@sha256:4f0d", "@sha256:4f0d"]
    assert uids[0].keys() == {"shop-staging", "shop-staging/deployments/web"}
    assert all(each == uids[0] for each in uids)
    run('nyl get unit kubernetes -e staging -o json | grep -q \'"result": "pass"\'')
    argocd.wait_until_synced("production-catalog", "production-web")
    assert _image(argocd, "shop-production") == "@sha256:4f0c"
    production = argocd.uids("shop-production")

    run(teardown)
    argocd.refresh("staging-catalog")
    argocd.until(lambda: argocd.application("staging-web") is None, "staging-web")
    run(confirmation)
    assert argocd.uids("shop-staging") == {"shop-staging": uids[0]["shop-staging"]}, "the Namespace is retained"
    assert argocd.uids("shop-production") == production


def _image(argocd, namespace):
    (container,) = argocd.get("deployments", namespace, "web")["spec"]["template"]["spec"]["containers"]
    return container["image"].removeprefix("registry.example.com/web")
