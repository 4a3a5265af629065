"""The parts of Google Cloud and Azure that Terraform's `gcs` and `azurerm` backends use, with their OIDC logins.

Each mock is an HTTPS proxy on loopback that answers every request itself, so a backend keeps its ordinary settings.
An access token is the name of a role: `write` may do everything, `read` may list and read, and `list` may only list.
"""

import json
import re
import threading
from contextlib import contextmanager, suppress
from email import message_from_bytes
from email.message import Message
from functools import cache
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import NamedTuple
from urllib.parse import parse_qsl, unquote, urlsplit

import trustme

from tests.support.servers.certificates import server_context


class Request(NamedTuple):
    method: str
    path: str
    query: dict[str, str]
    headers: Message
    body: bytes

    @property
    def role(self):
        return self.headers.get("Authorization", "").removeprefix("Bearer ")

    @property
    def is_allowed(self):
        """Whether the role may make this request for an object."""
        return self.role == "write" or (self.role == "read" and self.method in ("GET", "HEAD"))


def _json(value, status=200):
    return status, {"Content-Type": "application/json"}, json.dumps(value).encode()


def _token(role):
    return _json({"access_token": role, "token_type": "Bearer", "expires_in": 3600})


class GoogleStorage:
    """The bucket `states`. The service account `nyl-ROLE` has that role."""

    def __init__(self):
        self.objects = {}

    def respond(self, request):
        if request.path == "/v1/token":
            return _token("federated")
        if account := re.search(r"/nyl-(\w+)@.*:generateAccessToken", request.path):
            return _json({"accessToken": account[1], "expireTime": "2100-01-01T00:00:00Z"})
        if request.path == "/storage/v1/b/states/o":
            names = (name for name in self.objects if name.startswith(request.query.get("prefix", "")))
            return _json({"items": [{"name": name} for name in names]})
        if not request.is_allowed:
            permission = "get" if request.method == "GET" else "create"
            return self._error(403, f"nyl-{request.role} does not have storage.objects.{permission} access")
        if request.method == "POST":
            return self._upload(request)
        name = request.path.removeprefix("/storage/v1/b/states/o/").removeprefix("/states/")
        if name not in self.objects:
            return self._error(404, "No such object")
        if request.method == "DELETE":
            del self.objects[name]
            return 204, {}, b""
        if request.query.get("alt") == "json":
            return _json({"name": name, "generation": "1"})
        return 200, {}, self.objects[name]

    def _upload(self, request):
        name = request.query["name"]
        if request.query.get("ifGenerationMatch") == "0" and name in self.objects:
            return self._error(412, "Precondition Failed")
        parts = message_from_bytes(f"Content-Type: {request.headers['Content-Type']}\r\n\r\n".encode() + request.body)
        self.objects[name] = parts.get_payload(1).get_payload(decode=True)
        return _json({"name": name, "generation": "1"})

    def _error(self, status, message):
        return _json({"error": {"code": status, "message": message}}, status)


