"""An edit gives the object of a Kustomize generator a new name. That is an update, with a diff of the edited line."""

import base64
import json
import re
from pathlib import Path

import pytest

from tests.support.kubernetes.chart_projects import declare_publication, declare_release, document
from tests.support.tools import tool
from tests.support.worlds.trees import TreeWorld

pytestmark = pytest.mark.tools

KUSTOMIZATION = """\
configMapGenerator:
- {name: web, files: [app.conf]}
- {name: web-env, literals: [LEVEL=VALUE]}
secretGenerator:
- {name: web, literals: [password=hunter-VALUE]}
"""


def write_generators(world: TreeWorld, value: str) -> None:
    lines = [f"option{number} = on\n" for number in range(300)]
    lines[150] = f"edited = {value}\n"
    world.write("overlay/app.conf", "".join(lines))
    world.write("overlay/kustomization.yaml", KUSTOMIZATION.replace("VALUE", value))


@pytest.fixture
def world(tmp_path: Path) -> TreeWorld:
    """A published tree, and a commit that edits all three generators."""
    tool("kustomize")
    world = TreeWorld(tmp_path)
    declare_publication(world)
    declare_release(world, "shop", "Kustomize", path="./overlay")
    write_generators(world, "old")
    world.environment("prod").initialise("prod").reconcile("-e", "prod")
    write_generators(world, "new")
    world.commit()
    return world


def assert_shows_only_the_edits(markdown: str) -> None:
    changed = [line for line in re.findall(r"(?m)^[-+]  +(.*)", markdown) if not line.startswith("name: ")]
    assert sorted(changed) == [
        "LEVEL: new",
        "LEVEL: old",
        "edited = new",
        "edited = old",
        "password: '(sensitive value)'",
        "password: '(sensitive value, changed)'",
    ]
    assert base64.b64encode(b"hunter").decode() not in markdown
    assert "3 files changed" in markdown
    assert not re.search("destruction|removed|Other changed files", markdown)


def test_a_plan_has_one_update_per_generator_and_is_not_destructive(world: TreeWorld) -> None:
    spec = {"target": "prod", "approval": {"mode": "manual", "when": "destructive"}}
    world.write("units/kubernetes.yaml", document("units.gitops.nyl/v1", "KubernetesPublication", "kubernetes", **spec))
    world.commit()
    comment = world.tmp / "comment.md"

    plan = world.nyl("plan", "-e", "prod", "-o", "json", "--report", f"markdown:{comment}")

    assert [change["action"] for change in plan.unit("kubernetes", "prod")["resources"]] == ["update"] * 3
    assert_shows_only_the_edits(comment.read_text())
    assert world.reconcile("-e", "prod").verdicts("prod") == {"kubernetes": "executed"}


def test_diff_tree_prints_renames_that_git_applies(world: TreeWorld) -> None:
    comment = world.tmp / "comment.md"
    world.nyl("diff-tree", "--against", "source", "--source-ref", "HEAD^", "--report", f"markdown:{comment}")
    assert_shows_only_the_edits(comment.read_text())
    world.data("two").commit()
    report = world.tmp / "report.json"
    patch = world.tmp / "patch"

    patch.write_text(world.nyl("diff-tree", "--report", f"json:{report}").stdout)

    assert "option0" not in patch.read_text()
    assert "(sensitive value, changed)" in patch.read_text()
    differences = json.loads(report.read_text())["details"]["differences"]
    assert ["previousPath" in each for each in differences] == [True, True, True, False]
    clone = world.clone("patched", "--branch=deploy")
    world.git("apply", "--index", "--directory=prod", "--exclude=*/secret/*", patch, cwd=clone)  # Its data is hidden.
    world.reconcile("-e", "prod")
    world.git("fetch", "-q", cwd=clone)
    differing = world.git("diff", "--cached", "--name-only", "origin/deploy", "--", "prod/platform", cwd=clone)
    assert {path.split("/")[3] for path in differing.splitlines()} == {"secret"}
