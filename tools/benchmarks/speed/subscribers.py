# SPDX-License-Identifier: Apache-2.0
"""One write, delivered to every subscriber of a live query, beside bare writes of the same bytes to as many sockets."""

import socket
import subprocess
import time
from abc import abstractmethod
from contextlib import ExitStack
from pathlib import Path
from statistics import median

from benchbed import Bed
from harness import eventually
from load import PUT, Result, compiled

from .rounds import Comparison, Plan, Report
from .subjects import Site, Subject

QUERY = "/v1/records/rec?kind=eq.jeans&order=price"


def receive(client: socket.socket, event: bytes) -> bytes:
    """Reads to the end of the chunk that has the event."""
    received = b""
    while b"event: " + event not in received or not received.endswith(b"\n\n\r\n"):
        if not (piece := client.recv(65536)):
            raise RuntimeError(f"a stream ended after {received!r}")
        received += piece
    return received


class Publisher(Subject):
    clients: list[socket.socket]
    message: bytes = b""
    """What the last operation has sent to each client."""

    @abstractmethod
    def publish(self) -> None: ...

    def run(self, seconds: float) -> Result:
        times: list[float] = []
        while sum(times) < seconds:
            start = time.monotonic()
            self.publish()
            # Some clients get a heartbeat too.
            self.message = min((receive(client, b"told") for client in self.clients), key=len)
            times.append(time.monotonic() - start)
        return Result(len(times), sum(times), 1e6 * median(times), 1e6 * sorted(times)[len(times) * 99 // 100])


class LiveQuery(Publisher):
    """Each write changes one of the result's 20 rows."""

    def __init__(self, bed: Bed, count: int, stack: ExitStack) -> None:
        self.site = Site(bed, PUT)
        self.site.fill("rec", ((f"p{number}", {"kind": "jeans", "price": number}) for number in range(20)))
        server = self.site.first
        server.ctl("index", "create", "rec", "kind", "price:number")
        eventually(lambda: server.http("GET", QUERY).status == 200, "the index")
        self.clients = []
        for _ in range(count):
            client = stack.enter_context(socket.create_connection(("127.0.0.1", server.http_port), timeout=60))
            client.sendall(f"GET {QUERY} HTTP/1.1\r\nHost: 127.0.0.1\r\nAccept: text/event-stream\r\n\r\n".encode())
            receive(client, b"answer")
            self.clients.append(client)

    def pids(self) -> list[int]:
        return self.site.pids()

    def publish(self) -> None:
        self.site.send("PUT", "/v1/records/rec/p0", {"kind": "jeans", "price": 0, "at": time.monotonic_ns()})


class BareWrites(Publisher):
    def __init__(self, model: Publisher, stack: ExitStack) -> None:
        self.model = model
        self.clients = []
        descriptors: list[int] = []
        with socket.create_server(("127.0.0.1", 0)) as listener:
            for _ in model.clients:
                self.clients.append(stack.enter_context(socket.create_connection(listener.getsockname(), timeout=60)))
                accepted = stack.enter_context(listener.accept()[0])
                accepted.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
                descriptors.append(accepted.fileno())
        command = [str(compiled(Path(__file__).with_name("broadcast.c"))), *map(str, descriptors)]
        self.process = stack.enter_context(
            subprocess.Popen(command, stdin=subprocess.PIPE, bufsize=0, pass_fds=descriptors)
        )

    def pids(self) -> list[int]:
        return [self.process.pid]

    def publish(self) -> None:
        assert self.process.stdin
        self.process.stdin.write(self.model.message)


def subscribers(count: int, plan: Plan) -> Report:
    with ExitStack() as stack:
        builds: list[LiveQuery] = []

        def holdfast(bed: Bed) -> Subject:
            builds.append(LiveQuery(bed, count, stack))
            return builds[-1]

        return Comparison(holdfast, {"sockets": lambda _: BareWrites(builds[0], stack)})(plan)
