"""Automatic updates after `nyl discover`: the migration guide's Renovate manager, and Image Updater."""

import json
import subprocess

import pytest
import yaml

from tests.support.kubernetes.adoption import adopt, application, config_map
from tests.support.manual import ROOT
from tests.support.tools import jsonata, tool

UPDATER = "apiVersion: argocd-image-updater.argoproj.io/v1alpha1\nkind: ImageUpdater\nmetadata: {name: images}\n"
LONG = f"https://charts.example.com/{'long/' * 20}stable"
CHARTS = {
    "http": {"repoURL": "https://charts.example.com/", "chart": "db", "targetRevision": "1.2.3"},
    "block": {"repoURL": LONG, "chart": "db", "targetRevision": "v1.10.0-rc.1"},
    "registry": {"repoURL": "registry.example.com:5000/charts", "chart": "db", "targetRevision": "2.0.0"},
    "oci": {"repoURL": "oci://registry.example.com/charts/web", "path": ".", "targetRevision": "3.0.0"},
}
EDITED = """\
apiVersion: k8s.nyl/v1
kind: HelmChart
spec:
  values: {host: '{{ values.host }}', version: 9.9.9}
  chart:
    version: 'v4.0.0'    # a tag
    name: charts/api
    repository: "git+https://git.example.com/api.git"
---
{apiVersion: k8s.nyl/v1, kind: HelmChart, spec: {chart: {name: ./charts/local}}}
---
{apiVersion: helm.cattle.io/v1, kind: HelmChart, spec: {chart: other, version: 1.0.0}}
---
"""
EVALUATE = """
const jsonata = require(process.argv[1]), [queries, documents] = JSON.parse(require("fs").readFileSync(0));
Promise.all(queries.map(query => jsonata(query).evaluate(documents)))
  .then(results => console.log(JSON.stringify(results.flat())));
"""


@pytest.mark.tools
def test_the_examples_renovate_manager_finds_every_remote_chart(world):
    adopt(world, [application(world, name, source) for name, source in CHARTS.items()], "--offline")
    world.write("applications/default/edited.yaml", EDITED)
    [manager] = json.loads((ROOT / "examples/github/renovate.json").read_text("utf-8"))["customManagers"]
    files = sorted(file for pattern in manager["managerFilePatterns"] for file in world.root.glob(pattern))
    documents = [document for file in files for document in yaml.safe_load_all(file.read_text())]

    command = [tool("node", "install Node.js"), "-e", EVALUATE, jsonata()]
    output = subprocess.check_output(command, input=json.dumps([manager["matchStrings"], documents]), text=True)

    assert json.loads(output) == [
        {"datasource": "helm", "registryUrl": LONG, "depName": "db", "currentValue": "v1.10.0-rc.1"},
        {"datasource": "helm", "registryUrl": "https://charts.example.com", "depName": "db", "currentValue": "1.2.3"},
        {"datasource": "docker", "depName": "registry.example.com/charts/web", "currentValue": "3.0.0"},
        {"datasource": "docker", "depName": "registry.example.com:5000/charts/db", "currentValue": "2.0.0"},
        {"datasource": "git-tags", "depName": "https://git.example.com/api.git", "currentValue": "v4.0.0"},
    ]


def test_image_updaters_get_one_warning(world):
    for name in ("api", "web"):
        world.write(f"{name}/a.yaml", config_map(name))
        world.write(f"argocd/{name}.yaml", yaml.safe_dump(application(world, name, {"path": name})))
    definition = "spec: {group: argocd-image-updater.argoproj.io, names: {kind: ImageUpdater}}\n"
    world.write("updater/crd.yaml", definition).commit()
    assert "ImageUpdater" not in world.nyl("discover").stderr

    world.write("updater/api.yaml", UPDATER).write("updater/templates/web.yaml", f"{{{{- if .on }}}}\n{UPDATER}")
    [message] = (each["message"] for each in world.report("discover").diagnostics if "Updater" in each["message"])
    assert "updater/api.yaml, updater/templates/web.yaml" in message
