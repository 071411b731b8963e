# SPDX-License-Identifier: Apache-2.0
"""A webhook receiver that verifies each request with the Standard Webhooks library."""

import base64
import os
import ssl
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

from harness import free_port
from standardwebhooks import Webhook, WebhookVerificationError

from . import suite


def new_secret(size=32):
    return "whsec_" + base64.b64encode(os.urandom(size)).decode()


SECRET = new_secret()


class Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    def do_POST(self):
        self.body = self.rfile.read(int(self.headers["Content-Length"]))
        receiver = self.server.receiver
        if self.server is not receiver.listener:  # The connection dates from before a stop.
            self.close_connection = True
            return
        try:
            Webhook(SECRET).verify(self.body, dict(self.headers))
        except WebhookVerificationError:
            self.reply(400)
        else:
            receiver.respond(self)

    def store(self):
        self.server.receiver.bodies.setdefault(self.path, []).append(self.body)

    def accept(self):
        if len(self.body) > self.server.receiver.bytes_max:
            return self.reply(413)
        self.store()
        return self.reply(200)

    def reply(self, status, headers=None, body=b""):
        self.send_response_only(status)
        for name, value in {"Content-Length": len(body), **(headers or {})}.items():
            self.send_header(name, value)
        self.end_headers()
        self.wfile.write(body)

    def log_message(self, *_):
        pass


class Receiver:
    """A test can replace `respond`, which receives the `Handler` of each verified request."""

    def __init__(self, tls):
        self.port, self.bodies, self.bytes_max = free_port(), {}, 1 << 20
        self.respond = Handler.accept
        self.context = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH)
        self.context.load_cert_chain(tls.cert, tls.key)

    def start(self):
        self.listener = ThreadingHTTPServer(("127.0.0.1", self.port), Handler)
        self.listener.receiver = self
        self.listener.socket = self.context.wrap_socket(self.listener.socket, server_side=True)
        threading.Thread(target=self.listener.serve_forever, args=[0.02], daemon=True).start()

    def stop(self):
        listener, self.listener = self.listener, None
        listener.shutdown()
        listener.socket.close()


class WebhookFixture(suite.Fixture):
    @classmethod
    def start_target(cls):
        cls.server = Receiver(cls.tls)
        cls.server.start()
        # As during a rotation, the receiver knows only one of two secrets.
        (cls.sandbox.path / "secret").write_text(f"{new_secret(24)}\n{SECRET}\n")

    def setUp(self):
        super().setUp()
        self.server.respond = Handler.accept

    def sink(self, *namespaces):
        url = f"https://localhost:{self.server.port}/{self.name}?a=b"
        files = {"secret_file": "secret", "ca_file": str(self.tls.cert)}
        return {"type": "webhook", "url": url, "namespaces": namespaces} | files

    def events(self):
        return list(filter(None, map(suite.from_cloud_event, self.server.bodies.get(f"/{self.name}?a=b", []))))

    def refuse_large(self, sink):
        self.server.bytes_max = 10_000
        return lambda: setattr(self.server, "bytes_max", 1 << 20)
