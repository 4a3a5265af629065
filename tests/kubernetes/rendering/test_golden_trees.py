"""The examples' golden trees are unchanged, valid for Kubernetes, and match their sources."""

import re
import subprocess
from collections.abc import Iterable, Mapping
from pathlib import Path
from typing import Any

import jinja2
import kubernetes_validate
import pytest
import yaml

from nyl.core.clock import SystemClock
from nyl.engine.prepare.repository.workspace import Workspace
from nyl.engine.trees.commands import render_tree
from nyl.engine.trees.requests import RenderTreeRequest
from nyl.kubernetes.declared.session import RenderOptions
from tests.support.kubernetes.examples import (
    NEW_IMAGE,
    OLD_IMAGE,
    ROOT,
    TREES,
    ExampleWorld,
    files_under,
    golden,
)
from tests.support.kubernetes.tools import helm, kubectl

EXAMPLES = ROOT / "examples"
_FOREIGN = ("argoproj.io/", "example.com/")
"""API groups that Kubernetes has no schemas of."""
each_tree = pytest.mark.parametrize(("example", "target"), TREES)


@pytest.mark.tools
@each_tree
def test_an_example_renders_to_its_golden_tree(tmp_path: Path, example: str, target: str) -> None:
    assert ExampleWorld(tmp_path, example).carry().tree(target) == files_under(golden(example, target))


@each_tree
def test_kubernetes_takes_every_object(example: str, target: str) -> None:
    checked = 0
    for found in objects(files_under(golden(example, target)).values()):
        if not str(found["apiVersion"]).startswith(_FOREIGN):
            kubernetes_validate.validate(found, "1.32", strict=True)
            checked += 1
    assert checked > 3


@pytest.mark.tools
@each_tree
def test_kustomize_reads_every_directory_as_it_is(tmp_path: Path, example: str, target: str) -> None:
    by_directory: dict[str, dict[str, str]] = {}
    for path, text in files_under(golden(example, target)).items():
        if path.endswith(".yaml"):
            by_directory.setdefault("/".join(path.split("/")[:2]), {})[path] = text
    for number, (directory, files) in enumerate(by_directory.items()):
        built = kustomized(tmp_path / str(number), files)
        assert by_identity(objects([built])) == by_identity(objects(files.values())), directory


def test_plain_objects_match_the_source() -> None:
    source = EXAMPLES / "kubernetes-plain/applications/shop"
    texts = [text for path, text in files_under(source).items() if path.startswith("web")]
    assert workloads("kubernetes-plain", "production") == expected(texts, "shop")


@pytest.mark.tools
def test_charts_match_helms_output() -> None:
    directory = EXAMPLES / "kubernetes-helm"
    probe = directory / "components/example.com/v1/Probe"
    texts = [
        templated("cache", directory / "charts/cache", {"replicas": 3, "cluster": "production"}),
        templated("often", probe, {"url": "http://cache:6379"}),
        templated("daily", probe, {"url": "http://cache:6379/deep", "schedule": "@daily"}),
    ]
    found = workloads("kubernetes-helm", "production")
    assert found == expected(texts, "cache")
    assert sum("helm.sh/hook" in each["metadata"].get("annotations", {}) for each in found.values()) == 2


@pytest.mark.parametrize(
    ("target", "domain", "inputs"),
    [
        ("staging", "staging.example.com", {"image": NEW_IMAGE, "replicas": 1, "tier": "small", "banner": "Preview"}),
        ("production", "example.com", {"image": OLD_IMAGE, "replicas": 3, "tier": "large", "banner": ""}),
    ],
)
def test_inputs_of_every_source_arrive(target: str, domain: str, inputs: Mapping[str, Any]) -> None:
    sees = {
        "values": {"domain": domain},
        "target": {"metadata": {"name": target}},
        "inputs": {**inputs, "database": {"host": f"db.{target}.internal", "port": 5432}},
    }
    sources = files_under(EXAMPLES / "kubernetes-targets/applications").values()
    unquoted = [re.sub(r"'(\{\{ \S+) \| native \}\}'", r"\1 }}", text) for text in sources]  # Jinja has no `native`
    texts = [jinja2.Environment().from_string(text).render(sees) for text in unquoted]
    assert workloads("kubernetes-targets", target) == expected(texts, "shop")


