"""Record a project whose tree a release published for Argo CD. The upgrade tests publish it again."""

import yaml

from tests.support.kubernetes.adoption import IN_CLUSTER
from tests.support.servers.http_git import serve
from tests.support.worlds.rollouts import AUTOMATED, claim, deployment, hook, resource
from tests.support.worlds.world import World

GIT_PORT = 8090
"""The tree contains the remote's URL, so the port is fixed. It is free in the network namespace of Argo CD's tests."""


def record(world: World, _release: str) -> None:
    with serve(world.tmp, world.environ, port=GIT_PORT) as server:
        declare(world, server.url("origin.git"))
        world.commit("Declare the Releases")
        world.nyl("publish-tree")


def declare(world: World, url: str) -> None:
    cluster = {"destination": {"server": IN_CLUSTER}, "kubernetes": {"kubeVersion": "v1.34.3"}}
    target = {"publication": {"revision": "deploy", "repository": {"repoURL": url}}}
    group = {"syncPolicy": AUTOMATED, "projectTemplate": {"destinationNamespaces": ["old-web", "old-db"]}}
    volumes = {"serviceName": "db", "volumeClaimTemplates": [{key: claim()[key] for key in ("metadata", "spec")}]}
    database = resource("StatefulSet", "db", deployment("db:1", "db")["spec"] | volumes, "apps/v1")
    files = {
        "cluster.yaml": [resource("Cluster", "old", cluster)],
        "target.yaml": [resource("DeploymentTarget", "old", target)],
        "group.yaml": [resource("ApplicationGroup", "old", group)],
    }
    for name, objects in {"old-web": [deployment(), claim(), hook("PreSync")], "old-db": [database]}.items():
        release = {"apiVersion": "k8s.nyl/v1", "kind": "Release", "metadata": {"name": name, "namespace": name}}
        files[f"applications/old/{name}.yaml"] = [release, *objects]
    for path, documents in files.items():
        world.write(path, yaml.safe_dump_all(documents, sort_keys=False))
