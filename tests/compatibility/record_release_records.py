"""Record a tree whose index has Release records, and the plan of a change to it. See test_release_records.py."""

from tests.compatibility.snapshot import FIXTURE, approval, use_fixed_url
from tests.support.kubernetes.charts import below, chart_files
from tests.support.kubernetes.tools import helm, tool_path
from tests.support.worlds.declarations import resource
from tests.support.worlds.world import World

RELEASE = """\
apiVersion: k8s.nyl/v1
kind: Release
metadata: {name: NAME, namespace: NAME}
---
apiVersion: k8s.nyl/v1
kind: HelmChart
metadata: {name: NAME}
spec: {chart: {name: ./charts/service}, values: {version: VERSION}}
"""
SETTINGS = "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: settings}\ndata:\n  version: {{ .Values.version }}\n"
RESOURCES = (
    ("ApplicationGroup", "shop", {"enabled": True}),
    ("Cluster", "dev", {"destination": {"name": "dev"}, "kubernetes": {"kubeVersion": "v1.34.3"}}),
    ("DeploymentTarget", "dev", {"publication": {"revision": "deploy"}}),
)


def record(world: World, release: str) -> None:
    """Publish v1 of `api` and `web` with a unit that needs an approval. Then commit v2 of `web`, and save its plan."""
    world.environ["PATH"] = tool_path(helm())
    use_fixed_url(world)
    for path, text in below("charts/service", chart_files("service", {"settings.yaml": SETTINGS})).items():
        world.write(path, text)
    world.write("kubernetes.yaml", "---\n".join(resource("k8s.gitops.nyl/v1", *each) for each in RESOURCES))
    unit = {"target": "dev", "approval": "manual"}
    world.write("units/tree.yaml", resource("units.gitops.nyl/v1", "KubernetesPublication", "tree", unit))
    declare_release(world, "api", "v1")
    declare_release(world, "web", "v1").environment().initialise()
    plan = FIXTURE / release / "release-records/plan.json"
    plan.write_text(world.plan().stdout)
    world.reconcile("--approve", approval(plan, "dev", "tree"))
    declare_release(world, "web", "v2").commit("Release v2")
    plan.write_text(world.plan().stdout)


def declare_release(world: World, name: str, version: str) -> World:
    return world.write(f"applications/shop/{name}.yaml", RELEASE.replace("NAME", name).replace("VERSION", version))