def test_shared_namespaces_have_one_owner() -> None:
    for target in ("staging", "production"):
        found = [path for path in files_under(golden("kubernetes-targets", target)) if "/namespace/" in path]
        assert found == ["_nyl/namespaces/metrics/namespace/metrics.yaml", "shop/web/namespace/shop.yaml"]


@each_tree
@pytest.mark.slow
def test_a_tree_is_the_same_for_everybody(tmp_path: Path, example: str, target: str) -> None:
    world = ExampleWorld(tmp_path, example)
    world.commit()
    crlf = "[core]\n\tautocrlf = true\n\tquotePath = false\n\tignoreCase = true\n[diff]\n\tnoprefix = true\n"
    other = ExampleWorld(tmp_path / "elsewhere/ü b", example, crlf)
    other.git("clone", "-q", world.origin, "../clone")
    other.project = other.tmp / "clone"
    assert b"\r\n" in (other.project / "nyl.toml").read_bytes()
    there = {"TZ": "Pacific/Kiritimati", "LC_ALL": "C", "LANG": "", "USER": "other", "HELM_NAMESPACE": "elsewhere"}
    other.carry().nyl("render-tree", "--target", target, "--no-cache", "--output-dir", other.out, environ=there)
    assert files_under(other.out / target) == world.carry().tree(target)


@pytest.mark.tools
@each_tree
@pytest.mark.parametrize("concurrency", [1, 8])
def test_a_tree_is_the_same_at_any_parallelism(tmp_path: Path, example: str, target: str, concurrency: int) -> None:
    world = ExampleWorld(tmp_path, example).carry()
    workspace = Workspace.open(world.project, world.environ, SystemClock(), lambda event: None)
    options = RenderOptions(no_cache=True, concurrency=concurrency)
    render_tree(workspace, RenderTreeRequest(target, options, world.out))
    assert files_under(world.out / target) == files_under(golden(example, target))


def objects(texts: Iterable[str]) -> list[dict[str, Any]]:
    """The objects of some texts; those of a List one by one."""
    found = []
    for text in texts:
        for each in yaml.safe_load_all(text):
            if each and "kind" in each:
                found += each["items"] if each["kind"] == "List" else [each]
    return found


def by_identity(found: Iterable[dict[str, Any]]) -> dict[tuple[str, ...], dict[str, Any]]:
    """Objects by API version, kind, namespace and name."""
    named = {}
    for each in found:
        metadata = each["metadata"]
        key = (each["apiVersion"], each["kind"], metadata.get("namespace", ""), metadata["name"])
        assert key not in named
        named[key] = each
    return named


def workloads(example: str, target: str) -> dict[tuple[str, ...], dict[str, Any]]:
    """The objects of a golden tree that come from its sources."""
    files = files_under(golden(example, target)).items()
    return by_identity(
        objects(text for path, text in files if not path.startswith("_nyl/") and "/namespace/" not in path)
    )


def expected(texts: Iterable[str], namespace: str) -> dict[tuple[str, ...], dict[str, Any]]:
    """The sources' objects, without nyl's documents; namespaced objects without a namespace are in `namespace`."""
    found = [each for each in objects(texts) if "nyl/v1" not in each["apiVersion"]]
    for each in found:
        if each["kind"] not in ("ClusterRole", "CustomResourceDefinition"):
            each["metadata"].setdefault("namespace", namespace)
    return by_identity(found)


def templated(name: str, chart: Path, values: Mapping[str, Any]) -> str:
    """What `helm template` prints of a chart."""
    versions = ["--kube-version", "v1.32.0", "--api-versions", "monitoring.coreos.com/v1"]
    command = [helm(), "template", name, chart, "--namespace", "cache", "--include-crds", *versions, "--values", "-"]
    done = subprocess.run(command, input=yaml.safe_dump(dict(values)), capture_output=True, text=True, check=True)
    return done.stdout


def kustomized(directory: Path, files: Mapping[str, str]) -> str:
    """What `kubectl kustomize` prints of some files."""
    for path, text in files.items():
        (directory / path).parent.mkdir(parents=True, exist_ok=True)
        (directory / path).write_text(text)
    (directory / "kustomization.yaml").write_text(yaml.safe_dump({"resources": list(files)}))
    return subprocess.run([kubectl(), "kustomize", directory], capture_output=True, text=True, check=True).stdout
