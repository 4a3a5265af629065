"""Retries, redirects, TLS settings and credential lookup."""

import json
import ssl
import subprocess
import threading
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path

import pytest
from requests.utils import DEFAULT_CA_BUNDLE_PATH

from nyl.units.images.credentials import Credentials, login_file
from nyl.units.images.spec import ImageRepository
from nyl.units.images.tls_configuration import TlsSettings, tls_settings
from nyl.units.images.transport import ConnectionOptions, RegistryUnreachable, Transport
from nyl.units.outcomes import Verified
from tests.support.servers.image_registry import image_registry
from tests.support.servers.registry_front import RegistryFront, registry_front
from tests.support.tools import tool
from tests.units.building import Bench
from tests.units.images.bench import ImageBench
from tests.units.images.stub import BUILDX, pushes

VALID, INVALID = ({"auth": Credentials("user", password).encoded} for password in ("valid", "invalid"))


@pytest.fixture
def image(tmp_path: Path, front: RegistryFront) -> ImageBench:
    bench = ImageBench(tmp_path, front.host)
    bench.name = f"team/{bench.name}"
    pushes(bench, front.behind.put(bench.name, "image"))
    return bench


def respond(front: RegistryFront, method: str, status: int, headers: dict[str, str]) -> list[str]:
    paths: list[str] = []

    def before(requested: str, path: str) -> int | None:
        if requested != method:
            return None
        paths.append(path)
        front.headers = {name: value.format(path=path) for name, value in headers.items()}
        return status

    front.before = before
    return paths


@pytest.mark.tools
@pytest.mark.parametrize(("wait", "tries"), [("soon", 3), ("3600", 1), ("Fri, 01 Jan 2100 00:00:00 GMT", 1)])
def test_a_temporary_tag_error_is_retryable(image: ImageBench, front: RegistryFront, wait: str, tries: int) -> None:
    requests = respond(front, "PUT", 503, {"Retry-After": wait})
    assert image.failed(tags=["dev"], **BUILDX).retryable
    assert len(requests) == tries


@pytest.mark.tools
def test_a_timeout_interrupts_retry_after(image: ImageBench, front: RegistryFront) -> None:
    requests = respond(front, "GET", 429, {"Retry-After": "50"})
    image.seconds = 1
    assert "timed out" in str(image.execute(**BUILDX))
    assert len(requests) == 1


@pytest.mark.tools
@pytest.mark.parametrize("method", ["GET", "PUT"])
def test_redirects_are_followed_without_credentials(image: ImageBench, front: RegistryFront, method: str) -> None:
    front.users = {"user": "valid"}
    image.write("config.json", json.dumps({"auths": {front.host: VALID}}), ".docker")
    with registry_front(front.behind) as second, registry_front(front.behind) as third:
        respond(front, method, 307, {"Location": f"http://{second.host}{{path}}"})
        respond(second, method, 308, {"Location": f"http://{third.host}{{path}}"})
        assert image.executed(tags=["dev"], **BUILDX)["digest"] == front.behind.digest(image.name, "dev")
        third.users = front.users
        assert "HTTP 401" in image.failed(tags=["other"], **BUILDX).message


@pytest.mark.tools
@pytest.mark.parametrize(("location", "message"), [("{path}", "more than 10 times"), ("http://[", "invalid URL")])
def test_invalid_redirects_are_reported(image: ImageBench, front: RegistryFront, location: str, message: str) -> None:
    respond(front, "GET", 307, {"Location": location})
    assert message in image.failed(**BUILDX).message


@pytest.mark.tools
def test_each_builder_uses_its_own_login(image: ImageBench, front: RegistryFront) -> None:
    front.users, front.bearer = {"user": "valid"}, True
    auths = {front.host: INVALID, f"{front.host}/team": VALID}
    image.write("auth.json", json.dumps({"auths": auths}), ".config/containers")
    image.write("config.json", json.dumps({"auths": {front.host: INVALID}}), ".docker")
    published = image.executed()
    assert "denied access" in image.failed(**BUILDX).message
    front.seen.clear()
    assert image.verify(published) == Verified(False)
    assert front.seen[0] == f"TOKEN repository:{image.name}:pull"


