"""After each random edit, a new clone publishes the same bytes as a render without a cache or a published tree.

Each seed makes every kind of edit once, in a random order. This command makes more than 200 edits:

    NYL_TEST_EXHAUSTIVE=1 scripts/test --all tests/scenarios/kubernetes/test_random_edits.py
"""

import hashlib
import json
import random
import shutil
from collections.abc import Callable, Iterator
from itertools import cycle
from pathlib import Path

import pytest

from tests.support.environment import IS_EXHAUSTIVE
from tests.support.kubernetes.chart_projects import (
    LoggedHelm,
    declare_kustomization,
    declare_publication,
    declare_release,
    declare_target,
    document,
)
from tests.support.kubernetes.charts import CONFIG_MAP, below, chart_files
from tests.support.kubernetes.tools import helm
from tests.support.servers.chart_server import ChartServer, chart_server
from tests.support.tools import tool
from tests.support.worlds.trees import TreeWorld

pytestmark = pytest.mark.tools

INDEX = "_nyl/index.json"
CHARTS = 3
TEMPLATE = f"""\
{CONFIG_MAP}\
  helm: {{{{ .Capabilities.HelmVersion.Version }}}}
  kubernetes: {{{{ .Capabilities.KubeVersion.Version }}}}
  api: {{{{ last .Capabilities.APIVersions }}}}
  files: {{{{ (.Files.Glob "files/*").AsConfig | quote }}}}
"""
OPTIONAL_FILES = ("chart/files/a.txt", "chart/files/b.txt", "optional.yaml")
FORCED = ("--unit", "kubernetes", "--reapply", "--reason", "test")


