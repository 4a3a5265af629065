"""A REST API on the loopback for the `restapi` provider. It can delay its responses to changes."""

import json
import threading
from contextlib import contextmanager, suppress
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from itertools import count


class SlowApi(ThreadingHTTPServer):
    """Like a cloud, it makes a change whether or not the client waits for the response."""

    def __init__(self):
        super().__init__(("127.0.0.1", 0), _Handler)
        self.url = f"http://127.0.0.1:{self.server_port}"
        self.objects = set()
        self.numbers = count(1)
        self.status = {}
        """Further fields of every object, which the server maintains."""
        self.changed = threading.Event()
        self.responds = threading.Event()
        self.responds.set()

    def delay(self):
        """Withhold the response to the next change until `responds` is set."""
        self.changed.clear()
        self.responds.clear()


@contextmanager
def slow_api():
    with SlowApi() as api:
        threading.Thread(target=api.serve_forever, args=(0.05,)).start()
        try:
            yield api
        finally:
            api.responds.set()
            api.shutdown()


class _Handler(BaseHTTPRequestHandler):
    def do_GET(self):
        name = self.path.rpartition("/")[2]
        self._respond(200 if name in self.server.objects else 404, name)

    def do_POST(self):
        self.rfile.read(int(self.headers["Content-Length"]))
        name = f"object-{next(self.server.numbers)}"
        self.server.objects.add(name)
        self._respond_slowly(name)

    def do_PUT(self):
        self.rfile.read(int(self.headers["Content-Length"]))
        self.do_GET()

    def do_DELETE(self):
        name = self.path.rpartition("/")[2]
        self.server.objects.discard(name)
        self._respond_slowly(name)

    def log_message(self, *arguments):
        """Keep requests out of pytest's output."""

    def _respond_slowly(self, name):
        self.server.changed.set()
        self.server.responds.wait()
        self._respond(200, name)

    def _respond(self, status, name):
        with suppress(ConnectionError):
            self.send_response(status)
            self.end_headers()
            self.wfile.write(json.dumps({"id": name, **self.server.status}).encode())
