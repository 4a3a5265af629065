"""Record a tree whose index has the digest of a remote chart. See test_chart_digests.py."""

from collections.abc import Iterator
from contextlib import contextmanager
from urllib.parse import urlsplit

from tests.compatibility.record_release_records import RELEASE, RESOURCES, SETTINGS
from tests.support.kubernetes.tools import helm, tool_path
from tests.support.servers.chart_server import chart_server
from tests.support.servers.proxy import PROXIED_HOST, proxy_to
from tests.support.worlds.declarations import resource
from tests.support.worlds.world import World

REPOSITORY = f"https://{PROXIED_HOST}"
"""A digest belongs to the chart's address, so the server's changing port is behind a proxy."""


def record(world: World, _release: str) -> None:
    """Publish v1 of the Release `web`."""
    world.environ["PATH"] = tool_path(helm())
    world.write("kubernetes.yaml", "---\n".join(resource("k8s.gitops.nyl/v1", *each) for each in RESOURCES))
    world.write("units/tree.yaml", resource("units.gitops.nyl/v1", "KubernetesPublication", "tree", {"target": "dev"}))
    with served_chart(world, SETTINGS):
        declare_release(world, "v1").environment().initialise().reconcile()


@contextmanager
def served_chart(world: World, template: str) -> Iterator[None]:
    """Serve version 1.0.0 of the chart `service`, with one template."""
    with chart_server(world.tmp) as server, proxy_to(urlsplit(server.url).port) as proxy:
        server.url = REPOSITORY
        server.add_chart("service", "1.0.0", {"templates/settings.yaml": template})
        world.environ |= server.environ | {"HTTPS_PROXY": proxy.url}
        yield


def declare_release(world: World, version: str) -> World:
    remote = RELEASE.replace("name: ./charts/service", f"repository: '{REPOSITORY}', name: service, version: 1.0.0")
    return world.write("applications/shop/web.yaml", remote.replace("NAME", "web").replace("VERSION", version))
