"""Kustomize documents, built with the real kustomize."""

from pathlib import Path
from typing import Any

import pytest

from nyl.core.diagnostics import NylError
from nyl.kubernetes.expansion.kustomize import git_reference
from nyl.kubernetes.expansion.references import ExpandedRelease
from tests.kubernetes.expansion.building import committed, expand, helm_chart, kustomize, manifest
from tests.support.kubernetes.charts import below, chart_files
from tests.support.servers.chart_server import chart_server
from tests.support.tools import tool

CONFIG = "{apiVersion: v1, kind: ConfigMap, metadata: {name: base}, data: {legend: '{{ pod }}'}}"
FILES = {
    "base/kustomization.yml": "resources: [config.yaml]",
    "base/config.yaml": CONFIG,
    "prod/kustomization.yaml": "\ufeffresources: [../base]\r\nnamePrefix: p-\r\ntransformers: [plugin.yaml]\r\n"
    "configMapGenerator: [{name: base, behavior: merge, files: [motd=./data/text]}]\r\n",
    "prod/data/text": "grüß",
    "prod/plugin.yaml": "{apiVersion: builtin, kind: PatchTransformer, metadata: {name: p}, path: patch.yaml}",
    "prod/patch.yaml": CONFIG.replace("legend", "patched"),
}


@pytest.mark.tools
def test_an_overlay_depends_only_on_the_files_it_uses(tmp_path: Path) -> None:
    result = expand(tmp_path, {**FILES, "prod/README.md": ""}, kustomize("prod"))
    (config,) = result.manifests
    assert config.value["data"] == {"legend": "{{ pod }}", "patched": "{{ pod }}", "motd": "grüß"}
    assert (config.identity.name, config.provenance[1:]) == ("p-base", ("Kustomize a (prod)",))
    assert (result.sources.keys(), set(result.folders)) == (FILES.keys(), {"base", "prod"})
    (changed,) = expand(tmp_path, {**FILES, "prod/data/text": "new"}, kustomize("prod")).manifests
    assert changed.value["data"]["motd"] == "new"


