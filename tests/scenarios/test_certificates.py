"""The certificates that nyl's own HTTP clients accept, through real connections."""

import os
import shutil
import ssl
import subprocess
import sys
import time
from contextlib import contextmanager
from pathlib import Path
from types import SimpleNamespace

import pytest
import requests
import trustme
import truststore

from nyl.core.clock import SystemClock
from nyl.core.diagnostics import NylError
from nyl.github.client import Access, Asked, GitHub
from nyl.kubernetes.expansion.charts import Downloads
from nyl.units.images.credentials import Credentials
from nyl.units.images.spec import ImageRepository
from nyl.units.images.tls_configuration import tls_settings
from nyl.units.images.transport import ConnectionOptions, RegistryUnreachable, Transport
from scripts import system_trust
from tests.support.servers.certificates import authority_without_key_usage, https_server, server_context
from tests.support.servers.proxy import PASSWORD, proxy_to

# Only OpenSSL lets a variable replace the system's store. scripts/system_trust.py checks the keychain on macOS.
pytestmark = pytest.mark.linux

PUBLIC, COMPANY, UNKNOWN = (trustme.CA() for _ in range(3))
INTERMEDIATE = UNKNOWN.create_child_ca()
NO_KEY_USAGE = authority_without_key_usage()


class Machine:
    """certifi contains PUBLIC, and the system's store contains COMPANY and NO_KEY_USAGE."""

    def __init__(self, home, monkeypatch):
        self.home = home
        self.monkeypatch = monkeypatch
        self.unit_variables = {"HOME": str(home)}
        for name in list(os.environ):
            if name.upper().endswith(("_PROXY", "_CA_BUNDLE")):
                monkeypatch.delenv(name)
        monkeypatch.setenv("SSL_CERT_FILE", self.write("system.pem", COMPANY, NO_KEY_USAGE))
        for module in ("nyl.core.tls", "nyl.units.images.tls_configuration"):
            monkeypatch.setattr(f"{module}.DEFAULT_CA_BUNDLE_PATH", self.write("certifi.pem", PUBLIC))
        monkeypatch.setattr(ImageRepository, "is_loopback", False)
        monkeypatch.setattr(time, "sleep", lambda seconds: None)

    def write(self, name, *authorities):
        file = self.home / name
        file.parent.mkdir(parents=True, exist_ok=True)
        file.write_bytes(b"".join(authority.cert_pem.bytes() for authority in authorities))
        return str(file)

    def name_bundle(self, *authorities):
        file = self.write("bundle.pem", *authorities)
        self.monkeypatch.setenv("REQUESTS_CA_BUNDLE", file)
        self.unit_variables["SSL_CERT_FILE"] = file
        return Path(file)

    @contextmanager
    def serve(self, context, route="direct", proxy_context=None):
        with https_server(context) as server, proxy_to(server.server_port, proxy_context) as proxy:
            if route == "proxy":
                self.monkeypatch.setenv("HTTPS_PROXY", proxy.url)
                self.unit_variables["HTTPS_PROXY"] = proxy.url
                # A client that bypassed the proxy would not reach the server at this port.
                server.host = f"localhost:{proxy.server_port}"
            yield server


def github(machine, host):
    client = GitHub(Access(f"https://{host}", "token"), SystemClock())
    client.send(Asked("read the repository", ""), client.repository("acme/shop").complete)


def registry(machine, host):
    repository = ImageRepository(f"{host}/web")
    context = SimpleNamespace(variables=machine.unit_variables, temporary=machine.home)
    options = ConnectionOptions(tls=tls_settings(repository, "buildx", context))
    Transport(repository, Credentials("user", "token"), machine.unit_variables, options).request("GET", repository.api)


def manifest(machine, host):
    Downloads(None, None, machine.home).file(f"https://{host}/web.yaml", "web")


AUTHORIZATION = {github: "token token", registry: "Basic dXNlcjp0b2tlbg==", manifest: None}
SETTING = {github: "REQUESTS_CA_BUNDLE", registry: "SSL_CERT_FILE", manifest: "REQUESTS_CA_BUNDLE"}
each_client = pytest.mark.parametrize("client", SETTING)
each_route = pytest.mark.parametrize("route", ["direct", "proxy"])


@pytest.fixture
def machine(tmp_path, monkeypatch):
    return Machine(tmp_path, monkeypatch)


def refusal(client, machine, server):
    """Return the error and its fix, after checking that the server received no request."""
    with pytest.raises((NylError, RegistryUnreachable)) as caught:
        client(machine, server.host)
    assert server.authorizations == []
    if client is registry:
        return str(caught.value)
    return f"{caught.value.diagnostic.message} {caught.value.diagnostic.fix}"


