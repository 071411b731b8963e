# SPDX-License-Identifier: Apache-2.0
"""The line's other users, and the meters of the shared line."""

import math
import re
import socket
import statistics
import threading
import time
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import contextmanager, suppress

from .fleet import MESH_PORT, Figures
from .network import CENTRE, QUEUE_SECONDS, TERMINAL, Network, run

ECHO_PORT = 9001
PLAIN_SECONDS = 3.5


@contextmanager
def sampled(probe: Callable[[], bool], interval: float) -> Iterator[list[float]]:
    """Starts the probe at a fixed rate, whatever its delay. After the block, the list has each probe's seconds.

    A probe that fails counts as infinitely slow.
    """
    times: list[float] = []
    probes: list[Future[float]] = []
    stop = threading.Event()

    def timed(due: float) -> float:
        return time.monotonic() - due if probe() else math.inf

    def schedule() -> None:
        due = time.monotonic()
        while not stop.wait(max(0, due - time.monotonic())):
            probes.append(pool.submit(timed, due))
            due += interval

    with ThreadPoolExecutor(64) as pool:
        scheduler = pool.submit(schedule)
        try:
            yield times
        finally:
            stop.set()
            scheduler.result()
    times.extend(each.result() for each in probes)


def milliseconds(seconds: float) -> float | None:
    return round(seconds * 1000, 1) if math.isfinite(seconds) else None


def summary(times: Sequence[float]) -> Figures:
    """A time of None belongs to a probe that failed."""
    ranked = sorted(times)
    return {
        "median_ms": milliseconds(statistics.median(ranked)),
        "p90_ms": milliseconds(ranked[len(ranked) * 9 // 10]),
        "max_ms": milliseconds(ranked[-1]),
        "sent": len(ranked),
        "failed": ranked.count(math.inf),
    }


class CardTerminal:
    """Exchanges small datagrams with a service beyond the line."""

    def __init__(self, network: Network) -> None:
        self.network = network
        with network.at(CENTRE):
            self.service = socket.socket(type=socket.SOCK_DGRAM)
        self.service.bind((CENTRE, ECHO_PORT))
        threading.Thread(target=self._serve, daemon=True).start()

    def _serve(self) -> None:
        while True:
            self.service.sendto(*self.service.recvfrom(64))

    def echo(self) -> bool:
        with self.network.at(TERMINAL), socket.socket(type=socket.SOCK_DGRAM) as client:
            client.settimeout(2 * QUEUE_SECONDS + 1)
            client.sendto(bytes(16), (CENTRE, ECHO_PORT))
            try:
                return bool(client.recv(64))
            except TimeoutError:
                return False


class PlainCopy:
    """A TCP connection that sends `size` bytes, or without end, as fast as CUBIC allows."""

    def __init__(self, network: Network, source: str, target: str, size: float = math.inf) -> None:
        self.arrivals: list[tuple[float, int]] = []
        with network.at(source), socket.create_server((source, 0)) as listener, network.at(target):
            self._receiver = socket.create_connection(listener.getsockname())
            self._sender = listener.accept()[0]
        algorithm = self._sender.getsockopt(socket.IPPROTO_TCP, socket.TCP_CONGESTION, 16)
        if not algorithm.startswith(b"cubic"):
            raise RuntimeError(f"TCP uses {algorithm!r} instead of CUBIC")
        self._reader = threading.Thread(target=self._receive, daemon=True)
        self._reader.start()
        threading.Thread(target=self._send, args=[size], daemon=True).start()

    def _send(self, size: float) -> None:
        with self._sender, suppress(ConnectionError):
            while size > 0:
                size -= self._sender.send(bytes(int(min(size, 65536))))

    def _receive(self) -> None:
        with self._receiver:
            while data := self._receiver.recv(1 << 20):
                self.arrivals.append((time.monotonic(), len(data)))

    def rate(self, start: float, end: float) -> float:
        return sum(size for moment, size in self.arrivals if start < moment <= end) / (end - start)

    def steady_rate(self) -> float:
        """Waits for the end. The start is left out, because the router lets a first burst through."""
        self._reader.join()
        return self.rate(self.arrivals[len(self.arrivals) // 5][0], self.arrivals[-1][0])

    def stop(self) -> None:
        self._sender.shutdown(socket.SHUT_RDWR)


def free_goodput(network: Network, source: str, target: str, kbit: int) -> float:
    """Bytes per second. The copy is too short to overflow the queue."""
    return PlainCopy(network, source, target, kbit * 125 * PLAIN_SECONDS).steady_rate()


class LinkMeter:
    """Counts the TCP payload of the centre's links. Read it often, because a closed link's counters vanish."""

    def __init__(self) -> None:
        self._links: dict[str, dict[str, int]] = {}

    def read(self) -> dict[str, int]:
        links = f"( sport = :{MESH_PORT} or dport = :{MESH_PORT} )"
        for line in run(f"ss --net={CENTRE} -tinHO state established {links}").splitlines():
            counters = dict(re.findall(r"bytes_(acked|received):(\d+)", line))
            addresses = " ".join(line.split()[2:4])
            self._links[addresses] = {"down": int(counters.get("acked", 0)), "up": int(counters.get("received", 0))}
        return {way: sum(link[way] for link in self._links.values()) for way in ("down", "up")}
