"""A project whose tree a real Argo CD deploys."""

import subprocess
from pathlib import Path
from typing import Any, Self

import yaml

from tests.support.kubernetes.live import ArgoCD
from tests.support.servers.kube_api import CONTEXT
from tests.support.worlds.world import World

BOOTSTRAP = "kubectl apply --server-side --force-conflicts --field-manager argocd-controller -f -"
AUTOMATED = {"automated": {"prune": True, "selfHeal": True}}


class ClusterWorld(World):
    """A project whose home has a kubeconfig for Argo CD's cluster. `name` is unique in that cluster."""

    def __init__(self, tmp: Path, argocd: ArgoCD) -> None:
        super().__init__(tmp)
        self.argocd = argocd
        self.name = argocd.api.unique_name()
        self.kubeconfig = tmp / "home/.kube/config"
        argocd.api.write_kubeconfig(self.kubeconfig)

    def declare(self, path: str, *documents: Any) -> Self:
        self.write(path, yaml.safe_dump_all(documents, sort_keys=False, width=1000))
        return self

    def shell(self, script: str, stdin: str = "") -> str:
        """Run commands in the project, with kubectl connected to the cluster, and return their output."""
        done = subprocess.run(
            ["sh", "-ec", script], cwd=self.root, env=self.environ, input=stdin, capture_output=True, text=True
        )
        assert done.returncode == 0, done.stdout + done.stderr
        return done.stdout


class RolloutWorld(ClusterWorld):
    """Environment `dev`, whose unit `kubernetes` publishes one target with the group `shop` to the branch `deploy`.

    `name` is the target's, and is unique. Release `web` has the Application and the namespace `<name>-web`.
    """

    def __init__(self, tmp: Path, argocd: ArgoCD) -> None:
        super().__init__(tmp, argocd)
        self.catalog = f"{self.name}-catalog"
        self.environment("dev").write("applications/shop/.gitkeep", "")
        self.cluster().target().group().publication()

    def of(self, release: str) -> str:
        """Return the name of a Release's Application and namespace."""
        return f"{self.name}-{release}"

    def cluster(self, context: str = CONTEXT) -> RolloutWorld:
        spec = {
            "destination": {"server": "https://kubernetes.default.svc"},
            "kubernetes": {"kubeVersion": "v1.34.3"},
            "live": {"context": context},
        }
        return self.declare("cluster.yaml", resource("Cluster", "cluster", spec))

    def target(self, name: str = "", prefix: str = "", file: str = "target.yaml", **spec: Any) -> RolloutWorld:
        publication = {"revision": "deploy", "repository": {"repoURL": f"file://{self.origin}"}}
        publication |= {"pathPrefix": prefix} if prefix else {}
        spec = {"clusterRef": {"name": "cluster"}, "publication": publication} | spec
        return self.declare(file, resource("DeploymentTarget", name or self.name, spec))

    def group(self, name: str = "shop", **spec: Any) -> RolloutWorld:
        spec = {"syncPolicy": AUTOMATED, "applicationNameTemplate": self.of("{{ release.name }}")} | spec
        return self.declare(f"groups/{name}.yaml", resource("ApplicationGroup", name, spec))

    def publication(self, **spec: Any) -> RolloutWorld:
        unit = resource("KubernetesPublication", "kubernetes", {"target": self.name} | spec, "units.gitops.nyl/v1")
        return self.declare("units/kubernetes.yaml", unit)

    def release(self, name: str, *objects: Any, group: str = "shop", **spec: Any) -> RolloutWorld:
        release = resource("Release", name, spec, "k8s.nyl/v1")
        release["metadata"]["namespace"] = self.of(name)
        return self.declare(f"applications/{group}/{name}.yaml", release, *objects)

    def bootstrap(self, prefix: str = "", catalog: str = "") -> None:
        """Apply the published catalog Application with the manual's command."""
        path = f"{prefix or self.name}/_nyl/catalog/application.argoproj.io/argocd/{catalog or self.catalog}.yaml"
        self.shell(BOOTSTRAP, self.git("show", f"deploy:{path}", cwd=self.origin))

    def deploy(self, *releases: str) -> RolloutWorld:
        """Publish for the first time, apply the catalog, and wait until the Releases are healthy."""
        self.initialise().reconcile(exits=(0, 2))
        self.bootstrap()
        self.argocd.wait_until_synced(self.catalog, *map(self.of, releases))
        return self


def resource(kind: str, name: str, spec: Any, api_version: str = "k8s.gitops.nyl/v1") -> dict[str, Any]:
    return {"apiVersion": api_version, "kind": kind, "metadata": {"name": name}, "spec": spec}


def deployment(image: str = "web:1", name: str = "web") -> dict[str, Any]:
    template = {"metadata": {"labels": {"app": name}}, "spec": {"containers": [{"name": name, "image": image}]}}
    return resource("Deployment", name, {"selector": {"matchLabels": {"app": name}}, "template": template}, "apps/v1")


def claim(name: str = "data") -> dict[str, Any]:
    spec = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}}
    return resource("PersistentVolumeClaim", name, spec, "v1")


def stateful_set(when_deleted: str) -> dict[str, Any]:
    """Build a StatefulSet with a claim template. `when_deleted` is `Retain` or `Delete`, and applies to the claims."""
    spec = deployment(name="db")["spec"] | {
        "volumeClaimTemplates": [{"metadata": {"name": "data"}, "spec": claim()["spec"]}],
        "persistentVolumeClaimRetentionPolicy": {"whenDeleted": when_deleted},
    }
    return resource("StatefulSet", "db", spec, "apps/v1")


def with_sync_options(manifest: dict[str, Any], options: str) -> dict[str, Any]:
    annotations = {"argocd.argoproj.io/sync-options": options}
    return manifest | {"metadata": manifest["metadata"] | {"annotations": annotations}}


def hook(phase: str, image: str = "job:1", name: str = "hook", key: str = "argocd.argoproj.io/hook") -> dict[str, Any]:
    pod = {"restartPolicy": "Never", "containers": [{"name": name, "image": image}]}
    job = resource("Job", name, {"template": {"spec": pod}}, "batch/v1")
    job["metadata"]["annotations"] = {key: phase}
    return job
