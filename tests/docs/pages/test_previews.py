"""Follow the previews page with Helm and a Kubernetes API server."""

from pathlib import Path

from tests.support.kubernetes.tools import helm
from tests.support.manual import Step, follow, steps
from tests.support.servers.controllers import controllers
from tests.support.servers.kube_api import KubeApi

PAGE = "docs/guide/previews.md"
INSTALLED = Step(
    "kubectl -n shop-pr-7 get deployments,ingresses -o jsonpath='{..spec.replicas} {..host}'",
    "2 pr-7.dev.example.com",
)
FAILED_INSTALLS = """
echo '{{ fail "broken" }}' > chart/templates/extra.yaml && git add -A && git commit -qm 'Break the template'
nyl preview up pr-8  # exits 3
kubectl get namespace shop-pr-8  # exits 1
nyl preview down pr-8

printf 'apiVersion: v1\\nkind: ConfigMap\\nmetadata: {name: INVALID}\\n' > chart/templates/extra.yaml
git commit -qam 'Add an object that the server rejects'
nyl preview up pr-9  # exits 3
kubectl -n shop-pr-9 get deployment web-chart
nyl preview down pr-9
"""


def test_a_chart_is_previewed_and_removed_even_if_its_first_install_fails(tmp_path: Path, kube_api: KubeApi) -> None:
    helm()
    kubeconfig = tmp_path / "cluster/kubeconfig"
    kube_api.write_kubeconfig(kubeconfig)
    page = list(steps(PAGE))
    up = next(index for index, step in enumerate(page) if step.script.startswith("nyl preview up"))
    page.insert(up + 1, INSTALLED)
    no_previews = Step("test -z \"$(git ls-remote origin 'refs/nyl-previews/*')\"")

    with controllers(kube_api, kubeconfig):
        output = follow(tmp_path, *page, Step(FAILED_INSTALLS), no_previews, environ={"KUBECONFIG": str(kubeconfig)})

    assert "warning" not in output
    assert [kube_api.get(f"/api/v1/namespaces/shop-pr-{number}") for number in (7, 8, 9)] == [None] * 3
    assert (tmp_path / "project/.github/workflows/nyl-preview.yml").exists()
