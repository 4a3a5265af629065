"""An HTTPS server on the loopback interface with a chosen certificate."""

import ssl
import threading
from contextlib import contextmanager
from datetime import UTC, datetime, timedelta
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import trustme
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization


class _Handler(BaseHTTPRequestHandler):
    def do_GET(self):
        authorization = self.headers["Authorization"]
        self.server.authorizations.append(authorization)
        needs_login = self.path.startswith("/v2/") and authorization is None
        self.send_response(401 if needs_login else 200)
        self.send_header("WWW-Authenticate", "Basic")
        self.send_header("Content-Length", "2")
        self.end_headers()
        self.wfile.write(b"{}")

    def log_message(self, *arguments):
        """Tests read `authorizations` instead."""


def server_context(authority, host="localhost", days_left=1):
    """Issue a certificate. macOS rejects those that are valid for more than 825 days."""
    end = datetime.now(UTC) + timedelta(days=days_left)
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    authority.issue_cert(host, not_before=end - timedelta(days=2), not_after=end).configure_cert(context)
    return context


def authority_without_key_usage():
    """Return an authority like that of a plain `openssl req -x509`."""
    model = trustme.CA()
    old = x509.load_pem_x509_certificate(model.cert_pem.bytes())
    key = serialization.load_pem_private_key(model.private_key_pem.bytes(), None)
    extensions = [each for each in old.extensions if not isinstance(each.value, x509.KeyUsage)]
    period = (old.not_valid_before_utc, old.not_valid_after_utc)
    builder = x509.CertificateBuilder(old.issuer, old.subject, key.public_key(), 1, *period, extensions)
    new = builder.sign(key, hashes.SHA256())
    return trustme.CA.from_pem(new.public_bytes(serialization.Encoding.PEM), model.private_key_pem.bytes())


@contextmanager
def https_server(context):
    """Yield a running server. Its `authorizations` has that header of each request, or None."""
    with ThreadingHTTPServer(("127.0.0.1", 0), _Handler) as server:
        server.socket = context.wrap_socket(server.socket, server_side=True)
        server.host = f"localhost:{server.server_port}"
        server.authorizations = []
        threading.Thread(target=server.serve_forever, args=(0.005,), daemon=True).start()
        try:
            yield server
        finally:
            server.shutdown()
