"""Follow the guide "Move from Argo CD Applications" while Argo CD runs."""

import re

import pytest
import yaml

from tests.support.kubernetes.adoption import IN_CLUSTER, application, config_map
from tests.support.manual import blocks, code_block, run_script
from tests.support.servers.argocd import ARGO
from tests.support.servers.http_git import serve
from tests.support.worlds.rollouts import AUTOMATED, claim, deployment, resource
from tests.support.worlds.world import World

PAGE = "docs/kubernetes/from-argocd.md"
CHARTS = "docs/kubernetes/charts.md"
CHILDREN = ("api", "store", "worker")
CATALOG = "in-cluster-catalog"
METADATA = {"labels": {"test": "migration"}, "finalizers": ["resources-finalizer.argocd.argoproj.io"]}
RANDOM_OBJECTS = """\
{{- if not .Values.existingSecret }}
apiVersion: v1
kind: Secret
metadata: {name: db}
data:
  password: {{ randAlphaNum 12 | b64enc }}
{{- end }}
{{- if eq .Release.Name "timestamp" }}
---
apiVersion: v1
kind: ConfigMap
metadata: {name: clock}
data:
  time: {{ now | quote }}
{{- end }}
"""


@pytest.fixture
def repository(tmp_path, argocd):
    """A repository without nyl, and its URL."""
    world = World(tmp_path).remove("nyl.toml")
    argocd.api.write_kubeconfig(tmp_path / "home/.kube/config")
    with serve(tmp_path, world.environ) as server:
        url = server.url("origin.git")
        world.git("remote", "set-url", "origin", url)
        yield world, url
        argocd.forget(url)


@pytest.fixture
def world(repository, argocd):
    """`root` deploys an AppProject, two Applications and an ApplicationSet."""
    world, url = repository
    _write_sources(world)
    _write_definitions(world, url)
    world.commit()
    root = _application(world, url, "root", {"path": "root"}, syncPolicy=AUTOMATED)
    root["spec"]["destination"]["namespace"] = "argocd"
    argocd.api.request("POST", f"{ARGO}/applications", root)
    argocd.wait_until_synced("root", *CHILDREN)
    yield world
    argocd.api.request("DELETE", f"{ARGO}/applicationsets/apps")


@pytest.mark.long
def test_the_guide_keeps_every_object(world, argocd):
    commands = (block.text for block in blocks(PAGE) if block.language == "shell")
    convert, compare, publish, pause, switch, bootstrap, resume, delete = commands
    before = _uids(argocd)

    world.git("switch", "-q", "-c", "nyl")
    _paste(world, convert.replace("applications -A", "applications -A -l test=migration"))  # Tests share Argo CD.
    _paste(world, compare)
    _edit_groups(world, lambda spec: spec["syncPolicy"].pop("automated"))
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
    _restore_automated_sync(world)
    argocd.wait_until_synced(CATALOG, *CHILDREN)
    assert all(argocd.application(name)["spec"]["syncPolicy"]["automated"]["prune"] for name in CHILDREN)
    assert _uids(argocd) == before
    assert "store/persistentvolumeclaims/data" in before