def test_registry_auth_keeps_other_docker_settings(tmp_path: Path) -> None:
    settings = {"currentContext": "remote", "proxies": {"default": {}}, "cliPluginsExtraDirs": ["plugins"]}
    user = tmp_path / "user.json"
    user.write_text(json.dumps({**settings, "credsStore": "desktop", "auths": {"other": VALID}}))
    assert json.loads(login_file(tmp_path, {}, user).read_text()) == {**settings, "auths": {}}


def settings_of(image: ImageBench, builder: str) -> TlsSettings:
    return tls_settings(ImageRepository(image.repository), builder, image.in_context(image.folder, {}))


def status(image: ImageBench, builder: str) -> int:
    transport = Transport(
        ImageRepository(image.repository), None, {}, ConnectionOptions(tls=settings_of(image, builder))
    )
    with transport.request("GET", f"https://{image.host}/v2/") as response:
        return response.status_code


@pytest.mark.tools
@pytest.mark.parametrize(
    ("builder", "file", "text"),
    [
        ("buildah", ".config/containers/registries.conf", "[[registry]]\nlocation = 'HOST'\ninsecure = true"),
        ("buildx", ".docker/daemon.json", '{"insecure-registries": ["HOST"]}'),
        ("buildx", ".docker/daemon.json", '{"insecure-registries": ["127.0.0.0/8"]}'),
    ],
)
def test_an_insecure_registry_may_use_http(image: ImageBench, builder: str, file: str, text: str) -> None:
    assert not settings_of(image, builder).is_insecure
    image.host = image_registry().address
    image.write(file, text.replace("HOST", image.host), ".")
    assert status(image, builder) == 200


class _NotFound(BaseHTTPRequestHandler):
    def do_GET(self) -> None:
        self.send_error(404)


@pytest.mark.tools
def test_https_uses_certs_d_and_accepts_any_certificate_on_localhost(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    options = "req -x509 -newkey ed25519 -nodes -subj /CN=test -addext subjectAltName=IP:127.0.0.1 -keyout key -out crt"
    subprocess.run([tool("openssl", "install OpenSSL"), *options.split()], cwd=tmp_path, check=True)
    tls = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH, cafile=tmp_path / "crt")
    tls.load_cert_chain(tmp_path / "crt", tmp_path / "key")
    tls.verify_mode = ssl.CERT_REQUIRED
    with HTTPServer(("127.0.0.1", 0), _NotFound) as server:
        server.socket = tls.wrap_socket(server.socket, server_side=True)
        threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
        image = ImageBench(tmp_path, f"127.0.0.1:{server.server_port}")
        monkeypatch.setattr(ImageRepository, "is_loopback", False)
        try:
            with pytest.raises(RegistryUnreachable):
                status(image, "buildx")
            for name, source in {"ca.crt": "crt", "client.cert": "crt", "client.key": "key"}.items():
                image.write(name, (tmp_path / source).read_text(), f".docker/certs.d/{image.host}")
            assert status(image, "buildx") == 404
            monkeypatch.undo()
            (tmp_path / ".docker/certs.d" / image.host / "ca.crt").unlink()
            assert "does not hold" in str(image.verify({"digest": f"sha256:{'0' * 64}"}, **BUILDX))
        finally:
            server.shutdown()


@pytest.mark.parametrize("exists", [True, False])
def test_ssl_cert_file_adds_to_the_public_authorities(tmp_path: Path, exists: bool) -> None:
    context = Bench(tmp_path).context
    context.variables = {"HOME": str(tmp_path), "SSL_CERT_FILE": str(tmp_path / "ca.pem")}
    if exists:
        (tmp_path / "ca.pem").write_text("private authority")

    bundle = Path(tls_settings(ImageRepository("registry.example.com/web"), "buildx", context).ca_bundle).read_bytes()

    assert Path(DEFAULT_CA_BUNDLE_PATH).read_bytes() in bundle
    assert (b"private authority" in bundle) == exists
