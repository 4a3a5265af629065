"""Converted sources render the same objects as the commands that Argo CD runs."""

import shlex
import shutil
import subprocess
from pathlib import Path
from typing import Any

import pytest
import yaml

from nyl.adoption.argocd.applications import parse_application
from nyl.adoption.argocd.drafts import Checkout, Draft, SourceAccess
from nyl.adoption.argocd.sources import add_sources
from nyl.core.diagnostics import NylError
from tests.support.kubernetes.adoption import adopt, application, by_name, config_map, rendered
from tests.support.kubernetes.charts import MemoryTree
from tests.support.servers.chart_server import chart_server
from tests.support.tools import tool
from tests.support.worlds.world import World

TEMPLATE = """apiVersion: v1
kind: ConfigMap
metadata: {name: {{ .Release.Name }}, namespace: {{ .Release.Namespace }}}
data: {values: {{ toJson .Values | quote }}}
"""
DEPLOYMENT = """apiVersion: apps/v1
kind: Deployment
metadata: {name: web}
spec: {template: {spec: {containers: [{name: web, image: web}, {name: proxy, image: 'host:5000/proxy:1'}]}}}
"""


def native(world: World, directory: Path, *commands: str) -> list[dict[str, Any]]:
    for command in commands:
        program, *arguments = shlex.split(command)
        done = subprocess.run(
            [tool(program), *arguments], cwd=directory, env=world.environ, capture_output=True, check=True
        )
    return by_name(list(yaml.safe_load_all(done.stdout)))


@pytest.mark.tools
def test_helm_values_are_layered_as_in_argo_cd(world: World) -> None:
    tool("helm")
    world.write("chart/Chart.yaml", "apiVersion: v2\nname: web\nversion: 1.0.0\n").write(
        "chart/templates/a.yaml", TEMPLATE
    )
    world.write("chart/values.yaml", "gone: 1\n").write("chart/prod.yaml", "env: [{name: A}, {name: B}]\nmode: 0644\n")
    world.write("note.txt", "a\nb\n").write("inline.yaml", inline := "host: '{{ .Values.x }}'\nmode: yes\n").commit()
    parameters = {"env[1].value": "a,b", r"dots\.in\.key": "007", "count": "3", "gone": "null", "list": "{1,x}"}
    parameters |= {"new[1][0]": "TRUE", "app": "$ARGOCD_APP_NAME-$$-$UNKNOWN", "tag": "x{{ y }}"}
    helm = {
        "releaseName": "site",
        "valueFiles": ["prod.yaml", "missing.yaml"],
        "ignoreMissingValueFiles": True,
        "values": inline,
        "parameters": [{"name": "s", "value": "1", "forceString": True}]
        + [{"name": name, "value": value} for name, value in parameters.items()],
        "fileParameters": [{"name": "note", "path": "../note.txt"}],
    }
    adopt(world, [application(world, "web", {"path": "chart", "helm": helm})])
    assert rendered(world)["web"][1] == native(
        world,
        world.root,
        r"helm template site chart -n web -f chart/prod.yaml -f inline.yaml --set-string s=1 --set-file note=note.txt "
        r"--set 'env[1].value=a\,b,dots\.in\.key=007,count=3,gone=null,list={1,x},"
        r"new[1][0]=TRUE,app=web-$-,tag=x{{ y }}'",
    )


@pytest.mark.tools
def test_remote_charts_read_values_from_the_chart_and_from_another_source(world: World) -> None:
    tool("helm")
    world.write("values/web.yaml", "b: repository\nc: repository\n").commit()
    helm = {"valueFiles": ["small.yaml", "$values/values/web.yaml"], "values": "d: 1", "valuesObject": {"c": "inline"}}
    with chart_server(world.tmp) as server:
        world.environ |= server.environ
        server.add_chart("web", "1.2.3", {"templates/a.yaml": TEMPLATE, "small.yaml": "a: chart\nb: chart\n"})
        urls = {"https": server.url, "oci": server.registry.removeprefix("oci://") + "/charts"}
        sources = {
            name: {"repoURL": url, "chart": "web", "targetRevision": "1.*", "helm": helm} for name, url in urls.items()
        }
        status = {"status": {"sync": {"revisions": ["1.2.3", "0" * 40]}}}
        adopt(world, [application(world, name, source, {"ref": "values"}) | status for name, source in sources.items()])
        tree = rendered(world)
    for name in urls:
        assert tree[name][1][0]["data"] == {"values": '{"a":"chart","b":"repository","c":"inline"}'}