@pytest.mark.long
def test_every_remedy_for_a_random_chart_keeps_the_live_secret(repository, argocd):
    world, url = repository
    commands = (block.text.replace("in-cluster", "random") for block in blocks(PAGE) if block.language == "shell")
    convert, _, publish, _, switch, bootstrap, _, _ = commands
    existing = yaml.safe_load(code_block(CHARTS, "spec:\n  values: {existingSecret"))["spec"]
    dropped = yaml.safe_load(code_block(CHARTS, "spec:\n  patches:\n  - target: {kind: Secret"))["spec"]
    emptied = {"patches": [{"target": {"kind": "Secret"}, "patch": [{"op": "remove", "path": "/data"}]}]}
    fixed = {"patches": [{"target": {"kind": "ConfigMap", "name": "clock"}, "patch": {"data": {"time": "fixed"}}}]}
    remedies = {"existing": existing, "dropped": dropped, "server-side": dropped, "timestamp": existing | fixed}
    mistakes = {"unprotected": existing, "emptied": emptied}
    names = [*remedies, *mistakes]
    _deploy_random_chart(world, url, argocd, names)
    before = _secrets(argocd, names)

    _paste(world, convert.replace("-A", "-A -l test=random").replace("--write", "--write --target random"))
    _edit_groups(world, lambda spec: spec["source"].pop("exclude"))
    refusal = world.nyl("render-tree", "--output-dir", world.tmp / "refused", exits=1).stderr
    [printed] = set(re.findall(r"`(kubectl .*?)`", refusal))
    for name in remedies:
        _paste(world, printed.replace("NAMESPACE", name).replace("NAME", "db"))
    _edit_charts(world, remedies | mistakes)
    _edit_groups(world, lambda spec: spec["syncPolicy"].pop("automated"))
    _paste(world, publish)
    _paste(world, "".join(switch.replace("api.yaml", f"{name}.yaml") for name in names) + bootstrap)
    argocd.wait_until_synced(*remedies)
    argocd.refresh(*mistakes)
    assert {argocd.application(name)["status"]["sync"]["status"] for name in mistakes} == {"OutOfSync"}
    assert _secrets(argocd, names) == before

    for name in mistakes:
        _paste(world, code_block(CHARTS, "kubectl -n shop annotate").replace("shop", name))
    _edit_charts(world, {"emptied": dropped})
    _paste(world, publish)
    argocd.wait_until_synced(*mistakes)

    # Renaming the ConfigMap makes every Application sync and prune.
    world.write("db/templates/config.yaml", config_map("new"))
    _restore_automated_sync(world)
    argocd.wait_until_synced("random-catalog", *names)
    assert not any(argocd.get("configmaps", name, "old") for name in names)
    assert _secrets(argocd, names) == before


def _deploy_random_chart(world, url, argocd, names):
    world.write("db/Chart.yaml", yaml.safe_dump({"apiVersion": "v2", "name": "db", "version": "1.0.0"}))
    world.write("db/templates/random.yaml", RANDOM_OBJECTS).write("db/templates/config.yaml", config_map("old"))
    world.commit()
    ignored = [{"kind": "*", "jsonPointers": ["/data/password", "/data/time"]}]
    for name in names:
        definition = _application(world, url, name, {"path": "db"}, ignoreDifferences=ignored)
        definition["metadata"]["labels"] = {"test": "random"}
        if name == "server-side":
            definition["spec"]["syncPolicy"]["syncOptions"].append("ServerSideApply=true")
        argocd.api.request("POST", f"{ARGO}/applications", definition)
    argocd.wait_until_synced(*names)


def _edit_charts(world, specs):
    for name, spec in specs.items():
        [file] = world.root.glob(f"applications/*/{name}.yaml")
        release, chart = yaml.safe_load_all(file.read_text())
        chart["spec"].update(spec)
        file.write_text(yaml.safe_dump_all([release, chart]))


def _secrets(argocd, namespaces):
    secrets = (argocd.get("secrets", namespace, "db") for namespace in namespaces)
    return [(secret["metadata"]["uid"], secret["data"]["password"]) for secret in secrets]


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


def _edit_groups(world, edit):
    for file in world.root.glob("applications/*/_application-group.yaml"):
        documents = list(yaml.safe_load_all(file.read_text()))
        for document in documents:
            if document["kind"] == "ApplicationGroup":
                edit(document["spec"])
        file.write_text(yaml.safe_dump_all(documents))


def _restore_automated_sync(world):
    _edit_groups(world, lambda spec: spec["syncPolicy"].update(AUTOMATED))
    world.commit()
    world.nyl("publish-tree")


def _uids(argocd):
    definitions = [*map(argocd.application, CHILDREN), argocd.api.get(f"{ARGO}/appprojects/store")]
    return argocd.uids(*CHILDREN) | {
        f"{item['kind']}/{item['metadata']['name']}": item["metadata"]["uid"] for item in definitions
    }
