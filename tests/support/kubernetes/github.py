"""Connect the simulated GitHub to the running Argo CD."""

from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import yaml

from tests.support.actions.events import REPOSITORY
from tests.support.manual import code_block
from tests.support.servers.git_host import GitHost, serve_git_host
from tests.support.servers.github_server import TOKEN
from tests.support.worlds.rollouts import ClusterWorld


@contextmanager
def serve_to_argocd(world: ClusterWorld) -> Iterator[GitHost]:
    """Serve the project as a private repository, whose URL works in the world's clone and in Argo CD."""
    with serve_git_host(world) as host:
        url = host.server.url(REPOSITORY)
        world.git("config", f"url.{world.origin}.insteadOf", url)
        login = f"--from-literal=url={url} --from-literal=username=x-access-token --from-literal=password={TOKEN}"
        world.shell(f"kubectl -n argocd create secret generic {world.name} {login}")
        world.shell(f"kubectl -n argocd label secret {world.name} argocd.argoproj.io/secret-type=repository")
        yield host
        world.argocd.forget(url)


def kubeconfig_setup(directory: Path) -> dict[str, Path]:
    """Return `Hosting.actions` with a `nyl-setup` that has only the manual's step, because the machine has Helm."""
    step = yaml.safe_load(code_block("docs/kubernetes/rollout-health.md", "- name: Write the kubeconfig"))
    action = {"inputs": {"environment": {}, "access": {}}, "runs": {"using": "composite", "steps": step}}
    (directory / "action.yml").write_text(yaml.safe_dump(action))
    return {"./.github/actions/nyl-setup": directory}