@pytest.mark.tools
def test_kustomize_overrides_equal_kustomize_edit(world: World) -> None:
    tool("kustomize")
    world.write("plain/web.yaml", DEPLOYMENT).write("plain/kustomization.yaml", "resources: [web.yaml]\n")
    world.write("named/a.env", "A=1\n").write(
        "named/kustomization.yaml",
        "resources: [../plain]\nnamePrefix: old-\nimages: [{name: web, newName: mirror/web, newTag: '1'}]\n"
        "configMapGenerator: [{name: settings, envs: [a.env]}]\n",
    ).commit()
    options = {
        "namePrefix": "new-",
        "images": ["web=*:2", "host:5000/proxy@sha256:ab"],
        "replicas": [{"name": "web", "count": "2"}],
        "commonLabels": {"team": "shop"},
        "commonAnnotations": {"note": "x"},
    }
    names = ("plain", "named")
    adopt(world, [application(world, n, {"path": n, "kustomize": options | {"namespace": n}}) for n in names])
    tree = rendered(world)
    for name in names:
        copy = shutil.copytree(world.root, world.tmp / name, ignore=shutil.ignore_patterns(".*"))
        edits = ("set nameprefix new-", "set image web=*:2 host:5000/proxy@sha256:ab", "set replicas web=2")
        edits += ("add label team:shop", "add annotation note:x", f"set namespace {name}")
        assert tree[name][1] == native(
            world, copy / name, *(f"kustomize edit {edit}" for edit in edits), "kustomize build"
        )
    assert "- '../../../plain'" in (world.root / "applications/default/plain/kustomization.yaml").read_text()


@pytest.mark.slow
def test_a_directory_has_the_files_that_argo_cd_reads(world: World) -> None:
    world.write("app/a.yaml", config_map("a") + "data: {text: '{{ x }}'}\n").write("app/b.yml", config_map("b"))
    world.write("app/sub/c.yaml", config_map("c")).write("app/sub/d.yaml", config_map("d", namespace="other"))
    world.write("app/sub/values.yaml", "a: 1\n").write(
        "app/sub/e.yaml", "# +argocd:skip-file-rendering\n" + config_map("e")
    )
    world.commit()
    options = {"recurse": True, "exclude": "{b.yml,*/c.yaml}"}
    adopt(
        world,
        [
            application(world, "flat", {"path": "app"}),
            application(world, "deep", {"path": "./app/", "directory": options}),
        ],
    )
    world.write("app/new.yaml", config_map("new"))
    tree = rendered(world)
    names = {name: [item["metadata"]["name"] for item in tree[name][1]] for name in ("flat", "deep")}
    assert names == {"flat": ["a", "b", "new"], "deep": ["a", "d"]}
    assert tree["flat"][1][0]["data"] == {"text": "{{ x }}"}


@pytest.mark.tools
def test_only_a_plugin_that_runs_kustomize_build_is_converted(world: World) -> None:
    tool("kustomize")
    commands = {"helm": "kustomize build --enable-helm", "envsubst": "kustomize build | envsubst"}
    plugins = {name: {"generate": {"command": ["sh", "-c"], "args": [command]}} for name, command in commands.items()}
    world.write("argocd/values.yaml", yaml.safe_dump({"configs": {"cmp": {"plugins": plugins}}}))
    world.write("app/a.yaml", config_map("a")).write("app/kustomization.yaml", "resources: [a.yaml]\n").commit()
    results = adopt(
        world, [application(world, n, {"path": "app", "plugin": {"name": n}}) for n in (*commands, "other")]
    )
    assert [result["status"] for result in results.values()] == ["converted", "skipped", "skipped"]


