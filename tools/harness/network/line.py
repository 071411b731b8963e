# SPDX-License-Identifier: Apache-2.0
"""Two private network namespaces joined by a packet relay, for kernels without netem."""

import ctypes
import fcntl
import heapq
import os
import random
import select
import socket
import struct
import subprocess
import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

CENTRE = "192.0.2.1"
SITE = "198.51.100.1"
CLONE_NEWNS = 0x20000
CLONE_NEWNET = 0x40000000
TUNSETIFF = 0x400454CA
IFF_TUN_NO_PI = 0x1001
QUEUE_SECONDS = 1.0


def libc(name: str, *arguments: int) -> None:
    if getattr(ctypes.CDLL(None, use_errno=True), name)(*arguments) != 0:
        raise OSError(ctypes.get_errno(), f"{name} failed; the benchmark needs root")


@dataclass
class Shape:
    kbit: float
    rtt: float
    loss: float
    congestion: str
    mtu: int = 1500


class Line:
    """Takes the calling process off the host's network for good. `shape` may be replaced at any time."""

    def __init__(self, shape: Shape) -> None:
        self.shape = shape
        self.ip_bytes = 0
        self.oversized = 0
        self._namespaces: dict[str, int] = {}
        self._flows: set[frozenset[int]] = set()
        libc("unshare", CLONE_NEWNS)
        subprocess.run(["mount", "--make-rprivate", "/"], check=True)
        ends = (self._add_host(CENTRE, SITE), self._add_host(SITE, CENTRE))
        threading.Thread(target=self._relay, args=ends, daemon=True).start()

    def _add_host(self, own: str, other: str) -> int:
        libc("unshare", CLONE_NEWNET)
        self._namespaces[own] = os.open("/proc/thread-self/ns/net", os.O_RDONLY)
        Path("/proc/sys/net/ipv4/tcp_no_metrics_save").write_text("1")
        device = os.open("/dev/net/tun", os.O_RDWR)
        fcntl.ioctl(device, TUNSETIFF, struct.pack("16sH22x", b"wan", IFF_TUN_NO_PI))
        commands = [
            "link set lo up",
            "link set wan addrgenmode none",
            f"address add {own}/32 dev wan",
            "link set wan up",
            f"route add {other} dev wan congctl {self.shape.congestion}",
        ]
        subprocess.run(["ip", "-batch", "-"], input="\n".join(commands), text=True, check=True)
        return device

    @contextmanager
    def at(self, host: str) -> Iterator[None]:
        """Sockets and processes created in this block belong to the host. The default is the site."""
        libc("setns", self._namespaces[host], CLONE_NEWNET)
        try:
            yield
        finally:
            libc("setns", self._namespaces[SITE], CLONE_NEWNET)

    def reset_connections(self) -> None:
        """Forget all connections like a restarted NAT router: their further packets get a TCP reset."""
        self._flows = set()

    def _reset_for(self, packet: bytes) -> bytes | None:
        if packet[0] != 0x45 or packet[9] != socket.IPPROTO_TCP:
            return None
        source, target, _, ack, _, flags = struct.unpack_from("!HHIIBB", packet, 20)
        flow = frozenset((source, target))
        syn, rst = 2, 4
        if flags & syn:
            self._flows.add(flow)
        if flow in self._flows or flags & rst:
            return None
        hosts = packet[16:20] + packet[12:16]
        tcp = struct.pack("!HHIIBBH", target, source, ack, 0, 0x50, rst, 0)
        tcp += checksum(hosts + struct.pack("!HH", socket.IPPROTO_TCP, 20) + tcp) + bytes(2)
        ip = struct.pack("!BBHIBB", 0x45, 0, 40, 0, 64, socket.IPPROTO_TCP)
        return ip + checksum(ip + hosts) + hosts + tcp

    def _relay(self, one: int, other: int) -> None:
        free = {one: 0.0, other: 0.0}
        due: list[tuple[float, int, bytes]] = []
        while True:
            while due and due[0][0] <= time.monotonic():
                os.write(*heapq.heappop(due)[1:])
            wait = max(0.0, due[0][0] - time.monotonic()) if due else None
            for source in select.select([one, other], [], [], wait)[0]:
                packet, now, shape = os.read(source, 2048), time.monotonic(), self.shape
                self.ip_bytes += len(packet)
                if reset := self._reset_for(packet):
                    os.write(source, reset)
                elif len(packet) > shape.mtu:
                    self.oversized += 1
                elif free[source] - now <= QUEUE_SECONDS:
                    free[source] = max(now, free[source]) + len(packet) / (shape.kbit * 125)
                    if random.random() >= shape.loss:
                        heapq.heappush(due, (free[source] + shape.rtt / 2, other if source == one else one, packet))


def checksum(data: bytes) -> bytes:
    """The Internet checksum of an even number of bytes."""
    return (-int.from_bytes(data) % 0xFFFF).to_bytes(2)
