"""A converted Application renders the objects that Argo CD deploys for the original."""

import pytest

from tests.support.kubernetes.adoption import adopt, application, config_map, rendered
from tests.support.servers.argocd import ARGO
from tests.support.worlds.rollouts import AUTOMATED
from tests.support.worlds.world import World

CHART = "{apiVersion: v2, name: web, version: 1.0.0}"
TEMPLATE = """apiVersion: v1
kind: ConfigMap
metadata: {name: {{ .Release.Name }}}
data: {values: {{ toJson .Values | quote }}}
"""
KUSTOMIZATION = "{resources: [a.yaml], namePrefix: prod-}"
IMAGE_UPDATER = "helm: {parameters: [{name: Tag, value: '1', forcestring: true}], valuesobject: {ReleaseName: a}}"
SECOND_HOST = {"valueFiles": ["prod.yaml"], "parameters": [{"name": "hosts[1]", "value": "new"}]}
SOURCES = {
    "empty-directory": {"path": "kustomized", "directory": {"recurse": False, "jsonnet": {}}},
    "empty-helm": {"path": "kustomized", "helm": {"valueFiles": []}},
    "empty-kustomize": {"path": "chart", "kustomize": {"forceCommonLabels": True}},
    "included-files": {"path": "kustomized", "directory": {"include": "a.yaml"}},
    "image-updater": {"path": "chart"},
    "linked-overrides": {"path": "chart"},
    "linked-values": {"path": "chart", "helm": SECOND_HOST},
}


@pytest.mark.long
def test_sources_are_converted_as_argo_cd_reads_them(tmp_path, argocd):
    world = World(tmp_path)
    world.write("kustomized/kustomization.yaml", KUSTOMIZATION).write("kustomized/a.yaml", config_map("a"))
    world.write("listed/a.yaml", config_map("a")).write("listed/Kustomization", KUSTOMIZATION)
    world.write("chart/Chart.yaml", CHART).write("chart/templates/a.yaml", TEMPLATE)
    world.write("chart/.argocd-source-image-updater.yaml", IMAGE_UPDATER)
    world.write("common/overrides.yaml", "helm: {releaseName: linked}").write("common/prod.yaml", "hosts: [a, b, c]")
    (world.root / "chart/.argocd-source-linked-overrides.yaml").symlink_to("../common/overrides.yaml")
    (world.root / "chart/prod.yaml").symlink_to("../common/prod.yaml")
    world.commit()
    origin = {"repoURL": f"file://{world.origin}", "targetRevision": "main"}
    definitions = [application(world, name, origin | source) for name, source in SOURCES.items()]
    listed = application(world, "listed-source", origin | {"path": "listed", "directory": {"recurse": False}})
    listed["spec"]["sources"] = [listed["spec"].pop("source")]
    definitions.append(listed)
    for definition in definitions:
        spec = definition["spec"] | {"syncPolicy": AUTOMATED | {"syncOptions": ["CreateNamespace=true"]}}
        argocd.api.request("POST", f"{ARGO}/applications", definition | {"spec": spec})

    adopt(world, definitions)
    tree = rendered(world)
    names = [definition["metadata"]["name"] for definition in definitions]
    argocd.wait_until_synced(*names)
    live = {name: _contents(argocd.api.get(f"/api/v1/namespaces/{name}/configmaps")["items"]) for name in names}
    assert {name: _contents(tree[name][1]) for name in names} == live
    assert live["empty-directory"] == {"prod-a": None}
    assert live["linked-values"] == {"linked-values": {"values": '{"hosts":["a","new","c"]}'}}


def _contents(objects):
    contents = {item["metadata"]["name"]: item.get("data") for item in objects if item.get("kind") != "Namespace"}
    contents.pop("kube-root-ca.crt", None)
    return contents
