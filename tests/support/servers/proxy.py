"""An HTTP proxy on the loopback interface that requires a password and tunnels to one loopback port."""

import base64
import select
import socket
import threading
from contextlib import contextmanager, suppress
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

PROXIED_HOST = "files.localhost"
"""Go programs bypass a proxy for `localhost` and 127.0.0.1, but not for this name."""
PASSWORD = "correct-horse"
_LOGIN = f"alice:{PASSWORD}"


class _Tunnel(BaseHTTPRequestHandler):
    def do_CONNECT(self):
        if self.headers["Proxy-Authorization"] != f"Basic {base64.b64encode(_LOGIN.encode()).decode()}":
            self.send_error(407)
            return
        with socket.create_connection(("127.0.0.1", self.server.target)) as target, suppress(ConnectionError):
            self.send_response(200)
            self.end_headers()
            peers = {self.connection: target, target: self.connection}
            while True:
                ready = select.select(list(peers), [], [])[0][0]
                data = ready.recv(65536)
                if not data:
                    return
                peers[ready].sendall(data)

    def log_message(self, *arguments):
        """Keep requests out of the test's output."""


@contextmanager
def proxy_to(port, tls=None):
    """Yield a running proxy. Its `url` includes the password. With an SSL context, it serves HTTPS."""
    with ThreadingHTTPServer(("127.0.0.1", 0), _Tunnel) as server:
        server.target = port
        if tls:
            server.socket = tls.wrap_socket(server.socket, server_side=True)
        scheme = "https" if tls else "http"
        server.url = f"{scheme}://{_LOGIN}@127.0.0.1:{server.server_port}"
        threading.Thread(target=server.serve_forever, args=(0.02,), daemon=True).start()
        try:
            yield server
        finally:
            server.shutdown()