@each_client
@each_route
@pytest.mark.parametrize(
    ("issuer", "bundle"),
    [
        pytest.param(PUBLIC, None, id="certifi"),
        pytest.param(COMPANY, None, id="system"),
        pytest.param(NO_KEY_USAGE, None, id="no key usage"),
        pytest.param(NO_KEY_USAGE, NO_KEY_USAGE, id="no key usage in a bundle"),
        pytest.param(INTERMEDIATE, INTERMEDIATE, id="only an intermediate"),
    ],
)
def test_a_trusted_certificate_is_accepted(machine, client, route, issuer, bundle):
    if bundle:
        machine.name_bundle(bundle)
    with machine.serve(server_context(issuer), route) as server:
        client(machine, server.host)
    assert server.authorizations[-1] == AUTHORIZATION[client]


@each_client
@each_route
@pytest.mark.parametrize(("issuer", "bundle"), [(UNKNOWN, None), (COMPANY, UNKNOWN)], ids=["unknown", "not in bundle"])
def test_an_untrusted_authority_is_refused_with_the_setting_that_trusts_it(machine, client, route, issuer, bundle):
    if bundle:
        machine.name_bundle(bundle)
    with machine.serve(server_context(issuer), route) as server:
        text = refusal(client, machine, server)
    assert "the certificate of localhost is not trusted" in text
    assert SETTING[client] in text
    assert PASSWORD not in text


@each_client
@each_route
@pytest.mark.parametrize(
    ("flaw", "reason", "fix"),
    [({"host": "other.test"}, "Hostname mismatch", "use a host name"), ({"days_left": -1}, "has expired", "renew")],
    ids=["wrong host", "expired"],
)
def test_an_invalid_certificate_is_refused_without_advice_to_trust_it(machine, client, route, flaw, reason, fix):
    with machine.serve(server_context(COMPANY, **flaw), route) as server:
        text = refusal(client, machine, server)
    assert reason in text
    assert fix in text
    assert SETTING[client] not in text


@each_client
def test_the_certificate_of_an_https_proxy_follows_the_same_rules(machine, client):
    with machine.serve(server_context(PUBLIC), "proxy", server_context(UNKNOWN, "127.0.0.1")) as server:
        assert "the certificate of the proxy is not trusted" in refusal(client, machine, server)
    with machine.serve(server_context(PUBLIC), "proxy", server_context(NO_KEY_USAGE, "127.0.0.1")) as server:
        client(machine, server.host)
    assert server.authorizations


@pytest.mark.parametrize("client", [github, manifest])
def test_an_unreadable_bundle_is_named(machine, client):
    file = machine.name_bundle()
    with machine.serve(server_context(COMPANY)) as server:
        assert f"{file} cannot be read (not in PEM format)" in refusal(client, machine, server)
        file.unlink()
        assert "(No such file or directory). set `REQUESTS_CA_BUNDLE`" in refusal(client, machine, server)


@pytest.mark.parametrize("issuer", [PUBLIC, COMPANY, UNKNOWN])
def test_the_certs_d_of_a_builder_adds_to_the_other_authorities(machine, issuer):
    with machine.serve(server_context(issuer)) as server:
        machine.write(f".docker/certs.d/{server.host}/ca.crt", UNKNOWN)
        registry(machine, server.host)
    assert server.authorizations


def test_other_sessions_in_the_process_are_unchanged(machine):
    with machine.serve(server_context(COMPANY)) as server:
        github(machine, server.host)
        with pytest.raises(requests.exceptions.SSLError):
            requests.get(f"https://{server.host}")
    assert ssl.SSLContext.__module__ == "ssl"


def test_the_check_for_macos_passes_only_if_its_command_installs_the_authority(machine):
    system_trust.main(["sh", "-c", 'cat "$0" >>"$SSL_CERT_FILE"'])
    with pytest.raises(SystemExit, match="rejected"):
        system_trust.main(["true"])


def test_certificates_are_verified_after_pip_system_certs_injects_its_own_truststore(machine):
    shutil.copytree(Path(truststore.__file__).parent, machine.home / "vendored")
    script = """
import sys, vendored
vendored.inject_into_ssl()
import requests, nyl.core.tls
session = requests.Session()
session.mount("https://", nyl.core.tls.SystemTrustAdapter())
for host in sys.argv[1:]:
    session.get(f"https://{host}")
"""
    with machine.serve(server_context(COMPANY)) as trusted, machine.serve(server_context(UNKNOWN)) as unknown:
        argv = [sys.executable, "-c", script, trusted.host, unknown.host]
        client = subprocess.run(argv, cwd=machine.home, capture_output=True, text=True, check=False)
    assert "CERTIFICATE_VERIFY_FAILED" in client.stderr
    assert (trusted.authorizations, unknown.authorizations) == ([None], [])
