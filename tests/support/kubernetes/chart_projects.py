"""Projects that publish charts through a unit, and a wrapper that logs Helm's calls."""

import os
import shlex
from collections.abc import Mapping
from pathlib import Path
from typing import Any

import yaml

from tests.support.worlds.world import World

_WRAPPER = """\
#!/bin/sh
echo "$1" >> {log}
exec {program} "$@"
"""


class LoggedHelm:
    """Puts a wrapper first on a world's PATH. Its file stays the same when `install` changes the program behind it."""

    def __init__(self, world: World, program: Path) -> None:
        directory = world.tmp / "helm-wrapper"
        directory.mkdir()
        self._log = directory / "log"
        self._log.touch()
        self._program = directory / "program"
        self.install(program)
        wrapper = directory / "helm"
        wrapper.write_text(_WRAPPER.format(log=shlex.quote(str(self._log)), program=shlex.quote(str(self._program))))
        wrapper.chmod(0o755)
        world.environ["PATH"] = os.pathsep.join([str(directory), world.environ["PATH"]])

    def install(self, program: Path) -> None:
        """Select the Helm that the wrapper runs."""
        self._program.unlink(missing_ok=True)
        self._program.symlink_to(program)

    def take_renders(self) -> int:
        """Return the number of `helm template` calls since the last call of this method."""
        commands = self._log.read_text().split()
        self._log.write_text("")
        return commands.count("template")


def document(api_version: str, kind: str, name: str, **spec: Any) -> str:
    """Return a resource as a YAML document."""
    value = {"apiVersion": api_version, "kind": kind, "metadata": {"name": name}, "spec": spec}
    return yaml.safe_dump(value, explicit_start=True, sort_keys=False, width=1000)


def declare_release(
    world: World, name: str, kind: str = "HelmChart", release: Mapping[str, Any] | None = None, **spec: Any
) -> None:
    """Declare a Release of the group `platform`, with the spec `release` and one expandable document."""
    head = document("k8s.nyl/v1", "Release", name, **(release or {}))
    head = head.replace("metadata:\n", f"metadata:\n  namespace: {name}\n")
    world.write(f"applications/platform/{name}.yaml", head + document("k8s.nyl/v1", kind, name, **spec))


def declare_kustomization(world: World, name: str, **fields: Any) -> None:
    """Declare a Release that builds a kustomization with these fields, in the directory `name`."""
    world.write(f"{name}/kustomization.yaml", yaml.safe_dump(fields))
    declare_release(world, name, "Kustomize", path=f"./{name}")


def declare_target(world: World, name: str, kubernetes: Mapping[str, Any] | None = None, **spec: Any) -> None:
    """Declare a DeploymentTarget with a separate Cluster and the branch `deploy/NAME`."""
    kubernetes = kubernetes or {"kubeVersion": "v1.33.0", "apiVersions": ["apps/v1"]}
    destination = {"server": f"https://{name}.example.com"}
    cluster = document(
        "k8s.gitops.nyl/v1", "Cluster", name, destination=destination, kubernetes=kubernetes, live={"context": name}
    )
    spec.setdefault("publication", {"revision": f"deploy/{name}"})
    world.write(f"targets/{name}.yaml", cluster + document("k8s.gitops.nyl/v1", "DeploymentTarget", name, **spec))


def declare_publication(world: World, **group: Any) -> None:
    """Declare the group `platform`, and a unit that publishes the target with its environment's name."""
    world.write("group.yaml", document("k8s.gitops.nyl/v1", "ApplicationGroup", "platform", **group))
    target = "{{ environment.metadata.name }}"
    unit = document("units.gitops.nyl/v1", "KubernetesPublication", "kubernetes", target=target)
    world.write("units/kubernetes.yaml", unit)