@pytest.mark.tools
def test_remote_resources_are_cached_artifacts(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    other = committed(tmp_path / "other", FILES)
    with chart_server(tmp_path) as server:
        monkeypatch.setenv("REQUESTS_CA_BUNDLE", str(server.ca))
        server.files["/install.yaml"] = CONFIG.replace("base", "file").encode()
        urls = [f"file://{other.root}//prod?ref={other.resolve('HEAD')}", f"{server.url}/install.yaml"]
        files = {"kustomization.yaml": f"resources: {urls}"}
        result = expand(tmp_path, files, kustomize("."))
        assert expand(tmp_path, files, kustomize(".")).manifests == result.manifests
        assert server.requests == ["/install.yaml"]
    assert {item.identity.name for item in result.manifests} == {"p-base", "file"}
    assert (len(result.artifacts), len(result.warnings)) == (2, 1)


@pytest.mark.parametrize(
    ("url", "repository", "directory"),
    [
        ("github.com/org/repo/a/b", "https://github.com/org/repo", "a/b"),
        ("https://example.com/org/repo", "https://example.com/org/repo", ""),
        ("https://example.com/org/team/repo//a/", "https://example.com/org/team/repo", "a"),
        ("git::https://example.com/org/team/_git/repo/a", "https://example.com/org/team/_git/repo", "a"),
        ("git@example.com:org/team/repo.git/a", "git@example.com:org/team/repo.git", "a"),
        ("ssh://git@example.com:22/repo.git//a", "ssh://git@example.com:22/repo.git", "a"),
    ],
)
def test_git_urls_follow_kustomize_syntax(url: str, repository: str, directory: str) -> None:
    reference = git_reference(f"{url}?timeout=90&ref=v1")
    assert (reference.base, reference.name, reference.version) == (repository, directory, "v1")


@pytest.mark.tools
@pytest.mark.parametrize(
    ("text", "code", "message"),
    [
        ("resources: [typo]", "NYL-KUSTOMIZE-FAILED", "/app/typo"),
        ("resources: [.]", "NYL-KUSTOMIZE-FAILED", "cycle detected"),
        ("resorces: []", "NYL-KUSTOMIZE-FAILED", "unknown field"),
        ("resources: ['file:///repo//base']", "NYL-KUSTOMIZE-FAILED", "not pinned"),
        ("helmCharts: [{name: a}]", "NYL-KUSTOMIZE-FAILED", "no chart found"),
        ("resources: [../../base]", "NYL-PATH-REFUSED", "outside the repository"),
        ("Resources: [../../base]", "NYL-PATH-REFUSED", "outside the repository"),
        ("resources: [/base]", "NYL-PATH-REFUSED", "absolute path"),
    ],
)
def test_invalid_kustomizations_are_errors(tmp_path: Path, text: str, code: str, message: str) -> None:
    with pytest.raises(NylError, match=f"apps/web.yaml:5: .*{message}") as caught:
        expand(tmp_path, {"app/kustomization.yaml": text}, kustomize("app"))
    assert caught.value.diagnostic.code.value == code


# Patches, inherited metadata and tolerated defects in a chart's output.


def pod(metadata: str, image: str = "x") -> str:
    containers = f"[{{name: a, image: '{image}'}}, {{name: b, args: ['on', '010', '1e3', '😀']}}]"
    return f"apiVersion: v1\nkind: Pod\nmetadata: {{ {metadata} }}\nspec: {{containers: {containers}}}\n"


def render(directory: Path, templates: list[str], *patches: tuple[str, Any], **metadata: Any) -> ExpandedRelease:
    tool("kustomize")
    files = chart_files("web", {f"{index}.yaml": text for index, text in enumerate(templates)})
    chart = helm_chart("web", patches=[{"target": {"name": name}, "patch": patch} for name, patch in patches])
    document = manifest({**chart.value, "metadata": {"name": "web", **metadata}})
    return expand(directory, below("charts/web", files), document)


@pytest.mark.tools
@pytest.mark.parametrize(
    "patch",
    [
        {"spec": {"containers": [{"name": "a", "image": "no"}]}},
        "- {op: replace, path: /spec/containers/0/image, value: 'no'}",
    ],
)
def test_a_patch_changes_only_its_targets(tmp_path: Path, patch: Any) -> None:
    targets = ["name: web-z", "name: web-z", "name: web-a", "generateName: web-"]
    result = render(tmp_path, [*map(pod, targets), pod("name: my-web")], ("web.*", patch)).manifests
    expected = render(tmp_path, [*(pod(target, "no") for target in targets), pod("name: my-web")]).manifests
    assert [(item.value, item.helm_source) for item in result] == [(item.value, item.helm_source) for item in expected]
    assert [item.provenance[2:] for item in result] == [("patched by spec.patches[0]",)] * 4 + [()]


@pytest.mark.tools
def test_patches_can_remove_random_data(tmp_path: Path) -> None:
    templates = [pod(f"name: {name}", "{{ uuidv4 }}") for name in "ab"]
    drop, pin = ("a", {"$patch": "delete"}), ("b", {"spec": {"containers": [{"name": "a", "image": "x"}]}})
    assert [item.identity.name for item in render(tmp_path, templates, drop, pin).manifests] == ["b"]
    with pytest.raises(NylError, match=r"differently each time in web/templates/1\.yaml,"):
        render(tmp_path, templates, drop)


@pytest.mark.tools
@pytest.mark.parametrize("patch", [("typo", {}), ("*", {}), ("a", "text"), ("a", [{"op": "remove", "path": "/x"}])])
def test_a_patch_that_does_not_apply_is_an_error(tmp_path: Path, patch: tuple[str, Any]) -> None:
    with pytest.raises(NylError, match=r"web.yaml:5: cannot apply `spec.patches\[0\]`") as caught:
        render(tmp_path, [pod("name: a")], patch)
    assert caught.value.diagnostic.code.value == "NYL-PATCH-FAILED"


@pytest.mark.tools
@pytest.mark.parametrize(("name", "objects", "warnings"), [("check", 2, 0), ("check-{{ uuidv4 }}", 1, 1)])
def test_test_hooks_are_omitted_only_if_they_vary(tmp_path: Path, name: str, objects: int, warnings: int) -> None:
    result = render(tmp_path, [pod("name: a"), pod(f"name: {name}, annotations: {{helm.sh/hook: test}}")])
    assert (len(result.manifests), len(result.warnings)) == (objects, warnings)


@pytest.mark.tools
def test_the_last_duplicate_key_wins_with_a_warning(tmp_path: Path) -> None:
    result = render(tmp_path, [pod("name: a, name: b")])
    (warning,) = result.warnings
    assert (result.manifests[0].identity.name, warning.code.value) == ("b", "NYL-MANIFEST-WARNING")
    assert "'name' in web/templates/0.yaml" in warning.message


@pytest.mark.tools
def test_objects_inherit_annotations_that_they_do_not_set(tmp_path: Path) -> None:
    result = render(tmp_path, [pod("name: a"), pod("name: b, annotations: {wave: '2'}")], annotations={"wave": "-1"})
    assert [item.annotation("wave") for item in result.manifests] == ["-1", "2"]
