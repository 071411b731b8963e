# SPDX-License-Identifier: Apache-2.0
"""A proxy that lets a test see a client's requests and amend the real server's responses."""

import json
import threading
from dataclasses import dataclass
from http.client import HTTPConnection
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer


@dataclass
class Message:
    line: str | int
    """A request has its method and target here, and a response its status."""
    headers: dict[str, str]
    body: bytes


class Tap(ThreadingHTTPServer):
    """`respond` gets each request except preflights and those for discovery. Header names are in lower case."""

    request_queue_size = 64

    def __init__(self, server):
        super().__init__(("127.0.0.1", 0), _Handler)
        self.url = f"http://127.0.0.1:{self.server_port}"
        self.respond = self.forward
        self.listed_servers = []
        self._port = server.http_port
        threading.Thread(target=self.serve_forever, args=[0.05], daemon=True).start()

    def __exit__(self, *_):
        self.shutdown()
        self.server_close()

    def forward(self, request):
        """A feed ends after its first line."""
        connection = HTTPConnection("127.0.0.1", self._port, timeout=60)
        try:
            connection.request(*request.line.split(), request.body or None, request.headers)
            response = connection.getresponse()
            body = response.readline() if "/v1/changes" in request.line else response.read()
            return Message(response.status, _end_to_end(response.headers), body)
        finally:
            connection.close()


def _end_to_end(headers):
    framing = ("host", "connection", "content-length", "transfer-encoding", "accept-encoding", "expect")
    return {name.lower(): text for name, text in headers.items() if name.lower() not in framing}


class _Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    def relay(self):
        body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        request = Message(f"{self.command} {self.path}", _end_to_end(self.headers), body)
        is_discovery = self.path in ("/livez", "/v1/servers") or self.command == "OPTIONS"
        response = (self.server.forward if is_discovery else self.server.respond)(request)
        if self.path == "/v1/servers":
            # The client must not find its way around the proxy.
            response.body = json.dumps(json.loads(response.body) | {"servers": self.server.listed_servers}).encode()
        if "origin" in request.headers:
            # A page must be able to read a response that the test made up.
            response.headers.setdefault("access-control-allow-origin", request.headers["origin"])
        self.send_response_only(response.line)
        for name, text in (response.headers | {"content-length": len(response.body), "connection": "close"}).items():
            self.send_header(name, text)
        self.end_headers()
        self.wfile.write(response.body)

    do_GET = do_PUT = do_POST = do_PATCH = do_DELETE = do_OPTIONS = relay