@pytest.mark.tools
def test_a_tag_is_not_read_from_the_working_tree(world: World) -> None:
    tool("kustomize")
    world.write("app/a.yaml", config_map("old")).write("app/kustomization.yaml", "resources: [a.yaml]\n").commit()
    world.git("push", "-q", "origin", "HEAD:refs/tags/v1", "HEAD:refs/heads/staging")
    world.write("app/a.yaml", config_map("new")).commit()
    source = {"repoURL": f"file://{world.origin}", "path": "app"}
    results = adopt(world, [application(world, ref, source | {"targetRevision": ref}) for ref in ("v1", "staging")])
    assert rendered(world)["v1"][1][0]["metadata"]["name"] == "old"
    assert "It follows staging" in results["staging"]["review"][0]["problem"]


@pytest.mark.slow
def test_an_application_with_helm_secrets_is_advised_to_stay_in_argo_cd(world: World) -> None:
    world.write("chart/Chart.yaml", "{apiVersion: v2, name: web, version: 1.0.0}").commit()
    urls = {"sops": "secrets://a.yaml", "age": "secrets+age-import:///key?a.yaml", "web": "https://127.0.0.1/a.yaml"}
    sources = {name: {"path": "chart", "helm": {"valueFiles": [url]}} for name, url in urls.items()}
    results = adopt(world, [application(world, name, source) for name, source in sources.items()])
    assert {name for name in urls if "leave this Application in Argo CD" in str(results[name])} == {"sops", "age"}


REMOTE_CHART = {"repoURL": "https://charts.example.com", "chart": "web", "targetRevision": "1.0.0"}
GIT_CHART = {"repoURL": "https://git.example.com/a", "path": "app", "targetRevision": "v1"}


def draft_of(source: dict[str, Any], files: dict[str, str | bytes], links: dict[str, str] | None = None) -> Draft:
    """Convert a source in another repository, without rendering it."""
    spec = {"project": "default", "destination": {"name": "in-cluster", "namespace": "web"}, "source": source}
    draft = Draft(parse_application({"metadata": {"name": "web"}, "spec": spec}), "apps")
    checkout = Checkout(MemoryTree(files, links=links or {}), source["repoURL"])
    add_sources(draft, SourceAccess(lambda _: checkout, lambda *_: None, {}.get))
    return draft


@pytest.mark.parametrize(
    ("helm", "problem"),
    [
        ({"namespace": "other"}, "`helm.namespace` differs"),
        ({"kubeVersion": "1.30.0"}, "its own `kubeVersion`"),
        ({"parameters": [{"name": "id", "value": "12345678"}]}, "id is a large integer"),
    ],
)
def test_helm_options_that_may_render_differently_disable_the_release(helm: dict[str, Any], problem: str) -> None:
    (review,) = draft_of(REMOTE_CHART | {"helm": helm}, {}).reviews
    assert (problem in review.problem, review.disables) == (True, True)


@pytest.mark.parametrize(
    ("source", "helm", "problem"),
    [
        (REMOTE_CHART, {"valueFiles": ["a.yaml"], "parameters": [{"name": "a[0]", "value": "x"}]}, "may change a list"),
        (REMOTE_CHART, {"parameters": [{"name": "a", "value": "${KUBE_VERSION}"}]}, "only Argo CD can set"),
        (GIT_CHART, {"fileParameters": [{"name": "a", "path": "logo.png"}]}, "a is not a text file"),
        (GIT_CHART, {"valueFiles": ["missing.yaml"]}, "app/missing.yaml is not a regular file"),
    ],
)
def test_unsupported_helm_options_are_not_converted(source: dict[str, Any], helm: dict[str, Any], problem: str) -> None:
    with pytest.raises(NylError, match=problem):
        draft_of(source | {"helm": helm}, {"app/logo.png": b"\x89PNG"})


