# SPDX-License-Identifier: Apache-2.0
"""A site's LAN behind an emulated WAN link. The namespaces have no names and end with the process."""

import os
import subprocess
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path

from harness.network.line import CENTRE, CLONE_NEWNET, Line, Shape, libc

LAN = "203.0.113"
ROUTER = f"{LAN}.254"
CENTRAL_LAN = "198.18.0"
FAST = Shape(kbit=1_000_000, rtt=0.01, loss=0, congestion="cubic")


def _run(program: Sequence[str], *commands: str) -> None:
    subprocess.run(program, input="\n".join(commands), text=True, check=True)


def _ip(*commands: str) -> None:
    _run(["ip", "-batch", "-"], *commands)


def _nft(*commands: str) -> None:
    _run(["nft", "-f", "-"], *commands)


def _create_lan(lan: str) -> None:
    Path("/proc/sys/net/ipv4/ip_forward").write_text("1")
    _ip("link add lan type bridge mcast_snooping 0", f"address add {lan}.254/24 dev lan", "link set lan up")


class Network:
    """Hosts are named by address. The calling process, and so every client, moves to the site's router."""

    def __init__(self) -> None:
        self.line = Line(FAST)
        self._namespaces: dict[str, int] = {}
        with self.line.at(CENTRE):
            self._register(CENTRE)
            _ip(f"route add {LAN}.0/24 dev wan")
        self._register(ROUTER)
        _create_lan(LAN)

    def add_host(self, number: int) -> str:
        """Connect a new host to the LAN and return its address."""
        return self._attach(LAN, number, ROUTER)

    def add_central_lan(self, size: int) -> list[str]:
        """Make the far end of the WAN link the router of a LAN, and return the addresses of its hosts."""
        _ip(f"route add {CENTRAL_LAN}.0/24 dev wan")
        with self.at(CENTRE):
            _create_lan(CENTRAL_LAN)
        return [self._attach(CENTRAL_LAN, number + 1, CENTRE) for number in range(size)]

    def _attach(self, lan: str, number: int, router: str) -> str:
        host, port = f"{lan}.{number}", f"port{number}"
        with self.at(ROUTER):
            libc("unshare", CLONE_NEWNET)
            self._register(host)
            _ip(
                f"link add eth0 type veth peer name {port} netns /proc/{os.getpid()}/fd/{self._namespaces[router]}",
                "link set lo up",
                "link set eth0 addrgenmode none",
                f"address add {host}/24 dev eth0",
                "link set eth0 up",
                f"route add default via {lan}.254",
            )
        with self.at(router):
            _ip(f"link set {port} master lan up")
        return host

    @contextmanager
    def at(self, host: str) -> Iterator[None]:
        """Sockets and processes that this thread creates in the block belong to the host."""
        libc("setns", self._namespaces[host], CLONE_NEWNET)
        try:
            yield
        finally:
            libc("setns", self._namespaces[ROUTER], CLONE_NEWNET)

    @contextmanager
    def partition(self, host: str, others: Sequence[str]) -> Iterator[None]:
        """Drop all packets between a host and the others on arrival, so that no sender sees an error."""
        table = f"ip cut_{host.replace('.', '_')}"
        blocked = {other: [host] for other in others} | {host: list(others)}
        for receiver, senders in blocked.items():
            with self.at(receiver):
                _nft(
                    f"add table {table}",
                    f"add chain {table} input {{ type filter hook input priority 0; }}",
                    f"add rule {table} input ip saddr {{ {', '.join(senders)} }} drop",
                )
        try:
            yield
        finally:
            for receiver in blocked:
                with self.at(receiver):
                    _nft(f"delete table {table}")

    def _register(self, host: str) -> None:
        self._namespaces[host] = os.open("/proc/thread-self/ns/net", os.O_RDONLY)
