"""Follow the guide "Move from Argo CD Applications" while Argo CD runs."""

import pytest
import yaml

from tests.support.kubernetes.adoption import IN_CLUSTER, application
from tests.support.manual import blocks, run_script
from tests.support.servers.argocd import ARGO
from tests.support.servers.http_git import serve
from tests.support.worlds.rollouts import AUTOMATED, claim, deployment, resource
from tests.support.worlds.world import World

PAGE = "docs/kubernetes/from-argocd.md"
CHILDREN = ("api", "store", "worker")
CATALOG = "in-cluster-catalog"
METADATA = {"labels": {"test": "migration"}, "finalizers": ["resources-finalizer.argocd.argoproj.io"]}


@pytest.fixture
def world(tmp_path, argocd):
    """A repository without nyl. `root` deploys an AppProject, two Applications and an ApplicationSet."""
    world = World(tmp_path).remove("nyl.toml")
    argocd.api.write_kubeconfig(tmp_path / "home/.kube/config")
    with serve(tmp_path, world.environ) as server:
        url = server.url("origin.git")
        world.git("remote", "set-url", "origin", url)
        _write_sources(world)
        _write_definitions(world, url)
        world.commit()
        root = _application(world, url, "root", {"path": "root"}, syncPolicy=AUTOMATED)
        root["spec"]["destination"]["namespace"] = "argocd"
        argocd.api.request("POST", f"{ARGO}/applications", root)
        argocd.wait_until_synced("root", *CHILDREN)
        yield world
        argocd.api.request("DELETE", f"{ARGO}/applicationsets/apps")
        argocd.forget(url)


@pytest.mark.long
def test_the_guide_keeps_every_object(world, argocd):
    commands = (block.text for block in blocks(PAGE) if block.language == "shell")
    convert, compare, publish, pause, switch, bootstrap, resume, delete = commands
    before = _uids(argocd)

    world.git("switch", "-q", "-c", "nyl")
    _paste(world, convert.replace("applications -A", "applications -A -l test=migration"))  # Tests share Argo CD.
    _paste(world, compare)
    _edit_groups(world, "prune: true", "prune: false")
    _paste(world, publish)
    _paste(world, pause)
    _paste(world, "".join(switch.replace("api.yaml", f"{name}.yaml") for name in CHILDREN) + bootstrap)
    argocd.wait_until_synced(CATALOG, *CHILDREN)
    for child in map(argocd.application, CHILDREN):
        assert child["spec"]["source"]["targetRevision"] == "deploy/in-cluster"
        assert "operationState" not in child["status"], "there was nothing to sync"
        assert "ownerReferences" not in child["metadata"]
        owners = [entry["manager"] for entry in child["metadata"]["managedFields"] if "f:spec" in entry["fieldsV1"]]
        assert owners == ["argocd-controller"]

    argocd.refresh("root")  # This caches the commit before the merge.
    argocd.until(lambda: argocd.application("root")["status"]["sync"]["status"] == "OutOfSync", "root")
    _paste(world, resume.replace("--timeout 2m", "--timeout 0"), exits=1)
    assert "automated" not in argocd.application("root")["spec"].get("syncPolicy", {}), "the branch is not merged"

    world.remove("root/children.yaml").commit(branch="main")
    _paste(world, resume)
    argocd.wait_until_synced("root", CATALOG, *CHILDREN)
    assert argocd.application("root")["spec"]["syncPolicy"] == AUTOMATED
    assert _uids(argocd) == before

    _paste(world, delete)
    _edit_groups(world, "prune: false", "prune: true")
    world.commit()
    world.nyl("publish-tree")
    argocd.wait_until_synced(CATALOG, *CHILDREN)
    assert all(argocd.application(name)["spec"]["syncPolicy"]["automated"]["prune"] for name in CHILDREN)
    assert _uids(argocd) == before
    assert "store/persistentvolumeclaims/data" in before


def _write_sources(world):
    chart = {"apiVersion": "v2", "name": "store", "version": "1.0.0"}
    world.write("store/Chart.yaml", yaml.safe_dump(chart))
    world.write("store/templates/all.yaml", yaml.safe_dump_all([deployment("{{ .Values.image }}"), claim()]))
    world.write("api/kustomization.yaml", "resources: [web.yaml]\n").write("api/web.yaml", yaml.safe_dump(deployment()))
    world.write("worker/web.yaml", yaml.safe_dump(deployment()))


def _write_definitions(world, url):
    allowed = {
        "sourceRepos": [url],
        "destinations": [{"server": IN_CLUSTER, "namespace": "store"}],
        "clusterResourceWhitelist": [{"group": "", "kind": "Namespace"}],
    }
    world.write("root/project.yaml", yaml.safe_dump(resource("AppProject", "store", allowed, "argoproj.io/v1alpha1")))
    helm = {"path": "store", "helm": {"parameters": [{"name": "image", "value": "store:2"}]}}
    store = _application(world, url, "store", helm, project="store")
    store["spec"]["syncPolicy"]["syncOptions"].append("ServerSideApply=true")
    api = _application(world, url, "api", {"path": "api", "kustomize": {"images": ["web:2"]}})
    worker = _application(world, url, "{{name}}", {"path": "{{name}}"})
    generator = {
        "generators": [{"list": {"elements": [{"name": "worker"}]}}],
        "template": {"metadata": worker["metadata"], "spec": worker["spec"]},
    }
    apps = resource("ApplicationSet", "apps", generator, "argoproj.io/v1alpha1")
    world.write("root/children.yaml", yaml.safe_dump_all([store, api, apps]))


def _application(world, url, name, source, **spec):
    spec = {"syncPolicy": AUTOMATED | {"syncOptions": ["CreateNamespace=true"]}} | spec
    return application(world, name, {"repoURL": url, "targetRevision": "main", **source}, metadata=METADATA, **spec)


def _paste(world, block, exits=0):
    """Run a block. One that is expected to fail runs without `-e`, because a terminal continues after an error."""
    run_script(f"set +e\n{block}test $? = {exits}" if exits else block, world.root, world.environ)


def _edit_groups(world, old, new):
    for file in world.root.glob("applications/*/_application-group.yaml"):
        file.write_text(file.read_text().replace(old, new))


def _uids(argocd):
    definitions = [*map(argocd.application, CHILDREN), argocd.api.get(f"{ARGO}/appprojects/store")]
    return argocd.uids(*CHILDREN) | {
        f"{item['kind']}/{item['metadata']['name']}": item["metadata"]["uid"] for item in definitions
    }
