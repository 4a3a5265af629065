"""Run the Kubernetes tutorials in order, in one project."""

import re
import subprocess
from pathlib import Path

import yaml

from tests.support.environment import clean_environment
from tests.support.kubernetes.guides import GUIDES, blocks, follow_tutorial


def test_the_pages_can_be_followed_in_order(tmp_path: Path) -> None:
    directory = tmp_path / "shop"
    environ = clean_environment(tmp_path / "home")
    printed = ""
    for block, output in follow_tutorial(directory, environ):
        printed += output
        if "render-tree" in block.text:
            assert _files(directory / "rendered/staging") == _shown_tree()
    assert "image: registry.example.com/web@sha256:4f0c" in printed, "the promoted image"
    assert "replicas: 5" in printed
    assert "nyl: publish production at" in printed
    assert re.search(r"kubernetes +KubernetesPublication +executed", printed), "the publication of the environment"
    assert "shop.example.com" in _published(tmp_path / "shop.git", environ)


def test_the_workflow_of_the_guide_can_be_read() -> None:
    workflow = next(text for _, text in blocks("publishing.md") if "jobs:" in text)
    document = yaml.load(workflow, yaml.BaseLoader)
    assert document["permissions"] == {}
    assert set(document["jobs"]) == {"diff", "publish"}


def _files(tree: Path) -> list[str]:
    return sorted(path.relative_to(tree).as_posix() for path in tree.rglob("*") if path.is_file())


def _shown_tree() -> list[str]:
    shown = re.search(r"```text\n(shop/web.*?)```", (GUIDES / "../reference/trees.md").read_text(), re.DOTALL)
    assert shown is not None
    return sorted(line.split()[0] for line in shown.group(1).splitlines())


def _published(repository: Path, environ: dict[str, str]) -> str:
    path = "deploy/production:production/shop/web/deployment.apps/shop/web.yaml"
    command = ["git", "-C", str(repository), "show", path]
    return subprocess.run(command, env=environ, capture_output=True, text=True, check=True).stdout
