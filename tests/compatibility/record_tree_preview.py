"""Record a preview that has published its copy of a DeploymentTarget. See test_tree_preview.py."""

from tests.support.worlds.declarations import resource
from tests.support.worlds.previews import NAME, template
from tests.support.worlds.world import World

RELEASE = """\
apiVersion: k8s.nyl/v1
kind: Release
metadata: {name: web}
---
apiVersion: v1
kind: ConfigMap
metadata: {name: web}
data: {version: '%s'}
"""
KUBERNETES = {
    "Cluster": {
        "destination": {"name": "in-cluster"},
        "kubernetes": {"kubeVersion": "v1.34.3"},
        "live": {"context": "test"},
    },
    "DeploymentTarget": {"publication": {"revision": "previews"}},
    "ApplicationGroup": {"destinationNamespace": "web-{{ target.metadata.name }}", "syncDefaults": "ArgoCD"},
}


def declare_release(world: World, version: str) -> World:
    """Declare the Release `web`, whose ConfigMap contains a version."""
    return world.write("applications/review/web.yaml", RELEASE % version)


def record(world: World, _release: str) -> None:
    """Publish `pr-7` to the branch `previews`. The `ttl` is the longest possible, so that it does not expire."""
    for kind, spec in KUBERNETES.items():
        world.write(f"kubernetes/{kind}.yaml", resource("k8s.gitops.nyl/v1", kind, "review", spec))
    world.write("units/tree.yaml", resource("units.gitops.nyl/v1", "KubernetesPublication", "tree", {"target": NAME}))
    template(declare_release(world, "1"), ttl="9999d", unitSelector={}, target="review").commit("Declare previews")
    world.nyl("preview", "up", "pr-7")