def test_copied_values_files_get_distinct_paths_and_missing_ones_can_be_ignored() -> None:
    helm = {"valueFiles": ["a/values.yaml", "missing.yaml", "b/values.yaml"], "ignoreMissingValueFiles": True}
    draft = draft_of(GIT_CHART | {"helm": helm}, {"app/a/values.yaml": "a: 1", "app/b/values.yaml": "b: 1"})
    assert draft.files == {"apps/web/values.yaml": b"a: 1", "apps/web/1/values.yaml": b"b: 1"}


def test_an_override_file_sets_and_removes_options() -> None:
    source = GIT_CHART | {"helm": {"releaseName": "old", "skipCrds": True}}
    (chart,) = draft_of(source, {"app/.argocd-source-web.yaml": "helm: {releaseName: new, skipCrds: null}"}).documents
    assert (chart["metadata"], "skipCrds" in chart["spec"]) == ({"name": "new"}, False)


@pytest.mark.parametrize(
    "options",
    [
        {"directory": {"recurse": False, "jsonnet": {"libs": []}}},
        {"helm": {"parameters": []}},
        {"helm": {}, "kustomize": {"forceCommonLabels": True}},
    ],
)
def test_a_block_without_settings_does_not_select_the_type(options: dict[str, Any]) -> None:
    (document,) = draft_of(GIT_CHART | options, {"app/kustomization.yaml": ""}).documents
    assert document["kind"] == "Kustomize"


def test_a_packaged_chart_can_have_an_empty_directory_block() -> None:
    (document,) = draft_of(REMOTE_CHART | {"directory": {"recurse": False}}, {}).documents
    assert document["kind"] == "HelmChart"


def test_an_override_file_ignores_the_case_of_fields_but_not_of_values() -> None:
    overrides = "helm: {parameters: [{name: Tag, value: '1', forcestring: true}], valuesobject: {ReleaseName: a}}"
    (chart,) = draft_of(GIT_CHART, {"app/.argocd-source.yaml": overrides}).documents
    assert chart["spec"]["values"] == {"ReleaseName": "a", "Tag": "1"}


def test_values_and_override_files_are_read_through_symlinks() -> None:
    overrides = "helm: {valueFiles: [env/prod.yaml], parameters: [{name: 'hosts[1]', value: new}]}"
    files: dict[str, str | bytes] = {"common/prod.yaml": "hosts: [a, b, c]", "common/overrides.yaml": overrides}
    links = {"app/env": "../common", "app/.argocd-source.yaml": "env/overrides.yaml"}
    (chart,) = draft_of(GIT_CHART, files, links).documents
    assert chart["spec"]["values"] == {"hosts": ["a", "new", "c"]}


@pytest.mark.parametrize("link", ["app/prod.yaml", "app/.argocd-source.yaml"])
@pytest.mark.parametrize("target", ["../../outside.yaml", "/outside.yaml"])
def test_a_symlink_that_leaves_the_repository_is_not_followed(link: str, target: str) -> None:
    source = GIT_CHART | {"helm": {"valueFiles": ["prod.yaml"], "ignoreMissingValueFiles": True}}
    with pytest.raises(NylError, match=f"the symlink {link}"):
        draft_of(source, {"outside.yaml": "a: 1"}, {link: target})


@pytest.mark.tools
def test_a_symlinked_kustomization_and_component_are_converted(world: World) -> None:
    tool("kustomize")
    world.write("app/a.yaml", config_map("a", namespace="web")).write("app/prod.yaml", "resources: [a.yaml]\n")
    world.write("parts/suffix/kustomization.yaml", "{kind: Component, nameSuffix: -x}")
    (world.root / "app/kustomization.yaml").symlink_to("prod.yaml")
    (world.root / "linked").symlink_to("parts")
    world.commit()
    options = {"components": ["../linked/suffix"], "ignoreMissingComponents": True}
    adopt(world, [application(world, "web", {"path": "app", "kustomize": options})])
    assert rendered(world)["web"][1] == native(
        world, world.root / "app", "kustomize edit add component ../linked/suffix", "kustomize build"
    )
