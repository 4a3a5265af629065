"""An image counts as deleted only if its registry says so."""

import json
import socket
import threading
import time
from collections.abc import Iterator
from pathlib import Path

import pytest

from nyl.core.canonical import digest_bytes
from nyl.units.images import presence
from nyl.units.images.credentials import Credentials
from nyl.units.images.presence import Deleted, Presence, Present, Unchecked
from nyl.units.images.spec import PinnedImage
from tests.support.servers.image_registry import ImageRegistry
from tests.support.servers.registry_front import RegistryFront, registry_front
from tests.units.building import Bench

MISSING = f"sha256:{'0' * 64}"
IMAGE = {"config": {"digest": MISSING}}
TAGS = "GET /v2/present/tags/list"
UNANSWERED = Unchecked("the registry did not answer")


@pytest.fixture
def bench(tmp_path: Path) -> Bench:
    bench = Bench(tmp_path)
    path = f"{bench.checkout}:{bench.context.variables['PATH']}"
    bench.context.variables = {**bench.context.variables, "DOCKER_CONFIG": str(bench.checkout), "PATH": path}
    return bench


@pytest.fixture
def stand_in() -> Iterator[RegistryFront]:
    """A server without a registry behind it. It lists tags, and answers other requests with a nonstandard 404."""
    with registry_front(ImageRegistry("")) as server:
        server.bodies[TAGS] = b'{"name": "present", "tags": []}'
        server.before = lambda _method, _path: 404
        yield server


def look_up(bench: Bench, host: str, digest: str = MISSING) -> Presence:
    [answer] = presence.look_up([PinnedImage(f"{host}/present", digest)], bench.context).values()
    return answer


def serve(server: RegistryFront, manifest: dict[str, object]) -> str:
    body = json.dumps(manifest).encode()
    server.bodies[f"GET /v2/present/manifests/{digest_bytes(body)}"] = body
    return digest_bytes(body)


@pytest.mark.tools
@pytest.mark.parametrize("bearer", [False, True])
def test_a_private_registry_is_asked_with_the_users_login(bench: Bench, front: RegistryFront, bearer: bool) -> None:
    front.users = {"user": "valid"}
    front.bearer = bearer
    digest = front.behind.put("present", "image")
    assert "HTTP 401" in look_up(bench, front.host).reason

    bench.program("config.json", json.dumps({"auths": {front.host: {"auth": Credentials("user", "valid").encoded}}}))

    assert look_up(bench, front.host) == Deleted()
    assert look_up(bench, front.host, digest) == Present()


@pytest.mark.tools
def test_a_real_registry_loses_a_platform_and_then_the_index(bench: Bench, registry: ImageRegistry) -> None:
    images = {architecture: registry.put("present", architecture) for architecture in ("amd64", "arm64")}
    index = registry.put_index("present", images)
    assert look_up(bench, registry.address, index) == Present()
    registry.delete("present", images["arm64"])
    assert look_up(bench, registry.address, index) == Deleted(("linux/arm64",))
    registry.delete("present", index)
    assert look_up(bench, registry.address, index) == Deleted()


@pytest.mark.tools
def test_an_unknown_manifest_is_deleted_even_if_its_repository_is_gone(bench: Bench, front: RegistryFront) -> None:
    front.before = lambda _method, path: 404 if path.endswith("/tags/list") else None
    assert look_up(bench, front.host) == Deleted()


def test_any_404_is_a_deletion_if_the_repository_is_readable(bench: Bench, stand_in: RegistryFront) -> None:
    assert look_up(bench, stand_in.host) == Deleted()
    assert look_up(bench, stand_in.host, serve(stand_in, IMAGE)) == Present()


@pytest.mark.parametrize(("system", "expected"), [("linux", Deleted(("linux/arm64",))), ("unknown", Present())])
def test_an_index_needs_its_platforms_but_no_attestation(bench: Bench, stand_in: RegistryFront, system, expected):
    kept = {"digest": serve(stand_in, IMAGE), "platform": {"os": "linux", "architecture": "amd64"}}
    lost = {"digest": MISSING, "platform": {"os": system, "architecture": "arm64"}}
    assert look_up(bench, stand_in.host, serve(stand_in, {"manifests": [kept, lost]})) == expected


@pytest.mark.parametrize("status", [403, 404, pytest.param(503, marks=pytest.mark.slow)])
def test_an_error_for_every_request_is_no_deletion(bench: Bench, stand_in: RegistryFront, status: int) -> None:
    del stand_in.bodies[TAGS]
    stand_in.before = lambda _method, _path: status
    assert f"HTTP {status}" in look_up(bench, stand_in.host).reason


@pytest.mark.slow
def test_an_answer_may_take_longer_than_a_connection(bench: Bench, stand_in: RegistryFront, monkeypatch) -> None:
    monkeypatch.setattr(presence, "_CONNECT_SECONDS", 0.2)
    stand_in.before = lambda _method, _path: time.sleep(0.4) or 404
    assert look_up(bench, stand_in.host) == Deleted()


@pytest.mark.linux
def test_a_registry_without_a_route_is_not_awaited(bench: Bench, monkeypatch) -> None:
    monkeypatch.setattr(presence, "_CONNECT_SECONDS", 0.05)
    monkeypatch.setattr(presence, "_ANSWER_SECONDS", 20.0)
    # Once the server's queue is full, Linux drops further connections as a firewall does.
    with socket.create_server(("127.0.0.1", 0), backlog=0) as server, socket.create_connection(server.getsockname()):
        host = f"127.0.0.1:{server.getsockname()[1]}"
        assert look_up(bench, host) == Unchecked(f"{host} cannot be reached: the request timed out")


def test_a_silent_registry_or_credential_helper_does_not_block_a_unit(bench: Bench, monkeypatch) -> None:
    monkeypatch.setattr(presence, "_LOGIN_SECONDS", 0.1)
    monkeypatch.setattr(presence, "_ANSWER_SECONDS", 0.1)
    bench.program("config.json", '{"credsStore": "stuck"}')
    bench.program("docker-credential-stuck", "#!/bin/sh\necho locked >&2\nexec sleep 600\n")
    with socket.create_server(("127.0.0.1", 0)) as silent:
        assert look_up(bench, f"127.0.0.1:{silent.getsockname()[1]}") == UNANSWERED
    assert (bench.lines, bench.context.deadline) == ([], None)


def test_a_cancelled_run_does_not_wait_for_the_answer(bench: Bench, stand_in: RegistryFront) -> None:
    has_returned = threading.Event()

    def cancel_and_delay(_method: str, _path: str) -> int:
        bench.cancellation.cancel()
        has_returned.wait(20)
        return 404

    stand_in.before = cancel_and_delay
    assert look_up(bench, stand_in.host) == UNANSWERED
    has_returned.set()
