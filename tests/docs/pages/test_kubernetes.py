"""Follow the Kubernetes pages. tests/argocd follows them against Argo CD, including the migration guide."""

from base64 import b64encode
from itertools import takewhile
from pathlib import Path
from textwrap import indent

import pytest
import yaml

from tests.support.actions.hosting import Hosting
from tests.support.kubernetes.tools import helm
from tests.support.manual import ROOT, Step, code_block, follow, steps
from tests.support.servers.git_host import serve_git_host
from tests.support.tools import tool
from tests.support.worlds.world import World

_DEPLOYMENT = "git -C ../shop.git show deploy/{0}:{0}/shop/web/deployment.apps/shop-{0}/web.yaml"


def test_the_tutorial_publishes_promotes_and_tears_down(tmp_path: Path) -> None:
    follow(
        tmp_path,
        "docs/kubernetes/releases.md",
        Step(_DEPLOYMENT.format("staging"), "...\nvalue: shop.staging.example.com\n"),
        Step("""nyl render --target staging applications/shop/web.yaml --input image='"web:local"' | grep web:local"""),
        "docs/kubernetes/publishing.md",
        Step(
            _DEPLOYMENT.format("production"), "...\nreplicas: 3\n...\nimage: registry.example.com/web@sha256:4f0c\n..."
        ),
        Step("nyl status -e staging  # exits 2", "...\nkubernetes KubernetesPublication held\n...\n"),
        Step('test -z "$(git -C ../shop.git ls-tree deploy/staging)"'),
    )


def test_the_tutorials_group_accepts_a_second_release(tmp_path: Path) -> None:
    page = "docs/kubernetes/releases.md"
    setup = takewhile(lambda step: "nyl render-tree" not in step.script, steps(page))
    second = Step(
        "sed 's/web/api/; s/string}/string, default: api}/' applications/shop/web.yaml > applications/shop/api.yaml"
    )
    rendered = "...\n+ shop/api/deployment.apps/shop-staging/api.yaml\n...\n+ shop/web/namespace/shop-staging.yaml\n..."
    follow(tmp_path, *setup, second, Step("nyl render-tree --output-dir rendered", rendered))


def test_the_chart_renders_and_takes_the_patches(tmp_path: Path) -> None:
    helm()
    tool("kustomize")
    example = code_block("docs/kubernetes/charts.md", "spec:\n  patches:\n  - target: {kind: Deployment")
    patches = example.removeprefix("spec:\n")
    release = "applications/example/web.yaml"
    printed = follow(
        tmp_path,
        "docs/kubernetes/charts.md",
        Step(f"cat >> {release} <<'EOF'\n{patches}EOF\nnyl render --target dev {release}"),
    )
    assert "minReadySeconds: 10" in printed
    assert "type: ClusterIP" not in printed
    assert "kind: Pod" not in printed


def test_the_diff_recipe_prints_no_secret_data(tmp_path: Path) -> None:
    recipe = code_block("docs/kubernetes/publishing.md", "nyl diff-tree").splitlines()[0].replace("production", "dev")
    world = World(tmp_path)
    world.nyl("init", "--kubernetes")
    world.commit()
    release = "applications/example/hello.yaml"
    secret = "---\napiVersion: v1\nkind: Secret\nmetadata: {name: db}\nstringData: {password: hunter2}\n"
    world.write(release, (world.root / release).read_text() + secret)
    result = world.nyl(*recipe.split()[1:], "--against", "source", "--source-ref", "origin/main")
    comment = (world.root / "diff.md").read_text()
    assert "+kind: Secret" in comment
    assert "hunter2" not in result.stdout + result.stderr + comment


def test_the_workflow_passes_actionlint(tmp_path: Path) -> None:
    workflow = (ROOT / "examples/github/publish.yml").read_text("utf-8")
    assert yaml.safe_load(workflow)["permissions"] == {"contents": "write"}
    follow(tmp_path, Step(f"{tool('actionlint')} - <<'EOF'\n{workflow}EOF"))


@pytest.mark.long
def test_the_setup_step_gives_a_deployment_its_kubeconfig(tmp_path: Path) -> None:
    world = World(tmp_path).environment().unit("read", script=f"cp ~/.kube/config {tmp_path}/received")
    world.write("nyl.toml", '[github]\nsecrets = ["KUBECONFIG_BASE64"]\n').nyl("init", "--github")
    setup = world.root / ".github/actions/nyl-setup/action.yml"
    step = code_block("docs/kubernetes/rollout-health.md", "- name: Write")
    setup.write_text(setup.read_text() + indent(step, "    "))
    world.initialise().commit(push=False)
    secrets = {"dev": {"KUBECONFIG_BASE64": b64encode(b"kind: Config\n").decode()}}

    with serve_git_host(world) as host:
        github = Hosting(host, environment_secrets=secrets, actions={"./.github/actions/nyl-setup": setup.parent})
        assert github.merge(), github.log

    assert (tmp_path / "received").read_text() == "kind: Config\n"
