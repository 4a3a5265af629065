"""A chat service's incoming webhook on the loopback interface."""

import json
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, HTTPServer
from typing import Any


class Webhook(HTTPServer):
    """Records the JSON body of each request in `messages`, and responds with `status`."""

    def __init__(self) -> None:
        super().__init__(("127.0.0.1", 0), _Handler)
        self.url = f"http://127.0.0.1:{self.server_port}/hook"
        self.status = 200
        self.messages: list[dict[str, Any]] = []


@contextmanager
def serve_webhook() -> Iterator[Webhook]:
    with Webhook() as webhook:
        threading.Thread(target=webhook.serve_forever, args=(0.02,), daemon=True).start()
        try:
            yield webhook
        finally:
            webhook.shutdown()


class _Handler(BaseHTTPRequestHandler):
    server: Webhook

    def do_POST(self) -> None:
        body = self.rfile.read(int(self.headers["Content-Length"]))
        if self.headers["Content-Type"] != "application/json":
            self.send_error(415)
            return
        self.server.messages.append(json.loads(body))
        self.send_response(self.server.status)
        self.send_header("Location", self.server.url)  # clients ignore it unless the status is a redirect
        self.end_headers()
        # Some services repeat the message, which must not reach the job's log that way.
        self.wfile.write(body)

    def log_message(self, *arguments: Any) -> None:
        """Keep requests out of pytest's output."""
