"""An image counts as deleted only if its registry says so."""

import json
import socket
import time
from pathlib import Path

import pytest

from nyl.units.images import presence
from nyl.units.images.credentials import Credentials
from nyl.units.images.spec import PinnedImage
from tests.support.servers.registry_front import RegistryFront
from tests.units.building import Bench

MISSING = f"sha256:{'0' * 64}"


@pytest.fixture
def bench(tmp_path: Path) -> Bench:
    bench = Bench(tmp_path)
    path = f"{bench.checkout}:{bench.context.variables['PATH']}"
    bench.context.variables = {**bench.context.variables, "DOCKER_CONFIG": str(bench.checkout), "PATH": path}
    return bench


def is_deleted(bench: Bench, host: str, digest: str = MISSING) -> bool:
    return bool(presence.deleted_images([PinnedImage(f"{host}/present", digest)], bench.context))


@pytest.mark.tools
def test_a_private_registry_is_asked_with_the_users_login(bench: Bench, front: RegistryFront) -> None:
    front.users = {"user": "valid"}
    digest = front.behind.put("present", "image")
    assert not is_deleted(bench, front.host)

    bench.program("config.json", json.dumps({"auths": {front.host: {"auth": Credentials("user", "valid").encoded}}}))

    assert is_deleted(bench, front.host)
    assert not is_deleted(bench, front.host, digest)


@pytest.mark.tools
@pytest.mark.parametrize("status", [403, 404, 503])
def test_another_error_does_not_mean_that_an_image_is_deleted(bench: Bench, front: RegistryFront, status: int) -> None:
    front.before = lambda _method, _path: status
    assert not is_deleted(bench, front.host)


def test_a_silent_registry_or_credential_helper_does_not_hold_a_unit_up(bench: Bench, monkeypatch) -> None:
    monkeypatch.setattr(presence, "_PATIENCE_SECONDS", 0.1)
    bench.program("config.json", '{"credsStore": "stuck"}')
    bench.program("docker-credential-stuck", "#!/bin/sh\necho locked >&2\nexec sleep 60\n")
    began = time.monotonic()
    with socket.create_server(("127.0.0.1", 0)) as silent:
        assert not is_deleted(bench, f"127.0.0.1:{silent.getsockname()[1]}")
    assert time.monotonic() - began < 20
    assert (bench.lines, bench.context.deadline) == ([], None)
