"""Rendering and validation report manifests that would not reach the cluster."""

from pathlib import Path

import pytest
import yaml

from tests.support.kubernetes.project import GROUP, RELEASE
from tests.support.worlds.trees import WEB, TreeWorld


@pytest.fixture
def world(tmp_path: Path) -> TreeWorld:
    return TreeWorld(tmp_path)


def render_warnings(world: TreeWorld, code: str) -> list[str]:
    diagnostics = world.report("render-tree", "--output-dir", world.out).diagnostics
    return [diagnostic["message"] for diagnostic in diagnostics if diagnostic["code"] == code]


@pytest.mark.parametrize("spec", ["{projectTemplate: {destinationNamespaces: [shop]}}", "{applicationNamespace: team}"])
def test_validate_warns_about_forbidden_namespaces(world: TreeWorld, spec: str) -> None:
    assert "NYL-ARGOCD-REJECTS" in world.write("group.yaml", GROUP.replace("{}", spec)).report("validate").codes


def test_rendering_warns_about_forbidden_kinds(world: TreeWorld) -> None:
    world.write("group.yaml", GROUP.replace("{}", "{projectTemplate: {destinationNamespaces: [web]}}"))
    world.write(WEB, RELEASE + "---\n{apiVersion: v1, kind: PersistentVolume, metadata: {name: data}}\n")
    (message,) = render_warnings(world, "NYL-ARGOCD-REJECTS")
    assert all(part in message for part in (WEB, "group.yaml", "to use kind PersistentVolume."))


def test_rendering_warns_above_the_size_limit(world: TreeWorld) -> None:
    world.write(WEB, RELEASE.replace("---", "spec: {include: [parts/*.yaml]}\n---"))
    for index in range(11):
        text = f"apiVersion: v1\nkind: ConfigMap\nmetadata:\n  name: c{index}\ndata:\n  k: {'x' * 950_000}\n"
        world.write(f"applications/platform/parts/{index}.yaml", text)
    assert "10.5 MB" in render_warnings(world, "NYL-ARGOCD-REJECTS")[0]


def test_a_project_template_sets_finalizers_and_source_namespaces(world: TreeWorld) -> None:
    template = "{projectTemplate: {destinationNamespaces: [web], sourceNamespaces: [], finalizers: [example.com/keep]}}"
    world.write("group.yaml", GROUP.replace("{}", template))
    assert not render_warnings(world, "NYL-ARGOCD-REJECTS")
    project = yaml.safe_load(next(world.out.rglob("appproject*/argocd/platform.yaml")).read_text())
    assert project["metadata"]["finalizers"] == ["example.com/keep", "resources-finalizer.argocd.argoproj.io"]
    assert "sourceNamespaces" not in project["spec"]


def test_an_invalid_sync_policy_is_rejected(world: TreeWorld) -> None:
    world.write("group.yaml", GROUP.replace("{}", '{syncPolicy: {automated: {selfheal: true, prune: "yes"} } }'))
    errors = world.nyl("validate", exits=1).stderr
    assert all(part in errors for part in ("group.yaml:4", "`selfHeal`", "spec.syncPolicy.automated.prune"))


def test_manifests_outside_releases_are_reported(world: TreeWorld) -> None:
    world.write(WEB, RELEASE.replace("---", "spec: {include: [used.yaml]}\n---"))
    for name in ("used", "x/unused", "chart/templates/a"):
        world.write(f"applications/platform/{name}.yaml", "{apiVersion: v1, kind: ConfigMap, metadata: {name: c}}")
    for name in ("values", "chart/Chart"):
        world.write(f"applications/platform/{name}.yaml", "name: x\n")
    (message,) = render_warnings(world, "NYL-MANIFEST-UNUSED")
    assert "applications/platform/x/unused.yaml" in message