class AzureStorage:
    """The container `states`. A client's ID is its role, and none may list the account's keys."""

    def __init__(self):
        self.objects = {}
        self.leases = {}
        self._metadata = {}

    def respond(self, request):
        if request.path.startswith(("/tenant/", "/common/")):
            return self._log_in(request)
        if request.path.startswith("/subscriptions/"):
            return _json({"error": {"code": "AuthorizationFailed", "message": f"{request.path} is denied"}}, 403)
        if request.query.get("comp") == "list":
            names = (name for name in self.objects if name.startswith(request.query.get("prefix", "")))
            blobs = "".join(f"<Blob><Name>{name}</Name></Blob>" for name in names)
            return self._xml(200, f"<EnumerationResults><Blobs>{blobs}</Blobs></EnumerationResults>")
        if not request.is_allowed:
            return self._error(403, "AuthorizationPermissionMismatch")
        return self._blob(request, request.path.removeprefix("/states/"))

    def _log_in(self, request):
        if request.method == "POST":
            return _token(dict(parse_qsl(request.body.decode()))["client_id"])
        tenant = f"https://{request.headers['Host']}/tenant"
        return _json(
            {
                "tenant_discovery_endpoint": f"{tenant}/v2.0/.well-known/openid-configuration",
                "authorization_endpoint": f"{tenant}/oauth2/v2.0/authorize",
                "token_endpoint": f"{tenant}/oauth2/v2.0/token",
                "issuer": f"{tenant}/v2.0",
            }
        )

    def _blob(self, request, name):
        component = request.query.get("comp")
        is_upload = request.method == "PUT" and component is None
        if name not in self.objects and not is_upload:
            return self._error(404, "BlobNotFound")
        if request.method != "PUT":
            status = "locked" if name in self.leases else "unlocked"
            return 200, {"x-ms-lease-status": status, **self._metadata.get(name, {})}, self.objects[name]
        if request.headers["x-ms-lease-id"] != self.leases.get(name):
            return self._error(412, "LeaseIdMismatchWithBlobOperation")
        if component == "lease":
            return self._lease(request, name)
        self._metadata[name] = {key: value for key, value in request.headers.items() if "-meta-" in key.lower()}
        if not is_upload:
            return 200, {}, b""
        self.objects[name] = request.body
        return 201, {}, b""

    def _lease(self, request, name):
        if request.headers["x-ms-lease-action"] == "release":
            del self.leases[name]
            return 200, {}, b""
        self.leases[name] = request.headers["x-ms-proposed-lease-id"]
        return 201, {"x-ms-lease-id": self.leases[name]}, b""

    def _xml(self, status, text):
        return status, {"Content-Type": "application/xml"}, text.encode()

    def _error(self, status, code):
        _, headers, body = self._xml(status, f"<Error><Code>{code}</Code><Message>{code}</Message></Error>")
        return status, {**headers, "x-ms-error-code": code}, body


class _Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    def do_CONNECT(self):
        self.send_response(200)
        self.end_headers()
        self.close_connection = True
        context = self.server.context_for(self.path.partition(":")[0])
        with context.wrap_socket(self.connection, server_side=True) as tunnel:
            _Handler(tunnel, self.client_address, self.server)

    def do_GET(self):
        url = urlsplit(self.path)
        request = Request(self.command, unquote(url.path), dict(parse_qsl(url.query)), self.headers, self._body())
        if url.path == "/id-token":
            status, headers, body = _json({"value": "token-from-github"})
        else:
            status, headers, body = self.server.storage.respond(request)
        self.send_response(status)
        for name, value in {**headers, "Content-Length": len(body)}.items():
            self.send_header(name, value)
        self.end_headers()
        if self.command != "HEAD":
            self.wfile.write(body)

    do_HEAD = do_POST = do_PUT = do_DELETE = do_GET

    def handle(self):
        with suppress(OSError):  # the tools exit without closing their connections
            super().handle()

    def _body(self):
        if self.headers["Transfer-Encoding"] != "chunked":
            return self.rfile.read(int(self.headers.get("Content-Length", 0)))
        body = b""
        while size := int(self.rfile.readline(), 16):
            body += self.rfile.read(size + 2)[:size]
        self.rfile.readline()
        return body

    def log_message(self, *arguments):
        """Keep requests out of the test's output."""


@contextmanager
def serve_storage(storage, directory):
    """Yield the environment variables that send a tool's requests, and its requests for OIDC tokens, to the mock."""
    authority = trustme.CA()
    certificate = directory / "cloud.pem"
    authority.cert_pem.write_to_path(certificate)
    with ThreadingHTTPServer(("127.0.0.1", 0), _Handler) as server:
        server.storage = storage
        server.context_for = cache(lambda host: server_context(authority, host))
        address = f"127.0.0.1:{server.server_port}"
        threading.Thread(target=server.serve_forever, args=(0.02,), daemon=True).start()
        try:
            yield {
                "HTTPS_PROXY": f"http://{address}",
                "SSL_CERT_FILE": str(certificate),
                "GCE_METADATA_HOST": address,
                "ARM_USE_MSI": "false",
                "ACTIONS_ID_TOKEN_REQUEST_URL": f"http://{address}/id-token?api-version=2.0",
                "ACTIONS_ID_TOKEN_REQUEST_TOKEN": "token-of-the-job",
            }
        finally:
            server.shutdown()
