"""Values files, symlinks, repositories and Kustomize charts, compared with Helm and Kustomize themselves."""

import base64
import hashlib
import json
import subprocess
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Any

import pytest
import yaml

from nyl.core.diagnostics import NylError
from nyl.kubernetes.expansion.references import ExpansionContext, ExpansionProject
from nyl.project.config import HelmRepository
from nyl.project.secrets import VariableSecrets
from tests.kubernetes.expansion.building import expand, expander, helm_chart, kustomize
from tests.support.environment import clean_environment
from tests.support.kubernetes.charts import CONFIG_MAP, MemoryTree, below, chart_files, packed
from tests.support.kubernetes.tools import HELM_VERSIONS, helm, tool_path
from tests.support.servers.chart_server import ChartServer, chart_server

pytestmark = pytest.mark.tools

ALL_VALUES = CONFIG_MAP.replace(".Values.text", ".Values | toJson")
NOTHING = ExpansionContext(ExpansionProject(MemoryTree({}), ""), "web")


@pytest.fixture
def server(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[ChartServer]:
    with chart_server(tmp_path) as running:
        monkeypatch.setenv("SSL_CERT_FILE", str(running.ca))
        running.add_chart("web", "1.2.3", chart_files("web"))
        yield running


def native(root: Path, tree: MemoryTree, version: str, command: str, environ: Mapping[str, str]) -> list[Any]:
    for path, data in tree.read_many(tree.contents).items():
        (root / path).parent.mkdir(parents=True, exist_ok=True)
        (root / path).write_bytes(data)
    for path, target in tree.links.items():
        (root / path).symlink_to(target)
    variables = {**clean_environment(root / "home"), **environ, "PATH": tool_path(helm(version), helm())}
    output = subprocess.run(command.split(), cwd=root, env=variables, capture_output=True, check=True).stdout
    return list(filter(None, yaml.safe_load_all(output)))


@pytest.mark.parametrize("version", HELM_VERSIONS)
def test_values_files_and_symlinks_are_read_as_helm_reads_them(tmp_path: Path, version: str) -> None:
    files = {
        **below("web", chart_files("web", {}, small_yaml="a: {x: 1, z: 1}\nb: chart")),
        "shared/config.yaml": ALL_VALUES,
        "real.yaml": "mode: 0644\nflag: on\nb: first\nb: '{{ .Values.x }}'\na: {z: null}\ntext: null\nc: file",
        "inline.yaml": "c: inline",
    }
    tree = MemoryTree(files, links={"web/templates": "../shared", "link.yaml": "real.yaml"})
    paths = ["$chart/small.yaml", "absent.yaml", "link.yaml"]
    chart = helm_chart("./web", valueFiles=paths, ignoreMissingValueFiles=True, values={"c": "inline"})
    result = expand(tmp_path, {}, chart, tree=tree, helm_version=version)
    command = "helm template web web -f web/small.yaml -f link.yaml -f inline.yaml"
    assert [item.value for item in result.manifests] == native(tmp_path / "n", tree, version, command, {})
    with pytest.raises(NylError, match=r"absent\.yaml does not exist"):
        expand(tmp_path, {}, helm_chart("./web", valueFiles=paths), tree=tree)


@pytest.mark.parametrize("version", HELM_VERSIONS)
def test_charts_and_outside_files_are_built_as_kustomize_builds_them(
    tmp_path: Path, server: ChartServer, version: str
) -> None:
    remote = {"name": "web", "repo": server.url, "version": "1.2.3", "valuesFile": "../shared/values.yaml"}
    overlay = {
        "namespace": "shop",
        "resources": ["base", "../shared/config.yaml"],
        "helmCharts": [{**remote, "releaseName": "remote"}],
        "generators": ["generator.yaml"],
        "configMapGenerator": [{"name": "env", "envs": ["../shared/common.env"], "files": ["../shared/values.yaml"]}],
    }
    files = {
        **below("charts/local", chart_files("local", {"config.yaml": ALL_VALUES})),
        "app/kustomization.yaml": json.dumps(overlay),
        "app/generator.yaml": "{apiVersion: builtin, kind: HelmChartInflationGenerator, metadata: {name: g}, "
        "name: local, chartHome: ../charts, valuesInline: {a: 1}}",
        "bases/one/kustomization.yaml": "{namePrefix: one-, resources: [../../shared/config.yaml]}",
        "shared/config.yaml": "{apiVersion: v1, kind: ConfigMap, metadata: {name: shared}}",
        "shared/common.env": "A=1\n",
        "shared/values.yaml": "text: shared\n",
    }
    tree = MemoryTree(files, links={"app/base": "../bases/one"})
    result = expand(tmp_path, {}, kustomize("app"), tree=tree, helm_version=version)
    command = "kustomize build --enable-helm --load-restrictor LoadRestrictionsNone app"
    assert [item.value for item in result.manifests] == native(tmp_path / "n", tree, version, command, server.environ)
    assert (result.sources.keys(), len(result.artifacts)) == (files.keys(), 1)


@pytest.mark.parametrize("version", HELM_VERSIONS)
def test_versions_digests_and_archives_select_one_chart(tmp_path: Path, server: ChartServer, version: str) -> None:
    archive = server.add_chart("web", "2024.01.5", chart_files("web"))
    server.add_chart("web", "1.4", chart_files("web"))
    image = hashlib.sha256(server.files["/v2/charts/web/manifests/1.2.3"]).hexdigest()

    def chart(tag: str, repository: str = server.url) -> Any:
        return helm_chart({"repository": repository, "name": "web", "version": tag})

    charts = [
        chart(f"2024.01.5@sha256:{hashlib.sha256(archive).hexdigest()}"),
        chart("1.4"),
        chart(f"1.2.3@sha256:{image}", f"{server.registry}/charts"),
        helm_chart("./web.tgz"),
    ]
    assert (
        len(expand(tmp_path, {"web.tgz": packed("web", chart_files("web"))}, *charts, helm_version=version).manifests)
        == 4
    )
    for tag, code in (("1.2", "CHART-UNPINNED"), (f"1.2.3@sha256:{image}", "DOWNLOAD-CHANGED")):
        with pytest.raises(NylError, match=code):
            expand(tmp_path, {}, chart(tag), helm_version=version)


@pytest.mark.parametrize("version", HELM_VERSIONS)
def test_credentials_come_from_helm_or_from_secrets(tmp_path: Path, server: ChartServer, version: str) -> None:
    server.authorization = f"Basic {base64.b64encode(b'ada:hunter2').decode()}"
    plain = server.url.replace("https", "http")
    own, other, image = (
        helm_chart({"repository": url, "name": "web", "version": "1.2.3"})
        for url in (server.url, plain, f"{server.registry}/charts")
    )
    with pytest.raises(NylError, match="401") as caught:
        expand(tmp_path, {}, own, helm_version=version)
    assert "helm repo add" in caught.value.diagnostic.fix
    stored = {"repositories": [{"name": "corp", "url": f"{server.url}/", "username": "ada", "password": "hunter2"}]}
    (tmp_path / "home/.config/helm/repositories.yaml").write_text(json.dumps(stored))
    assert expand(tmp_path, {}, own, helm_version=version).manifests
    with pytest.raises(NylError, match="plain HTTP"):
        expand(tmp_path, {}, other, helm_version=version)
    with (
        expander(tmp_path, version, repositories={plain: HelmRepository(True)}) as made,
        pytest.raises(NylError, match="401"),
    ):
        made.expand([other], NOTHING)
    server.files["/index.yaml"] = server.files["/index.yaml"].replace(b"https", b"http")
    settings = dict.fromkeys((plain, server.registry), HelmRepository(True, "user", "key"))
    secrets = VariableSecrets({"NYL_SECRET_USER": "ada", "NYL_SECRET_KEY": "hunter2"})
    with expander(tmp_path, version, repositories=settings, secrets=secrets) as made:
        assert len(made.expand([other, image], NOTHING).manifests) == 2


def test_only_undeclared_apis_that_a_chart_asks_for_cause_a_warning(tmp_path: Path) -> None:
    apis = ("apps/v1", "a.example/v1", "b.example/v1", "policy/v1/PodDisruptionBudget")
    checks = " ".join(f'{{{{ .Capabilities.APIVersions.Has "{api}" }}}}' for api in apis)
    unused = '{{ if false }}{{ .Capabilities.APIVersions.Has "c.example/v1" }}{{ end }}'
    template = CONFIG_MAP.replace("{{ .Values.text | quote }}", checks + unused)
    files = below("web", chart_files("web", {"config.yaml": template}))
    for _ in ("rendered", "cached"):
        result = expand(tmp_path, files, helm_chart("./web"), api_versions=("a.example/v1",))
        assert result.manifests[0].value["data"] == {"text": "true true false false"}
        [warning] = result.warnings
        assert warning.message.endswith("had no b.example/v1, policy/v1/PodDisruptionBudget.")


@pytest.mark.parametrize(("skip", "kinds"), [(False, {"ConfigMap", "CustomResourceDefinition"}), (True, {"ConfigMap"})])
def test_skip_crds_omits_the_crds_directory(tmp_path: Path, skip: bool, kinds: set[str]) -> None:
    crd = "{apiVersion: apiextensions.k8s.io/v1, kind: CustomResourceDefinition, metadata: {name: a.example.com}}"
    files = below("web", chart_files("web", crds__a_yaml=crd))
    result = expand(tmp_path, files, helm_chart("./web", skipCrds=skip))
    assert {item.value["kind"] for item in result.manifests} == kinds


def test_an_unknown_tag_in_a_charts_output_is_dropped_with_a_warning(tmp_path: Path) -> None:
    files = below("web", chart_files("web", {"config.yaml": CONFIG_MAP.replace(" | quote", "")}))
    for _ in ("rendered", "cached"):
        result = expand(tmp_path, files, helm_chart("./web", values={"text": "!="}))
        assert result.manifests[0].value["data"] == {"text": ""}
        [warning] = result.warnings
        assert "unquoted != in web/templates/config.yaml" in warning.message
