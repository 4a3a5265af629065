"""Follow the previews page, then preview two pull requests with the generated workflow and the documented role."""

import re
from base64 import b64encode
from functools import partial

import pytest
import yaml

from tests.support.actions.events import REPOSITORY, pull_request
from tests.support.actions.hosting import Hosting
from tests.support.kubernetes.github import kubeconfig_setup, serve_to_argocd
from tests.support.manual import code_block, run_script, shows, steps
from tests.support.servers.argocd import ARGO
from tests.support.servers.github_bodies import Pull
from tests.support.worlds.previews import preview_refs
from tests.support.worlds.rollouts import BOOTSTRAP, ClusterWorld, claim, hook, resource

GUIDE = "docs/guide/previews.md"
PAGE = "docs/kubernetes/previews.md"
URL = "https://github.com/example/shop.git"
STAGING = "beside"
"""Replaces `staging`, which the tutorial's test deploys to the same cluster."""
EXTRA = "chart/templates/extra.yaml"


@pytest.fixture
def github(tmp_path, argocd):
    world = ClusterWorld(tmp_path, argocd)
    with serve_to_argocd(world) as host:
        url = host.server.url(REPOSITORY)
        world.git("remote", "remove", "origin")
        world.write("nyl.toml", code_block(GUIDE, "[github.preview]\nsecrets"))
        world.shell("kubectl apply -f -", code_block(PAGE, "apiVersion: argoproj.io").replace(URL, url))
        secrets = {"preview": {"KUBECONFIG_BASE64": _restricted_kubeconfig(world)}}
        yield Hosting(host, environment_secrets=secrets, actions=kubeconfig_setup(tmp_path))
        argocd.api.request("DELETE", f"{ARGO}/applicationsets/review")


@pytest.mark.long
def test_two_pull_requests_preview_a_chart_beside_staging_and_leave_nothing(github, argocd):
    world = github.world
    _follow_page(github)
    _deploy_staging(world)
    staging = argocd.uids(f"shop-{STAGING}")
    main = world.git("rev-parse", "HEAD")
    first, second = github.api.pulls = [Pull(11), Pull(12)]
    push = partial(_push, github)

    world.declare(EXTRA, resource("ClusterRole", "web", {}, "rbac.authorization.k8s.io/v1"))
    assert not push(first)
    assert ("ClusterRole web" in github.log, "is cluster-scoped" in github.log, _published(world)) == (True, True, [])

    # The chart's hook fails, and that of another Release never finishes.
    _migrate(world, "job:broken", "job:slow")
    push(first)
    assert "pr-11-shop-web failed to sync" in github.log
    argocd.until(lambda: argocd.get("jobs", "jobs-pr-11", "hook"), "pr-11-jobs-seed")
    broken = world.git("rev-parse", "HEAD")
    _migrate(world, "job:2", "job:2")
    assert push(first), github.log
    assert "::warning" not in github.log

    # The second preview has a volume and a delete hook, and is closed while a hook runs. Its job does not wait.
    world.git("reset", "-q", "--hard", broken)
    world.declare(EXTRA, claim(), hook("post-delete", key="helm.sh/hook"))
    world.write("environments.yaml", (world.root / "environments.yaml").read_text().replace("attestations:", "#"))
    assert push(second), github.log
    argocd.until(lambda: _refresh(argocd) and argocd.application("pr-12-shop-web"))
    argocd.until(lambda: argocd.get("jobs", "jobs-pr-12", "hook"), "pr-12-jobs-seed")
    argocd.wait_until_synced("pr-12-shop-web")
    for name in (STAGING, "pr-11", "pr-12"):
        assert argocd.get("ingresses", f"shop-{name}", "web-chart")["spec"]["rules"][0]["host"] == f"{name}.example.com"
    assert "(https://pr-11.example.com)" in github.api.comments[0].body

    world.git("reset", "-q", "--hard", main)
    for request, others in ((second, ["pr-11"]), (first, [])):
        request.state = "closed"
        assert github.preview(pull_request(request.head_sha, head=request.head_sha, number=request.number)), github.log
        assert _published(world) == others
        assert f"pr-{request.number}" not in world.shell("kubectl get -A namespaces,applications -o name")
    assert (preview_refs(world), argocd.uids(f"shop-{STAGING}")) == ([], staging)


def _restricted_kubeconfig(world):
    world.shell("kubectl apply -f -", code_block(PAGE, "apiVersion: rbac"))
    world.shell("kubectl -n argocd create serviceaccount previews")
    world.shell("kubectl -n argocd create rolebinding previews --role previews --serviceaccount argocd:previews")
    world.shell("kubectl create clusterrolebinding previews --clusterrole previews --serviceaccount argocd:previews")
    path = world.tmp / "restricted"
    world.argocd.api.write_kubeconfig(path, world.shell("kubectl -n argocd create token previews").strip())
    return b64encode(path.read_bytes()).decode()


def _follow_page(github):
    world = github.world
    url = github.host.server.url(REPOSITORY)
    *_, workflows = steps(GUIDE)
    for step in (*steps(PAGE), workflows):
        script = step.script.replace(URL, url).replace("staging", STAGING)
        output = run_script(script, world.root, world.environ)
        assert shows(step, output), output
        assert set(re.findall("NYL-[A-Z-]+", output)) <= {"NYL-UNIT-RELEASED"}, output


def _deploy_staging(world):
    world.nyl("publish-tree", "--target", STAGING)
    catalog = f"deploy/{STAGING}:{STAGING}/_nyl/catalog/application.argoproj.io/argocd/{STAGING}-catalog.yaml"
    world.shell(BOOTSTRAP, world.git("show", catalog, cwd=world.origin))
    world.argocd.wait_until_synced(f"{STAGING}-catalog", f"{STAGING}-web")


def _migrate(world, web, seed):
    """Give the chart and a second Release a PreSync hook with these images."""
    group = resource("ApplicationGroup", "jobs", {"destinationNamespace": "jobs-{{ target.metadata.name }}"})
    world.declare(EXTRA, hook("PreSync", web)).write("jobs.yaml", yaml.safe_dump(group, sort_keys=False))
    world.declare(
        "applications/jobs/seed.yaml", resource("Release", "seed", {}, "k8s.nyl/v1"), hook("PreSync", seed), claim()
    )


def _push(github, request):
    request.head_sha = github.world.commit(branch=f"change-{request.number}")
    return github.preview(pull_request(request.head_sha, head=request.head_sha, number=request.number))


def _refresh(argocd):
    annotations = {"argocd.argoproj.io/application-set-refresh": "true"}
    return argocd.api.request("PATCH", f"{ARGO}/applicationsets/review", {"metadata": {"annotations": annotations}})


def _published(world):
    return world.git("ls-tree", "--name-only", "deploy/previews", cwd=world.origin).split()
