"""Record two trees of a chart with two document markers in a row. See test_source_comments.py."""

from tests.support.kubernetes.charts import CONFIG_MAP, below, chart_files
from tests.support.kubernetes.tools import helm, tool_path
from tests.support.worlds.declarations import resource
from tests.support.worlds.world import World

RELEASE = """\
apiVersion: k8s.nyl/v1
kind: Release
metadata: {name: web, namespace: web}
---
apiVersion: k8s.nyl/v1
kind: HelmChart
metadata: {name: web}
spec: {chart: {name: ./charts/web}}
"""


def record(world: World, _release: str) -> None:
    """Publish the target `dev` with a unit, and `static` with `publish-tree`. Each has a branch of that name."""
    world.environ["PATH"] = tool_path(helm())
    for path, text in below("charts/web", chart_files("web", {"config.yaml": f"---\n---\n{CONFIG_MAP}"})).items():
        world.write(path, text)
    world.write("applications/shop/web.yaml", RELEASE)
    world.write("kubernetes/shop.yaml", resource("k8s.gitops.nyl/v1", "ApplicationGroup", "shop", {"enabled": True}))
    for name in ("dev", "static"):
        specs = {
            "Cluster": {"destination": {"name": name}, "kubernetes": {"kubeVersion": "v1.34.3"}},
            "DeploymentTarget": {"publication": {"revision": name}},
        }
        for kind, spec in specs.items():
            world.write(f"kubernetes/{name}/{kind}.yaml", resource("k8s.gitops.nyl/v1", kind, name, spec))
    world.write("units/tree.yaml", resource("units.gitops.nyl/v1", "KubernetesPublication", "tree", {"target": "dev"}))
    world.environment("dev").initialise().reconcile()
    world.nyl("publish-tree", "--target", "static")
