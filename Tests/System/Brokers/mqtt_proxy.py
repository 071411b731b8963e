# SPDX-License-Identifier: Apache-2.0
"""A proxy that gives Mosquitto the quotas and limits of managed brokers, which it cannot be configured to have."""

import contextlib
import socket
import socketserver
import threading

CONNACK, PUBLISH = 2, 3


def packets(connection):
    """Yield the fixed header and the rest of each packet."""
    with contextlib.suppress(OSError), connection.makefile("rb") as reader:
        while len(head := reader.read(2)) == 2:
            while head[-1] & 0x80:
                head += reader.read(1) or b"\0"
            yield head, reader.read(sum((byte & 0x7F) << 7 * index for index, byte in enumerate(head[1:])))


class Relay(socketserver.BaseRequestHandler):
    def handle(self):
        proxy = self.server
        with contextlib.suppress(OSError), socket.create_connection(("127.0.0.1", proxy.broker_port)) as broker:
            threading.Thread(target=self.respond, args=[broker], daemon=True).start()
            for head, rest in packets(self.request):
                if head[0] >> 4 == PUBLISH and len(rest) > proxy.bytes_max:
                    self.request.sendall(b"\xe0\x01\x95")  # DISCONNECT: packet too large.
                    for _ in packets(self.request):
                        pass
                    break
                if head[0] >> 4 == PUBLISH and not proxy.quota.acquire(blocking=False):
                    start = 2 + int.from_bytes(rest[:2])
                    self.request.sendall(b"\x40\x03" + rest[start : start + 2] + b"\x97")  # PUBACK: quota exceeded.
                else:
                    broker.sendall(head + rest)
            broker.shutdown(socket.SHUT_RDWR)

    def respond(self, broker):
        more = self.server.properties
        with contextlib.suppress(OSError):
            for head, rest in packets(broker):
                packet = bytearray(head + rest)
                if head[0] >> 4 == CONNACK:
                    packet[1] += len(more)
                    packet[4] += len(more)
                    packet += more
                self.request.sendall(packet)
            self.request.shutdown(socket.SHUT_RDWR)


class Proxy(socketserver.ThreadingTCPServer):
    """`properties` are added to each CONNACK."""

    daemon_threads = True

    def __init__(self, broker_port, quota=1 << 30, bytes_max=1 << 30, properties=b""):
        super().__init__(("127.0.0.1", 0), Relay)
        self.broker_port, self.bytes_max, self.properties = broker_port, bytes_max, properties
        self.quota = threading.Semaphore(quota)
        threading.Thread(target=self.serve_forever, args=[0.05], daemon=True).start()

    def __exit__(self, *_):
        self.shutdown()
        self.server_close()
