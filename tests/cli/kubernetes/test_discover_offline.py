"""`nyl discover --offline` contacts no server."""

import json

import pytest

from tests.support.kubernetes.adoption import adopt, application, config_map
from tests.support.servers.http_git import serve
from tests.support.tools import tool

pytestmark = pytest.mark.tools

CHART = "apiVersion: v2\nname: app\nversion: 1.0.0\n"


@pytest.fixture
def server(world):
    """Counts every request, and serves the project's origin, whose tag `v1` has a kustomization."""
    world.write("app/a.yaml", config_map("a")).write("app/kustomization.yaml", "resources: [a.yaml]\n").commit()
    world.git("push", "origin", "HEAD:refs/tags/v1")
    with serve(world.origin.parent, world.environ) as served:
        yield served


def test_no_source_of_an_application_or_module_is_downloaded(world, server):
    tool("kustomize")
    tool("helm")
    url, host = server.url(world.origin.name), server.address.removeprefix("http://")
    world.write("nyl.toml", f'[helm.repositories."{server.address}"]\nplain_http = true\n')
    dependency = f"dependencies: [{{name: db, version: 1.0.0, repository: '{server.address}'}}]\n"
    world.write("chart/Chart.yaml", CHART + dependency)
    world.write("base/kustomization.yaml", f"resources: ['{url}//app?ref=v1']\n")
    world.write("file/kustomization.yaml", f"resources: ['https://{host}/a.yaml']\n")
    world.write("helm/kustomization.yaml", f"helmCharts: [{{name: db, version: 1.0.0, repo: '{server.address}'}}]\n")
    module = f'source = "git::{url}//module?ref=v1"'
    backend = f'terraform {{\n  backend "http" {{\n    address = "{server.address}/state"\n  }}\n}}\n'
    world.write("infra/main.tf", f'{backend}module "a" {{\n  {module}\n}}\n')
    world.write("live/dev/db/terragrunt.hcl", f"terraform {{\n  {module}\n}}\n")
    chart = {"repoURL": server.address, "chart": "db", "targetRevision": "1.0.0"}
    values = {"repoURL": url, "targetRevision": "v1", "ref": "values"}
    sources = {
        "tag": [{"repoURL": url, "targetRevision": "v1", "path": "app"}],
        "commit": [{"repoURL": url, "targetRevision": "1" * 40, "path": "app"}],
        "repository": [chart],
        "oci": [{"repoURL": f"oci://{host}/db", "path": ".", "targetRevision": "1.0.0"}],
        "values": [chart | {"helm": {"valueFiles": ["$values/app/a.yaml"]}}, values],
    } | {path: [{"path": path}] for path in ("chart", "base", "file", "helm")}
    for name, listed in sources.items():
        world.write(f"argocd/{name}.yaml", json.dumps(application(world, name, *listed)))
    world.commit()

    details = world.report("discover", "--offline", "--write").json["details"]
    assert server.requests == []
    assert len(details["units"]) == 2
    assert {item["name"] for item in details["applications"] if "offline" in str(item["review"])} == sources.keys()


def test_a_tag_from_an_earlier_run_is_read_from_the_cache(world, server):
    tool("kustomize")
    tagged = [
        application(world, "web", {"repoURL": server.url(world.origin.name), "targetRevision": "v1", "path": "app"})
    ]
    assert adopt(world, tagged)["web"]["status"] == "converted"
    assert server.requests
    server.reset()
    world.git("clean", "-fdq", "-e", ".nyl")
    assert adopt(world, tagged, "--offline")["web"]["status"] == "converted"
    assert server.requests == []
