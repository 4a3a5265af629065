"""Record a project whose tree a release published for Argo CD. The upgrade tests publish it again.

.venv/bin/python -m tests.compatibility.record_rollout 0.4.0 RELEASE_VENV
"""

import os
import sys
import tempfile
from pathlib import Path

import yaml

from tests.compatibility.snapshot import FIXTURE, REMOTE_URL, save
from tests.support.kubernetes.adoption import IN_CLUSTER
from tests.support.servers.http_git import serve
from tests.support.worlds.rollouts import AUTOMATED, claim, deployment, hook, resource
from tests.support.worlds.world import World

GIT_PORT = 8090
"""The tree contains the remote's URL, so the port is fixed. It is free in the network namespace of Argo CD's tests."""


def main(release: str, venv: Path) -> None:
    os.environ["NYL_EXE"] = str(venv / "bin/nyl")
    with tempfile.TemporaryDirectory() as name:
        world = World(Path(name), url=REMOTE_URL)
        world.git("config", "user.name", "CI")
        world.git("config", "user.email", "ci@example.com")
        with serve(world.tmp, world.environ, port=GIT_PORT) as server:
            declare(world, server.url("origin.git"))
            world.commit("Declare the Releases")
            world.nyl("publish-tree")
        (FIXTURE / release / "rollout").mkdir(parents=True, exist_ok=True)
        save(world, f"{release}/rollout")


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


if __name__ == "__main__":
    main(sys.argv[1], Path(sys.argv[2]).resolve())
