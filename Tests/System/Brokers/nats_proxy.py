# SPDX-License-Identifier: Apache-2.0
"""A proxy that lets a test act at one step of a client's exchange with NATS."""

import contextlib
import socket
import socketserver
import threading


class Relay(socketserver.BaseRequestHandler):
    def handle(self):
        with socket.create_connection(("127.0.0.1", self.server.broker_port)) as broker:
            threading.Thread(target=self.copy, args=[broker, self.request], daemon=True).start()
            self.copy(self.request, broker)

    def copy(self, source, target):
        with contextlib.suppress(OSError), source.makefile("rb") as lines:
            for line in lines:
                target.sendall(self.server.edit(line))
        with contextlib.suppress(OSError):
            target.shutdown(socket.SHUT_RDWR)


class Proxy(socketserver.ThreadingTCPServer):
    """`edit` receives each line of both directions, and returns the line to forward."""

    daemon_threads = True

    def __init__(self, broker_port, edit):
        super().__init__(("127.0.0.1", 0), Relay)
        self.broker_port, self.edit = broker_port, edit
        self.url = f"nats://127.0.0.1:{self.server_address[1]}"
        threading.Thread(target=self.serve_forever, args=[0.05], daemon=True).start()

    def __exit__(self, *_):
        self.shutdown()
        self.server_close()