class Project:
    """Two charts, two kustomizations and a plain Release, in `dev`, a promoted `prod` and a preview.

    One chart is local and one is remote. The kustomization `inflated` has a third in its `helmCharts`.
    """

    def __init__(self, world: TreeWorld, server: ChartServer, seed: int) -> None:
        self.random = random.Random(seed)
        self._world = world
        self._server = server
        self._helm = LoggedHelm(world, helm())
        self._other_helms = cycle([helm("helm4"), helm()])
        self._commits: list[str] = []
        self._other_environments: set[str] = set()
        """The environments besides `dev` that have published a tree."""
        self._inflated_version = "1.0.0"
        world.environ.update(server.environ)
        self._declare()
        world.initialise("dev", "prod")
        self._deploy(renders=CHARTS)

    def edits(self) -> list[Callable[[], None]]:
        return [getattr(self, name) for name in dir(self) if name.startswith("edit_")]

    def edit_values(self) -> None:
        self._declare_remote()
        self._deploy(renders=1)

    def edit_values_file(self) -> None:
        self._world.write(self.random.choice(["chart/values.yaml", "optional.yaml"]), f"text: {self._word()}\n")
        self._deploy(renders=1)

    def edit_template(self) -> None:
        self._world.write("chart/templates/config.yaml", f"{TEMPLATE}  edit: {self._word()}\n")
        self._deploy(renders=1)

    def edit_new_file(self) -> None:
        self._world.write(self._optional_file(exists=False), f"text: {self._word()}\n")
        self._deploy(renders=1)

    def edit_deleted_file(self) -> None:
        self._world.remove(self._optional_file(exists=True))
        self._deploy(renders=1)

    def edit_kustomization(self) -> None:
        self._world.write("overlay/settings.env", f"TEXT={self._word()}\n")
        self._deploy(renders=0)

    def edit_chart_behind_its_version(self) -> None:
        self._upload_chart()
        self._deploy_replaced_chart()

    def edit_inflated_values(self) -> None:
        self._world.write("inflated/values.yaml", f"text: {self._word()}\n")
        self._deploy(renders=1)

    def edit_inflated_version(self) -> None:
        self._inflated_version = f"1.{len(self._commits)}.0"
        self._declare_inflated()
        self._deploy(renders=1)

    def edit_inflated_chart_behind_its_version(self) -> None:
        self._upload_chart("inflated", self._inflated_version)
        self._deploy_replaced_chart()

    def edit_inflated_local_copy(self) -> None:
        """Add a copy, which Kustomize prefers to the repository's chart, and remove it again."""
        directory = f"chart-home/inflated-{self._inflated_version}/inflated"
        for path, text in below(directory, chart_files("inflated")).items():
            self._world.write(path, text)
        self._deploy(renders=1)
        self._world.remove("chart-home")
        self._deploy(renders=1)

    def edit_helm_version(self) -> None:
        self._helm.install(next(self._other_helms))
        self._deploy(renders=CHARTS)

    def edit_capabilities(self) -> None:
        change = self.random.choice([{"kubeVersion": "v1.34.0"}, {"apiVersions": ["apps/v1", f"{self._word()}/v1"]}])
        declare_target(self._world, "dev", {"kubeVersion": "v1.33.0", "apiVersions": ["apps/v1"], **change})
        self._deploy(renders=CHARTS)

    def edit_branch(self) -> None:
        """Edit a published file, and hide the edit by correcting its hash in the index."""
        tree = self._clone("--branch=deploy/dev") / "dev"
        index = json.loads((tree / INDEX).read_text())
        path = self.random.choice([path for path in index["files"] if "/configmap/" in path])
        content = (tree / path).read_bytes() + b"immutable: true\n"
        (tree / path).write_bytes(content)
        index["files"][path] = hashlib.sha256(content).hexdigest()
        (tree / INDEX).write_text(json.dumps(index))
        self._world.git("commit", "-qam", "Edit a manifest", cwd=tree)
        self._world.git("push", "-q", cwd=tree)
        self._deploy(renders=CHARTS)

    def edit_promotion(self) -> None:
        self._deploy(renders=0)
        self._promote(self._commits[-1])

    def edit_rollback(self) -> None:
        self.edit_promotion()
        self._promote(self.random.choice(self._commits[:-1]))

    def edit_preview(self) -> None:
        self._run("preview", "up", "pr-1")
        self._other_environments.add("pr-1")
        self.random.choice([self.edit_values, self.edit_template])()
        assert self._run("preview", "up", "pr-1") == 1
        # `render-tree` cannot select a preview, so a forced run is the cold render.
        head = self._world.refs()["refs/heads/deploy/review"]
        assert self._run("reconcile", "-e", "pr-1", *FORCED) == CHARTS
        assert self._world.refs()["refs/heads/deploy/review"] == head

    def _deploy(self, *, renders: int) -> None:
        # Not every edit changes the execution key, so the plain Release changes too.
        self._commits.append(self._world.data(self._word()).commit())
        assert self._run("reconcile", "-e", "dev") == renders
        self._compare("dev", self._commits[-1])

    def _deploy_replaced_chart(self) -> None:
        """Deploy an unrelated edit, which keeps the published chart, and then reapply every environment."""
        self._commits.append(self._world.data(self._word()).commit())
        assert self._run("reconcile", "-e", "dev") == 0
        assert self._run("reconcile", "-e", "dev", *FORCED) == CHARTS
        self._compare("dev", self._commits[-1])
        for environment in sorted(self._other_environments):
            self._run("reconcile", "-e", environment, *FORCED)

    def _promote(self, commit: str) -> None:
        self._run("promote", "release", "--revision", commit, "--allow-rejected", "--reason", "test")
        self._run("reconcile", "-e", "prod")
        self._other_environments.add("prod")
        self._compare("prod", commit)

    def _run(self, *arguments: str) -> int:
        """Run nyl in a new clone, and return the number of renders."""
        self._helm.take_renders()
        self._world.nyl(*arguments, cwd=self._clone("--depth=1"))
        return self._helm.take_renders()

    def _compare(self, target: str, commit: str) -> None:
        clone = self._clone()
        self._world.git("checkout", "-q", f"origin/deploy/{target}", cwd=clone)
        published = _manifests(clone / target)
        self._world.git("checkout", "-q", commit, cwd=clone)
        self._world.nyl("render-tree", "--target", target, "--output-dir", "cold", cwd=clone)
        assert self._helm.take_renders() == CHARTS
        assert published
        assert published == _manifests(clone / "cold" / target)

    def _clone(self, *options: str) -> Path:
        shutil.rmtree(self._world.tmp / "runner", ignore_errors=True)
        return self._world.clone("runner", *options)

    def _word(self) -> str:
        return f"w{self.random.getrandbits(32):x}"

    def _optional_file(self, *, exists: bool) -> str:
        return self.random.choice([path for path in OPTIONAL_FILES if (self._world.project / path).exists() == exists])

    def _upload_chart(self, name: str = "remote", version: str = "1.0.0") -> None:
        files = chart_files(name, {"config.yaml": f"{TEMPLATE}  upload: {self._word()}\n"})
        self._server.add_chart(name, version, files)

    def _declare_inflated(self) -> None:
        self._upload_chart("inflated", self._inflated_version)
        chart = {
            "repo": self.random.choice([self._server.url, f"{self._server.registry}/charts"]),
            "name": "inflated",
            "version": self._inflated_version,
            "releaseName": "inflated",
            "valuesFile": "values.yaml",
        }
        declare_kustomization(self._world, "inflated", helmCharts=[chart], helmGlobals={"chartHome": "../chart-home"})

    def _declare_remote(self) -> None:
        chart = {"repository": self._server.url, "name": "remote", "version": "1.0.0"}
        declare_release(
            self._world, "remote", chart=chart, valueFiles=["$chart/values.yaml"], values={"text": self._word()}
        )

    def _declare(self) -> None:
        world = self._world
        world.remove("cluster.yaml").remove("target.yaml")
        world.environment("dev").environment("prod", source={"fromPromotion": {"path": "release"}})
        ends = {"from": {"environment": "dev"}, "to": {"environment": "prod"}}
        world.write("promotion.yaml", document("gitops.nyl/v1", "PromotionPath", "release", **ends))
        template = document(
            "gitops.nyl/v1", "EnvironmentTemplate", "review", unitSelector={}, ttl="1d", target="review"
        )
        world.write("previews.yaml", template)
        for name in ("dev", "prod", "review"):
            declare_target(world, name)
        namespace = "shop-{{ target.metadata.name }}"
        declare_publication(
            world,
            applicationNameTemplate="{{ target.metadata.name }}-{{ release.name }}",
            destinationNamespace=namespace,
            sharedNamespaces={namespace: {"owner": {"kind": "Dedicated", "applicationGroup": "platform"}}},
            syncPolicy={"automated": {"prune": True}},
        )
        for path, text in below("chart", chart_files("local", {"config.yaml": TEMPLATE}, files__a_txt="a")).items():
            world.write(path, text)
        chart = {"name": "./chart"}
        declare_release(world, "local", chart=chart, valueFiles=["optional.yaml"], ignoreMissingValueFiles=True)
        self._upload_chart()
        self._declare_remote()
        world.write("overlay/kustomization.yaml", "configMapGenerator: [{name: overlay, envs: [settings.env]}]\n")
        world.write("overlay/settings.env", "TEXT=first\n")
        declare_release(world, "overlay", "Kustomize", path="./overlay")
        world.write("inflated/values.yaml", "text: first\n")
        self._declare_inflated()


def _manifests(tree: Path) -> dict[Path, bytes]:
    files = (path for path in tree.rglob("*") if path.is_file() and path != tree / INDEX)
    return {path.relative_to(tree): path.read_bytes() for path in files}


@pytest.fixture
def project(tmp_path: Path, seed: int) -> Iterator[Project]:
    tool("kustomize")
    with chart_server(tmp_path) as server:
        yield Project(TreeWorld(tmp_path / "world"), server, seed)


@pytest.mark.parametrize("seed", [0])
def test_a_chart_that_is_replaced_behind_its_version_arrives_with_reapply(project: Project) -> None:
    project.edit_chart_behind_its_version()


@pytest.mark.long
@pytest.mark.parametrize("seed", range(12 if IS_EXHAUSTIVE else 1))
def test_the_published_manifests_equal_a_cold_render(project: Project) -> None:
    edits = project.edits()
    project.random.shuffle(edits)
    for edit in edits:
        edit()
