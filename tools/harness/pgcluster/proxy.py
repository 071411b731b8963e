# SPDX-License-Identifier: Apache-2.0
"""A TCP proxy in front of PostgreSQL that breaks connections at COMMIT."""

import socket
import threading
from contextlib import suppress
from enum import Enum, auto

from harness import free_port

COMMIT = b"COMMIT\0"


class Fault(Enum):
    LOSE_REQUEST = auto()
    LOSE_RESPONSE = auto()
    LOSE_RESPONSE_AND_DISCONNECT = auto()
    # The server gets the statements before COMMIT, and then waits in the middle of the pipeline.
    STALL = auto()


class Proxy:
    """Forwards unencrypted connections from `port` to a loopback port."""

    def __init__(self, target: int) -> None:
        self.port, self.target = free_port(), target
        self.triggered = threading.Event()
        self._armed: tuple[bytes, Fault] | None = None
        self._is_connected = True
        self._sockets: set[socket.socket] = set()
        self._listener = socket.create_server(("127.0.0.1", self.port))
        threading.Thread(target=self._accept, daemon=True).start()

    def arm(self, marker: bytes, fault: Fault) -> None:
        """Apply a fault to the next COMMIT on the connection that sends `marker`."""
        self.triggered.clear()
        self._armed = (marker, fault)

    def disconnect(self) -> None:
        self._is_connected = False
        self._shut(*self._sockets)

    def reconnect(self) -> None:
        self._is_connected = True

    def close(self) -> None:
        self.disconnect()
        self._shut(self._listener)
        self._listener.close()

    @staticmethod
    def _shut(*sockets: socket.socket) -> None:
        for each in sockets:
            with suppress(OSError):
                each.shutdown(socket.SHUT_RDWR)

    def _accept(self) -> None:
        with suppress(OSError):
            while True:
                threading.Thread(target=self._serve, args=[self._listener.accept()[0]], daemon=True).start()

    def _serve(self, client: socket.socket) -> None:
        with suppress(OSError), client, socket.create_connection(("127.0.0.1", self.target)) as server:
            self._sockets |= {client, server}
            for each in (client, server):
                each.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            muted = threading.Event()
            responses = threading.Thread(target=self._respond, args=[server, client, muted], daemon=True)
            responses.start()
            with suppress(OSError):
                if self._is_connected and self._forward(client, server, muted):
                    responses.join()
            self._shut(client, server)
            self._sockets -= {client, server}

    def _forward(self, client: socket.socket, server: socket.socket, muted: threading.Event) -> bool:
        """Returns whether the connection stays open until the server has responded or closed it."""
        is_marked = False
        while data := client.recv(1 << 20):
            armed = self._armed
            is_marked = is_marked or (armed is not None and armed[0] in data)
            if armed is None or not is_marked or COMMIT not in data:
                server.sendall(data)
                continue
            self._armed, fault = None, armed[1]
            if fault is Fault.STALL:
                # A Parse message has its type, its length and an empty name before the text.
                server.sendall(data[: data.index(COMMIT) - 6])
            elif fault is not Fault.LOSE_REQUEST:
                self._is_connected = fault is Fault.LOSE_RESPONSE
                muted.set()
                server.sendall(data)
            self.triggered.set()
            return fault is not Fault.LOSE_REQUEST
        return False

    def _respond(self, server: socket.socket, client: socket.socket, muted: threading.Event) -> None:
        with suppress(OSError):
            while data := server.recv(1 << 20):
                if not muted.is_set():
                    client.sendall(data)
                elif COMMIT in data:
                    break
        self._shut(client, server)
